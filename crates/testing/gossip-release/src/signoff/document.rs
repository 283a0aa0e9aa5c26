//! The sign-off document.

use std::fmt;

use gossip_harness::result::Status;

use crate::environment::{self, Facts};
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
        format!("{} of {}", caught.count(), bugs.count())
    }

    fn failures(&self) -> Vec<String> {
        let failed = self.rows.iter().filter(|row| row.verdict.status().is_some_and(|status| status != Status::Pass));
        let line = |row: &Row| {
            let [what, nemesis, _, _, verdict, _, _, note, _] = row.cells();
            let note = if row.note.is_empty() { String::new() } else { format!(" ({note})") };
            format!("{verdict}: {}, {what}: {nemesis}{note}", row.tier.name())
        };
        failed.map(line).collect()
    }
}

impl fmt::Display for Document<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "# Sign-off of {}\n\n| | |\n|---|---|", self.version)?;
        writeln!(f, "| verdict | **{}** |", Verdict::Test(self.status()).word())?;
        writeln!(f, "| planted bugs caught, local tier | {} |", self.caught(Tier::Mutants))?;
        writeln!(f, "| planted bugs caught, Jepsen tier | {} |", self.caught(Tier::JepsenMutants))?;
        for name in rows::distinct(self.facts.0.iter().map(|(name, _)| name)) {
            writeln!(f, "| {name} | {} |", self.fact(name))?;
        }
        for (title, lines) in
            [("Not valid", &self.failures()[..]), ("Not run, so the result is at best unknown", self.gaps)]
        {
            if !lines.is_empty() {
                writeln!(f, "\n## {title}\n\n- {}", lines.join("\n- "))?;
            }
        }
        writeln!(f, "\n## Summary\n\n| tier | rows | seconds |\n|---|---|---|")?;
        for (tier, rows) in rows::by_tier(self.rows) {
            let seconds = rows.iter().filter_map(|row| row.seconds).fold(0, u64::saturating_add);
            writeln!(f, "| {} | {} | {seconds} |", tier.name(), rows::tally(&rows))?;
        }
        // The release workflow truncates the release notes at this marker.
        writeln!(f, "\n<!-- rows -->\n")?;
        writeln!(
            f,
            "Each row below ends with the command that repeats it at this commit. Run it in the root of the checkout, with \
             `target/release` on `PATH`.\n`NIGHTLY_SEED={} tools/signoff {}` repeats all rows if the sizes above are set too.",
            self.fact(environment::MASTER_SEED),
            self.version
        )?;
        f.write_str(&rows::sections(self.rows))
    }
}
