//! Keeps an item from being executed when `{}` is inside the script of `sh -c`.
//!
//! An item with special characters is never pasted into the script.
//! The script refers to a variable instead, and a shell does not execute the value of a variable.
//! Where the value may be parsed again as code, such an item is refused.

use std::ffi::OsStr;
use std::mem::take;

use crate::work::job::arguments;

/// Built-in commands that evaluate their arguments as code, arithmetic or array subscripts.
const EVALUATING: [&str; 6] = ["eval", "trap", "let", "alias", "unset", "mapfile"];
/// With these operators, `[[` evaluates its operands.
const EVALUATING_TESTS: [&str; 7] = ["-eq", "-ne", "-lt", "-le", "-gt", "-ge", "-v"];
/// Words that can precede a command's name.
const PREFIXES: [&str; 12] =
    ["if", "then", "elif", "else", "while", "until", "do", "!", "{", "time", "command", "builtin"];

/// How one `{}` is parsed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::work::job) struct Place {
    pub(in crate::work::job) context: Context,
    /// It starts an argument that can be an option.
    pub(in crate::work::job) may_be_option: bool,
}

impl From<Context> for Place {
    fn from(context: Context) -> Self {
        Place { context, may_be_option: false }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::work::job) enum Context {
    /// An argument that is only text for its program.
    Text,
    /// A quoted name in the language of another program.
    Name,
    /// This and the next two are in the script of a POSIX shell.
    Unquoted,
    DoubleQuoted,
    SingleQuoted,
    /// A context in which no quoting can prevent special characters from being interpreted.
    Code,
}

impl Context {
    /// The text to substitute for `value`, which is also in `variable`. Returns `None` if it cannot be passed safely.
    pub(in crate::work::job) fn reference(self, value: &OsStr, variable: &str) -> Option<Vec<u8>> {
        let value = value.as_encoded_bytes();
        let is_safe = |byte: &u8| arguments::is_plain(byte) || (self == Context::Name && b" ,()".contains(byte));
        // Without quotes, an empty value would not be an argument.
        let vanishes = value.is_empty() && self == Context::Unquoted;
        if value.iter().all(is_safe) && !vanishes {
            return Some(value.to_vec());
        }
        // With `?`, the script fails if a wrapper such as `sudo` has dropped the variable.
        let reference = match self {
            Context::Text => return Some(value.to_vec()),
            Context::Unquoted => format!("\"${{{variable}?}}\""),
            Context::DoubleQuoted => format!("${{{variable}?}}"),
            Context::SingleQuoted => format!("'\"${{{variable}?}}\"'"),
            Context::Name | Context::Code => return None,
        };
        Some(reference.into_bytes())
    }
}

/// The place of each `{}` in a POSIX shell script, in order.
pub(in crate::work::job) fn places(script: &[u8]) -> Vec<Place> {
    let mut lexer = Lexer { places: Vec::new(), current: Command::default(), outer: Vec::new() };
    let mut has_here_document = false;
    let mut rest = script;
    while !rest.is_empty() {
        has_here_document |= lexer.is_at_here_document(rest);
        if has_here_document && rest[0] == b'\n' && lexer.current.quote.is_none() {
            break;
        }
        rest = &rest[lexer.step(rest)..];
    }
    lexer.end_command();
    while !lexer.outer.is_empty() {
        lexer.close();
        lexer.end_command();
    }
    lexer.places.resize(count(script), Context::Code.into());
    lexer.places
}

fn count(text: &[u8]) -> usize {
    text.windows(2).filter(|pair| pair == b"{}").count()
}

/// The simple command that is being read.
#[derive(Debug, Default)]
struct Command {
    /// The byte that ends the enclosing substitution or subshell.
    closer: Option<u8>,
    /// Inside arithmetic or a parameter expansion.
    is_expression: bool,
    quote: Option<u8>,
    words: Vec<Word>,
    word: Word,
    /// The placeholders of earlier commands in the same substitution.
    earlier: Vec<usize>,
}

#[derive(Debug, Default)]
struct Word {
    /// The word's text, without quotes, substitutions and placeholders.
    text: Vec<u8>,
    placeholders: Vec<usize>,
    /// The placeholder that starts the word.
    leading: Option<usize>,
    /// It follows `<` or `>`, so the program does not get it.
    is_redirection: bool,
}

struct Lexer {
    places: Vec<Place>,
    current: Command,
    outer: Vec<Command>,
}

impl Lexer {
    fn is_at_here_document(&self, rest: &[u8]) -> bool {
        self.current.quote.is_none()
            && !self.current.is_expression
            && rest.starts_with(b"<<")
            && !rest.starts_with(b"<<<")
    }

    /// Consumes the start of `rest`, and returns its length.
    fn step(&mut self, rest: &[u8]) -> usize {
        let closer = self.current.closer;
        match (self.current.quote, rest) {
            (_, [b'{', b'}', ..]) => {
                self.placeholder();
                return 2;
            }
            (Some(quote), [byte, ..]) if quote == *byte => self.current.quote = None,
            (Some(b'\''), [byte, ..]) => self.current.word.text.push(*byte),
            (_, [b'\\' | b'$', b'{', b'}', ..]) => {
                // The preceding byte would change the meaning of a quote or a dollar sign.
                self.places.push(Context::Code.into());
                return 3;
            }
            (None, [b'\\', b'\n', ..]) => return 2,
            (_, [b'\\', byte, ..]) => {
                self.current.word.text.push(*byte);
                return 2;
            }
            (_, [b'$', opener @ (b'(' | b'[' | b'{'), after @ ..]) => {
                self.open(*opener, *opener != b'(' || after.first() == Some(&b'('));
                return 2;
            }
            (None, [byte, ..]) if Some(*byte) == closer => self.close(),
            (_, [b'`', ..]) => self.open(b'`', false),
            (None, [b'(', after @ ..]) => self.open(b'(', after.first() == Some(&b'(')),
            (None, [quote @ (b'\'' | b'"'), ..]) => self.current.quote = Some(*quote),
            (None, [b'#', ..]) if self.is_between_words() && !self.current.is_expression => {
                let length = rest.iter().position(|byte| *byte == b'\n').unwrap_or(rest.len());
                self.places.extend(vec![Place::from(Context::Unquoted); count(&rest[..length])]);
                return length;
            }
            (None, [b'<', b'<', b'<', ..]) => {
                self.start_redirection();
                return 3;
            }
            (None, [b'<' | b'>', ..]) => self.start_redirection(),
            (None, [b' ' | b'\t', ..]) => self.end_word(),
            (None, [b'&' | b'|', ..]) if self.is_in_test() => self.end_word(),
            (None, [b'\n' | b';' | b'&' | b'|' | b')', ..]) => self.end_command(),
            (_, [byte, ..]) => self.current.word.text.push(*byte),
            (_, []) => {}
        }
        1
    }

    fn is_between_words(&self) -> bool {
        self.current.word.text.is_empty() && self.current.word.placeholders.is_empty()
    }

    /// Whether `[[` is open. In it, `&&` and `||` do not end the command.
    fn is_in_test(&self) -> bool {
        let has = |text: &[u8]| self.current.words.iter().chain([&self.current.word]).any(|word| word.text == text);
        has(b"[[") && !has(b"]]")
    }

    fn placeholder(&mut self) {
        let text = &self.current.word.text;
        let is_subscript = text.iter().rposition(|byte| *byte == b'[') > text.iter().rposition(|byte| *byte == b']');
        if self.is_between_words() {
            self.current.word.leading = Some(self.places.len());
        }
        self.current.word.placeholders.push(self.places.len());
        let context = match self.current.quote {
            _ if self.current.is_expression => Context::Code,
            Some(b'"') => Context::DoubleQuoted,
            Some(_) => Context::SingleQuoted,
            None if is_subscript => Context::Code,
            None => Context::Unquoted,
        };
        self.places.push(context.into());
    }

    fn start_redirection(&mut self) {
        self.end_word();
        self.current.word.is_redirection = true;
    }

    fn open(&mut self, opener: u8, is_expression: bool) {
        let closer = match opener {
            b'(' => b')',
            b'[' => b']',
            b'{' => b'}',
            same => same,
        };
        let is_expression = is_expression || self.current.is_expression;
        let inner = Command { closer: Some(closer), is_expression, ..Command::default() };
        self.outer.push(std::mem::replace(&mut self.current, inner));
    }

    /// The output of a substitution becomes part of the enclosing word, and may contain its items.
    fn close(&mut self) {
        self.end_command();
        let placeholders = take(&mut self.current.earlier);
        self.current = self.outer.pop().unwrap_or_default();
        self.current.word.placeholders.extend(placeholders);
        self.current.word.text.push(b'$');
    }

    fn end_word(&mut self) {
        if !self.is_between_words() {
            self.current.words.push(take(&mut self.current.word));
        }
    }

    fn end_command(&mut self) {
        self.end_word();
        let words = take(&mut self.current.words);
        let is_any = |word: &Word, names: &[&str]| names.iter().any(|name| name.as_bytes() == word.text);
        let name_index = words.iter().take_while(|word| is_any(word, &PREFIXES) || word.text.contains(&b'=')).count();
        let name = words.get(name_index);
        let is_named = |names: &[&str]| name.is_some_and(|name| is_any(name, names));
        let has_word = |names: &[&str]| words.iter().any(|word| is_any(word, names));
        let evaluates = is_named(&EVALUATING)
            || (is_named(&["[["]) && has_word(&EVALUATING_TESTS))
            || (is_named(&["declare", "typeset", "local"]) && has_word(&["-i", "-n", "-a", "-A"]));
        let is_printing = is_named(&arguments::PRINTING);
        let texts: Vec<&[u8]> =
            words.iter().map(|word| if word.placeholders.is_empty() { &word.text[..] } else { b"{}" }).collect();
        for (index, word) in words.iter().enumerate() {
            let preceding = texts.get(name_index..index).unwrap_or_default();
            // One argument with several words is a script for most programs, such as a nested shell or `psql -c`.
            let is_phrase = word.text.iter().any(|byte| b" \t\n;|&<>(".contains(byte));
            let is_script = (is_phrase || arguments::has_quotes(&word.text)) && name.is_some() && !is_printing;
            let is_remote = !word.is_redirection && arguments::is_remote(preceding);
            if evaluates || is_script || is_remote {
                word.placeholders.iter().for_each(|index| self.places[*index].context = Context::Code);
            }
            if !word.is_redirection && arguments::accepts_option(preceding) {
                word.leading.iter().for_each(|index| self.places[*index].may_be_option = true);
            }
            self.current.earlier.extend(&word.placeholders);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ITEM: &str = "a[$(echo run >&2)]  'b' \"$(echo run >&2)\" `c` *;\\";

    fn fill(script: &str) -> Option<String> {
        let mut parts = script.split("{}");
        let mut filled = parts.next()?.to_string();
        for (place, part) in places(script.as_bytes()).into_iter().zip(parts) {
            filled += std::str::from_utf8(&place.context.reference(ITEM.as_ref(), "GOSSIP_ITEM")?).unwrap();
            filled += part;
        }
        Some(filled)
    }

    #[test]
    fn a_special_item_is_refused_where_it_would_be_parsed_again() {
        for script in [
            "cat <<E\n{}\nE",
            "x;eval echo {}",
            "if true; then A=1 eval \"$(echo {})\"; fi",
            "/bin/bash -ec 'echo {}'",
            "$SHELL -c \"cat<{}\"",
            "bash -o pipefail -c '{} x'",
            "trap 'rm {}' EXIT",
            "echo $(( ({} + 1) * 2 ))",
            "(( {} ))",
            "echo ${a[{}]}",
            "a[{}]=1",
            "[[ -n x && \"{}\" -eq 1 ]]",
            "declare -i n={}",
            "echo \\{}",
            "timeout 9 ssh -n archive gzip {}",
            "curl -d '{\"name\":\"{}\"}'",
        ] {
            assert_eq!(fill(script), None, "{script}");
        }
        assert_eq!(Context::Code.reference("dir/müller-1.jpg".as_ref(), "V"), Some("dir/müller-1.jpg".into()));
    }

    #[test]
    fn a_real_shell_sees_the_item_as_text_in_any_quoting() {
        for script in [
            "printf %s {}",
            "printf %s \"{}\"",
            "printf %s '{}'",
            "printf %s \"$(printf %s {})\"",
            "printf %s \"`printf %s {}`\"",
            "# it's {}\n: \\' \"'\" '\"' ${#} $((1 << 2)); printf %s {}",
            "sh -c 'printf %s \"$1\"' sh {}",
            "printf %s {} || ssh archive cat < {}",
            "eval :; trap : EXIT; echo \"start {}\" >/dev/null; printf %s {}",
            "f={}; cat >/dev/null <<E; printf %s {}\n$f\nE",
            "[[ {} != x ]] && [ 1 -eq 1 ] && case {} in a*) printf %s \"$(cat <<< {})\" ;; esac",
        ] {
            let filled = fill(script).expect(script);
            let output = std::process::Command::new("bash").args(["-c", &filled]).env("GOSSIP_ITEM", ITEM).output();
            let output = output.unwrap();
            assert_eq!((&output.stdout[..], &output.stderr[..]), (ITEM.as_bytes(), &b""[..]), "{script}");
        }
    }

    #[test]
    fn every_placeholder_of_a_random_script_has_one_context() {
        let pieces = ["{}", "{", "}", "$", "(", ")", "[", "]", "'", "\"", "`", "\\", "#", " ", "\n", "<", ";", "eval"];
        let mut random = fastrand::Rng::with_seed(1);
        for _ in 0..50_000 {
            let script: String = (0..random.usize(..12)).map(|_| pieces[random.usize(..pieces.len())]).collect();
            let mut lexer = Lexer { places: Vec::new(), current: Command::default(), outer: Vec::new() };
            let mut rest = script.as_bytes();
            while !rest.is_empty() {
                rest = &rest[lexer.step(rest)..];
            }
            assert_eq!(lexer.places.len(), script.matches("{}").count(), "{script}");
        }
    }
}
