//! Finds the arguments in which a program would read an item as code or as an option.
//!
//! The same rules apply to the worker's command, and to each command in the script of `sh -c`.
//! `words` are always the program and the arguments before the one in question.

/// These programs do not interpret the text that they print.
pub(super) const PRINTING: [&str; 2] = ["echo", "printf"];

/// These commands have no option after their first argument.
const WITHOUT_LATER_OPTIONS: [&str; 3] = ["printf", "for", "test"];

/// These commands of the shell have no options.
const WITHOUT_OPTIONS: [&str; 3] = ["[", "[[", "case"];

const QUOTES: &[u8] = b"'\"`";

pub(super) fn is_one_of(program: &[u8], names: &[&str]) -> bool {
    let file = program.rsplit(|byte| *byte == b'/').next();
    names.iter().any(|name| file == Some(name.as_bytes()))
}

/// Whether the byte has no special meaning in a shell, a query or a program's text.
pub(super) fn is_plain(byte: &u8) -> bool {
    byte.is_ascii_alphanumeric() || !byte.is_ascii() || b"_-./:@%+".contains(byte)
}

/// Whether a value at the start of an argument looks like an option. A negative number does not.
pub(super) fn looks_like_option(value: &[u8]) -> bool {
    let Some(rest) = value.strip_prefix(b"-") else { return false };
    let digits = rest.strip_prefix(b".").unwrap_or(rest);
    let is_in_number = |byte: &u8| byte.is_ascii_digit() || b".,eE+-".contains(byte);
    !(digits.first().is_some_and(u8::is_ascii_digit) && digits.iter().all(is_in_number))
}

/// Whether the next argument can be an option.
pub(super) fn accepts_option(words: &[&[u8]]) -> bool {
    match words {
        [] => false,
        [program, ..] if is_one_of(program, &WITHOUT_OPTIONS) => false,
        [program, _, ..] if is_one_of(program, &WITHOUT_LATER_OPTIONS) => false,
        // Any other word after `--` may begin another program's command, as in `env -- rm {}`.
        _ => words.iter().rfind(|word| !word.windows(2).any(|pair| pair == b"{}")).is_none_or(|word| *word != b"--"),
    }
}

/// Whether the next argument may belong to the remote command of `ssh`, which a shell on that host parses.
/// A wrapper such as `timeout` may precede `ssh`, but for `rsync` it is only the value of an option.
pub(super) fn is_remote(words: &[&[u8]]) -> bool {
    let mut rest = words.iter().skip_while(|word| !is_one_of(word, &["ssh", "rsync"]));
    rest.next().is_some_and(|program| is_one_of(program, &["ssh"])) && rest.any(|word| !word.starts_with(b"-"))
}

/// Whether an argument has a pair of quotes, as a query, a program or JSON does. A single apostrophe is only text.
pub(super) fn has_quotes(argument: &[u8]) -> bool {
    QUOTES.iter().any(|quote| argument.iter().filter(|byte| *byte == quote).count() >= 2)
}

/// Whether a value after this text is an operand, as in `print({})` or `WHERE id = {}`, but not in `--name={}`.
pub(super) fn is_operand(before: &[u8]) -> bool {
    let text = before.trim_ascii_end();
    let is_in_parentheses = text.iter().rfind(|byte| b"()".contains(byte)) == Some(&b'(');
    let is_compared = text.last().is_some_and(|byte| b"=<>".contains(byte));
    is_in_parentheses || (is_compared && before.iter().any(u8::is_ascii_whitespace))
}

/// Whether an argument is a command of several words, as in `su -c 'gzip {}'`, but not in `gzip -c logs/{}`.
pub(super) fn is_command(words: &[&[u8]], argument: &[u8]) -> bool {
    words.last().is_some_and(|option| *option == b"-c") && argument.iter().any(u8::is_ascii_whitespace)
}

/// Whether a value between these texts is inside one quoted name, as in `'{}'` or `"photos/{}.png"`.
pub(super) fn is_enclosed(before: &[u8], after: &[u8]) -> bool {
    let opener = before.iter().rfind(|byte| !is_plain(byte));
    let closer = after.iter().find(|byte| !is_plain(byte));
    let is_open = before.iter().filter(|byte| Some(*byte) == opener).count() % 2 == 1;
    matches!(opener, Some(b'\'' | b'"')) && is_open && closer == opener
}
