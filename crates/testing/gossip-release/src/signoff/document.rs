//! The sign-off document.

use std::borrow::Borrow;
use std::fmt;
use std::time::Duration;

use gossip_check::judge::Validity;
use gossip_testkit::record::coverage;

use super::guarantees;
use crate::counts;
use crate::environment::{self, Facts};
use crate::programs::BEFORE_DIGEST;
use crate::rows::{self, Row, Verdict};
use crate::settings::Part;

const MEANING: &str = "\
**PASS** means that every required test ran at this commit and passed, and that every planted bug was caught. Required
are `make test-all`, the compatibility checks, the simulations, Maelstrom, and runs on real nodes with the programs of
`make dist`. Those must cover the three acceptance runs and nine workloads under six nemeses in Jepsen, every other
workload and nemesis, TLS, an upgrade, long faults, each guarantee below, and the required RPCs, error reasons and rare
events. A failed test or a missed bug makes the verdict FAIL. Anything missing or undecided makes it UNKNOWN.";

const SETTINGS: &str = "\
Shipped settings are the server's defaults. Clock skew, fault points, disk faults and the local tier's proxies add a test
hook to them. In the other runs, the seed tunes internal sizes, so that rare events are frequent.";

const EVENTS: &str = "\
These verdicts cover only the runs on real nodes that are listed here. An event is a call or an observation that could
have violated the guarantee. Events count only from runs in which a nemesis injected faults and the guarantee passed,
including the time between the faults and the recovery.";

const OUTAGES: &str = "\
An outage is a time without an acknowledged write. With a healthy majority, A1 allows 3 s, plus the time that slow
disks, narrow links, several silent nodes and a starved machine cost.";

/// The most planted bugs that the first page names for one guarantee.
const NAMED_BUGS: usize = 2;

#[derive(Debug)]
pub(super) struct Document<'a> {
    pub(super) version: &'a str,
    pub(super) rows: &'a [Row],
    /// The commit and tool versions of all machines.
    pub(super) facts: &'a Facts,
    /// The required tests that were not run.
    pub(super) gaps: &'a [String],
    /// The limits of these results.
    pub(super) untested: &'a [String],
}

impl Document<'_> {
    pub(super) fn status(&self) -> Validity {
        rows::worst(self.rows).max(if self.gaps.is_empty() { Validity::True } else { Validity::Unknown })
    }

    /// The data by which `tools/ci publish` decides.
    pub(super) fn to_json(&self) -> serde_json::Value {
        let origin = self.fact(environment::PROGRAMS);
        let (archive, sha256) = origin.split_once(BEFORE_DIGEST).unzip();
        serde_json::json!({
            "verdict": self.status(),
            "commit": self.fact(environment::COMMIT),
            "version": env!("CARGO_PKG_VERSION"),
            "archive": archive,
            "sha256": sha256,
        })
    }

    /// The distinct values of an environment entry.
    fn fact(&self, name: &str) -> String {
        self.facts.values(name).join("; ")
    }

    /// The number of planted bugs that were caught, for example `20 of 21`.
    fn caught(&self, part: Part) -> String {
        let bugs = self.rows.iter().filter(|row| row.part == part && matches!(row.verdict, Verdict::Mutant(_)));
        let caught = bugs.clone().filter(|row| row.verdict == Verdict::Mutant(Validity::True));
        match bugs.count() {
            0 => "not run".into(),
            planted => format!("{} of {planted}", caught.count()),
        }
    }

    fn longest_outage(&self, count: &str) -> String {
        rows::highest(count, self.rows).map_or("not measured".into(), |(ms, row)| {
            let seconds = ms as f64 / 1000.0;
            let verdict = row.verdict.word();
            format!("{seconds:.1} s: {}, {} under {} ({verdict})", row.part.name(), row.what, row.nemesis)
        })
    }

    fn program_version(&self) -> String {
        let built = env!("CARGO_PKG_VERSION");
        if built == self.version { built.into() } else { format!("**{built}, not {}**", self.version) }
    }

    fn runs(&self) -> String {
        let runs = self.rows.iter().filter(|row| Part::WITH_CLUSTER.contains(&row.part) && !row.seed.is_empty());
        let repeats: usize = runs.clone().map(Row::repeats).sum();
        format!("{}, and {repeats} more to repeat an unknown verdict", runs.count())
    }

    fn shipped_settings(&self, part: Part) -> String {
        let runs = self.rows.iter().filter(|row| row.part == part && !row.seed.is_empty());
        let shipped = runs.clone().filter(|row| row.has_shipped_settings());
        format!("{} of {} in {}", shipped.count(), runs.count(), part.name())
    }

    fn overview(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "# Sign-off of {}\n\n| | |\n|---|---|", self.version)?;
        writeln!(f, "| verdict | **{}** |", self.status().word())?;
        for attempt in self.facts.values(environment::ATTEMPT) {
            writeln!(f, "| attempt | **{attempt}; read the earlier attempts, because this one clears no failure** |")?;
        }
        writeln!(f, "| version of the programs | {} |", self.program_version())?;
        for name in [environment::COMMIT, environment::PROGRAMS, environment::MASTER_SEED] {
            writeln!(f, "| {name} | {} |", self.fact(name))?;
        }

        let seconds = Part::ALL.into_iter().filter_map(|part| self.facts.seconds(part)).reduce(u64::saturating_add);
        writeln!(f, "| running time | {} |", time(seconds))?;
        let interruptions = self.facts.values(environment::RESUMED).len();
        if interruptions > 0 {
            writeln!(
                f,
                "| interruptions | {interruptions}; the tests in progress ran again, and may have lost a failure |"
            )?;
        }

        writeln!(f, "| runs on real nodes | {} |", self.runs())?;
        let shipped = Part::WITH_CLUSTER.map(|part| self.shipped_settings(part));
        writeln!(f, "| runs with shipped settings | {} |", shipped.join(", "))?;
        writeln!(f, "| longest outage with a healthy majority | {} |", self.longest_outage(counts::HEALTHY_OUTAGE_MS))?;
        writeln!(f, "| longest outage | {} |", self.longest_outage(counts::OUTAGE_MS))?;

        let coverage = coverage::summary(&rows::total_counts(Part::Local, self.rows));
        writeln!(f, "| contract coverage | {} |", coverage.as_deref().unwrap_or("not measured"))?;
        writeln!(f, "| planted bugs caught, local tier | {} |", self.caught(Part::Mutants))?;
        writeln!(f, "| planted bugs caught, Jepsen tier | {} |", self.caught(Part::JepsenMutants))?;
        writeln!(f, "\n{MEANING}\n\n{SETTINGS}\n\n{OUTAGES}")
    }

    fn guarantees(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "\n## Guarantees\n\n{EVENTS}\n")?;
        writeln!(f, "| guarantee | verdict | events, local tier | events, Jepsen | planted bugs that it caught |")?;
        writeln!(f, "|---|---|---|---|---|")?;
        for guarantee in guarantees::all() {
            let [local, jepsen] = Part::WITH_CLUSTER.map(|part| guarantees::events(guarantee, part, self.rows));
            let bugs = guarantees::caught(guarantee, self.rows);
            let bugs = match bugs.len() {
                0..=NAMED_BUGS => names(&bugs),
                count => format!("{} and {} more", names(&bugs[..NAMED_BUGS]), count - NAMED_BUGS),
            };
            let title = guarantee.title();
            writeln!(f, "| {title} | {} | {local} | {jepsen} | {bugs} |", guarantees::verdict(guarantee, self.rows))?;
        }
        Ok(())
    }

    fn faults(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "\n## Faults\n\n| tier | injected | substituted |\n|---|---|---|")?;
        for part in Part::WITH_CLUSTER {
            let fault = |(name, count): (String, u64)| Some(format!("{} {count}", name.strip_prefix(counts::FAULT)?));
            let injected: Vec<String> = rows::total_counts(part, self.rows).into_iter().filter_map(fault).collect();
            let of_part = self.rows.iter().filter(|row| row.part == part);
            let notes: Vec<&String> = of_part.flat_map(|row| &row.substitutes).collect();
            let with_runs = |note| format!("{note} (runs: {})", notes.iter().filter(|other| *other == note).count());
            let substituted: Vec<String> = rows::distinct(&notes).into_iter().map(with_runs).collect();
            writeln!(f, "| {} | {} | {} |", part.name(), names(&injected), names(&substituted))?;
        }
        Ok(())
    }

    fn parts(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "\n## Summary\n\n| part | rows | running time |\n|---|---|---|")?;
        for (part, rows) in rows::by_part(self.rows) {
            writeln!(f, "| {} | {} | {} |", part.name(), rows::tally(&rows), time(self.facts.seconds(part)))?;
        }
        Ok(())
    }

    fn environment(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "\n## Environment\n\n| | |\n|---|---|")?;
        let shown_above = [
            environment::COMMIT,
            environment::PROGRAMS,
            environment::MASTER_SEED,
            environment::ATTEMPT,
            environment::SECONDS_OF,
        ];
        for name in rows::distinct(self.facts.0.iter().map(|(name, _)| name.as_str())) {
            if !shown_above.iter().any(|shown| name.starts_with(shown)) {
                writeln!(f, "| {name} | {} |", self.fact(name))?;
            }
        }
        Ok(())
    }
}

fn time(seconds: Option<u64>) -> String {
    seconds
        .map_or("not measured".into(), |seconds| humantime::format_duration(Duration::from_secs(seconds)).to_string())
}

fn names(items: &[impl Borrow<str>]) -> String {
    if items.is_empty() { "none".into() } else { items.join(", ") }
}

impl fmt::Display for Document<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.overview(f)?;
        f.write_str(&rows::problems(self.rows, Row::describe))?;
        f.write_str(&rows::list("Not run, so the result is at best unknown", self.gaps))?;
        self.guarantees(f)?;
        self.faults(f)?;
        f.write_str(&rows::list("Not tested", self.untested))?;
        self.parts(f)?;
        self.environment(f)?;

        // The release workflow truncates the release notes at this marker.
        writeln!(f, "\n<!-- rows -->\n")?;
        writeln!(
            f,
            "Each row below ends with the command that repeats it at this commit. Run it in the root of the checkout.\n\
             `NIGHTLY_SEED={} tools/signoff {}` repeats a sign-off's rows, given the same \
             sizes, parts and filters. `tools/nightly` repeats those of a nightly run.",
            self.fact(environment::MASTER_SEED),
            self.version
        )?;
        f.write_str(&rows::sections(self.rows))?;
        let caught =
            guarantees::all().map(|of| format!("{}: {}", of.title(), names(&guarantees::caught(of, self.rows))));
        f.write_str(&rows::list("Planted bugs by guarantee", &caught.collect::<Vec<_>>()))
    }
}
