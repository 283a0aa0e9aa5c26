//! Internal sizes and limits. Tests lower them with `--tuning`, so that short runs reach rare code paths.

use std::str::FromStr;

use gossip_core::consensus::Config;
use gossip_storage::Sizes;

/// The largest accepted value.
const MAX_VALUE: usize = 8 << 20;

/// The values of `--tuning`.
#[derive(Clone, Copy, Debug)]
pub struct Tuning {
    /// The sizes of journal segments and snapshot chunks.
    pub sizes: Sizes,
    /// The limit on events that the consensus task handles at once.
    pub batch: usize,
    /// The limit on bytes of entries in one Raft message.
    pub message_bytes: u64,
    /// The limit on unacknowledged append messages to one follower.
    pub inflight_messages: usize,
}

impl Default for Tuning {
    fn default() -> Self {
        let Config { max_message_bytes, max_inflight_messages, .. } = Config::default();
        Tuning {
            sizes: Sizes::default(),
            batch: 512,
            message_bytes: max_message_bytes,
            inflight_messages: max_inflight_messages,
        }
    }
}

impl FromStr for Tuning {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut tuning = Tuning::default();
        for item in text.split(',') {
            let (name, value) = item.split_once('=').ok_or_else(|| format!("{item:?} must be NAME=NUMBER"))?;
            let value = value.parse().ok().filter(|value| (1..=MAX_VALUE).contains(value));
            let value = value.ok_or_else(|| format!("{name} must be from 1 to {MAX_VALUE}"))?;
            match name {
                "segment" => tuning.sizes.segment = value,
                "preallocation" => tuning.sizes.preallocation = value,
                "part" => tuning.sizes.part = value,
                "piece" => tuning.sizes.piece = value,
                "batch" => tuning.batch = value,
                "message" => tuning.message_bytes = value as u64,
                "inflight" => tuning.inflight_messages = value,
                _ => return Err(format!("unknown setting {name:?}")),
            }
        }
        Ok(tuning)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn named_values_replace_the_defaults_and_mistakes_are_rejected() {
        let tuning: Tuning = "piece=100,batch=2".parse().unwrap();
        assert_eq!((tuning.sizes.piece, tuning.batch), (100, 2));
        assert_eq!(tuning.sizes.segment, Sizes::default().segment);
        for (text, problem) in [("piece", "NAME=NUMBER"), ("part=0", "from 1 to"), ("peace=1", "unknown setting")] {
            assert!(text.parse::<Tuning>().unwrap_err().contains(problem), "{text}");
        }
    }
}
