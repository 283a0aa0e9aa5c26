//! When several rules match one secret, keeps only the hit of the most specific rule.

use super::Hit;
use crate::rules::{Rule, Specificity};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Range;

/// The separator between joined secrets. No secret contains it.
const SEPARATOR: char = '\u{10ffff}';

/// Applies gitleaks' rule: drops a generic rule's hit if another rule found the same secret on that line.
pub(super) fn drop_generic(rules: &[Rule], hits: &mut Vec<Hit>) {
    let is_scored = |hit: &Hit| rules[hit.rule].specificity == Specificity::Scored;
    let is_generic = |hit: &Hit| rules[hit.rule].is_generic && !is_scored(hit);
    if !hits.iter().any(is_generic) {
        return;
    }
    // One string for each line, because a line can have very many hits.
    let mut specific = BTreeMap::<u64, String>::new();
    for hit in hits.iter().filter(|hit| !is_generic(hit) && !is_scored(hit)) {
        let all = specific.entry(hit.start_line).or_default();
        if !all.ends_with(&hit.secret) {
            all.push(SEPARATOR);
            all.push_str(&hit.secret);
        }
    }
    hits.retain(|hit| !is_generic(hit) || !specific.get(&hit.start_line).is_some_and(|all| all.contains(&hit.secret)));
}

/// Drops a hit whose secret overlaps a more specific hit's secret. Hits of plain rules in a user's file are all kept, as in
/// gitleaks.
pub(super) fn drop_less_specific(rules: &[Rule], hits: &mut Vec<Hit>) {
    if hits.len() < 2 || hits.iter().all(|hit| rules[hit.rule].specificity == Specificity::Custom) {
        return;
    }
    hits.sort_by_key(|hit| (Reverse((rules[hit.rule].specificity, hit.evidence.confidence)), hit.rule, hit.start));
    let mut custom = Ranges::default();
    let mut taken = Ranges::default();
    hits.retain(|hit| {
        let range = &hit.secret_range;
        let is_kept = match rules[hit.rule].specificity {
            Specificity::Custom => {
                custom.insert(range.clone());
                return true;
            }
            // One secret can contain another.
            Specificity::Format => taken.overlap(range).as_ref() != Some(range),
            Specificity::Named | Specificity::Context => taken.overlap(range).is_none(),
            Specificity::Scored => taken.overlap(range).or_else(|| custom.overlap(range)).is_none(),
        };
        if is_kept {
            taken.insert(range.clone());
        }
        is_kept
    });
}

/// Adds the hits in decoded text. Where a value was found both before and after decoding, the model's hit is dropped.
/// Of two built-in rules, the one that recognizes the decoded secret reports it.
pub(super) fn add_decoded(rules: &[Rule], plain: &mut Vec<Hit>, mut decoded: Vec<Hit>) {
    if decoded.is_empty() {
        return;
    }
    let is_scored = |hit: &Hit| rules[hit.rule].specificity == Specificity::Scored;
    let mut specific = Ranges::default();
    decoded.iter().filter(|hit| !is_scored(hit)).for_each(|hit| specific.insert(hit.start..hit.end));
    plain.retain(|hit| !is_scored(hit) || specific.overlap(&hit.secret_range).is_none());
    let is_builtin = |hit: &Hit| rules[hit.rule].is_builtin;
    let mut encoded = Ranges::default();
    decoded.iter().filter(|hit| is_builtin(hit) && !is_scored(hit)).for_each(|hit| encoded.insert(hit.start..hit.end));
    plain.retain(|hit| !is_builtin(hit) || !encoded.contains(&hit.secret_range));
    let mut reported = Ranges::default();
    plain.iter().for_each(|hit| reported.insert(hit.secret_range.clone()));
    decoded.retain(|hit| !is_scored(hit) || reported.overlap(&(hit.start..hit.end)).is_none());
    plain.append(&mut decoded);
}

/// Disjoint ranges, as a map from start to end.
#[derive(Default)]
struct Ranges(BTreeMap<usize, usize>);

impl Ranges {
    fn overlap(&self, range: &Range<usize>) -> Option<Range<usize>> {
        let (start, end) = self.0.range(..range.end).next_back()?;
        (*end > range.start).then_some(*start..*end)
    }

    fn contains(&self, range: &Range<usize>) -> bool {
        self.overlap(range).is_some_and(|other| other.start <= range.start && range.end <= other.end)
    }

    fn insert(&mut self, mut range: Range<usize>) {
        while let Some(other) = self.overlap(&range) {
            self.0.remove(&other.start);
            range = range.start.min(other.start)..range.end.max(other.end);
        }
        if !range.is_empty() {
            self.0.insert(range.start, range.end);
        }
    }
}
