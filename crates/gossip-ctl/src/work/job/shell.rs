//! Keeps an item from being executed when `{}` is inside the script of `sh -c`.
//!
//! An item with special characters is not pasted into the script. The script refers to `GOSSIP_ITEM` instead, and a shell does
//! not execute the value of a variable.

use std::ffi::{OsStr, OsString};
use std::path::Path;

const SHELLS: [&str; 7] = ["sh", "bash", "dash", "ash", "ksh", "mksh", "zsh"];

/// The index of the script, if the command runs a shell with `-c`. The shell may follow a wrapper such as `env` or `timeout`.
pub(super) fn script_index(command: &[OsString]) -> Option<usize> {
    let is_shell =
        |word: &OsString| Path::new(word).file_name().is_some_and(|name| SHELLS.iter().any(|shell| name == *shell));
    let mut words = command.iter().enumerate().skip_while(|(_, word)| !is_shell(word)).skip(1);
    let mut has_script = false;
    while let Some((index, word)) = words.next() {
        match word.as_encoded_bytes() {
            [b'-', b'-', ..] => {}
            [b'-' | b'+', letters @ ..] => {
                has_script |= letters.contains(&b'c');
                // `-o pipefail`
                if letters.iter().any(|letter| matches!(letter, b'o' | b'O')) {
                    words.next();
                }
            }
            _ => return has_script.then_some(index),
        }
    }
    None
}

/// Whether a `{}` comes after a here-document, `eval` or another shell. No quoting keeps an item intact there.
pub(super) fn has_unsafe_placeholder(script: &OsStr) -> bool {
    let script = script.to_string_lossy();
    let Some((before, _)) = script.rsplit_once("{}") else { return false };
    let words: Vec<_> =
        before.split([' ', '\t', '\n', ';', '|', '&', '(', '`']).filter(|word| !word.is_empty()).collect();
    let is_nested = |at: usize| {
        SHELLS.iter().any(|shell| words[at].rsplit('/').next() == Some(shell)) && {
            words.get(at + 1).is_some_and(|option| option.starts_with('-') && option.contains('c'))
        }
    };
    before.replace("<<<", "").contains("<<") || words.contains(&"eval") || (0..words.len()).any(is_nested)
}

/// The text that stands for `item` at the end of `script`.
pub(super) fn reference<'a>(script: &[u8], item: &'a OsStr) -> &'a [u8] {
    let is_plain = |byte: &u8| byte.is_ascii_alphanumeric() || b"_-./:@%+".contains(byte);
    if item.as_encoded_bytes().iter().all(is_plain) {
        return item.as_encoded_bytes();
    }
    // With `?`, the script fails if a wrapper such as `sudo` has dropped the variable.
    match open_quote(script) {
        Some(b'"') => b"${GOSSIP_ITEM?}",
        Some(b'\'') => b"'\"${GOSSIP_ITEM?}\"'",
        _ => b"\"${GOSSIP_ITEM?}\"",
    }
}

/// The innermost quote or parenthesis that is open at the end of `script`.
fn open_quote(script: &[u8]) -> Option<u8> {
    let mut open = Vec::new();
    let mut previous = b' ';
    let mut bytes = script.iter().copied();
    while let Some(byte) = bytes.next() {
        match (open.last(), byte) {
            (Some(b'\''), b'\'') | (Some(b'"'), b'"') | (Some(b'('), b')') | (Some(b'`'), b'`') => _ = open.pop(),
            (Some(b'\''), _) => {}
            (_, b'\\') => _ = bytes.next(),
            (Some(b'"'), b'(') if previous == b'$' => open.push(byte),
            (_, b'`') => open.push(byte),
            (Some(b'"'), _) => {}
            (_, b'#') if previous.is_ascii_whitespace() => _ = bytes.find(|byte| *byte == b'\n'),
            (_, b'\'' | b'"' | b'(') => open.push(byte),
            _ => {}
        }
        previous = byte;
    }
    open.pop()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_script_is_found_after_wrappers_and_options() {
        let index = |line: &str| script_index(&line.split(' ').map(OsString::from).collect::<Vec<_>>());
        assert_eq!(index("sh -c S x"), Some(2));
        assert_eq!(index("timeout 5 /bin/bash --norc -euo pipefail -c S"), Some(7));
        assert_eq!([index("sh script.sh -c x"), index("psql -c S"), index("sh -c")], [None; 3]);
    }

    #[test]
    fn a_placeholder_that_would_be_parsed_again_is_detected() {
        for script in ["cat <<E\n{}\nE", "x;eval echo {}", "/bin/bash -ec 'echo {}'"] {
            assert!(has_unsafe_placeholder(script.as_ref()), "{script}");
        }
        for script in ["wc -c {}", "cat <<< {}", "./evaluate {}", "sh run.sh {}", "f={}; cat <<E\n$f\nE"] {
            assert!(!has_unsafe_placeholder(script.as_ref()), "{script}");
        }
    }

    #[test]
    fn a_real_shell_sees_the_item_as_text_in_any_quoting() {
        let item = OsStr::new("a  'b' \"$(echo run)\" `c` *;\\");
        for script in [
            "printf %s {}",
            "printf %s \"{}\"",
            "printf %s '{}'",
            "printf %s \"$(printf %s {})\"",
            "printf %s \"`printf %s {}`\"",
            "# it's a comment\n: \\' \"'\" '\"'; printf %s {}",
        ] {
            let (before, after) = script.split_once("{}").unwrap();
            let reference = std::str::from_utf8(reference(before.as_bytes(), item)).unwrap();
            let mut shell = std::process::Command::new("sh");
            let output =
                shell.args(["-c", &[before, reference, after].concat()]).env("GOSSIP_ITEM", item).output().unwrap();
            assert_eq!(output.stdout, item.as_encoded_bytes(), "{script}");
        }
    }
}
