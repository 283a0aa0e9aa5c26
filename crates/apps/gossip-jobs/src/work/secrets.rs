//! Hides secrets in text that the cluster stores, such as the last lines of a failed command's stderr.

use std::cmp::Reverse;
use std::ffi::OsString;
use std::sync::LazyLock;

/// A variable, field or header has a secret value if a part of its name ends with one of these.
const SECRET_NAMES: [&str; 14] = [
    "pass",
    "passwd",
    "password",
    "passphrase",
    "pwd",
    "secret",
    "token",
    "key",
    "auth",
    "authorization",
    "cookie",
    "credential",
    "credentials",
    "webhook",
];

/// The shell's variables for directories.
const DIRECTORIES: [&str; 2] = ["PWD", "OLDPWD"];

/// A shorter value, such as `1` or `no`, occurs in most messages.
const MIN_VALUE_BYTES: usize = 4;

const HIDDEN: &str = "***";

/// The lines of the secret variables and arguments that commands get. One may contain another, so the longest
/// comes first.
static SECRET_VALUES: LazyLock<Vec<String>> = LazyLock::new(|| {
    let text = |text: OsString| text.to_string_lossy().into_owned();
    let variables = std::env::vars_os().map(|(name, value)| (text(name), text(value)));
    let arguments: Vec<String> = std::env::args_os().map(text).collect();

    let mut values = Vec::new();
    for (name, value) in variables.chain(named_arguments(&arguments)) {
        if is_secret_name(&name) && !DIRECTORIES.contains(&&*name) {
            values.extend(value.lines().map(|line| line.trim().to_owned()));
        }
    }
    values.retain(|value| value.len() >= MIN_VALUE_BYTES);
    values.sort_by_key(|value| Reverse(value.len()));
    values
});

/// The names and values of the arguments that have the form `name=value` or `--name value`.
fn named_arguments(arguments: &[String]) -> impl Iterator<Item = (String, String)> {
    arguments.iter().enumerate().filter_map(|(index, argument)| {
        let next = arguments.get(index + 1).filter(|next| argument.starts_with("--") && !next.starts_with("--"));
        let (name, value) = argument.split_once('=').or(next.map(|next| (&argument[..], &next[..])))?;
        name.chars().all(is_in_name).then(|| (name.to_owned(), value.to_owned()))
    })
}

/// Hides the values of secret variables and arguments, all of a URL but its host, and what follows a secret
/// name or an option.
pub(super) fn hide(line: &str) -> String {
    let line = SECRET_VALUES.iter().fold(line.to_owned(), |line, value| line.replace(value, HIDDEN));
    let line: String = line.split_inclusive(char::is_whitespace).map(with_host_only).collect();
    match [named_secret(&line), option_value(&line)].into_iter().flatten().min() {
        // The end of the value is unknown.
        Some(start) => format!("{}{HIDDEN}", &line[..start]),
        None => line,
    }
}

/// The path can be a secret too, as that of a webhook is.
fn with_host_only(word: &str) -> String {
    let Some((scheme, rest)) = word.split_once("://") else { return word.into() };
    let url = rest.trim_end();
    let space = &rest[url.len()..];
    let (user, location) = match url.rsplit_once('@') {
        Some((_, location)) => (format!("{HIDDEN}@"), location),
        None => (String::new(), url),
    };
    match location.split_once(['/', '?', '#']) {
        Some((host, path)) if !path.is_empty() => format!("{scheme}://{user}{host}/{HIDDEN}{space}"),
        _ => format!("{scheme}://{user}{location}{space}"),
    }
}

/// Where the value starts in `password=…` or `"token": …`.
fn named_secret(line: &str) -> Option<usize> {
    let mut rest = line;
    while !rest.is_empty() {
        let (name, after) = rest.split_at(rest.find(|c| !is_in_name(c)).unwrap_or(rest.len()));
        let separator = after.trim_start_matches(['"', '\'', '\\', ']', ' ', '\t']);
        let value = separator.strip_prefix(['=', ':']);
        if let Some(value) = value.filter(|value| !value.is_empty() && is_secret_name(name)) {
            return Some(line.len() - value.trim_start().len());
        }
        rest = after.trim_start_matches(|c| !is_in_name(c));
    }
    None
}

/// Where the value of the first option starts, in a line that repeats a command.
/// Every option counts, because only the program knows that `-pX` or `--user a:b` holds a password.
fn option_value(line: &str) -> Option<usize> {
    let starts_word = |at: &usize| *at == 0 || line[..*at].ends_with([' ', '\t', '"', '\'', '`', '[', '(', ',']);
    let mut dashes = line.match_indices('-').map(|(at, _)| at).filter(starts_word);
    let after_name = dashes.find_map(|at| after_option_name(&line[at..]))?;
    let value = after_name.trim_start_matches(['=', ' ', '\t', '"', '\'', '`', ',']);
    (!value.is_empty()).then_some(line.len() - value.len())
}

fn after_option_name(word: &str) -> Option<&str> {
    let is_letter = |c: char| c.is_ascii_alphabetic();
    match word.strip_prefix("--") {
        Some(long) => Some(long.strip_prefix(is_letter)?.trim_start_matches(is_in_name)),
        None => word.strip_prefix('-')?.strip_prefix(is_letter),
    }
}

fn is_in_name(c: char) -> bool {
    c.is_ascii_alphanumeric() || c == '_' || c == '-'
}

fn is_secret_name(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    let mut parts = name.split(|c: char| !c.is_ascii_alphabetic());
    parts.any(|part| SECRET_NAMES.iter().any(|secret| part.ends_with(secret)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_named_values_and_the_values_of_options_are_hidden() {
        for (line, stored) in [
            ("no route to postgres://ann:x@y/z@db:5432 now", "no route to postgres://***@db:5432 now"),
            ("404 for https://hooks.example.org/T0/x: gone", "404 for https://hooks.example.org/*** gone"),
            ("+ PGPASSWORD=x y psql", "+ PGPASSWORD=***"),
            ("> Authorization: Bearer x", "> Authorization: ***"),
            (r#"bad body {"user": "ä", "accessToken" : "x"}"#, r#"bad body {"user": "ä", "accessToken" : ***"#),
            ("usage: load --api-key x", "usage: load --api-key ***"),
            ("+ mysql -pX shop", "+ mysql -p***"),
            ("+ curl -u a:b --token x", "+ curl -u ***"),
            ("Command '['curl', '--user', 'a:b']' failed", "Command '['curl', '--user', '***"),
        ] {
            assert_eq!(hide(line), stored);
        }
    }

    #[test]
    fn a_message_without_a_value_stays() {
        for line in [
            "KeyError: 'name'",
            "password authentication failed: no user",
            "Password:",
            "see http://db/",
            "read-only file a-b.txt - exit code -1 -- giving up",
            "unrecognized option '--fast'",
        ] {
            assert_eq!(hide(line), line);
        }
    }
}
