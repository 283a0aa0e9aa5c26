//! Recognizes commands that run a shell, and checks how their scripts read items.

pub(super) mod placeholders;

use std::ffi::{OsStr, OsString};

use super::arguments::is_one_of;

const POSIX_SHELLS: [&str; 7] = ["sh", "bash", "dash", "ash", "ksh", "mksh", "zsh"];
const OTHER_SHELLS: [&str; 4] = ["fish", "csh", "tcsh", "pwsh"];

/// A longer file is not inspected.
const MAX_SCRIPT_BYTES: u64 = 1 << 20;

/// A shell in a command. It may follow a wrapper such as `env` or `timeout`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Shell {
    /// The index of the first word after the shell's options.
    pub(super) operand: usize,
    /// With `-c`, the operand is the script. Otherwise it is the script's path.
    pub(super) is_inline: bool,
    pub(super) is_posix: bool,
}

impl Shell {
    pub(super) fn find(command: &[OsString]) -> Option<Shell> {
        let mut words = command.iter().enumerate();
        let (_, shell) = words.find(|(_, word)| {
            is_one_of(word.as_encoded_bytes(), &POSIX_SHELLS) || is_one_of(word.as_encoded_bytes(), &OTHER_SHELLS)
        })?;
        let is_posix = is_one_of(shell.as_encoded_bytes(), &POSIX_SHELLS);
        let mut is_inline = false;
        while let Some((operand, word)) = words.next() {
            match word.as_encoded_bytes() {
                b"--command" | b"-Command" => is_inline = true,
                [b'-', b'-', ..] => {}
                [b'-' | b'+', letters @ ..] => {
                    is_inline |= letters.contains(&b'c');
                    // `-o pipefail`
                    if is_posix && letters.iter().any(|letter| matches!(letter, b'o' | b'O')) {
                        words.next();
                    }
                }
                _ => return Some(Shell { operand, is_inline, is_posix }),
            }
        }
        None
    }
}

/// The text of the POSIX shell script that the command runs, from `-c` or from a file.
pub(super) fn script_text(command: &[OsString]) -> Option<String> {
    match Shell::find(command) {
        Some(Shell { is_posix: false, .. }) => None,
        Some(Shell { operand, is_inline: true, .. }) => Some(command[operand].to_string_lossy().into_owned()),
        Some(Shell { operand, .. }) => read(&command[operand]),
        None => {
            // A program without a slash is not the file of that name in the current directory.
            let text = read(command.first().filter(|program| program.as_encoded_bytes().contains(&b'/'))?)?;
            let interpreter = text.lines().next()?.strip_prefix("#!")?;
            interpreter.split_whitespace().any(|word| is_one_of(word.as_bytes(), &POSIX_SHELLS)).then_some(text)
        }
    }
}

fn read(path: &OsStr) -> Option<String> {
    // Reading a pipe would consume it.
    std::fs::metadata(path).ok().filter(|file| file.is_file() && file.len() <= MAX_SCRIPT_BYTES)?;
    Some(String::from_utf8_lossy(&std::fs::read(path).ok()?).into_owned())
}

/// Whether a script reads only individual positional arguments, and never the whole argument list.
pub(super) fn reads_only_some_arguments(script: &str, is_inline: bool) -> bool {
    let code = script.lines().filter(|line| !line.trim_start().starts_with('#')).collect::<Vec<_>>().join("\n");
    let code = code.replace("${", "$");
    // A sourced file may read all arguments.
    let reads_all = ["$@", "$*", "$!", "$#", "BASH_ARGV", "$argv"].iter().any(|variable| code.contains(variable))
        || words(&code).any(|word| word == "shift" || word == "source")
        || code.split(['\n', ';', '&']).any(|command| command.trim_start().starts_with(". "))
        || loops_over_arguments(&code);
    // In a file, `$0` is the file's name.
    let first = u8::from(!is_inline);
    let reads_one = code.contains("$GOSSIP_ITEM") || (first..=9).any(|number| code.contains(&format!("${number}")));
    reads_one && !reads_all
}

/// Whether a script has a loop such as `for item; do`, which implies `in "$@"`.
pub(super) fn loops_over_arguments(script: &str) -> bool {
    words(script).collect::<Vec<_>>().windows(3).any(|words| words[0] == "for" && words[2] == "do")
}

fn words(script: &str) -> impl Iterator<Item = &str> {
    script.split([' ', '\t', '\n', ';', '&', '|', '(']).filter(|word| !word.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_script_is_found_after_wrappers_and_options() {
        let index = |line: &str| {
            let shell = Shell::find(&line.split(' ').map(OsString::from).collect::<Vec<_>>());
            shell.filter(|shell| shell.is_inline).map(|shell| shell.operand)
        };
        assert_eq!(index("sh -c S x"), Some(2));
        assert_eq!(index("timeout 5 /bin/bash --norc -euo pipefail -c S"), Some(7));
        assert_eq!(index("pwsh -NoProfile -Command S"), Some(3));
        assert_eq!([index("sh script.sh -c x"), index("psql -c S"), index("sh -c")], [None; 3]);
    }

    #[test]
    fn a_script_that_cannot_reach_a_whole_batch_is_detected() {
        for script in ["rm \"$1\"", "echo ${GOSSIP_ITEM}", "# not \"$@\"\ncp $1 $2", "find . -name \"$1\""] {
            assert!(reads_only_some_arguments(script, false), "{script}");
        }
        for script in [
            "sleep 1",
            "cd \"$(dirname \"$0\")\"",
            "f() { rm \"$1\"; }; for item; do f \"$item\"; done",
            "while [ \"$1\" ]; do rm \"$1\"; shift; done",
            "awk '{print $1}' \"${@}\"",
            "f() { rm \"$1\"; }\n. ./loop.sh",
        ] {
            assert!(!reads_only_some_arguments(script, false), "{script}");
        }
        assert!(reads_only_some_arguments("rm \"$0\"", true));
    }
}
