//! Finds text in a command that was probably meant as a placeholder, before any item runs.

use std::ffi::OsString;

use gossip_common::job::Kind;

use super::syntax::{self, Token, Value};
use crate::job::layout::Layout;
use crate::work::job::shell::{self, Shell};

/// A pair of braces that is not escaped.
struct Braces<'a> {
    /// The index of its argument.
    word: usize,
    /// The text of that argument before it.
    before: &'a [u8],
    body: &'a str,
}

impl Braces<'_> {
    fn column(&self) -> Option<String> {
        Value::parse(self.body)?.column
    }

    fn is_numbered(&self) -> bool {
        self.column().is_some_and(|column| column.parse::<u32>().is_ok_and(|number| number > 0))
    }

    fn follows(&self, texts: &[&str]) -> bool {
        texts.iter().any(|text| self.before.ends_with(text.as_bytes()))
    }

    /// As in the regular expression `[0-9]{3}`.
    fn is_repetition(&self) -> bool {
        self.body.parse::<u32>().is_ok() && self.follows(&["]", ")", "\\d", "\\w", "\\s"])
    }

    /// As GNU parallel's `{..}`, `{+/}`, `{-1}` and `{= code =}`.
    fn is_unsupported(&self) -> bool {
        let body = self.body;
        (!body.is_empty() && body.chars().all(|c| "./+#%".contains(c)))
            || body.parse::<i32>().is_ok_and(|number| number < 0)
            || (body.starts_with('=') && body.ends_with('='))
    }
}

fn braces(command: &[OsString]) -> Vec<Braces<'_>> {
    let mut all = Vec::new();
    for (word, text) in command.iter().map(|word| word.as_encoded_bytes()).enumerate() {
        for at in 0..text.len() {
            let Some(body) = syntax::body(&text[at..]) else { continue };
            let is_doubled = text[..at].ends_with(b"{") && text.get(at + body.len() + 2) == Some(&b'}');
            all.extend((!is_doubled).then_some(Braces { word, before: &text[..at], body }));
        }
    }
    all
}

/// Returns warnings, or an error if the command cannot be meant as it would run. `layout` is that of the job's columns.
pub(in crate::work) fn find(command: &[OsString], kind: Kind, layout: Option<&Layout>) -> Result<Vec<String>, String> {
    let mut warnings = Vec::new();
    for braces in braces(command) {
        let body = braces.body;
        let warning = match layout {
            Some(layout) if braces.follows(&["$"]) => is_column_as_variable(body, layout, command)
                .then(|| format!("${{{body}}} is a shell variable. For the column, write {{{body}}}")),
            _ if braces.follows(&["$"]) => None,
            _ if braces.is_unsupported() && syntax::placeholder(body, kind).is_none() => {
                Some(format!("{{{body}}} is not a placeholder, so it is passed on unchanged"))
            }
            Some(layout) => check_column(&braces, layout).map(|()| None)?,
            None if syntax::placeholder(body, kind).is_some() => None,
            None => check_plain(&braces, command, kind)?,
        };
        warnings.extend(warning.filter(|warning| !warnings.contains(warning)));
    }
    Ok(warnings)
}

fn is_column_as_variable(name: &str, layout: &Layout, command: &[OsString]) -> bool {
    let mentions = |text: String| command.iter().any(|word| word.to_string_lossy().contains(&text));
    layout.names().iter().any(|column| column == name)
        && name.parse::<u32>().is_err()
        && !mentions(format!("{name}="))
        && std::env::var_os(name).is_none()
}

fn check_column(braces: &Braces<'_>, layout: &Layout) -> Result<(), String> {
    let body = braces.body;
    let escape = format!("To pass the text {{{body}}} on, write {{{{{body}}}}}");
    if braces.is_repetition() {
        return Err(format!("{{{body}}} could be a column or part of a regular expression. {escape}"));
    }
    if let Some(column) = braces.column() {
        return layout.check(&column).map_err(|error| format!("{error}. {escape}"));
    }
    // The name of a column may have characters that a placeholder cannot have.
    let names = [body.trim(), body.trim().trim_end_matches(['.', '/'])];
    if layout.names().iter().any(|column| !column.is_empty() && names.contains(&column.as_str())) {
        return Err(format!("{{{body}}} is not a placeholder; the columns are {}", layout.placeholders()));
    }
    Ok(())
}

/// Without columns, such braces are text, which many programs need.
fn check_plain(braces: &Braces<'_>, command: &[OsString], kind: Kind) -> Result<Option<String>, String> {
    let body = braces.body;
    // These belong to regular expressions, curl, git and awk.
    let is_code = braces.is_repetition() || braces.follows(&["%", "@"]) || body.contains(' ') || body == "print";
    if is_code || braces.column().is_none() {
        return Ok(None);
    }
    let columns = "Only a job from `run create --csv` or `--jsonl` has columns";
    if braces.is_numbered() && replaces_item(braces, command, kind) {
        return Err(format!("{{{body}}} would be the same text for every item. {columns}; the whole item is {{}}"));
    }
    Ok(Some(format!("{{{body}}} is not a placeholder here, so it is passed on unchanged. {columns}")))
}

/// Whether the braces stand for the item in a shell script that never reads it.
/// Any other program gets the item appended.
fn replaces_item(braces: &Braces<'_>, command: &[OsString], kind: Kind) -> bool {
    let mut tokens = command.iter().flat_map(|word| syntax::tokens(word.as_encoded_bytes(), kind));
    if tokens.any(|token| matches!(token, Token::Value(_) | Token::From | Token::To)) {
        return false;
    }
    let Some(shell) = Shell::find(command).filter(|shell| shell.is_inline) else { return false };
    let script = command[shell.operand].to_string_lossy().replace("${", "$");
    // The item is appended, and the script's arguments count from 0.
    let item = format!("${}", command.len() - shell.operand - 1);
    let mut names = vec![&item[..], "$@", "$*", "$argv", "GOSSIP_", "shift"];
    if braces.word == shell.operand {
        names.extend(["$0", "$1", "$2"]);
    } else if !braces.before.is_empty() {
        return false;
    }
    !names.iter().any(|name| script.contains(name)) && !shell::loops_over_arguments(&script)
}

/// The items of a pool have no order, and its commands have no slots.
pub(in crate::work) fn check_pool(command: &[OsString]) -> Result<(), String> {
    let mut tokens = command.iter().flat_map(|word| syntax::tokens(word.as_encoded_bytes(), Kind::Lines));
    if tokens.any(|token| matches!(token, Token::Number | Token::Slot)) {
        return Err("{#} and {%} need a job, but this run is a pool".into());
    }
    Ok(())
}
