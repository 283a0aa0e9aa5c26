//! Finds secrets in text: one pass locates all keywords, then each rule searches around its own keywords.

mod assigned;
mod edited;
mod lines;
mod marks;
mod names;
mod overlap;
mod tables;

pub(crate) use lines::Lines;

use crate::assignment::table::OpenTable;
use crate::confidence::{Confidence, Evidence, Reason};
use crate::keywords::{Keyword, Keywords};
use crate::model::{self, Kind};
use crate::rules::{Assigned, Candidate, FileContext, Line, Pattern, Rule, Rules, Specificity};
use crate::text::{self, Part};
use regex_automata::meta::Cache;
use regex_automata::{Input, Span, util::captures::Captures};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};

/// Compiled rules, shared by all threads.
#[derive(Debug)]
pub struct Engine {
    rules: Rules,
    keywords: Option<Keywords>,
    /// The rules that use each keyword.
    rules_of: Vec<Vec<usize>>,
    /// Rules without keywords, which search all text.
    always: Vec<usize>,
    /// The rules that use the model. A file's name alone can make them apply.
    scored: Vec<(usize, Kind)>,
    obey_marks: bool,
    /// Identifies the engine that a [`Scratch`] belongs to. Never 0.
    id: u64,
}

/// A match. Lines and columns start at 1, columns count characters, and the end is inclusive.
#[derive(Clone, Debug, PartialEq)]
pub struct Hit {
    /// The rule, as an index into [`Rules::iter`].
    pub rule: usize,
    pub start_line: u64,
    pub end_line: u64,
    pub start_column: u64,
    pub end_column: u64,
    pub entropy: f64,
    pub secret: String,
    /// The whole match.
    pub matched: String,
    pub evidence: Evidence,
    /// The name that the secret is assigned to.
    pub name: Option<Box<str>>,
    /// The byte range in the scanned text. For a decoded hit, the range of the encoded text.
    pub(crate) start: usize,
    pub(crate) end: usize,
    /// The secret's byte range in the text that the rule searched.
    pub(crate) secret_range: Range<usize>,
    pub(crate) is_decoded: bool,
}

/// A match that entropy and allowlists have not yet filtered.
struct Match {
    span: Span,
    /// `None` if the groups of the rule's regex determine the secret.
    secret: Option<Span>,
    name: Option<String>,
    evidence: Evidence,
}

impl Engine {
    /// With `obey_marks`, lines that contain `gitleaks:allow` are skipped.
    pub fn new(rules: Rules, obey_marks: bool) -> std::io::Result<Self> {
        static NEXT_ID: AtomicU64 = AtomicU64::new(1);
        let mut words: Vec<(&str, Vec<usize>)> = Vec::new();
        let mut always = Vec::new();
        let mut scored = Vec::new();
        let mut by_word = BTreeMap::<&str, Vec<usize>>::new();
        for (number, rule) in rules.as_slice().iter().enumerate() {
            if rule.silent || rule.is_path_only() {
                continue;
            }
            if rule.keywords.is_empty() {
                always.push(number);
            }
            if let Some(Assigned::Scored { kind, .. }) = rule.assigned {
                scored.push((number, kind));
            }
            for keyword in &rule.keywords {
                by_word.entry(keyword).or_default().push(number);
            }
        }
        words.extend(by_word);
        let all: Vec<&str> = words.iter().map(|(word, _)| *word).collect();
        let keywords = (!all.is_empty()).then(|| Keywords::new(&all)).transpose()?;
        let rules_of = words.into_iter().map(|(_, rules)| rules).collect();
        Ok(Self { keywords, rules_of, always, scored, obey_marks, rules, id: NEXT_ID.fetch_add(1, Ordering::Relaxed) })
    }

    pub fn rules(&self) -> &Rules {
        &self.rules
    }

    /// Each thread needs its own scanner.
    pub fn scanner(&self) -> Scanner<'_> {
        self.scanner_with(Scratch::default())
    }

    /// Reuses the regex caches of an earlier scanner, if it belonged to this engine.
    pub(crate) fn scanner_with(&self, mut scratch: Scratch) -> Scanner<'_> {
        if scratch.engine != self.id {
            let count = self.rules.as_slice().len();
            scratch = Scratch {
                engine: self.id,
                caches: (0..count).map(|_| None).collect(),
                cores: (0..count).map(|_| None).collect(),
                spans: vec![Vec::new(); count],
                touched: Vec::new(),
            };
        }
        Scanner { engine: self, scratch, open_tables: BTreeMap::new() }
    }
}

/// One thread's caches and buffers.
#[derive(Debug, Default)]
pub struct Scratch {
    engine: u64,
    caches: Vec<Option<(Cache, Captures)>>,
    cores: Vec<Option<Cache>>,
    /// For each rule, where to search in the current text.
    spans: Vec<Vec<Span>>,
    touched: Vec<usize>,
}

#[derive(Debug)]
pub struct Scanner<'e> {
    engine: &'e Engine,
    scratch: Scratch,
    /// For each rule, the table that the previous part ended in.
    open_tables: BTreeMap<usize, OpenTable>,
}

impl Scanner<'_> {
    pub(crate) fn into_scratch(self) -> Scratch {
        self.scratch
    }

    /// Adds the hits in decoded text, so that each secret is reported once.
    pub(crate) fn add_decoded(&self, plain: &mut Vec<Hit>, decoded: Vec<Hit>) {
        overlap::add_decoded(self.engine.rules.as_slice(), plain, decoded);
    }

    /// Applies the rules that match only a path.
    pub fn scan_path(&self, place: FileContext<'_>) -> Vec<Hit> {
        let path = place.path;
        let found = |(number, rule): (usize, &Rule)| {
            let named =
                rule.is_path_only() && !rule.silent && rule.path.as_ref().is_some_and(|regex| place.matches(regex));
            (named && !rule.allowlists.iter().any(|list| list.allows_file(place))).then(|| Hit {
                rule: number,
                start_line: 0,
                end_line: 0,
                start_column: 0,
                end_column: 0,
                entropy: 0.0,
                secret: String::new(),
                matched: format!("file detected: {path}"),
                evidence: Evidence { confidence: rule.confidence, reason: Reason::FileName },
                name: None,
                start: 0,
                end: 0,
                secret_range: 0..0,
                is_decoded: false,
            })
        };
        self.engine.rules.as_slice().iter().enumerate().filter_map(found).collect()
    }

    /// All secrets that start in this chunk, excluding the overlap with its neighbours, sorted by position.
    pub fn scan(&mut self, place: FileContext<'_>, part: &Part<'_>) -> Vec<Hit> {
        self.find_spans(part.text.as_bytes());
        if part.own.start == 0 {
            self.add_file_spans(place.path, part.text);
        }
        let mut lines = Lines::default();
        let mut hits = self.continue_tables(place, part, &mut lines);
        let place = Some(place);
        let mut touched = std::mem::take(&mut self.scratch.touched);
        touched.sort_unstable();
        for number in touched.drain(..) {
            let spans = std::mem::take(&mut self.scratch.spans[number]);
            let from = hits.len();
            self.search(number, place, part, &spans, &mut lines, &mut hits);
            self.scratch.spans[number] = spans;
            self.scratch.spans[number].clear();
            self.apply_required(number, place, part, &mut lines, &mut hits, from);
        }
        self.scratch.touched = touched;
        overlap::drop_generic(self.engine.rules.as_slice(), &mut hits);
        overlap::drop_less_specific(self.engine.rules.as_slice(), &mut hits);
        hits.retain(|hit| part.own.contains(&hit.start));
        hits.sort_by_key(|hit| (hit.start, hit.rule));
        hits
    }

    /// Whether one rule matches a text, ignoring its path conditions.
    pub fn finds(&mut self, rule: usize, text: &str) -> bool {
        if self.engine.rules.as_slice()[rule].is_path_only() {
            return self.scan_path(FileContext::file(text)).iter().any(|hit| hit.rule == rule);
        }
        let part = Part::whole(text);
        self.find_spans(text.as_bytes());
        let mut hits = Vec::new();
        for touched in std::mem::take(&mut self.scratch.touched) {
            let spans = std::mem::take(&mut self.scratch.spans[touched]);
            if touched == rule {
                self.search(rule, None, &part, &spans, &mut Lines::default(), &mut hits);
            }
        }
        !hits.is_empty()
    }

    /// Records the ranges that each rule must search.
    fn find_spans(&mut self, text: &[u8]) {
        self.find_spans_with(text, |keywords, found| keywords.each(text, found));
    }

    /// Records an empty span for each rule that applies to the file as a whole.
    fn add_file_spans(&mut self, path: &str, text: &str) {
        for (rule, _) in self.engine.scored.iter().filter(|(_, kind)| kind.applies_to_file(path, text)) {
            if self.scratch.spans[*rule].is_empty() {
                self.scratch.touched.push(*rule);
            }
            self.scratch.spans[*rule].push(Span { start: 0, end: 0 });
        }
    }

    /// `search` reports the keywords in the text.
    fn find_spans_with(&mut self, text: &[u8], search: impl FnOnce(&Keywords, &mut dyn FnMut(Keyword))) {
        let Engine { rules, keywords, rules_of, always, .. } = self.engine;
        let whole = Span { start: 0, end: text.len() };
        for &rule in always {
            self.scratch.spans[rule].push(whole);
            self.scratch.touched.push(rule);
        }
        let Some(keywords) = keywords else { return };
        search(keywords, &mut |found| {
            for &rule in &rules_of[found.number] {
                let spans = &mut self.scratch.spans[rule];
                let user = &rules.as_slice()[rule];
                if spans.is_empty() {
                    self.scratch.touched.push(rule);
                }
                if user.has_extractor() {
                    spans.push(Span { start: found.start, end: found.end });
                    continue;
                }
                let span = user.reach().map_or(whole, |reach| Span {
                    start: found.end.saturating_sub(reach),
                    end: (found.start + reach).min(text.len()),
                });
                match spans.last_mut() {
                    Some(last) if span.start <= last.end => last.end = last.end.max(span.end),
                    _ => spans.push(span),
                }
            }
        });
    }

    /// Searches with one rule.
    fn search(
        &mut self,
        number: usize,
        place: Option<FileContext<'_>>,
        part: &Part<'_>,
        spans: &[Span],
        lines: &mut Lines,
        hits: &mut Vec<Hit>,
    ) {
        let rule = &self.engine.rules.as_slice()[number];
        if place.is_some_and(|place| rule.skips_file(place)) {
            return;
        }
        for found in assigned::matches(rule, place.unwrap_or_default().path, part.text, spans) {
            hits.extend(self.filter(number, place, part, found, lines));
        }
        let Some(pattern) = &rule.pattern else { return };
        let evidence = Evidence { confidence: rule.confidence, reason: Reason::Pattern };
        let core = pattern.core();
        for span in spans {
            if let Some(core) = core {
                let cache = self.scratch.cores[number].get_or_insert_with(|| core.create_cache());
                let input = Input::new(part.text).span(*span).earliest(true);
                if core.search_half_with(cache, &input).is_none() {
                    continue;
                }
            }
            let regex = pattern.expression.regex();
            let mut input = Input::new(part.text).span(*span);
            loop {
                let (cache, _) =
                    self.scratch.caches[number].get_or_insert_with(|| (regex.create_cache(), regex.create_captures()));
                let Some(found) = regex.search_with(cache, &input) else { break };
                if !found.is_empty() {
                    let found = Match { span: found.span(), secret: None, name: None, evidence };
                    hits.extend(self.filter(number, place, part, found, lines));
                }
                let next = if found.is_empty() { found.end() + 1 } else { found.end() };
                if next > span.end {
                    break;
                }
                input.set_start(next);
            }
        }
    }

    /// Turns a match into a hit, unless it is allowed or its entropy is too low.
    fn filter(
        &mut self,
        number: usize,
        place: Option<FileContext<'_>>,
        part: &Part<'_>,
        Match { span: found, secret, name, mut evidence }: Match,
        lines: &mut Lines,
    ) -> Option<Hit> {
        let engine = self.engine;
        let rule = &engine.rules.as_slice()[number];
        let whole = &part.text[found.range()];
        let matched = whole.trim_matches('\n');
        let offset = found.start + whole.len() - whole.trim_start_matches('\n').len();
        // As in gitleaks, the reported start includes trimmed line ends.
        let span = Span { start: found.start, end: found.start + matched.len() };
        let line = lines.around(part.text, span);
        let line = Line { text: &part.text[line.range()], long: &lines.long };
        if engine.obey_marks && marks::is_on_line(part.text, span, line) {
            return None;
        }
        let secret = match secret {
            Some(secret) => {
                let within = |at: usize| at.saturating_sub(offset).min(matched.len());
                Span { start: within(secret.start), end: within(secret.end) }
            }
            // Finding the groups of a long match is slow.
            None if matched == whole && rule.pattern.as_ref()?.expression.is_one_group() => {
                Span { start: 0, end: matched.len() }
            }
            None => {
                let (cache, captures) = self.scratch.caches[number].as_mut()?;
                secret_in(rule, rule.pattern.as_ref()?, matched, cache, captures)
            }
        };
        let entropy = entropy(&matched[secret.range()]);
        if rule.entropy != 0.0 && entropy <= rule.entropy {
            return None;
        }
        let candidate = Candidate { place: place.unwrap_or_default(), secret: &matched[secret.range()], matched, line };
        if engine.rules.allowlists.iter().chain(&rule.allowlists).any(|list| list.allows(candidate)) {
            return None;
        }
        if rule.is_builtin && rule.specificity < Specificity::Format && model::is_encrypted_or_public(candidate.secret)
        {
            return None;
        }
        if rule.random_is_high && evidence.confidence < Confidence::High && model::is_random(candidate.secret) {
            evidence.confidence = Confidence::High;
        }
        let name = name.as_deref().or_else(|| names::assigned_in(part.text.get(..offset)?));
        let raw = |span: Span| text::readable(&part.raw[offset + span.start..offset + span.end]).into_owned();
        let (start_line, start_column) = lines.place(part, span.start);
        let (end_line, end_column) =
            lines.place(part, offset + matched.char_indices().next_back().map_or(0, |(last, _)| last));
        Some(Hit {
            rule: number,
            start_line,
            end_line,
            start_column,
            end_column,
            entropy,
            secret: raw(secret),
            matched: raw(Span { start: 0, end: matched.len() }),
            evidence: rule.checksum.map_or(evidence, |checksum| checksum.evidence(&matched[secret.range()])),
            name: name.and_then(|name| names::shown(name, &matched[secret.range()])),
            start: found.start,
            end: found.end,
            secret_range: secret.offset(offset).range(),
            is_decoded: false,
        })
    }

    /// Keeps only the hits that have a match of every required rule nearby.
    fn apply_required(
        &mut self,
        number: usize,
        place: Option<FileContext<'_>>,
        part: &Part<'_>,
        lines: &mut Lines,
        hits: &mut Vec<Hit>,
        from: usize,
    ) {
        let engine = self.engine;
        for required in &engine.rules.as_slice()[number].required {
            if hits.len() == from {
                return;
            }
            let mut others = Vec::new();
            let whole = Span { start: 0, end: part.text.len() };
            self.search(required.rule, place, part, &[whole], lines, &mut others);
            let near = |hit: &Hit, other: &Hit| {
                let within = |limit: Option<u64>, a: u64, b: u64| limit.is_none_or(|limit| a.abs_diff(b) <= limit);
                within(required.within_lines, hit.start_line, other.start_line)
                    && within(required.within_columns, hit.start_column, other.start_column)
            };
            let mut at = 0;
            hits.retain(|hit| {
                at += 1;
                at <= from || others.iter().any(|other| near(hit, other))
            });
        }
    }
}

/// The secret within a match: the group that the rule specifies, else the first non-empty group, else the whole match.
///
/// Searches the match on its own, as gitleaks does: a group can differ without the surrounding text.
fn secret_in(rule: &Rule, pattern: &Pattern, matched: &str, cache: &mut Cache, captures: &mut Captures) -> Span {
    let all = Span { start: 0, end: matched.len() };
    if pattern.expression.groups() == 0 {
        return all;
    }
    pattern.expression.regex().search_captures_with(cache, &Input::new(matched), captures);
    if !captures.is_match() {
        return all;
    }
    if rule.secret_group > 0 {
        return captures.get_group(rule.secret_group).unwrap_or(Span { start: 0, end: 0 });
    }
    (1..captures.group_len())
        .filter_map(|group| captures.get_group(group))
        .find(|group| !group.is_empty())
        .unwrap_or(all)
}

/// Shannon entropy in bits. As in gitleaks, characters are counted but the length is in bytes.
fn entropy(text: &str) -> f64 {
    let mut ascii = [0u32; 128];
    let mut others = BTreeMap::<char, u32>::new();
    for character in text.chars() {
        match ascii.get_mut(character as usize) {
            Some(count) => *count += 1,
            None => *others.entry(character).or_default() += 1,
        }
    }
    let length = text.len() as f64;
    let bits = |count: &u32| {
        let frequency = f64::from(*count) / length;
        -frequency * frequency.log2()
    };
    ascii.iter().chain(others.values()).filter(|count| **count > 0).map(bits).sum()
}
