//! Finds the matches of rules that use the assignment parser.

use super::Match;
use crate::assignment::{self, Assignment, Syntax};
use crate::confidence::{Evidence, Reason};
use crate::model;
use crate::rules::{Assigned, Expression, Rule};
use regex_automata::{Input, Span};

/// For a rule with a name pattern, `spans` are the ranges to search. For other rules, they are the positions of the rule's
/// keywords.
pub(super) fn matches(rule: &Rule, path: &str, text: &str, spans: &[Span]) -> Vec<Match> {
    let with_format = |found: &Assignment, start: usize, format: &Expression| {
        let secret = secret_in_value(format, text, found)?;
        let evidence = Evidence { confidence: rule.confidence, reason: Reason::NameAndFormat };
        Some(Match::assigned(text, found, start, secret, evidence))
    };
    let mut matches: Vec<Match> = Vec::new();
    match &rule.assigned {
        None => {}
        Some(Assigned::Named { name, value }) => {
            let names = spans.iter().flat_map(|span| name.expression.regex().find_iter(Input::new(text).span(*span)));
            for name in names.filter(|name| !name.is_empty()) {
                for found in assignment::find(text, name.range()) {
                    if !(model::is_source_code(path) && found.is_expression(text)) {
                        matches.extend(with_format(&found, name.start(), value));
                    }
                }
            }
        }
        Some(Assigned::KubernetesSecret { value }) => {
            for kind in spans.iter().map(|span| span.start) {
                let entries = assignment::secret_values(text, kind..text.len().min(kind + "kind".len()));
                for (index, entry) in entries.iter().enumerate() {
                    // gitleaks reports the first value at the position of `kind`, and fingerprints contain the line number.
                    let start = if index == 0 { kind.min(entry.name.start) } else { entry.name.start };
                    matches.extend(with_format(entry, start, value));
                }
            }
        }
        Some(Assigned::Scored { kind, min_score }) => {
            for found in kind.candidates(path, text, spans.iter().map(Span::range)) {
                if let Some(score) = model::score(path, text, &found, *min_score) {
                    let secret = Span::from(found.value.clone());
                    matches.push(Match::assigned(
                        text,
                        &found,
                        found.extent().start,
                        secret,
                        Evidence::of_score(score),
                    ));
                }
            }
        }
    }
    matches
}

/// The first non-empty group of the rule's regex, else the whole match.
fn secret_in_value(format: &Expression, text: &str, found: &Assignment) -> Option<Span> {
    let regex = format.regex();
    let value = &text[found.value.clone()];
    regex.is_match(value).then_some(())?;
    let mut captures = regex.create_captures();
    regex.captures(value, &mut captures);
    let groups = (2..captures.group_len()).chain([1]).filter_map(|group| captures.get_group(group));
    groups.into_iter().find(|group| !group.is_empty()).map(|group| group.offset(found.value.start))
}

impl Match {
    /// A match that covers the name, from `start`, and the secret. A later element of a list starts on its own line,
    /// so that it has its own fingerprint.
    fn assigned(text: &str, found: &Assignment, start: usize, secret: Span, evidence: Evidence) -> Self {
        let start = if found.first.is_some() { secret.start } else { start.min(secret.start) };
        let span = Span { start, end: secret.end.max(found.name.end) };
        let has_name = !matches!(found.syntax, Syntax::Url | Syntax::Command | Syntax::File);
        let name = text.get(found.name.clone()).filter(|_| has_name).map(str::to_owned);
        Self { span, secret: Some(secret), name, evidence }
    }
}
