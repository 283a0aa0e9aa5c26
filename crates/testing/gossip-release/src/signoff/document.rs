//! The sign-off document.

use std::fmt;

use gossip_harness::coverage;
use gossip_harness::result::Status;

use crate::environment::{self, Facts};
use crate::plan;
use crate::rows::{self, Row, Verdict};
use crate::settings::Tier;

#[derive(Debug)]
pub(super) struct Document<'a> {
    pub(super) version: &'a str,
    pub(super) rows: &'a [Row],
    /// The commit and tool versions of all machines.
    pub(super) facts: &'a Facts,
    /// The required tests that were not run.
    pub(super) gaps: &'a [String],
}

impl Document<'_> {
    pub(super) fn status(&self) -> Status {
        rows::worst(self.rows).max(if self.gaps.is_empty() { Status::Pass } else { Status::Unknown })
    }

    /// The distinct values of an environment entry.
    fn fact(&self, name: &str) -> String {
        let values = self.facts.0.iter().filter(|(known, _)| known == name).map(|(_, value)| value.as_str());
        rows::distinct(values).join("; ")
    }

    /// The number of planted bugs that were caught, for example `20 of 21`.
    fn caught(&self, tier: Tier) -> String {
        let bugs = self.rows.iter().filter(|row| row.tier == tier && matches!(row.verdict, Verdict::Mutant(_)));
        let caught = bugs.clone().filter(|row| row.verdict == Verdict::Mutant(Status::Pass));
        match bugs.count() {
            0 => "not run".into(),
            planted => format!("{} of {planted}", caught.count()),
        }
    }

    /// One line for each row that matches.
    fn list(&self, matches: impl Fn(&Row) -> bool) -> Vec<String> {
        let line = |row: &Row| {
            let [what, nemesis, _, _, verdict, _, _, note, _] = row.cells();
            let note = if row.note.is_empty() { String::new() } else { format!(" ({note})") };
            format!("{verdict}: {}, {what}: {nemesis}{note}", row.tier.name())
        };
        self.rows.iter().filter(|row| matches(row)).map(line).collect()
    }

    /// Each run of a tier that has this count, with its value.
    fn counts(&self, tier: Tier, name: &str) -> impl Iterator<Item = (u64, &Row)> {
        let rows = self.rows.iter().filter(move |row| row.tier == tier);
        rows.filter_map(move |row| Some((row.counts().find(|(of, _)| *of == name)?.1, row)))
    }

    fn longest_outage(&self) -> String {
        let outages = Tier::WITH_CLUSTER.into_iter().flat_map(|tier| self.counts(tier, rows::OUTAGE_MS));
        outages.max_by_key(|(ms, _)| *ms).map_or("not measured".into(), |(ms, row)| {
            format!("{:.1} s: {}, {} under {}", ms as f64 / 1000.0, row.tier.name(), row.what, row.nemesis)
        })
    }

    fn runs(&self) -> String {
        let runs = self.rows.iter().filter(|row| Tier::WITH_CLUSTER.contains(&row.tier) && !row.seed.is_empty());
        let repeats: usize = runs.clone().map(|row| row.note.matches(rows::REPEATED).count()).sum();
        format!("{}, and {repeats} more to repeat an unknown verdict", runs.count())
    }

    fn guarantees(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "\n## Guarantees\n")?;
        if self.status() == Status::Fail {
            writeln!(f, "**These counts include failed checks.** The failures are listed under *Not valid*.\n")?;
        }
        writeln!(f, "| guarantee | checks, local tier | checks, Jepsen |\n|---|---|---|")?;
        let totals = Tier::WITH_CLUSTER.map(|tier| rows::total_counts(tier, self.rows));
        for (id, title) in plan::guarantees() {
            let [local, jepsen] = totals.each_ref().map(|counts| counts.get(id).unwrap_or(&0));
            writeln!(f, "| {id} {title} | {local} | {jepsen} |")?;
        }
        Ok(())
    }
}

impl fmt::Display for Document<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "# Sign-off of {}\n\n| | |\n|---|---|", self.version)?;
        writeln!(f, "| verdict | **{}** |", Verdict::Test(self.status()).word())?;
        writeln!(f, "| version of the programs | {} |", env!("CARGO_PKG_VERSION"))?;
        for name in [environment::COMMIT, environment::MASTER_SEED] {
            writeln!(f, "| {name} | {} |", self.fact(name))?;
        }
        writeln!(f, "| runs on real nodes | {} |", self.runs())?;
        writeln!(f, "| longest outage | {} |", self.longest_outage())?;
        let coverage = coverage::summary(&rows::total_counts(Tier::Local, self.rows));
        writeln!(f, "| contract coverage | {} |", coverage.as_deref().unwrap_or("not measured"))?;
        writeln!(f, "| planted bugs caught, local tier | {} |", self.caught(Tier::Mutants))?;
        writeln!(f, "| planted bugs caught, Jepsen tier | {} |", self.caught(Tier::JepsenMutants))?;
        writeln!(f, "\nAn outage includes any time without a healthy majority. A1 limits the time with one.")?;
        for (title, lines) in [
            ("Not valid", &self.list(|row| row.verdict.status().is_some_and(|status| status != Status::Pass))[..]),
            ("Not run, so the result is at best unknown", self.gaps),
            ("Repeated", &self.list(|row| row.note.contains(rows::REPEATED))),
        ] {
            if !lines.is_empty() {
                writeln!(f, "\n## {title}\n\n- {}", lines.join("\n- "))?;
            }
        }
        self.guarantees(f)?;
        writeln!(f, "\n## Summary\n\n| tier | rows | seconds |\n|---|---|---|")?;
        for (tier, rows) in rows::by_tier(self.rows) {
            let seconds = rows.iter().filter_map(|row| row.seconds).fold(0, u64::saturating_add);
            writeln!(f, "| {} | {} | {seconds} |", tier.name(), rows::tally(&rows))?;
        }
        writeln!(f, "\n## Environment\n\n| | |\n|---|---|")?;
        let names = rows::distinct(self.facts.0.iter().map(|(name, _)| name.as_str()));
        for name in names.into_iter().filter(|name| ![environment::COMMIT, environment::MASTER_SEED].contains(name)) {
            writeln!(f, "| {name} | {} |", self.fact(name))?;
        }
        // The release workflow truncates the release notes at this marker.
        writeln!(f, "\n<!-- rows -->\n")?;
        writeln!(
            f,
            "Each row below ends with the command that repeats it at this commit. Run it in the root of the checkout, with \
             `target/release` on `PATH`.\n`NIGHTLY_SEED={} tools/signoff {}` repeats all rows if you also set the sizes above, \
             and add any tiers and filters that you selected.",
            self.fact(environment::MASTER_SEED),
            self.version
        )?;
        f.write_str(&rows::sections(self.rows))
    }
}
