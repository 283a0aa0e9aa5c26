//! Decides which nodes may send messages to this one.

use std::sync::Arc;
use std::time::Instant;

use gossip_core::mutants::Mutant;
use gossip_core::starts::Start;
use gossip_proto::errors::{ErrorDetail, broken};
use gossip_proto::identity::ClusterIdentity;
use gossip_proto::v1;
use tonic::Status;

use super::alive::{OpenStreams, Restart};
use super::{LIFE, Local, SET_BACK, is_removed, is_voter};
use crate::cluster::founding::is_restored;
use crate::cluster::levels;
use crate::driver::{self, Handle};
use crate::store::{IdentityFile, PeerRejection};
use crate::system::os::thread;

/// Admits the peers of one node.
///
/// An id that was assigned but is no longer in the member list belongs to a removed node.
///
/// A higher id is accepted while this node is not ready. A node that is far behind learns of new members
/// only from their messages.
#[derive(Clone, Debug)]
pub struct Roster {
    pub(super) local: Local,
    pub(super) core: Handle,
    pub(super) identity_file: Arc<IdentityFile>,
    pub(super) open_streams: OpenStreams,
}

impl Roster {
    /// Creates the roster of the node `local`.
    pub fn new(local: Local, core: Handle, identity_file: Arc<IdentityFile>) -> Self {
        Roster { local, core, identity_file, open_streams: OpenStreams::default() }
    }

    /// Admits the sender of `hello`, and stores its data folder id unless `dry_run` is set.
    pub(super) async fn admit(&self, hello: &v1::PeerHello, dry_run: bool) -> Result<(), Status> {
        self.check_cluster(hello)?;

        let id = hello.from;
        let name = &hello.from_name;
        let own = &self.local.name;
        if is_removed(&self.core, id) {
            let problem = format!(
                "{own} reports that {name} (node {id}) was removed from the cluster. If it was replaced, move its folder aside and start it with --join"
            );
            return Err(self.refusal("NODE_REMOVED", problem).into_status());
        }
        levels::check(*self.core.level().borrow(), name, hello.level)?;

        let known = self.identity_file.knows(id, hello.life);
        let checks_newcomers = !self.local.planted.is(Mutant::OutsiderBelieved);
        if known == Ok(None) && checks_newcomers {
            self.check_newcomer(hello)?;
        }

        // An unknown node may be of an earlier cluster. Its record would keep out the node that later gets this id.
        let is_provisional = checks_newcomers && !self.is_known(id);
        let known = match known {
            Ok(known) if !dry_run && !is_provisional => self.remember(hello, known.is_some()).await?,
            Ok(_) => Ok(()),
            Err(rejection) => Err(rejection),
        };

        known.map_err(|rejection| match rejection {
            PeerRejection::OtherFolder => {
                let problem = format!(
                    "{own} has seen {name} (node {id}) with a different data folder: the writes it acknowledged are lost. {}",
                    recovery_hint(name)
                );
                self.refusal("NODE_REPLACED", problem).into_status()
            }
            PeerRejection::RolledBack => {
                let problem = format!(
                    "{own} has seen a newer state of {name} (node {id}): its data folder was rolled back to an older copy, or another process runs from a copy. The writes it acknowledged since are lost. {}",
                    recovery_hint(name)
                );
                self.refusal("NODE_REPLACED", problem).with(SET_BACK, true).into_status()
            }
            PeerRejection::TooMany => {
                let problem = format!("{own} cannot accept {name}: too many nodes are already tracked");
                self.refusal("CLUSTER_MISMATCH", problem).into_status()
            }
        })
    }

    /// Whether this node has seen the id assigned, or follows that node. Only a snapshot gives it a member list.
    pub(super) fn is_known(&self, id: u64) -> bool {
        let is_leader = *self.core.other_leader().borrow() == Some(id);
        let members = self.core.members();
        let members = members.borrow();
        is_leader || !members.nodes.is_empty() && id < members.next_id
    }

    /// Waits for [`Roster::is_known`], or until consensus has stopped.
    pub(super) async fn until_known(&self, id: u64) {
        let mut members = self.core.members();
        let mut leader = self.core.other_leader();
        let mut change = Ok(());
        while change.is_ok() && !self.is_known(id) {
            change = tokio::select! {
                change = members.changed() => change,
                change = leader.changed() => change,
            };
        }
    }

    /// Rejects a node that is no member, although its identity may match. Nothing is recorded about the caller yet.
    fn check_newcomer(&self, hello: &v1::PeerHello) -> Result<(), Status> {
        let members = self.core.members().borrow().clone();
        let is_founded = *self.identity_file.met().borrow();
        let standing = hello.standing.unwrap_or_default();

        // A voter that knows another folder is right, and so is any node until the first snapshot has arrived.
        let is_trusted = members.nodes.is_empty() || is_voter(&members, hello.from);
        let knows_other_folder = !is_trusted && ![0, self.local.life].contains(&standing.receiver_life);

        // A founder that has not reached the others may have lost its disk, and yields to a majority.
        let name = &hello.from_name;
        let own = &self.local.name;
        if !is_founded && knows_other_folder && standing.is_ready {
            let problem = format!(
                "{name} has a leader, and has seen {own} with a different data folder: the writes it acknowledged are lost. {}",
                recovery_hint(own)
            );
            self.core.report_rejection(driver::PeerRejection::Incompatible(problem));
        }

        let is_unknown = !self.is_known(hello.from) && self.core.is_ready();
        let has_other_name = members.nodes.iter().any(|member| member.id == hello.from && member.name != *name);
        let problem = if knows_other_folder {
            format!(
                "{name} and {own} belong to different clusters that were founded alike. Either {name} is left over from an earlier cluster, or {own} has lost its disk. Stop the wrong one, and keep its folder"
            )
        } else if is_unknown || has_other_name {
            format!(
                "{own} does not know {name} (node {}) as a member. If it is left over from an earlier cluster, stop it",
                hello.from
            )
        } else {
            return Ok(());
        };
        Err(self.refusal("CLUSTER_MISMATCH", problem).into_status())
    }

    /// An error that includes this node's data folder id.
    pub(super) fn refusal(&self, reason: &str, problem: String) -> ErrorDetail {
        ErrorDetail::new(reason, problem).with(LIFE, self.local.life)
    }

    fn check_cluster(&self, hello: &v1::PeerHello) -> Result<(), Status> {
        let Local { cluster, id, name, founding, .. } = &self.local;
        let own = cluster.get();
        let standing = hello.standing.filter(|_| !self.local.planted.is(Mutant::OutsiderBelieved)).unwrap_or_default();
        let callers = ClusterIdentity::new(&hello.cluster_id, standing.fence_offset);
        if !callers.differs_from(own) && hello.to == *id && hello.life != 0 && hello.from != *id {
            return Ok(());
        }
        let mut problem = format!(
            "{} (node {} of cluster {}) expected node {}, but this is {name}, node {id} of cluster {}",
            hello.from_name,
            hello.from,
            callers.name(),
            hello.to,
            own.name()
        );
        if callers.id == own.id && callers.differs_from(own) {
            problem += ". The two belong to different clusters that were founded alike: stop the wrong one, and keep its folder";
        }
        if !hello.founding.is_empty() && !founding.is_empty() && hello.founding != *founding {
            problem = format!(
                "{} and {name} were not founded with the same flags: {} has {}; {name} has {founding}",
                hello.from_name, hello.from_name, hello.founding
            );
            if is_restored(founding) && !is_restored(&hello.founding) {
                problem = format!(
                    "{name} belongs to a cluster that was restored from a backup, and {} was founded without it. {}",
                    hello.from_name,
                    recovery_hint(&hello.from_name)
                );
            }
        }
        let is_founded = self.identity_file.identity().met;
        Err(ErrorDetail::new("CLUSTER_MISMATCH", problem).with("founded", is_founded).into_status())
    }

    async fn remember(&self, hello: &v1::PeerHello, life_known: bool) -> Result<Result<(), PeerRejection>, Status> {
        let id = hello.from;
        let life = hello.life;
        let start = Start { count: hello.start, marks: hello.marks.iter().copied().collect() };
        if life_known && self.identity_file.knows_start(id, &start) {
            return Ok(Ok(()));
        }
        if life_known && let Some(mark) = start.marks.back() {
            self.replaces(hello, *mark)?;
        }
        let identity_file = Arc::clone(&self.identity_file);
        let core = self.core.clone();
        // This writes and syncs a file.
        let written = thread::spawn_blocking(async move {
            match identity_file.remember(id, life, |id| is_removed(&core, id))? {
                Ok(()) => identity_file.meet(id, &start),
                rejection => Ok(rejection),
            }
        });
        match written.await {
            Ok(Ok(known)) => Ok(known),
            Ok(Err(error)) => Err(broken(error.to_string())),
            Err(error) => Err(broken(error.to_string())),
        }
    }

    /// Admits a restarted node only once its previous process is gone.
    fn replaces(&self, hello: &v1::PeerHello, mark: u64) -> Result<(), Status> {
        let id = hello.from;
        let name = &hello.from_name;
        let own = &self.local.name;
        match self.open_streams.check_restart(id, mark, Instant::now()) {
            Restart::Accepted => Ok(()),
            Restart::Pending => {
                Err(Status::unavailable(format!("another process of {name} is still connected to {own}")))
            }
            Restart::Copy => Err(self.refusal("NODE_REPLACED", duplicate(own, name, id)).into_status()),
        }
    }
}

fn recovery_hint(name: &str) -> String {
    format!(
        "Run `gossipctl replace {name}`, move its folder aside, and start it with --join. That requires a leader. If the majority is lost, keep all folders and use `gossip-worker export`. If the cluster never had a leader, move the folders of all nodes aside"
    )
}

pub(super) fn duplicate(own: &str, name: &str, id: u64) -> String {
    format!(
        "{own} reports that two processes run as {name} (node {id}) with copies of one data folder. The cluster continues with the other one. Stop this one, move its folder aside, and add it to the cluster under a different name"
    )
}
