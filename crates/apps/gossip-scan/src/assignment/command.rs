//! Passwords in command lines that are identified by the program, and not by a name.

use super::cursor::{Cursor, Value, is_name_byte, line_before};
use std::ops::Range;

/// How far an option may be from the name of its program.
const MAX_COMMAND: usize = 300;
const MAX_WORDS: usize = 12;

/// Where a program takes its password.
#[derive(Clone, Copy, Debug)]
enum Place {
    /// After one of these options.
    Option(&'static [&'static str]),
    /// After one of these options, a user name and the separator.
    AfterUser(&'static [&'static str], u8),
    /// In the argument with this index, not counting options.
    Argument(usize),
    /// In the last argument that is not an option, if the command has this option.
    LastArgument(&'static str),
    /// In the first argument, as `user/password@database`.
    Logon,
    /// On standard input, after a user name if there is a separator.
    Input(Option<u8>),
}

/// The start of a command, and where its password is. The name of the program may continue, as in `mysqldump`.
const PROGRAMS: &[(&[&str], Place)] = &[
    // A word after `-p ` is the database name. The second form is a JSON array, as in a container's health check.
    (&["mysql", "mariadb"], Place::Option(&[" -p", "\"-p"])),
    (&["sshpass", "login ", "cqlsh", "psexec"], Place::Option(&[" -p ", " -p"])),
    (&["mongo ", "mongosh", "mongodump", "mongorestore", "mongoexport", "mongoimport"], Place::Option(&[" -p "])),
    (&["7z ", "7za ", "unrar "], Place::Option(&[" -p"])),
    (&["sqlcmd", "bcp ", "mosquitto_", "ipmitool", "zip "], Place::Option(&[" -P ", " -P"])),
    (&["redis-cli", "valkey-cli"], Place::Option(&[" -a "])),
    (&["ldapsearch", "ldapadd", "ldapmodify", "ldapdelete", "ldapwhoami"], Place::Option(&[" -w "])),
    (&["signtool", "xfreerdp"], Place::Option(&[" /p ", " /p:"])),
    (&["curl "], Place::AfterUser(&[" -u ", " --user ", " --user=", " --proxy-user ", " -u"], b':')),
    (&["smbclient", "rpcclient"], Place::AfterUser(&[" -U ", " --user="], b'%')),
    (&["lftp "], Place::AfterUser(&[" -u "], b',')),
    (&["convertto-securestring ", "wandb login ", "snmp-server community "], Place::Argument(0)),
    (&["net user ", "ctl add_user ", "ctl change_password "], Place::Argument(1)),
    (&["mc alias set ", "mc config host add "], Place::Argument(3)),
    (&["htpasswd "], Place::LastArgument("b")),
    (&["net use "], Place::LastArgument("user:")),
    (&["sqlplus ", "expdp ", "impdp "], Place::Logon),
    (&["chpasswd"], Place::Input(Some(b':'))),
    (&["--password-stdin", "sudo -s", "passwd --stdin", "kinit "], Place::Input(None)),
];

pub(super) fn keywords() -> impl Iterator<Item = &'static str> {
    PROGRAMS.iter().flat_map(|(programs, _)| *programs).copied()
}

/// Parses the password of the command that starts with one of [`keywords`].
pub(super) fn password(text: &[u8], keyword: Range<usize>) -> Option<Value> {
    let is_keyword = |program: &&str| text[keyword.clone()].eq_ignore_ascii_case(program.as_bytes());
    let (_, place) = PROGRAMS.iter().find(|(programs, _)| programs.iter().any(is_keyword))?;
    let mut cursor = Cursor::new(text, keyword.start + text[keyword.clone()].trim_ascii_end().len());
    cursor.skip(20, is_name_byte);
    let has_arguments = cursor.peek() == Some(b' ') || cursor.rest().starts_with(b"\",");
    match *place {
        Place::Input(None) => piped(text, keyword.start),
        Place::Input(Some(separator)) => piped(text, keyword.start)?.after(text, separator),
        _ if !has_arguments => None,
        Place::Option(options) => option(cursor, options)?.word(),
        Place::AfterUser(options, separator) => option(cursor, options)?.blanks().word()?.after(text, separator),
        Place::Argument(index) => words(cursor).filter(|word| !is_option(text, word)).nth(index),
        Place::LastArgument(letters) => {
            let has_letters = |word: &Value| memchr::memmem::find(&text[word.range.clone()], letters.as_bytes());
            words(cursor).find(|word| is_option(text, word) && has_letters(word).is_some())?;
            words(cursor).filter(|word| !is_option(text, word)).skip(1).last()
        }
        Place::Logon => {
            let mut value = words(cursor).find(|word| !is_option(text, word))?.after(text, b'/')?;
            let database = memchr::memrchr(b'@', &text[value.range.clone()]);
            value.range.end = database.map_or(value.range.end, |at| value.range.start + at);
            Some(value)
        }
    }
}

/// The value in `NAME --value text`, as in the commands that store a secret.
pub(super) fn stored_value(cursor: Cursor<'_>) -> Option<Value> {
    let mut value = option(cursor, &[" --value", " --body", " --secret-string"])?;
    value.take_any(&[" ", "="])?;
    value.blanks().word()
}

fn is_option(text: &[u8], word: &Value) -> bool {
    !word.is_quoted && matches!(text[word.range.start], b'-' | b'/')
}

/// The remaining words of a command.
fn words(mut cursor: Cursor<'_>) -> impl Iterator<Item = Value> {
    let next = move || {
        cursor.take(" ").then_some(())?;
        if cursor.blanks().take_any(&["\\\n", "\\\r\n"]).is_some() {
            cursor.blanks();
        }
        cursor.peek().filter(|byte| !b"|;&<>#".contains(byte))?;
        cursor.quoted().or_else(|| {
            let start = cursor.at;
            cursor.skip(MAX_COMMAND, |byte| byte > b' ' && !b"\"'`;".contains(&byte));
            (cursor.at > start).then_some(Value::bare(start..cursor.at))
        })
    };
    std::iter::from_fn(next).take(MAX_WORDS)
}

/// Parses `echo value |` before the command that contains a position.
fn piped(text: &[u8], at: usize) -> Option<Value> {
    let before = line_before(text, at);
    let mut cursor = Cursor::new(&text[..at], at - before.len() + memchr::memmem::rfind(before, b"echo ")?);
    cursor.take_any(&["echo -n ", "echo "]);
    let value = cursor.blanks().word()?;
    cursor.blanks().take("|").then_some(value)
}

/// The position after the first of `options` in the current command.
fn option<'a>(mut cursor: Cursor<'a>, options: &[&str]) -> Option<Cursor<'a>> {
    for _ in 0..MAX_COMMAND {
        if matches!(cursor.peek()?, b' ' | b'"')
            && let Some(option) = options.iter().find(|option| cursor.rest().starts_with(option.as_bytes()))
        {
            let mut after = Cursor::new(cursor.text, cursor.at + option.len());
            return Some(if option.ends_with(' ') { *after.blanks() } else { after });
        }
        if cursor.take_any(&["\\\n", "\\\r\n"]).is_none() {
            cursor.next().filter(|byte| !b"\n|;".contains(byte))?;
        }
    }
    None
}
