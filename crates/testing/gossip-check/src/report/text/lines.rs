//! Fits text into the width of a terminal.

pub(super) const WIDTH: usize = 100;

fn width(text: &str) -> usize {
    text.chars().count()
}

/// Breaks text between words, and indents the lines after the first. A word is broken only if no line can hold it.
pub(super) fn wrap(text: &str, indent: usize) -> Vec<String> {
    let mut lines = Vec::new();
    let mut line = String::new();
    let mut start_line = |line: &mut String| lines.push(std::mem::replace(line, " ".repeat(indent)));

    for word in text.trim_end().split_inclusive([' ', '\n']) {
        let visible = word.trim_end();
        let fits_next_line = indent + width(visible) <= WIDTH;
        if width(&line) + width(visible) > WIDTH && fits_next_line {
            start_line(&mut line);
        }
        for character in visible.chars() {
            if width(&line) >= WIDTH {
                start_line(&mut line);
            }
            line.push(character);
        }
        if word.ends_with('\n') {
            start_line(&mut line);
        } else {
            line.push_str(&word[visible.len()..]);
        }
    }
    lines.push(line);
    lines
}

/// As much of the text as one line holds.
pub(super) fn shorten(text: &str) -> String {
    let text = text.trim_end();
    let kept: String = text.chars().take_while(|character| *character != '\n').take(WIDTH - 1).collect();
    if kept.len() < text.len() { kept + "…" } else { kept }
}

/// Separates items with commas, and breaks lines between items. Without items there is no line.
pub(super) fn list(prefix: &str, items: impl Iterator<Item = String>) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    for item in items {
        match lines.last_mut() {
            None => lines.push(format!("{prefix}{item}")),
            Some(line) if width(line) + width(&item) + ", ,".len() <= WIDTH => *line = format!("{line}, {item}"),
            Some(line) => {
                line.push(',');
                lines.push(format!("{}{item}", " ".repeat(width(prefix))));
            }
        }
    }
    lines.iter().flat_map(|line| wrap(line, width(prefix))).collect()
}

/// A title with its indented entries. Without entries there is no line.
pub(super) fn section(title: &str, entries: &[String]) -> Vec<String> {
    let title = entries.first().map(|_| format!("{title}:"));
    title.into_iter().chain(entries.iter().flat_map(|entry| wrap(&format!("  {entry}"), 4))).collect()
}

#[cfg(test)]
mod tests {
    use proptest::proptest;

    use super::*;

    proptest! {
        #[test]
        fn wrapping_keeps_every_character_within_the_width(text in "([a-cé]{0,130}[ \n]{1,3}){0,9}") {
            let lines = wrap(&text, 4);
            assert!(lines.iter().all(|line| width(line.trim_end()) <= WIDTH && !line.contains('\n')), "{lines:?}");
            let visible = |text: &str| text.split_whitespace().collect::<String>();
            assert_eq!(visible(&lines.concat()), visible(&text));
        }
    }
}
