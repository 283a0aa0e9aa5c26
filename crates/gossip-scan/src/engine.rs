//! Finds secrets in text: keywords first, then each rule's expression where its keywords are.

use crate::keywords::Keywords;
use crate::rules::{Candidate, Line, LongLines, Pattern, Place, Rule, Rules};
use crate::text::{self, Part};
use regex_automata::meta::Cache;
use regex_automata::{Input, Span, util::captures::Captures};
use std::sync::atomic::{AtomicU64, Ordering};

/// Findings on a line with this text are not reported.
const ALLOW_MARK: &str = "gitleaks:allow";

/// Compiled rules, shared by all threads.
#[derive(Debug)]
pub struct Engine {
    rules: Rules,
    keywords: Option<Keywords>,
    /// For each keyword the rules that have it.
    rules_of: Vec<Vec<usize>>,
    /// Rules without keywords, which see every text.
    always: Vec<usize>,
    obey_marks: bool,
    /// Identifies the engine that a [`Scratch`] belongs to. Never 0.
    id: u64,
}

/// A match. Lines and columns start at 1, columns count characters, and the end is inclusive.
#[derive(Clone, Debug, PartialEq)]
pub struct Hit {
    /// The rule, as a number in the order of [`Rules::iter`].
    pub rule: usize,
    pub start_line: u64,
    pub end_line: u64,
    pub start_column: u64,
    pub end_column: u64,
    pub entropy: f64,
    pub secret: String,
    /// All that the rule's expression matched.
    pub matched: String,
    /// The byte range in the scanned text. For a decoded hit, that of the encoded text.
    pub(crate) start: usize,
    pub(crate) end: usize,
    pub(crate) is_decoded: bool,
}

impl Engine {
    /// With `obey_marks`, lines that contain `gitleaks:allow` are skipped.
    pub fn new(rules: Rules, obey_marks: bool) -> Result<Self, aho_corasick::BuildError> {
        static NEXT_ID: AtomicU64 = AtomicU64::new(1);
        let mut words: Vec<(&str, Vec<usize>)> = Vec::new();
        let mut always = Vec::new();
        let mut by_word = std::collections::BTreeMap::<&str, Vec<usize>>::new();
        for (number, rule) in rules.as_slice().iter().enumerate() {
            if rule.silent || rule.pattern.is_none() {
                continue;
            }
            if rule.keywords.is_empty() {
                always.push(number);
            }
            for keyword in &rule.keywords {
                by_word.entry(keyword).or_default().push(number);
            }
        }
        words.extend(by_word);
        let all: Vec<&str> = words.iter().map(|(word, _)| *word).collect();
        let keywords = (!all.is_empty()).then(|| Keywords::new(&all)).transpose()?;
        let rules_of = words.into_iter().map(|(_, rules)| rules).collect();
        Ok(Self { keywords, rules_of, always, obey_marks, rules, id: NEXT_ID.fetch_add(1, Ordering::Relaxed) })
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
        Scanner { engine: self, scratch }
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
}

impl Scanner<'_> {
    pub(crate) fn into_scratch(self) -> Scratch {
        self.scratch
    }

    /// Applies the rules that match only a path.
    pub fn scan_path(&self, place: Place<'_>) -> Vec<Hit> {
        let path = place.path;
        let found = |(number, rule): (usize, &Rule)| {
            let named =
                rule.pattern.is_none() && !rule.silent && rule.path.as_ref().is_some_and(|regex| place.matches(regex));
            (named && !rule.allowlists.iter().any(|list| list.allows_file(place))).then(|| Hit {
                rule: number,
                start_line: 0,
                end_line: 0,
                start_column: 0,
                end_column: 0,
                entropy: 0.0,
                secret: String::new(),
                matched: format!("file detected: {path}"),
                start: 0,
                end: 0,
                is_decoded: false,
            })
        };
        self.engine.rules.as_slice().iter().enumerate().filter_map(found).collect()
    }

    /// All secrets that start in the part's own text, by place.
    pub fn scan(&mut self, place: Place<'_>, part: &Part<'_>) -> Vec<Hit> {
        let place = Some(place);
        self.find_spans(part.text.as_bytes());
        let mut lines = Lines::default();
        let mut hits = Vec::new();
        let mut touched = std::mem::take(&mut self.scratch.touched);
        touched.sort_unstable();
        for number in touched.drain(..) {
            let spans = std::mem::take(&mut self.scratch.spans[number]);
            let from = hits.len();
            self.search(number, place, part, &spans, &mut lines, &mut hits);
            self.scratch.spans[number] = spans;
            self.scratch.spans[number].clear();
            self.keep_accompanied(number, place, part, &mut lines, &mut hits, from);
        }
        self.scratch.touched = touched;
        self.drop_generic(&mut hits);
        hits.retain(|hit| part.own.contains(&hit.start));
        hits.sort_by_key(|hit| (hit.start, hit.rule));
        hits
    }

    /// Whether one rule alone finds something in a text, wherever the text may lie.
    pub fn finds(&mut self, rule: usize, text: &str) -> bool {
        if self.engine.rules.as_slice()[rule].pattern.is_none() {
            return self.scan_path(Place::file(text)).iter().any(|hit| hit.rule == rule);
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

    /// Notes for each rule where its keywords are.
    fn find_spans(&mut self, text: &[u8]) {
        let Engine { rules, keywords, rules_of, always, .. } = self.engine;
        let whole = Span { start: 0, end: text.len() };
        for &rule in always {
            self.scratch.spans[rule].push(whole);
            self.scratch.touched.push(rule);
        }
        let Some(keywords) = keywords else { return };
        keywords.each(text, |found| {
            for &rule in &rules_of[found.number] {
                let spans = &mut self.scratch.spans[rule];
                let user = &rules.as_slice()[rule];
                let reach = user.pattern.as_ref().and_then(|pattern| pattern.reach(&user.keywords));
                let span = reach.map_or(whole, |reach| Span {
                    start: found.end.saturating_sub(reach),
                    end: (found.start + reach).min(text.len()),
                });
                match spans.last_mut() {
                    Some(last) if span.start <= last.end => last.end = last.end.max(span.end),
                    Some(_) => spans.push(span),
                    None => {
                        spans.push(span);
                        self.scratch.touched.push(rule);
                    }
                }
            }
        });
    }

    /// Searches with one rule.
    fn search(
        &mut self,
        number: usize,
        place: Option<Place<'_>>,
        part: &Part<'_>,
        spans: &[Span],
        lines: &mut Lines,
        hits: &mut Vec<Hit>,
    ) {
        let rule = &self.engine.rules.as_slice()[number];
        let elsewhere = |place: Place<'_>| {
            rule.path.as_ref().is_some_and(|regex| !place.matches(regex))
                || rule.allowlists.iter().any(|list| list.allows_file(place))
        };
        if place.is_some_and(elsewhere) {
            return;
        }
        let Some(pattern) = &rule.pattern else { return };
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
                    hits.extend(self.judge(number, place, part, found.span(), lines));
                }
                let next = if found.is_empty() { found.end() + 1 } else { found.end() };
                if next > span.end {
                    break;
                }
                input.set_start(next);
            }
        }
    }

    /// Whether a match is a finding.
    fn judge(
        &mut self,
        number: usize,
        place: Option<Place<'_>>,
        part: &Part<'_>,
        found: Span,
        lines: &mut Lines,
    ) -> Option<Hit> {
        let engine = self.engine;
        let rule = &engine.rules.as_slice()[number];
        let whole = &part.text[found.range()];
        let matched = whole.trim_matches('\n');
        let offset = found.start + whole.len() - whole.trim_start_matches('\n').len();
        // Where the match is said to start counts line ends that were trimmed, as in gitleaks, so that lines agree.
        let span = Span { start: found.start, end: found.start + matched.len() };
        let line = lines.around(part.text, span);
        let line = Line { text: &part.text[line.range()], long: &lines.long };
        if engine.obey_marks && line.has(ALLOW_MARK, |line| line.contains(ALLOW_MARK)) {
            return None;
        }
        let (cache, captures) = self.scratch.caches[number].as_mut()?;
        let secret = secret_in(rule, rule.pattern.as_ref()?, matched, cache, captures);
        let entropy = entropy(&matched[secret.range()]);
        if rule.entropy != 0.0 && entropy <= rule.entropy {
            return None;
        }
        let candidate = Candidate { place: place.unwrap_or_default(), secret: &matched[secret.range()], matched, line };
        if engine.rules.allowlists.iter().chain(&rule.allowlists).any(|list| list.allows(candidate)) {
            return None;
        }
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
            start: found.start,
            end: found.end,
            is_decoded: false,
        })
    }

    /// Keeps only the hits that have a match of every required rule nearby.
    fn keep_accompanied(
        &mut self,
        number: usize,
        place: Option<Place<'_>>,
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

    /// Drops a generic rule's hit if a specific rule found the same secret on that line.
    fn drop_generic(&self, hits: &mut Vec<Hit>) {
        let generic: Vec<bool> = {
            let rules = self.engine.rules.as_slice();
            hits.iter().map(|hit| rules[hit.rule].id.to_lowercase().contains("generic")).collect()
        };
        if !generic.contains(&true) {
            return;
        }
        // All of a line in one text: a line can have very many.
        let mut better = std::collections::BTreeMap::<u64, String>::new();
        for (hit, _) in hits.iter().zip(&generic).filter(|(_, generic)| !**generic) {
            let all = better.entry(hit.start_line).or_default();
            if !all.ends_with(&hit.secret) {
                all.push(BETWEEN);
                all.push_str(&hit.secret);
            }
        }
        let mut generic = generic.into_iter();
        hits.retain(|hit| {
            let is_generic = generic.next().unwrap_or_default();
            !is_generic || !better.get(&hit.start_line).is_some_and(|all| all.contains(&hit.secret))
        });
    }
}

/// A separator that no secret contains.
const BETWEEN: char = '\u{10ffff}';

/// The secret within a match: the group that the rule names, else the first that is not empty, else all.
///
/// Searches the match on its own, as gitleaks does: a group may come out otherwise without the text around it.
fn secret_in(rule: &Rule, pattern: &Pattern, matched: &str, cache: &mut Cache, captures: &mut Captures) -> Span {
    let all = Span { start: 0, end: matched.len() };
    if pattern.expression.groups == 0 {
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
    let mut others = std::collections::BTreeMap::<char, u32>::new();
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

/// The positions of line ends, computed on first use.
#[derive(Default)]
pub(crate) struct Lines {
    ends: Option<Vec<usize>>,
    /// The place that was asked for last, and its column: a long line is counted once, not for each finding in it.
    last: Option<(usize, u64)>,
    /// What is known of long lines.
    long: LongLines,
}

impl Lines {
    fn ends(&mut self, text: &str) -> &[usize] {
        self.ends.get_or_insert_with(|| memchr::memchr_iter(b'\n', text.as_bytes()).collect())
    }

    /// The lines that a match touches, with the line end before them: what an allow-list for lines sees in gitleaks.
    fn around(&mut self, text: &str, found: Span) -> Span {
        let ends = self.ends(text);
        let before = ends.partition_point(|end| *end <= found.start);
        let after = ends.partition_point(|end| *end < found.end.max(found.start + 1));
        Span {
            start: if before == 0 { 0 } else { ends[before - 1] },
            end: ends.get(after).copied().unwrap_or(text.len()),
        }
    }

    /// Line and column. A line end counts as the start of the next line.
    pub(crate) fn place(&mut self, part: &Part<'_>, at: usize) -> (u64, u64) {
        let ends = self.ends(part.text);
        let before = ends.partition_point(|end| *end <= at);
        let (line_start, column) = match before.checked_sub(1) {
            None => (0, part.column),
            Some(last) => (ends[last] + 1, 0),
        };
        let counted = self.last.filter(|(last, _)| (line_start..=at).contains(last));
        let (from, column) = counted.unwrap_or((line_start, column + 1));
        let column = column + text::characters(&part.text.as_bytes()[from.min(at)..at]);
        self.last = Some((at, column));
        (part.line + before as u64, column)
    }
}
