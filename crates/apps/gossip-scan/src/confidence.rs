//! How likely a finding is to be a real secret, and why.

use serde::{Deserialize, Serialize};
use std::fmt;

/// The minimum model scores, in percent, for medium and high confidence.
pub(crate) const MEDIUM_SCORE: u8 = 60;
pub(crate) const HIGH_SCORE: u8 = 90;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum Confidence {
    Low,
    Medium,
    #[default]
    High,
}

/// The reason for a finding's confidence.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Reason {
    #[default]
    Pattern,
    FileName,
    NameAndFormat,
    ValidChecksum,
    InvalidChecksum,
    /// The model's score, in percent.
    Score(u8),
}

/// The default value applies to results that were stored without a confidence.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Evidence {
    pub confidence: Confidence,
    pub reason: Reason,
}

impl Evidence {
    pub(crate) fn of_score(score: u8) -> Self {
        let confidence = match score {
            HIGH_SCORE.. => Confidence::High,
            MEDIUM_SCORE.. => Confidence::Medium,
            _ => Confidence::Low,
        };
        Self { confidence, reason: Reason::Score(score) }
    }
}

/// A checksum that is part of a token's format.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum Checksum {
    /// The last 6 characters are the CRC-32 of the 30 before them, in base 62.
    #[serde(rename = "crc32-base62")]
    Crc32Base62,
}

impl Checksum {
    /// A wrong checksum does not drop a finding, because the provider may have changed the format.
    pub(crate) fn evidence(self, secret: &str) -> Evidence {
        const DIGITS: &[u8] = b"0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
        let Self::Crc32Base62 = self;
        let is_valid = secret.as_bytes().last_chunk::<36>().is_some_and(|token| {
            let sum = crc32fast::hash(&token[..30]);
            (0..6).rev().map(|place| &DIGITS[(sum / 62u32.pow(place) % 62) as usize]).eq(&token[30..])
        });
        if is_valid {
            Evidence { confidence: Confidence::High, reason: Reason::ValidChecksum }
        } else {
            Evidence { confidence: Confidence::Medium, reason: Reason::InvalidChecksum }
        }
    }
}

impl fmt::Display for Confidence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Low => "low",
            Self::Medium => "medium",
            Self::High => "high",
        })
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Pattern => f.write_str("matches the rule's pattern"),
            Self::FileName => f.write_str("the file name matches"),
            Self::NameAndFormat => f.write_str("the name and the value's format match"),
            Self::ValidChecksum => f.write_str("the format and its checksum match"),
            Self::InvalidChecksum => f.write_str("the format matches, but its checksum does not"),
            Self::Score(score) => write!(f, "name, value and context score {score} of 100"),
        }
    }
}

impl fmt::Display for Evidence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} confidence: {}", self.confidence, self.reason)
    }
}
