//! Jepsen's `:valid?`, which is the verdict of every check, run and tier.

use serde::{Deserialize, Serialize};

use crate::value::Value;

/// The outcome of a check. When merging, `False` overrides `Unknown`, which overrides `True`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Deserialize, Serialize)]
pub enum Validity {
    #[serde(rename = "PASS")]
    True,
    /// There was nothing to check, or the checker gave up.
    #[serde(rename = "UNKNOWN")]
    Unknown,
    #[serde(rename = "FAIL")]
    False,
}

impl Validity {
    /// The worst of several outcomes; unknown if there are none.
    pub fn merge(all: impl IntoIterator<Item = Self>) -> Self {
        all.into_iter().max().unwrap_or(Self::Unknown)
    }

    /// Jepsen's exit code: 0 valid, 1 invalid, 2 unknown.
    pub fn exit_code(self) -> u8 {
        match self {
            Self::True => 0,
            Self::False => 1,
            Self::Unknown => 2,
        }
    }

    /// The label used in reports.
    pub fn word(self) -> &'static str {
        match self {
            Self::True => "PASS",
            Self::Unknown => "UNKNOWN",
            Self::False => "FAIL",
        }
    }

    /// The answer to a report's question whether a history is valid.
    pub fn answer(self) -> &'static str {
        match self {
            Self::True => "yes",
            Self::Unknown => "unknown",
            Self::False => "no",
        }
    }

    /// Reads the `:valid?` of a checker's result.
    pub fn of_result(result: &Value) -> Option<Self> {
        match result.get("valid?")? {
            Value::Bool(true) => Some(Self::True),
            Value::Bool(false) => Some(Self::False),
            other => (other.name() == Some("unknown")).then_some(Self::Unknown),
        }
    }
}
