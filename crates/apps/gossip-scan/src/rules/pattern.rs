//! Compiled expressions, and the analysis that limits where the engine searches for them.

use super::syntax::parse;
use aho_corasick::automaton::{Automaton, StateID};
use aho_corasick::dfa::DFA;
use aho_corasick::{Anchored, MatchKind};
use regex_automata::meta::Regex;
use regex_automata::nfa::thompson::{self, NFA, State, WhichCaptures};
use regex_syntax::hir::{Class, Hir, HirKind, Repetition};
use std::sync::OnceLock;

/// An expression that is compiled on first use, because most scans need only a few of the rules.
#[derive(Debug)]
pub(crate) struct Expression {
    source: String,
    /// The limit in bytes on each thread's cache of automaton states.
    cache_size: usize,
    groups: OnceLock<usize>,
    is_one_group: OnceLock<bool>,
    regex: OnceLock<Regex>,
}

/// The limit on an expression's size. The largest in gitleaks has 30,000 states.
const MAX_STATES: u64 = 3_000_000;

/// When an expression's syntax and size are checked.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Validation {
    #[default]
    Now,
    /// Checked only in tests. Used for unmodified built-in rules, because parsing all of them would dominate the time of a small
    /// scan.
    InTests,
}

impl Expression {
    pub(crate) fn new(go: &str, validation: Validation) -> Result<Self, String> {
        if validation == Validation::Now && states(&parse(go).map_err(|error| describe(&error))?) > MAX_STATES {
            return Err("is too large: reduce its repetition counts".into());
        }
        // The built-in expressions are known to need a smaller cache than gitleaks' expressions.
        let cache_size = if validation == Validation::InTests { 2 << 20 } else { 8 << 20 };
        Ok(Self {
            source: go.to_owned(),
            cache_size,
            groups: OnceLock::new(),
            is_one_group: OnceLock::new(),
            regex: OnceLock::new(),
        })
    }

    /// The number of explicit capture groups.
    pub(crate) fn groups(&self) -> usize {
        *self.groups.get_or_init(|| self.hir().properties().explicit_captures_len())
    }

    /// Whether the expression is a single group without assertions. That group is then the whole match, in any context.
    pub(crate) fn is_one_group(&self) -> bool {
        *self.is_one_group.get_or_init(|| {
            let hir = self.hir();
            matches!(hir.kind(), HirKind::Capture(_)) && self.groups() == 1 && hir.properties().look_set().is_empty()
        })
    }

    fn hir(&self) -> Hir {
        parse(&self.source).expect("the pattern was validated")
    }

    pub(crate) fn regex(&self) -> &Regex {
        self.regex.get_or_init(|| {
            let config = Regex::config().utf8_empty(false).onepass(false).nfa_size_limit(None);
            let builder =
                Regex::builder().configure(config.hybrid_cache_capacity(self.cache_size)).build_from_hir(&self.hir());
            builder.expect("the pattern's size was validated")
        })
    }

    pub(crate) fn is_match(&self, text: &str) -> bool {
        self.regex().is_match(text)
    }
}

/// Formats a syntax error as one line.
fn describe(error: &regex_syntax::Error) -> String {
    match error {
        regex_syntax::Error::Parse(error) => error.kind().to_string(),
        regex_syntax::Error::Translate(error) => error.kind().to_string(),
        other => other.to_string(),
    }
}

/// Estimates the number of states after repetitions are expanded.
fn states(hir: &Hir) -> u64 {
    match hir.kind() {
        HirKind::Empty | HirKind::Look(_) => 1,
        HirKind::Literal(literal) => literal.0.len() as u64,
        HirKind::Class(Class::Unicode(class)) => class.ranges().len() as u64 * 4,
        HirKind::Class(Class::Bytes(_)) => 1,
        HirKind::Repetition(repetition) => {
            let times = repetition.max.unwrap_or(repetition.min + 1).max(1);
            states(&repetition.sub).saturating_mul(u64::from(times))
        }
        HirKind::Capture(capture) => states(&capture.sub).saturating_add(2),
        HirKind::Concat(parts) | HirKind::Alternation(parts) => parts.iter().map(states).fold(1, u64::saturating_add),
    }
}

/// What a rule searches for.
#[derive(Debug)]
pub(crate) struct Pattern {
    pub(crate) expression: Expression,
    reach: OnceLock<Option<usize>>,
    core: OnceLock<Option<Regex>>,
}

impl Pattern {
    pub(crate) fn new(go: &str, validation: Validation) -> Result<Self, String> {
        Ok(Self { expression: Expression::new(go, validation)?, reach: OnceLock::new(), core: OnceLock::new() })
    }

    /// A suffix of the expression that rejects most texts much faster. It omits an optional prefix, because most gitleaks rules
    /// begin with up to fifty arbitrary letters, or else the context before a long token.
    pub(crate) fn core(&self) -> Option<&Regex> {
        let build = || {
            let config = Regex::config().utf8_empty(false).onepass(false).nfa_size_limit(None);
            let config =
                config.which_captures(WhichCaptures::Implicit).hybrid_cache_capacity(self.expression.cache_size);
            Regex::builder().configure(config).build_from_hir(&core(self.expression.hir())?).ok()
        };
        self.core.get_or_init(build).as_ref()
    }

    /// The longest match in bytes, if each match contains one of the rule's keywords: then all matches lie within this distance
    /// of a keyword. Without such a bound, the whole text is searched.
    pub(crate) fn reach(&self, keywords: &[String]) -> Option<usize> {
        *self.reach.get_or_init(|| {
            let hir = self.expression.hir();
            hir.properties().maximum_len().filter(|_| has_keyword(&loosen(&hir), keywords))
        })
    }
}

fn core(hir: Hir) -> Option<Hir> {
    let HirKind::Concat(mut parts) = hir.into_kind() else { return None };
    let is_optional = |part: &Hir| matches!(part.kind(), HirKind::Repetition(repetition) if repetition.min == 0);
    let is_long_token = |part: &Hir| {
        matches!(part.kind(), HirKind::Capture(_)) && part.properties().minimum_len().is_some_and(|length| length >= 50)
    };
    let after_prefix = parts.iter().position(|part| !is_optional(part)).filter(|first| *first > 0);
    let first = after_prefix.or_else(|| parts.iter().position(is_long_token).filter(|first| *first > 1))?;
    Some(Hir::concat(parts.split_off(first)))
}

/// Replaces long repetitions with unbounded ones. The result matches more texts, and its automaton is much smaller.
fn loosen(hir: &Hir) -> Hir {
    const LONG: u32 = 32;
    match hir.kind() {
        HirKind::Repetition(Repetition { min, max, greedy, sub }) => Hir::repetition(Repetition {
            min: LONG.min(*min),
            max: max.filter(|max| *max <= LONG),
            greedy: *greedy,
            sub: Box::new(loosen(sub)),
        }),
        HirKind::Capture(capture) => loosen(&capture.sub),
        HirKind::Concat(parts) => Hir::concat(parts.iter().map(loosen).collect()),
        HirKind::Alternation(parts) => Hir::alternation(parts.iter().map(loosen).collect()),
        HirKind::Empty | HirKind::Literal(_) | HirKind::Class(_) | HirKind::Look(_) => hir.clone(),
    }
}

/// Whether every match of the expression contains a keyword, ignoring case.
///
/// Explores the product of the two automata, looking for a path to a match on which no keyword occurs.
fn has_keyword(hir: &Hir, keywords: &[String]) -> bool {
    if keywords.is_empty() {
        return false;
    }
    let config = thompson::Config::new().which_captures(WhichCaptures::None).utf8(false);
    let Ok(nfa) = NFA::compiler().configure(config).build_from_hir(hir) else { return false };
    let words = DFA::builder().match_kind(MatchKind::Standard).ascii_case_insensitive(true).build(keywords);
    let Ok(words) = words else { return false };
    let Ok(start) = words.start_state(Anchored::No) else { return false };
    let mut seen = std::collections::HashSet::new();
    let mut open = vec![(nfa.start_anchored(), start)];
    while let Some((at, word)) = open.pop() {
        if words.is_match(word) || !seen.insert((at, word)) {
            continue;
        }
        let mut step = |from: u8, to: u8, next| {
            let mut last: Option<StateID> = None;
            for byte in from..=to {
                let word = words.next_state(Anchored::No, word, byte);
                if last.replace(word) != Some(word) {
                    open.push((next, word));
                }
            }
        };
        match nfa.state(at) {
            State::ByteRange { trans } => step(trans.start, trans.end, trans.next),
            State::Sparse(sparse) => {
                sparse.transitions.iter().for_each(|trans| step(trans.start, trans.end, trans.next))
            }
            State::Dense(dense) => (0..=255u8).for_each(|byte| step(byte, byte, dense.transitions[usize::from(byte)])),
            State::Look { next, .. } | State::Capture { next, .. } => open.push((*next, word)),
            State::Union { alternates } => open.extend(alternates.iter().map(|next| (*next, word))),
            State::BinaryUnion { alt1, alt2 } => open.extend([(*alt1, word), (*alt2, word)]),
            State::Fail => {}
            State::Match { .. } => return false,
        }
    }
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    fn proven(go: &str, keywords: &[&str]) -> bool {
        has_keyword(&loosen(&parse(go).expect(go)), &keywords.iter().map(ToString::to_string).collect::<Vec<_>>())
    }

    #[test]
    fn oversized_expressions_are_rejected() {
        assert!(Expression::new("((a{1000}){1000}){1000}", Validation::Now).is_err());
        assert!(Expression::new(r"[\w./+-]{20,2000}={0,2}", Validation::Now).is_ok());
    }

    #[test]
    fn syntax_errors_take_one_line() {
        let wrong = |go| Expression::new(go, Validation::Now).err();
        assert_eq!(wrong("(ghp_"), Some("unclosed group".into()));
        assert_eq!(
            wrong(r"a(?=b)"),
            Some("look-around, including look-ahead and look-behind, is not supported".into())
        );
    }

    #[test]
    fn the_core_matches_in_the_same_texts() {
        for (go, texts) in [
            (r"(?i)[\w.-]{0,50}?(?:api|key)\s{0,3}=\s*(\w{4,8})\b", ["my.api = abcd", "KEY=abcdefghi", "x=abcd"]),
            (r"a*\bb", ["aab", "a b", "ab"]),
        ] {
            let pattern = Pattern::new(go, Validation::Now).expect(go);
            let core = pattern.core().expect("it has an optional prefix");
            for text in texts {
                assert_eq!(core.is_match(text), pattern.expression.is_match(text), "{go} in {text}");
            }
        }
        assert!(Pattern::new(r"\b(ghp_[0-9a-z]{36})\b", Validation::Now).expect("good").core().is_none());
    }

    #[test]
    fn a_keyword_is_proven_only_if_every_match_contains_it() {
        assert!(proven(r"\b(ghp_[0-9a-z]{36})\b", &["ghp_"]));
        assert!(proven(r"(?i)(?:sk|rk)_(?:live|test)_\w+", &["sk_live", "sk_test", "rk_live", "rk_test"]));
        assert!(!proven(r"(?i)(?:sk|rk)_(?:live|test)_\w+", &["sk_live", "sk_test", "rk_live"]));
        assert!(proven(r"a{40,90}b", &["aab"]) && !proven(r"ka{0,90}b", &["kb", "kab"]));
        assert!(!proven(r"AKIA[0-9]{16}", &["aws"]));
        assert!(!proven(r"(?:key)?[0-9]{16}", &["key"]));
    }
}
