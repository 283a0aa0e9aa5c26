//! Translates Go regular expressions, which a `gitleaks.toml` contains, to Rust's dialect.
//!
//! Three things differ: `\w \d \s \b` are ASCII in Go, a brace outside a repetition is literal, and the operators
//! of Rust's bracket expressions (`&&`, `--`, `~~`, a nested `[`) do not exist.

use regex_syntax::ParserBuilder;
use regex_syntax::hir::{Class, ClassUnicode, ClassUnicodeRange, Hir, HirKind};

/// Parses a Go expression. The text that it will search must be valid UTF-8.
pub(crate) fn parse(go: &str) -> Result<Hir, Box<regex_syntax::Error>> {
    let rust = Translation::of(go);
    let hir = ParserBuilder::new().utf8(false).octal(true).build().parse(&rust).map_err(Box::new)?;
    Ok(ascii_case(hir))
}

/// When ignoring case, Unicode counts `ſ` as `s` and the Kelvin sign as `k`. No token contains them, and without them
/// the engine can search for plain letters.
fn ascii_case(hir: Hir) -> Hir {
    match hir.into_kind() {
        HirKind::Empty => Hir::empty(),
        HirKind::Literal(literal) => Hir::literal(literal.0),
        HirKind::Look(look) => Hir::look(look),
        HirKind::Class(Class::Unicode(mut class)) => {
            let odd = |range: &ClassUnicodeRange| {
                range.end().is_ascii() || (range.start() == range.end() && matches!(range.start(), 'ſ' | '\u{212a}'))
            };
            if class.ranges().iter().all(odd) {
                class.intersect(&ClassUnicode::new([ClassUnicodeRange::new('\0', '\x7f')]));
            }
            Hir::class(Class::Unicode(class))
        }
        HirKind::Class(class) => Hir::class(class),
        HirKind::Repetition(mut repetition) => {
            repetition.sub = Box::new(ascii_case(*repetition.sub));
            Hir::repetition(repetition)
        }
        HirKind::Capture(mut capture) => {
            capture.sub = Box::new(ascii_case(*capture.sub));
            Hir::capture(capture)
        }
        HirKind::Concat(parts) => Hir::concat(parts.into_iter().map(ascii_case).collect()),
        HirKind::Alternation(parts) => Hir::alternation(parts.into_iter().map(ascii_case).collect()),
    }
}

struct Translation<'a> {
    rest: &'a str,
    out: String,
}

impl Translation<'_> {
    fn of(go: &str) -> String {
        let mut this = Translation { rest: go, out: String::with_capacity(go.len() + 16) };
        while let Some(next) = this.rest.chars().next() {
            match next {
                '\\' => this.escape(false),
                '[' => this.class(),
                '{' if !is_repetition(this.rest) => {
                    this.take(1);
                    this.out.push_str("\\{");
                }
                _ => this.copy(next.len_utf8()),
            }
        }
        this.out
    }

    fn take(&mut self, len: usize) -> &str {
        let (taken, rest) = self.rest.split_at(len);
        self.rest = rest;
        taken
    }

    fn copy(&mut self, len: usize) {
        let (taken, rest) = self.rest.split_at(len);
        self.out.push_str(taken);
        self.rest = rest;
    }

    /// An escape sequence, in or outside of brackets.
    fn escape(&mut self, in_class: bool) {
        let Some(kind) = self.rest[1..].chars().next() else { return self.copy(1) };
        let perl = match kind {
            'd' => "[0-9]",
            'D' => "[^0-9]",
            'w' => "[0-9A-Za-z_]",
            'W' => "[^0-9A-Za-z_]",
            's' => r"[\t\n\f\r ]",
            'S' => r"[^\t\n\f\r ]",
            'b' if !in_class => r"(?-u:\b)",
            'B' if !in_class => r"(?-u:\B)",
            '<' => r"\x3C",
            '>' => r"\x3E",
            _ => "",
        };
        if !perl.is_empty() {
            self.take(2);
            self.out.push_str(perl);
        } else if kind == 'Q' && !in_class {
            let quoted = &self.rest[2..];
            let end = quoted.find("\\E").unwrap_or(quoted.len());
            self.out.push_str(&regex_syntax::escape(&quoted[..end]));
            self.rest = quoted[end..].strip_prefix("\\E").unwrap_or("");
        } else if matches!(kind, 'x' | 'p' | 'P') && self.rest[2..].starts_with('{') {
            self.copy(self.rest.find('}').map_or(self.rest.len(), |end| end + 1));
        } else {
            self.copy(1 + kind.len_utf8());
        }
    }

    /// Translates a bracket expression, escaping each plain character that Rust would read as an operator.
    fn class(&mut self) {
        self.copy(if self.rest.starts_with("[^") { 2 } else { 1 });
        let mut first = true;
        while !self.rest.is_empty() && (first || !self.rest.starts_with(']')) {
            first = false;
            // The one operator that both dialects have is the range. A final hyphen is literal.
            if self.member() && self.rest.starts_with('-') && !self.rest.starts_with("-]") {
                self.copy(1);
                self.member();
            }
        }
        self.copy(self.rest.len().min(1));
    }

    /// Translates one member of a bracket expression. Returns whether it is a single character.
    fn member(&mut self) -> bool {
        let Some(next) = self.rest.chars().next() else { return false };
        if next == '\\' {
            let set = self.rest[1..].starts_with(['d', 'D', 'w', 'W', 's', 'S', 'p', 'P']);
            self.escape(true);
            return !set;
        }
        if let (true, Some(end)) = (self.rest.starts_with("[:"), self.rest.find(":]")) {
            self.copy(end + 2);
            return false;
        }
        self.plain(next);
        true
    }

    fn plain(&mut self, character: char) {
        if matches!(character, '[' | ']' | '&' | '~' | '-' | '^') {
            self.out.push('\\');
        }
        self.copy(character.len_utf8());
    }
}

/// `{2}`, `{2,}` or `{2,5}`.
fn is_repetition(text: &str) -> bool {
    let Some((inside, _)) = text[1..].split_once('}') else { return false };
    let digits = |part: &str| part.bytes().all(|byte| byte.is_ascii_digit());
    let (least, most) = inside.split_once(',').unwrap_or((inside, ""));
    !least.is_empty() && digits(least) && digits(most)
}

#[cfg(test)]
mod tests {
    use super::*;
    use regex_automata::meta::Regex;

    fn matches(go: &str, text: &str) -> bool {
        Regex::builder().build_from_hir(&parse(go).expect(go)).expect(go).is_match(text)
    }

    #[test]
    fn braces_outside_repetitions_are_literal() {
        assert!(matches(r"^\$(?:\d+|{\d+})$", "${12}"));
        assert!(matches(r"^{,5}$", "{,5}"));
        assert!(matches(r"^a{2,}b{1}$", "aaab"));
        assert!(!matches(r"^a{2,3}$", "a{2,3}"));
        assert!(matches(r"^[{}]{2}$", "{}"));
    }

    #[test]
    fn classes_are_ascii_and_have_no_operators() {
        assert!(!matches(r"^\w$", "é") && matches(r"^\W$", "é") && matches(r"^[^\w]$", "é"));
        assert!(!matches(r"^\s$", "\u{b}") && matches(r"^[\s]$", "\t"));
        assert!(matches(r"\bkey\b", "ékeyé"));
        assert!(matches(r"^[a&&b]+$", "a&b") && matches(r"^[[a]+$", "[a"));
        assert!(matches(r"^[+--]+$", "+,-") && !matches(r"^[+--]+$", "."));
        assert!(matches(r"^[\w.=-]+$", "a-b=c.") && matches(r"^[]a]+$", "]a") && matches(r"^[a~~b]+$", "a~b"));
        assert!(matches(r"^[\w-.]+$", "a-."));
        assert!(matches(r"^[[:alpha:]-]+$", "a-b"));
    }

    #[test]
    fn repetitions_count_characters() {
        assert!(matches(r"^.{3}$", "密码是"));
        assert!(matches(r"\Qa.b\E", "a.b") && !matches(r"\Qa.b\E", "acb"));
        assert!(matches(r"\<a\>", "<a>"));
    }

    #[test]
    fn case_is_ascii() {
        assert!(matches("(?i)^KEY$", "key") && !matches("(?i)^KEYS$", "keyſ"));
    }
}
