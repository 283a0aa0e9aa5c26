//! Invariant S9, scanned exactly once:
//! the report of a distributed scan lists each file and each secret once, even if workers crashed.
//!
//! `:plant` lists each file's versions, and the secrets in each version.
//! A file that changes during the scan may match any one version.
//! The last successful `:read-report` lists what was scanned and found.
//! The check counts files that were skipped or scanned twice, and secrets that were missed,
//! reported twice, or reported but never planted.
//!
//! A finished scan without a complete report is a violation too, unless all nodes are exempt because faults remain
//! ([`crate::facts::healing`]). A scan that did not finish violates invariant S6.

use std::collections::{BTreeMap, HashMap};

use super::s6::is_unfinished_scan;
use crate::facts::{Facts, is_final};
use crate::findings::Tally;
use crate::history::{Call, Name, Value, name};
use crate::rules::Rule;

/// The maximum number of examples of each kind in a message.
const MAX_EXAMPLES: usize = 3;

pub(super) fn check(facts: &Facts<'_>) -> Tally {
    let [files, secrets] = halves(facts);
    Tally { count: files.count + secrets.count, violations: [files.violations, secrets.violations].concat() }
}

/// Checks that each file was scanned once, and that each secret was reported once.
pub(crate) fn halves(facts: &Facts<'_>) -> [Tally; 2] {
    let mut tally: [Tally; 2] = Default::default();
    if facts.healing.still_faulty().is_none() {
        return tally;
    }
    for planted in facts.calls.iter().filter(|call| call.f() == "plant" && call.ok()) {
        let is_of_it = |call: &&Call<'_>| {
            call.f() == "read-report" && is_final(call) && call.input("scan") == planted.output("scan")
        };
        let asked: Vec<&Call<'_>> = facts.calls.iter().filter(is_of_it).collect();
        match asked.iter().rfind(|call| call.ok()) {
            Some(report) => compare(facts, planted, report, &mut tally),
            None => missing_report(facts, planted, &asked, &mut tally[0]),
        }
    }
    tally
}

fn scan<'a>(planted: &Call<'a>) -> Name<'a> {
    planted.output("scan").map(name).unwrap_or_default()
}

fn missing_report(facts: &Facts<'_>, planted: &Call<'_>, asked: &[&Call<'_>], tally: &mut Tally) {
    let Some(last) = asked.last().filter(|last| !is_unfinished_scan(last)) else { return };
    let error = last.completion.and_then(|op| op.error.as_ref());
    let why = error.map_or_else(String::new, |error| format!(": {error}"));
    let places = [planted.end(), last.completed_at.unwrap_or(last.at)];
    let message = format!("{} never produced a complete report{why}", scan(planted));
    tally.add(Rule::MissingReport, Some(facts.violation(message, places)));
}

/// Discrepancies by kind, with their count and the first examples.
#[derive(Default)]
struct Discrepancies(BTreeMap<&'static str, (usize, Vec<String>)>);

impl Discrepancies {
    fn add(&mut self, kind: &'static str, times: usize, place: impl FnOnce() -> String) {
        if times > 0 {
            let (count, examples) = self.0.entry(kind).or_default();
            *count += times;
            if examples.len() < MAX_EXAMPLES {
                examples.push(place());
            }
        }
    }
}

/// The number of occurrences of each name.
type Counts<'a> = HashMap<Name<'a>, usize>;

fn compare(facts: &Facts<'_>, planted: &Call<'_>, report: &Call<'_>, [of_files, of_secrets]: &mut [Tally; 2]) {
    let mut scanned = Counts::new();
    for file in report.output("scanned").and_then(Value::items).unwrap_or_default() {
        *scanned.entry(name(file)).or_default() += 1;
    }
    let mut found: HashMap<Name<'_>, Counts<'_>> = HashMap::new();
    for pair in report.output("found").and_then(Value::items).unwrap_or_default() {
        let Some([file, place]) = pair.items() else { continue };
        *found.entry(name(file)).or_default().entry(name(place)).or_default() += 1;
    }

    let (mut wrong_files, mut wrong_secrets) = (Discrepancies::default(), Discrepancies::default());
    let files = planted.output("files").and_then(Value::as_map);
    for (file, versions) in files.into_iter().flat_map(|files| files.iter()) {
        let file = name(file);
        let times = scanned.remove(&file).unwrap_or_default();
        wrong_files.add("never scanned", usize::from(times == 0), || file.to_string());
        wrong_files.add("scanned more than once", usize::from(times > 1), || file.to_string());

        let found = found.remove(&file).unwrap_or_default();
        of_files.count += 1;
        of_secrets.count += found.len() as u64;
        let versions = versions.items().unwrap_or_default().iter().map(|version| Difference::of(version, &found));
        // Assume that the scanner read the version that fits best.
        let Some(Difference { missed, twice, invented }) = versions.min_by_key(Difference::len) else { continue };
        for (kind, places) in [("missed", missed), ("reported twice", twice), ("invented", invented)] {
            places.iter().for_each(|place| wrong_secrets.add(kind, 1, || format!("{file} {place}")));
        }
    }

    // The planted files were removed above, so these were never planted.
    for (file, times) in scanned {
        wrong_files.add("scanned but never planted", times, || file.to_string());
    }
    for (file, places) in found {
        places.iter().for_each(|(place, times)| wrong_secrets.add("invented", *times, || format!("{file} {place}")));
    }

    let halves = [(Rule::WrongFiles, wrong_files, of_files), (Rule::WrongSecrets, wrong_secrets, of_secrets)];
    for (rule, discrepancies, tally) in halves {
        for (kind, (count, mut examples)) in discrepancies.0 {
            examples.sort_unstable();
            let message = format!("{}: {count} {kind}, such as {}", scan(planted), examples.join(", "));
            tally.report(rule, [facts.violation(message, [planted.end(), report.end()])]);
        }
    }
}

/// The differences between a file's findings and the secrets planted in one of its versions.
#[derive(Default)]
struct Difference<'a> {
    missed: Vec<Name<'a>>,
    twice: Vec<Name<'a>>,
    invented: Vec<Name<'a>>,
}

impl<'a> Difference<'a> {
    fn of(version: &'a Value, found: &Counts<'a>) -> Self {
        let truth: Vec<Name<'a>> = version.items().unwrap_or_default().iter().map(name).collect();
        let known = |place: &Name<'_>| truth.iter().any(|planted| planted == place);
        let all = |is: &dyn Fn(&Name<'a>, usize) -> bool| {
            found.iter().filter(|(place, times)| is(place, **times)).map(|(place, _)| place.clone()).collect()
        };
        Self {
            twice: all(&|place, times| known(place) && times > 1),
            invented: all(&|place, _| !known(place)),
            missed: truth.iter().filter(|place| !found.contains_key(*place)).cloned().collect(),
        }
    }

    fn len(&self) -> usize {
        self.missed.len() + self.twice.len() + self.invented.len()
    }
}
