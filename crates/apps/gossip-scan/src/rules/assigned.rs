//! The part of a rule that finds values through the assignment parser.

use super::file;
use super::pattern::{Expression, Pattern};
use crate::model::Kind;
use serde::{Deserialize, Serialize};

/// A source of candidates that is built into the scanner.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Extractor {
    Password,
    Secret,
    KubernetesSecret,
}

impl Extractor {
    pub(super) fn keywords(self) -> Vec<&'static str> {
        match self {
            Self::Password => Kind::Password.keywords().collect(),
            Self::Secret => Kind::Secret.keywords().collect(),
            Self::KubernetesSecret => vec!["kind:", "kind :", "kind\"", "kind'", "kind\\"],
        }
    }
}

#[derive(Debug)]
pub(crate) enum Assigned {
    /// A value of this format, under a name that matches.
    Named { name: Pattern, value: Expression },
    /// A value of this format in a Kubernetes Secret.
    KubernetesSecret { value: Expression },
    /// Any value assigned to a name with one of the rule's keywords, if the model scores it at least this high.
    Scored { kind: Kind, min_score: u8 },
}

impl Assigned {
    pub(super) fn new(rule: &file::Rule) -> Result<Option<Self>, String> {
        // The first group is the whole value. Punctuation may follow it, as at the end of a sentence.
        let value = || {
            let regex = rule.regex.as_ref().ok_or("needs a regex for the value")?;
            let value = Expression::new(regex, rule.validation)
                .and_then(|_| Expression::new(&format!(r"^({regex})(?:[^\w+/=-]|$)"), rule.validation));
            value.map_err(|error| format!("regex: {error}"))
        };
        Ok(Some(match (&rule.assigned_to, rule.extractor) {
            (None, None) if rule.also.is_some() => return Err("sets `also` without `assigned_to`".into()),
            (None, None) => return Ok(None),
            (Some(_), Some(_)) => return Err("has both assigned_to and extractor: keep one".into()),
            (Some(name), None) => {
                let name = Pattern::new(&format!("(?i){name}"), rule.validation)
                    .map_err(|error| format!("assigned_to: {error}"))?;
                Self::Named { name, value: value()? }
            }
            (None, Some(Extractor::KubernetesSecret)) => Self::KubernetesSecret { value: value()? },
            (None, Some(extractor)) => {
                let min_score = rule.min_score.filter(|score| *score < 100).ok_or("needs a min_score from 0 to 99")?;
                let kind = if extractor == Extractor::Password { Kind::Password } else { Kind::Secret };
                Self::Scored { kind, min_score }
            }
        }))
    }
}
