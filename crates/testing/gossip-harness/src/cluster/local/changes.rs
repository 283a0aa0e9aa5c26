//! Repeats the membership changes of a run after its faults. Each must get its first response again.

use gossip_check::judge::{Checker, Validity};
use gossip_client::{Client, Error, OpId, Reason};
use gossip_testkit::record::result::Check;
use strum::VariantArray;

use super::Cluster;

/// The service remembers 64 changes. Those without a response are not in the harness's list.
const REPEATED: usize = 16;

/// A request under the op id of an earlier change.
#[derive(Clone, Copy, Debug, PartialEq, VariantArray)]
enum Repetition {
    /// The same change must get its first response.
    Same,
    /// The opposite change must be rejected as a conflict.
    Opposite,
}

/// A change that succeeded.
#[derive(Debug)]
pub(super) struct Change {
    op: OpId,
    node: String,
    address: String,
    /// The id of an added node. `None` for a removal.
    id: Option<u64>,
}

impl Change {
    /// Adds or removes a node.
    pub(super) async fn make(client: &Client, op: OpId, node: &str, address: &str, adds: bool) -> Result<Self, Error> {
        let id = if adds {
            Some(client.add_node_under(op, node, address).await?)
        } else {
            client.remove_node_under(op, node).await.map(|()| None)?
        };
        Ok(Change { op, node: node.into(), address: address.into(), id })
    }

    /// Sends the change again, and then its opposite under the same op id. Returns what was wrong.
    async fn repeat(&self, client: &Client) -> Result<Option<String>, Error> {
        for &repetition in Repetition::VARIANTS {
            let seen = match Change::make(client, self.op, &self.node, &self.address, self.adds(repetition)).await {
                Ok(again) => Ok(again.id),
                Err(error) if matches!(error.kind(), Reason::OpIdConflict | Reason::BadChange) => Err(error.kind()),
                Err(error) => return Err(error),
            };
            if let Some(wrong) = self.check(repetition, seen) {
                return Ok(Some(wrong));
            }
        }
        Ok(None)
    }

    fn adds(&self, repetition: Repetition) -> bool {
        self.id.is_some() == (repetition == Repetition::Same)
    }

    fn check(&self, repetition: Repetition, seen: Result<Option<u64>, Reason>) -> Option<String> {
        let Change { op, node, id, .. } = self;
        let expected = match repetition {
            Repetition::Same => Ok(*id),
            Repetition::Opposite => Err(Reason::OpIdConflict),
        };

        let what = if self.adds(repetition) { "adding" } else { "removing" };
        let message = format!("{what} {node} under the used op id {op} gave {seen:?}, but must give {expected:?}");
        (seen != expected).then_some(message)
    }
}

impl Cluster {
    /// `None` if there was no change.
    pub async fn repeat_changes(&self) -> Option<Checker> {
        if self.changes.is_empty() {
            return None;
        }
        let changes = &self.changes[self.changes.len().saturating_sub(REPEATED)..];
        let repeated = async || -> anyhow::Result<Option<String>> {
            let client = self.client()?;
            for change in changes {
                if let Some(wrong) = change.repeat(&client).await? {
                    return Ok(Some(wrong));
                }
            }
            Ok(None)
        };
        let (verdict, detail) = match repeated().await {
            Ok(None) => (Validity::True, format!("{} changes were repeated", changes.len())),
            Ok(Some(wrong)) => (Validity::False, wrong),
            Err(error) => (Validity::Unknown, format!("cannot repeat the changes: {error:#}")),
        };
        Some(Checker::new(Check::Membership.id(), verdict, detail))
    }
}

#[cfg(test)]
mod table {
    use gossip_check::table::Table;

    use super::*;

    #[test]
    fn each_repetition_can_fail() {
        let addition = Change { op: OpId::random(), node: "n4".into(), address: String::new(), id: Some(4) };
        let mut table = Table::new(Repetition::VARIANTS);

        for (repetition, responses) in [
            (Repetition::Same, [Ok(Some(4)), Ok(Some(5))]),
            (Repetition::Opposite, [Err(Reason::OpIdConflict), Ok(None)]),
            (Repetition::Opposite, [Err(Reason::OpIdConflict), Err(Reason::BadChange)]),
        ] {
            table.rule(repetition, |has_defect| {
                let wrong = addition.check(repetition, responses[usize::from(has_defect)]);
                Vec::from_iter(wrong.map(|_| repetition))
            });
        }
        table.finish().unwrap();
    }
}
