//! Fills the placeholders `{}`, `{from}` and `{to}` in the command of a job or a pool.

use std::ffi::OsString;
use std::ops::Range;
use std::os::unix::ffi::OsStringExt;

use gossip_common::job::Kind;

use super::items::Items;
use super::shell::placeholders::{self, Context};
use super::shell::{self, Shell};
use crate::work::environment::Variables;
use crate::work::messages::Invocation;

/// More items than this do not fit into a command line.
const MAX_ARGUMENTS: u64 = 100_000;

const UNSAFE_ITEM: &str =
    "the item has special characters, and the script would parse this {} as code; use \"$GOSSIP_ITEM\" or \"$1\" there";

#[derive(Clone, Debug, PartialEq, Eq)]
enum Token {
    Text(Vec<u8>),
    Item,
    From,
    To,
}

const PLACEHOLDERS: [(&[u8], Token); 3] = [(b"{}", Token::Item), (b"{from}", Token::From), (b"{to}", Token::To)];

#[derive(Debug)]
pub(in crate::work) struct Template {
    words: Vec<Vec<Token>>,
    /// The index of the argument that a shell will run as a script.
    script: Option<usize>,
    /// The context of each `{}` in that word.
    contexts: Vec<Context>,
    kind: Kind,
    batch: u64,
}

impl Template {
    /// Rejects a command that would silently leave out items.
    pub(in crate::work) fn new(command: &[OsString], kind: Kind, batch: u64) -> Result<Template, String> {
        if let Some(placeholder) = unsupported_placeholder(command) {
            return Err(format!(
                "{placeholder} is not supported; the placeholders are {{}}, {{from}} and {{to}}. \
                 Derive other names in a shell: sh -c 'convert \"$1\" \"${{1%.*}}.png\"' sh {{}}"
            ));
        }
        let words: Vec<_> = command.iter().map(|word| tokens(word.as_encoded_bytes())).collect();
        let shell = Shell::find(command).filter(|shell| shell.is_inline);
        let contexts = match shell {
            Some(Shell { operand, is_posix: true, .. }) => placeholders::contexts(command[operand].as_encoded_bytes()),
            _ => Vec::new(),
        };
        let mut template = Template { words, script: shell.map(|shell| shell.operand), contexts, kind, batch };
        let ignores_items = |script: String| shell::reads_only_some_arguments(&script, shell.is_some());
        let is_range = kind == Kind::Uuids || (kind != Kind::Lines && batch > 1);
        if !is_range && PLACEHOLDERS.iter().all(|(_, token)| !template.has(token)) {
            template.words.push(vec![Token::Item]);
        }
        let has_item = template.has(&Token::Item);
        let has_range = template.has(&Token::From) && template.has(&Token::To);
        let has_bound = template.has(&Token::From) || template.has(&Token::To);
        let is_embedded = template.words.iter().any(|word| word.len() > 1 && word.contains(&Token::Item));
        let problem = match kind {
            Kind::Lines if has_bound => "{from} and {to} need --ids, --dates or --uuids; use {} for a list",
            Kind::Uuids if has_item || !has_range => "a job over UUIDs needs {from} and {to}, and has no {}",
            _ if is_range && !has_item && !has_range => "with --batch, the command needs {from} and {to}, or {}",
            _ if batch > 1 && is_embedded => "with --batch, {} becomes several arguments, so it must stand alone",
            _ if batch > MAX_ARGUMENTS && has_item => "with {}, --batch can be at most 100000",
            _ if batch > 1 && has_item && shell::script_text(command).is_some_and(ignores_items) => {
                "the script would ignore most items of a batch. Loop over \"$@\", or leave out --batch"
            }
            _ if template.drops_first_item(command) => {
                "the item would become the shell's $0. Add a dummy argument before it: sh -c 'SCRIPT' sh {}"
            }
            _ => return Ok(template),
        };
        Err(problem.into())
    }

    fn has(&self, token: &Token) -> bool {
        self.words.iter().any(|word| word.contains(token))
    }

    /// Whether a script reads its arguments, but the item would be its `$0`.
    fn drops_first_item(&self, command: &[OsString]) -> bool {
        let Some(index) = self.script else { return false };
        let script = command[index].to_string_lossy().replace("${", "$");
        let is_used = |variable: &str| script.contains(variable);
        let is_last = self.words.get(index + 1..).is_some_and(|rest| rest == [[Token::Item]]);
        // `$1` may also belong to a function or to awk, in a script that gets its item in another way.
        let reads_arguments = ["$1", "$@", "$*"].into_iter().any(is_used) || shell::loops_over_arguments(&script);
        let reads_item = is_used("$0") || (self.batch == 1 && (is_used("{}") || is_used("$GOSSIP_ITEM")));
        is_last && reads_arguments && !reads_item
    }

    /// Whether the program name contains a placeholder, so that it depends on the item.
    pub(in crate::work) fn has_variable_program(&self) -> bool {
        self.words.iter().take(1).flatten().any(|token| !matches!(token, Token::Text(_)))
    }

    /// Fails if a shell would execute part of the item.
    pub(super) fn expand(
        &self,
        items: &Items,
        positions: &Range<u64>,
        variables: Variables,
    ) -> Result<Invocation, String> {
        self.fill(|position| items.value(position), positions, variables)
    }

    /// Like [`Template::expand`], for one item of a pool.
    pub(in crate::work) fn expand_item(&self, item: &[u8], variables: Variables) -> Result<Invocation, String> {
        self.fill(|_| OsString::from_vec(item.to_vec()), &(0..1), variables)
    }

    fn fill(
        &self,
        value: impl Fn(u64) -> OsString,
        positions: &Range<u64>,
        mut variables: Variables,
    ) -> Result<Invocation, String> {
        let first = value(positions.start);
        let end = (self.kind != Kind::Lines).then(|| value(positions.end));
        let mut command = Vec::new();
        for (index, word) in self.words.iter().enumerate() {
            if word[..] == [Token::Item] {
                command.extend(positions.clone().map(&value));
                continue;
            }
            let mut bytes = Vec::new();
            let mut contexts = self.contexts.iter().copied();
            for token in word {
                bytes.extend_from_slice(match token {
                    Token::Text(text) => text,
                    Token::Item if self.script == Some(index) => {
                        contexts.next().unwrap_or(Context::Code).reference(&first).ok_or(UNSAFE_ITEM)?
                    }
                    Token::Item | Token::From => first.as_encoded_bytes(),
                    Token::To => end.as_deref().unwrap_or_default().as_encoded_bytes(),
                });
            }
            command.push(OsString::from_vec(bytes));
        }
        variables.push(("GOSSIP_ITEM".into(), (self.batch == 1 && self.kind != Kind::Uuids).then(|| first.clone())));
        variables.push(("GOSSIP_FROM".into(), end.is_some().then_some(first)));
        variables.push(("GOSSIP_TO".into(), end));
        Ok(Invocation { command, variables })
    }
}

/// Finds one of GNU parallel's other placeholders. Left unexpanded, it would make all items write to the same output file.
fn unsupported_placeholder(command: &[OsString]) -> Option<&'static str> {
    let is_used =
        |placeholder: &&str| command.iter().any(|word| word.to_string_lossy().replace("${", "").contains(placeholder));
    ["{.}", "{/}", "{//}", "{/.}", "{#}", "{%}"].into_iter().find(is_used)
}

fn tokens(mut word: &[u8]) -> Vec<Token> {
    let mut tokens = Vec::new();
    let mut previous = 0;
    while let Some((&byte, rest)) = word.split_first() {
        // `${from}` is a shell variable.
        let is_variable = |token: &Token| previous == b'$' && *token != Token::Item;
        if let Some((text, token)) =
            PLACEHOLDERS.iter().find(|(text, token)| word.starts_with(text) && !is_variable(token))
        {
            tokens.push(token.clone());
            word = &word[text.len()..];
        } else {
            match tokens.last_mut() {
                Some(Token::Text(text)) => text.push(byte),
                _ => tokens.push(Token::Text(vec![byte])),
            }
            word = rest;
        }
        previous = byte;
    }
    tokens
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::job::sequence::Sequence;

    fn template(line: &str, kind: Kind, batch: u64) -> Result<Template, String> {
        Template::new(&line.split(' ').map(OsString::from).collect::<Vec<_>>(), kind, batch)
    }

    fn expand(line: &str, batch: u64) -> String {
        let items = Items::Sequence(Sequence::ids("10..99").unwrap().0);
        let invocation = template(line, Kind::Ids, batch).unwrap().expand(&items, &(0..batch), Vec::new());
        invocation.unwrap().command.join(" ".as_ref()).into_string().unwrap()
    }

    #[test]
    fn placeholders_are_filled() {
        assert_eq!(expand("convert {} {}.png", 1), "convert 10 10.png");
        assert_eq!(expand("echo  {x}", 1), "echo  {x} 10", "an empty argument stays, and the item is appended");
        assert_eq!(expand("fill --range={from}..{to} ${from}", 5), "fill --range=10..15 ${from}");
        assert_eq!(unsupported_placeholder(&["${#}".into(), "{/.}.png".into()]), Some("{/.}"));
        assert_eq!(expand("rm {} -v", 3), "rm 10 11 12 -v");
    }

    #[test]
    fn a_command_that_would_miss_items_is_rejected() {
        for (line, kind, batch) in [
            ("fill {from}", Kind::Ids, 5),
            ("fill", Kind::Dates, 5),
            ("fill {}", Kind::Uuids, 1),
            ("fill {from} {to}", Kind::Lines, 1),
            ("convert {} {}.png", Kind::Lines, 2),
            ("sh -c rm\t\"$@\" {}", Kind::Lines, 2),
            ("sh -c rm\t\"${1}\"", Kind::Lines, 1),
            ("sh -c rm\t\"$1\" sh {}", Kind::Lines, 2),
            ("sh -c rm\t\"$0\" {}", Kind::Lines, 2),
            ("sh -c rm\t\"$GOSSIP_ITEM\" sh", Kind::Lines, 2),
            ("sh -c for\tf;do\trm\t$f;done {}", Kind::Lines, 2),
            ("convert {} {.}.png", Kind::Lines, 1),
            ("echo {}", Kind::Ids, MAX_ARGUMENTS + 1),
        ] {
            assert!(template(line, kind, batch).is_err(), "{line}");
        }
        for line in ["sh -c rm\t\"$@\" sh {}", "sh -c rm\t\"$0\"\t\"$@\" {}", "sh -c rm\t\"$@\" sh"] {
            assert!(template(line, Kind::Lines, 2).is_ok(), "{line}");
        }
    }
}
