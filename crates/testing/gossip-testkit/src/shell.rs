//! Words of the commands that repeat a run.

use std::borrow::Cow;
use std::path::Path;

/// Quotes a path for a shell, so that it is one word and is not mistaken for an option.
pub fn quoted(path: &Path) -> String {
    let text = path.to_string_lossy();
    let text = if text.starts_with('-') { format!("./{text}") } else { text.into_owned() };
    // Quoting fails only for a NUL byte, which no path contains.
    shlex::try_quote(&text).map_or_else(|_| text.clone(), Cow::into_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_printed_path_is_one_word_to_a_shell() {
        assert_eq!(quoted("target/w".as_ref()), "target/w");
        for (path, word) in
            [("my build/w", "my build/w"), ("it's;$HOME\"", "it's;$HOME\""), ("--version", "./--version")]
        {
            assert_eq!(shlex::split(&quoted(path.as_ref())).unwrap(), [word]);
        }
    }
}
