//! Fills the placeholders in the command of a job or a pool.

pub(in crate::work) mod mistakes;
mod places;
mod syntax;

use std::ffi::OsString;
use std::ops::Range;
use std::os::unix::ffi::OsStringExt;

use gossip_common::job::Kind;

use super::arguments;
pub(in crate::work) use super::items::Items;
use super::shell::placeholders::Place;
use super::shell::{self, Shell};
use crate::work::environment::{SLOT, Variables};
use crate::work::messages::Invocation;
use syntax::{Token, Value};

/// More items than this do not fit into a command line.
const MAX_ARGUMENTS: u64 = 100_000;

#[derive(Debug)]
pub(in crate::work) struct Template {
    words: Vec<Vec<Token>>,
    /// The index of the argument that a shell will run as a script.
    script: Option<usize>,
    /// For each word, the place of each [`Token::Value`] in it.
    places: Vec<Vec<Place>>,
    kind: Kind,
    batch: u64,
}

impl Template {
    /// Rejects a command that would silently leave out items.
    pub(in crate::work) fn new(command: &[OsString], kind: Kind, batch: u64) -> Result<Template, String> {
        let words: Vec<_> = command.iter().map(|word| syntax::tokens(word.as_encoded_bytes(), kind)).collect();
        let shell = Shell::find(command).filter(|shell| shell.is_inline);
        let mut template =
            Template { words, script: shell.map(|shell| shell.operand), places: Vec::new(), kind, batch };
        let ignores_items = |script: String| shell::reads_only_some_arguments(&script, shell.is_some());
        let is_range = kind == Kind::Uuids || (!kind.is_list() && batch > 1);
        let has_range = template.has(&Token::From) && template.has(&Token::To);
        let has_bound = template.has(&Token::From) || template.has(&Token::To);
        if !is_range && !has_bound && template.values().next().is_none() {
            template.words.push(vec![Token::Value(Value::ITEM)]);
        }
        template.places = places::find(&template.words, shell);
        let first = template.values().next();
        let has_item = first.is_some();
        let is_embedded = template.words.iter().any(|word| word.len() > 1 && has_value(word));
        let problem = match kind {
            Kind::Lines if has_bound => "{from} and {to} need --ids, --dates or --uuids; use {} for a list",
            Kind::Uuids if has_item || !has_range => "a job over UUIDs needs {from} and {to}, and has no {}",
            _ if is_range && !has_item && !has_range => "with --batch, the command needs {from} and {to}, or {}",
            _ if batch > 1 && is_embedded => {
                "with --batch, {} or a column becomes several arguments, so it must stand alone"
            }
            _ if batch > 1 && template.values().any(|value| Some(value) != first) => {
                "with --batch, a placeholder becomes one argument per item, so the command cannot have different ones"
            }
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

    fn values(&self) -> impl Iterator<Item = &Value> {
        self.words.iter().flatten().filter_map(Token::value)
    }

    /// Whether a script reads its arguments, but the item would be its `$0`.
    fn drops_first_item(&self, command: &[OsString]) -> bool {
        let Some(index) = self.script else { return false };
        let script = command[index].to_string_lossy().replace("${", "$");
        let is_used = |variable: &str| script.contains(variable);
        let is_first = match &self.words[index + 1..] {
            [word, rest @ ..] => matches!(&word[..], [Token::Value(value)] if rest.is_empty() || *value != Value::ITEM),
            [] => false,
        };
        // `$1` may also belong to a function or to awk, in a script that gets its item in another way.
        let reads_arguments = ["$1", "$@", "$*"].into_iter().any(is_used) || shell::loops_over_arguments(&script);
        let reads_item =
            is_used("$0") || (self.batch == 1 && (has_value(&self.words[index]) || is_used("$GOSSIP_ITEM")));
        is_first && reads_arguments && !reads_item
    }

    /// Whether the program name contains a placeholder, so that it depends on the item.
    pub(in crate::work) fn has_variable_program(&self) -> bool {
        self.words.iter().take(1).flatten().any(|token| !matches!(token, Token::Text(_)))
    }

    /// Fails if the item would act as code or as an option, or if the item lacks a column.
    pub(in crate::work) fn expand(
        &self,
        items: &Items,
        positions: &Range<u64>,
        variables: Variables,
    ) -> Result<Invocation, String> {
        let read = |position, column: Option<&str>| match column {
            Some(name) => items.column(position, name),
            None => Ok(items.value(position)),
        };
        self.fill(read, positions, variables)
    }

    /// Like [`Template::expand`], for one item of a pool.
    pub(in crate::work) fn expand_item(&self, item: &[u8], variables: Variables) -> Result<Invocation, String> {
        self.fill(|_, _| Ok(OsString::from_vec(item.to_vec())), &(0..1), variables)
    }

    /// `read` returns the item at a position, or one of its columns.
    fn fill(
        &self,
        read: impl Fn(u64, Option<&str>) -> Result<OsString, String>,
        positions: &Range<u64>,
        mut variables: Variables,
    ) -> Result<Invocation, String> {
        let text = |value: &Value, position| read(position, value.column.as_deref()).map(|text| value.part.of(text));
        let first = read(positions.start, None)?;
        let end = (!self.kind.is_list()).then(|| read(positions.end, None)).transpose()?;

        let mut command = Vec::new();
        let mut values = Vec::new();
        for (index, word) in self.words.iter().enumerate() {
            let mut places = (1..).zip(&self.places[index]);
            let mut substitute = |value: &Value, position, (number, place): (usize, &Place)| {
                let text = text(value, position)?;
                if place.may_be_option && arguments::looks_like_option(text.as_encoded_bytes()) {
                    return Err(unsafe_option(value));
                }
                let is_item = *value == Value::ITEM;
                let variable = if is_item { "GOSSIP_ITEM".into() } else { format!("GOSSIP_VALUE_{number}") };
                let bytes = place.context.reference(&text, &variable).ok_or_else(|| unsafe_code(value))?;
                if !is_item && self.script == Some(index) {
                    values.push((variable, Some(text)));
                }
                Ok(bytes)
            };
            let mut next_place = || places.next().expect("each value has a place");

            if let [Token::Value(value)] = &word[..] {
                let place = next_place();
                for position in positions.clone() {
                    command.push(OsString::from_vec(substitute(value, position, place)?));
                }
                continue;
            }

            let mut bytes = Vec::new();
            for token in word {
                match token {
                    Token::Text(text) => bytes.extend(text),
                    Token::Value(value) => bytes.extend(substitute(value, positions.start, next_place())?),
                    Token::From => bytes.extend(first.as_encoded_bytes()),
                    Token::To => bytes.extend(end.as_deref().unwrap_or_default().as_encoded_bytes()),
                    Token::Number => bytes.extend((positions.start + 1).to_string().bytes()),
                    Token::Slot => {
                        let slot = variables.iter().find(|(name, _)| name == SLOT).and_then(|(_, slot)| slot.as_ref());
                        bytes.extend(slot.ok_or("the command has no slot for {%}")?.as_encoded_bytes());
                    }
                }
            }
            command.push(OsString::from_vec(bytes));
        }

        variables.extend(values);
        variables.push(("GOSSIP_ITEM".into(), (self.batch == 1 && self.kind != Kind::Uuids).then(|| first.clone())));
        variables.push(("GOSSIP_FROM".into(), end.is_some().then_some(first)));
        variables.push(("GOSSIP_TO".into(), end));
        Ok(Invocation { command, variables })
    }
}

fn has_value(word: &[Token]) -> bool {
    word.iter().any(|token| token.value().is_some())
}

fn unsafe_code(value: &Value) -> String {
    format!(
        "{value} has special characters, and would be parsed as code here. Let the program read it as data: from an \
         argument of its own, or from stdin. Putting \"$1\" or GOSSIP_ITEM into the code is just as unsafe"
    )
}

fn unsafe_option(value: &Value) -> String {
    format!(
        "{value} starts with a dash, and would act as an option. Write ./{value} for a file, or -- directly before it \
         if the program knows that convention. Your own script can read GOSSIP_ITEM instead"
    )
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
        assert_eq!(expand("echo ${#} {#} {{}} {{{}}} {{x}} {a:{}}", 1), "echo ${#} 1 {} {{}} {{x}} {a:10}");
        assert_eq!(expand("rm {} -v", 3), "rm 10 11 12 -v");
    }

    /// The arguments of `command` are separated by `|`.
    fn fill(command: &str, item: &str) -> Result<Invocation, String> {
        let command: Vec<_> = command.split('|').map(OsString::from).collect();
        Template::new(&command, Kind::Lines, 1).unwrap().expand_item(item.as_bytes(), Vec::new())
    }

    #[test]
    fn an_item_is_refused_where_a_program_would_parse_it() {
        for command in [
            "sqlite3|db|DELETE FROM users WHERE name = '{}'",
            "sqlite3|db|DELETE FROM users WHERE id = {}",
            "sqlite3|db|DELETE FROM users WHERE id > {}",
            "sqlite3|db|DELETE FROM users WHERE id IN (7,{})",
            "su|-c|gzip {}",
            "python3|-c|print({/})",
            "curl|-d|{\"name\":\"{}\"}",
            "ssh|archive|gzip",
            "sshpass|-e|/usr/bin/ssh|-p|22|archive|gzip -- {.}.txt",
            "ssh|archive|sh|-c|gzip {}",
            "fish|-c|gzip {}",
        ] {
            assert!(fill(command, "x' OR \"$(a)\"").unwrap_err().contains("parsed as code"), "{command}");
            assert!(fill(command, "Přerov/a-1.txt").is_ok(), "{command}");
        }
        for command in ["sqlite3|db|SELECT 1 WHERE a LIKE '%{}%'", "ssh|archive|gzip 'in/{}'"] {
            assert!(fill(command, "Lee, Ann (2)").is_ok(), "{command}");
        }
        for command in ["sqlite3|db|SELECT 'a' WHERE id = {} AND b = 'c'", "ssh|archive|gzip {}", "node|-e|'a'+{}+'b'"]
        {
            assert!(fill(command, "1 OR true").is_err(), "{command}");
        }
    }

    #[test]
    fn any_name_is_passed_where_it_is_only_text() {
        let item = "it's \"ä\" (1) & $x";
        for command in [
            "cp|--|a|Ann's photos/{}",
            "convert|a|Copy of {} (small).png",
            "load|--title={}",
            "gzip|-c|logs/{}",
            "echo|item = {}",
            "grep|-r|ssh|{}",
            "rsync|-e|ssh|-a|in|archive:{}",
            "python3|-c|print('x')|{}",
            "sh|-c|{}",
        ] {
            let filled = fill(command, item).unwrap().command.join("|".as_ref());
            assert_eq!(filled, *command.replace("{}", item));
        }
    }

    #[test]
    fn an_item_is_refused_where_it_would_be_an_option() {
        for (command, item) in [
            ("sha256sum", "--version"),
            ("sha256sum|{}", "-"),
            ("rm|{}|--", "-inf"),
            ("env|--|rm|{}", "-r"),
            ("touch|{/.}.png", "in/-b.jpg"),
            ("sh|-c|rm -- a; LANG=C gzip \"{}\" > out", "-1rf"),
        ] {
            assert!(fill(command, item).unwrap_err().contains("-- directly before it"), "{command}");
        }
        for command in [
            "cp|--|{}|{.}.bak",
            "rm|./{}",
            "printf|%s|{}",
            "sh|-c|./load \"$1\"|sh|{}",
            "sh|-c|if [ -f {} ]; then f={}; gzip < {} > {}.gz; mv -- {} {}.old; fi",
        ] {
            assert!(fill(command, "-b").is_ok(), "{command}");
        }
        for number in ["-5", "-0.25", "-.5", "-1,5", "-2e-3"] {
            assert!(fill("plot|{}", number).is_ok(), "{number}");
        }
    }

    #[test]
    fn the_slot_comes_from_its_variable() {
        let template = template("train --gpu={%}", Kind::Lines, 1).unwrap();
        let invocation = template.expand_item(b"a", vec![(SLOT.into(), Some("3".into()))]).unwrap();
        assert_eq!(invocation.command, ["train", "--gpu=3", "a"]);
        assert!(template.expand_item(b"a", Vec::new()).is_err());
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
            ("convert {} {.}", Kind::Lines, 2),
            ("convert {file}.png", Kind::Csv, 2),
            ("sh -c cp\t$1\t$2 {from} {to}", Kind::Csv, 1),
            ("echo {}", Kind::Ids, MAX_ARGUMENTS + 1),
        ] {
            assert!(template(line, kind, batch).is_err(), "{line}");
        }
        for line in ["sh -c rm\t\"$@\" sh {}", "sh -c rm\t\"$0\"\t\"$@\" {}", "sh -c rm\t\"$@\" sh"] {
            assert!(template(line, Kind::Lines, 2).is_ok(), "{line}");
        }
    }
}
