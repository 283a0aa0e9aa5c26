//! The nodes' internal sizes and limits, chosen at random from the seed. Small values let a short run reach rare code paths.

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

/// The values for all nodes of one run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tuning {
    /// The value of `--snapshot-entries`.
    pub snapshot_entries: u64,
    /// The value of `GOSSIP_TUNING`. Earlier releases ignore the variable, but would reject the flag.
    pub variable: String,
    /// The value of `GOSSIP_THREADS`. The default depends on the machine, so a seed would not repeat its run.
    pub threads: u64,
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
        }
    }
}

impl fmt::Display for Tuning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Tuning { snapshot_entries, variable, threads } = self;
        write!(f, "--snapshot-entries {snapshot_entries} --threads {threads} --tuning {variable}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
