//! Keeps the last lines of a command's stderr, which the cluster stores after a failure.

use super::secrets;

/// Longer lines are truncated, because a line may never end.
const MAX_LINE: usize = 4_096;

#[derive(Debug)]
pub(super) struct LastLines {
    limit: usize,
    lines: Vec<String>,
    line: Vec<u8>,
}

impl LastLines {
    pub(super) fn new(limit: usize) -> Self {
        LastLines { limit, lines: Vec::new(), line: Vec::new() }
    }

    pub(super) fn push(&mut self, chunk: &[u8]) {
        // A progress bar ends its lines with a carriage return.
        for (at, part) in chunk.split(|byte| matches!(byte, b'\n' | b'\r')).enumerate() {
            if at > 0 {
                self.end_line();
            }
            let space = MAX_LINE - self.line.len();
            self.line.extend_from_slice(&part[..part.len().min(space)]);
        }
    }

    /// The last lines that are not blank, without secrets, colours and other control sequences.
    pub(super) fn finish(mut self) -> Vec<String> {
        self.end_line();
        self.lines.iter().map(|line| secrets::hide(line)).collect()
    }

    fn end_line(&mut self) {
        let line = String::from_utf8_lossy(&self.line);
        let plain = anstream::adapter::strip_str(&line).to_string();
        let plain: String = plain.chars().filter(|c| !c.is_control() || *c == '\t').collect();
        if !plain.trim().is_empty() {
            self.lines.push(plain.trim().to_string());
            self.lines.drain(..self.lines.len().saturating_sub(self.limit));
        }
        self.line.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn last(pieces: &[&[u8]]) -> String {
        let mut last = LastLines::new(1);
        pieces.iter().for_each(|piece| last.push(piece));
        last.finish().concat()
    }

    #[test]
    fn the_last_line_with_text_is_kept() {
        assert_eq!(last(&[b"one\ntw", b"o\n"]), "two");
        assert_eq!(last(&[b"one\n\n  \n\x1b[0m\n"]), "one");
        assert_eq!(last(&[b"no end of line"]), "no end of line");
        assert_eq!(last(&[b"10 %\r20 %\rfailed\r\n"]), "failed");
        assert_eq!(last(&[]), "");
    }

    #[test]
    fn control_sequences_are_removed() {
        assert_eq!(
            last(&[b"\x1b[1;31merror\x1b[0m: \x1b]8;;http://a\x07disk\x1b]8;;\x07 \x08full\x07"]),
            "error: disk full"
        );
        assert_eq!(last(&[b"caf\xe9"]), "caf\u{fffd}");
    }

    #[test]
    fn an_endless_line_is_truncated() {
        let mut text = LastLines::new(1);
        for _ in 0..1_000 {
            text.push(&[b'x'; 1_000]);
        }
        assert_eq!(text.line.len(), MAX_LINE);
        assert_eq!(text.finish()[0].len(), MAX_LINE);
    }
}
