//! The nodes' internal sizes and limits, chosen at random from the seed.
//! Small values let a short run reach rare code paths.

use std::fmt;

use crate::rng::Stream;

/// The settings of the node's `--tuning`, with the values to choose from.
const CHOICES: [(&str, &[u64]); 7] = [
    ("segment", &[8 << 10, 16 << 10, 64 << 10, 4 << 20]),
    ("preallocation", &[1 << 10, 8 << 10, 256 << 10]),
    ("part", &[256, 1 << 10, 4 << 10]),
    ("piece", &[512, 1 << 10, 4 << 10, 16 << 10]),
    ("batch", &[4, 32, 512]),
    ("message", &[1 << 10, 16 << 10, 1 << 20]),
    ("inflight", &[16, 64, 256]),
];

/// Flags of the node, with their variables, their defaults and their lowest values.
const LIMITS: [(&str, &str, [u64; 2]); 2] =
    [("--snapshot-mib", "GOSSIP_SNAPSHOT_MIB", [64, 1]), ("--in-flight-mib", "GOSSIP_IN_FLIGHT_MIB", [64, 16])];
/// The defaults of the two settings for which [`Tuning::draw`] has only small values.
const DEFAULT_PIECE: u64 = 512 << 10;
const DEFAULT_SNAPSHOT_ENTRIES: u64 = 50_000;

/// Half of the default. With less, a busy machine would cause elections that the checker cannot attribute to it.
const SHORT_ELECTION_TIMEOUT_MS: u64 = 100;

/// The values for all nodes of one run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tuning {
    /// The value of `--snapshot-entries`.
    pub snapshot_entries: u64,
    /// The value of `GOSSIP_TUNING`.
    pub variable: String,
    /// The value of `GOSSIP_THREADS`. The default depends on the machine, so a seed would not repeat its run.
    pub threads: u64,
    /// The value of each of [`LIMITS`]. If it is empty, they have their defaults.
    limits: Vec<u64>,
    /// `None` for the default.
    election_timeout_ms: Option<u64>,
}

impl Tuning {
    /// The values for this seed.
    pub fn draw(seed: u64) -> Self {
        let mut rng = Stream::new(seed, "tuning");
        let settings = CHOICES.map(|(name, values)| format!("{name}={}", rng.pick(values)));
        Tuning {
            snapshot_entries: *rng.pick(&[100, 200, 500]),
            variable: settings.join(","),
            threads: *rng.pick(&[1, 1, 3]),
            limits: Vec::new(),
            election_timeout_ms: None,
        }
    }

    /// Like [`Tuning::draw`], but it also selects the limits on memory, and every setting may have its default.
    pub fn draw_with_limits(seed: u64) -> Self {
        let mut rng = Stream::new(seed, "limits");
        let mut tuning = Tuning::draw(seed);
        tuning.limits = LIMITS.iter().map(|(.., values)| *rng.pick(values)).collect();
        if rng.chance(25) {
            let others: Vec<&str> = tuning.variable.split(',').filter(|item| !item.starts_with("piece=")).collect();
            tuning.variable = format!("{},piece={DEFAULT_PIECE}", others.join(","));
        }
        if rng.chance(20) {
            tuning.snapshot_entries = DEFAULT_SNAPSHOT_ENTRIES;
        }
        tuning
    }

    /// Shortens the election timeout for a quarter of the seeds.
    #[must_use]
    pub fn with_election_timeout(self, seed: u64) -> Self {
        let is_short = Stream::new(seed, "election-timeout").chance(25);
        Tuning { election_timeout_ms: is_short.then_some(SHORT_ELECTION_TIMEOUT_MS), ..self }
    }

    /// The node's variables.
    pub fn variables(&self) -> Vec<(&'static str, String)> {
        let mut variables = vec![
            ("GOSSIP_SNAPSHOT_ENTRIES", self.snapshot_entries.to_string()),
            ("GOSSIP_TUNING", self.variable.clone()),
            ("GOSSIP_THREADS", self.threads.to_string()),
        ];
        variables.extend(LIMITS.iter().zip(&self.limits).map(|((_, name, _), value)| (*name, value.to_string())));
        variables.extend(self.election_timeout_ms.map(|value| ("GOSSIP_ELECTION_TIMEOUT_MS", value.to_string())));
        variables
    }
}

impl fmt::Display for Tuning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Tuning { snapshot_entries, variable, threads, limits, election_timeout_ms } = self;
        write!(f, "--snapshot-entries {snapshot_entries} --threads {threads} --tuning {variable}")?;
        if let Some(value) = election_timeout_ms {
            write!(f, " --election-timeout-ms {value}")?;
        }
        LIMITS.iter().zip(limits).try_for_each(|((flag, ..), value)| write!(f, " {flag} {value}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn with_limits_each_setting_has_its_default_and_an_extreme_value() {
        let drawn: String = (0..100).map(|seed| format!("{} ", Tuning::draw_with_limits(seed))).collect();
        for values in [
            ["--snapshot-entries 50000 ", "--snapshot-entries 100 "],
            ["--snapshot-mib 64 ", "--snapshot-mib 1 "],
            ["--in-flight-mib 64 ", "--in-flight-mib 16 "],
            ["piece=524288 ", "piece=512,"],
        ] {
            assert!(values.iter().all(|value| drawn.contains(value)), "{values:?}");
        }
    }

    #[test]
    fn tuning_depends_on_the_seed_and_covers_every_value() {
        assert_eq!(Tuning::draw(7), Tuning::draw(7));
        assert!([1, 3].iter().all(|threads| (0..100).any(|seed| Tuning::draw(seed).threads == *threads)));
        let drawn: Vec<String> = (0..100).map(|seed| Tuning::draw(seed).variable + ",").collect();
        for (name, values) in CHOICES {
            for value in values {
                assert!(drawn.iter().any(|text| text.contains(&format!("{name}={value},"))), "{name}={value}");
            }
        }
    }
}
