//! Counts the calls that could have violated each invariant of the model.
//!
//! The model compares every field of every response, but most responses say nothing about most invariants:
//! an acquire does not show that splits are correct.
//! A call counts only if it is a case that the invariant is about.

use std::collections::{BTreeMap, HashSet};

use crate::facts::{is_fresh, is_grant, records, refusal};
use crate::guarantees::Invariant::{self, S1, S2, S3, S4, S5, S7, S8};
use crate::history::{Call, Name};

/// The counts so far.
#[derive(Debug, Default)]
pub(crate) struct Evidence<'a> {
    pub(crate) counts: BTreeMap<Invariant, u64>,
    /// The shards that were granted, with their runs.
    granted: HashSet<(Option<Name<'a>>, Option<Name<'a>>)>,
}

impl<'a> Evidence<'a> {
    /// Adds a call whose response is not a repetition.
    pub(crate) fn add(&mut self, call: &Call<'a>) {
        if call.ok() {
            self.add_success(call);
        } else if let Some(id) = refusal(call).as_deref().and_then(protected_by) {
            self.count(id);
        }
    }

    /// Adds a retry that got its first response again.
    pub(crate) fn add_repetition(&mut self) {
        self.count(S5);
    }

    fn add_success(&mut self, call: &Call<'a>) {
        match call.f() {
            f if is_grant(f) => self.add_grant(call),
            "unpark" => self.count(S2),
            "split-replace" | "split-residual" => self.count(S4),
            "read-run" | "read-shard" if is_fresh(call) => {
                self.count(S8);
                if records(call).into_iter().any(|(_, record)| record.some("cursor").is_some()) {
                    self.count(S7);
                }
            }
            _ => {}
        }
    }

    fn add_grant(&mut self, call: &Call<'a>) {
        let run = call.input("run").map(crate::history::name);
        let follows_another = !self.granted.insert((run, call.shard()));
        if follows_another {
            self.count(S1);
            self.count(S2);
        }
        if call.output("cursor").is_some_and(|cursor| !cursor.is_nil()) {
            self.count(S7);
        }
    }

    fn count(&mut self, id: Invariant) {
        *self.counts.entry(id).or_default() += 1;
    }
}

/// The invariant that a rejection for this reason protects.
fn protected_by(reason: &str) -> Option<Invariant> {
    match reason {
        "lease-held" | "lease-expired" | "not-owner" => Some(S1),
        "fence-mismatch" => Some(S2),
        "shard-terminal" | "run-ended" => Some(S3),
        "op-id-conflict" => Some(S5),
        "cursor-regression" | "cursor-out-of-range" => Some(S7),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::{calls, read_str};

    /// The invariants that these calls on one shard count for. Each is an operation with a rejection's reason, or "ok".
    fn counted(outcomes: &[(&str, &str)]) -> Vec<Invariant> {
        let mut text = String::new();
        for (f, outcome) in outcomes {
            let call = format!(r#":process 0 :f :{f} :time 1 :value {{:run "r" :shard "s"}}"#);
            let end = if *outcome == "ok" { ":ok".to_owned() } else { format!(r#":fail :error [:{outcome} ""]"#) };
            text += &format!("{{:type :invoke {call}}}\n{{:type {end} {call}}}\n");
        }
        let ops = read_str(&text).unwrap();
        let mut evidence = Evidence::default();
        calls(&ops).unwrap().iter().for_each(|call| evidence.add(call));
        evidence.counts.into_keys().collect()
    }

    #[test]
    fn one_holder_who_finishes_a_shard_tests_no_invariant() {
        let work = ["register", "acquire", "renew", "checkpoint", "complete"].map(|f| (f, "ok"));
        assert_eq!(counted(&work), []);
        assert_eq!(counted(&[("split-replace", "not-leader"), ("acquire", "run-not-found")]), []);
    }

    #[test]
    fn a_call_counts_only_for_the_invariants_that_it_could_violate() {
        assert_eq!(counted(&[("acquire", "ok"), ("claim", "ok")]), [S1, S2]);
        assert_eq!(counted(&[("acquire", "lease-held")]), [S1]);
        assert_eq!(counted(&[("split-replace", "fence-mismatch")]), [S2]);
        assert_eq!(counted(&[("acquire", "shard-terminal")]), [S3]);
        assert_eq!(counted(&[("split-residual", "ok")]), [S4]);
        assert_eq!(counted(&[("checkpoint", "cursor-regression")]), [S7]);
        assert_eq!(counted(&[("read-shard", "ok")]), [S8]);
    }
}
