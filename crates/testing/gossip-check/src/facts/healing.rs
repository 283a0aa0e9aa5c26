//! Which nodes must be available after the faults end, according to the last `:heal` op of the fault injector
//! (nemesis).
//!
//! `:value {:unmended ["n3"]}` lists the nodes that may still have faults (`histories/README.md`).
//! If they are fewer than half of the nodes, only they are exempt. Otherwise the rest may lack a majority,
//! and all nodes are exempt. A failed heal op that lists no nodes also exempts all nodes,
//! unless its error is `:not-serving`: such an op did heal the faults.
//! A history without a heal op counts as free of faults.

use std::collections::BTreeSet;

use crate::allowances::Exemption;
use crate::faults::HEAL;
use crate::history::{Call, Name, Op, Process, Value, name};

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Healing<'a> {
    /// The faults have ended on all nodes except these.
    Over { still_faulty: BTreeSet<Name<'a>> },
    /// Too many nodes may still have faults.
    Open,
    /// The history is truncated: it ends before the run finished.
    Truncated,
}

impl<'a> Healing<'a> {
    /// The result of one heal op. `nodes` are all nodes in the history.
    pub(crate) fn of(heal: &'a Op, nodes: &BTreeSet<Name<'a>>) -> Self {
        match heal.value.some("unmended").map(Value::items) {
            Some(named) => {
                // An unreadable list could contain any node, so exempt all nodes.
                let Some(named) = named else { return Self::Open };
                let still_faulty: BTreeSet<Name<'a>> = named.iter().map(name).collect();
                let all = nodes.union(&still_faulty).count();
                if still_faulty.is_empty() || 2 * still_faulty.len() < all {
                    Self::Over { still_faulty }
                } else {
                    Self::Open
                }
            }
            None if has_failed(heal) => Self::Open,
            None => Self::Over { still_faulty: BTreeSet::new() },
        }
    }

    pub(crate) fn must_serve(&self, node: &str) -> bool {
        self.still_faulty().is_some_and(|still_faulty| !Exemption::UnhealedNode.applies_if(still_faulty.contains(node)))
    }

    /// `None` if all nodes are exempt from the availability checks.
    pub(crate) fn still_faulty(&self) -> Option<&BTreeSet<Name<'a>>> {
        match self {
            Self::Over { still_faulty } => Some(still_faulty),
            Self::Open | Self::Truncated => None,
        }
    }
}

/// Whether a heal op failed because of the harness.
pub(crate) fn has_failed(heal: &Op) -> bool {
    heal.has_failed() && heal.reason().as_deref() != Some("not-serving")
}

fn last_heal(ops: &[Op]) -> Option<&Op> {
    ops.iter().rfind(|op| op.process == Process::Nemesis && op.f == HEAL)
}

pub(crate) fn of_history<'a>(ops: &'a [Op], calls: &[Call<'a>]) -> Healing<'a> {
    let nodes = calls.iter().filter_map(|call| call.input("node").map(name)).collect();
    last_heal(ops).map_or(Healing::Over { still_faulty: BTreeSet::new() }, |heal| Healing::of(heal, &nodes))
}

/// Describes what cannot be checked because a heal op failed. Such a run is never reported as valid.
pub(crate) fn left_out(ops: &[Op], healing: &Healing<'_>) -> Option<String> {
    match healing {
        Healing::Open => Some("the faults were not healed, so progress was not checked".to_owned()),
        Healing::Truncated => Some("the history is truncated, so progress was not checked".to_owned()),
        Healing::Over { still_faulty } if !still_faulty.is_empty() => {
            let nodes: Vec<&str> = still_faulty.iter().map(AsRef::as_ref).collect();
            Some(format!("the faults on {} were not healed, so progress was not checked there", nodes.join(", ")))
        }
        Healing::Over { .. } => {
            last_heal(ops).filter(|heal| has_failed(heal)).map(|_| "healing the faults failed".to_owned())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history;

    fn healing(heal: &str) -> Option<Vec<String>> {
        let ops = history::read_str(&format!("{{:process :nemesis :type :info :f :heal :time 1 {heal}}}")).unwrap();
        let nodes = ["n1", "n2", "n3"].into_iter().map(Name::from).collect();
        let healing = Healing::of(&ops[0], &nodes);
        healing.still_faulty().map(|still_faulty| still_faulty.iter().map(ToString::to_string).collect())
    }

    fn but(nodes: &[&str]) -> Option<Vec<String>> {
        Some(nodes.iter().map(|node| (*node).to_owned()).collect())
    }

    #[test]
    fn a_listed_minority_is_exempt_and_a_failure_without_a_list_exempts_all() {
        let failed = ":error [:heal-failed \"ssh\"]";
        assert_eq!(healing(":value nil"), but(&[]));
        assert_eq!(healing(&format!(":value nil {failed}")), None);
        assert_eq!(healing(":value nil :error [:not-serving \"n2\"]"), but(&[]));
        assert_eq!(healing(&format!(":value {{:unmended #{{:n3}}}} {failed}")), but(&["n3"]));
        assert_eq!(healing(&format!(":value {{:unmended [\"n2\" \"n3\"]}} {failed}")), None, "no majority is left");
        assert_eq!(healing(":value {:unmended [\"n3\"]} :error [:not-serving \"n2\"]"), but(&["n3"]));
        assert_eq!(
            healing(":value {:unmended [\"n1\" \"n2\" \"n3\"]}"),
            None,
            "the heal op started but never completed"
        );
        assert_eq!(healing(":value {:unmended \"n3\"}"), None, "an unreadable list could contain any node");
    }
}
