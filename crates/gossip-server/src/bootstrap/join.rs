//! Determines a node's identity: from its data folder, from `--peers`, or from the cluster that added it.
//!
//! A founding member (founder) that lost its data could vote twice or lose acknowledged writes. So each data folder has
//! a random id, its folder id. A founder does not participate until every other founder has stored that id, and peers
//! reject a node whose id has changed. As long as one founder's folder survives, data loss on any other founder is
//! detected. [`super::witness`] covers the remaining cases.

use std::time::{Duration, Instant};

use gossip_core::consensus::{Member, Members};
use gossip_core::level::Level;
use gossip_core::starts::Start;
use gossip_proto::errors::ErrorDetail;
use gossip_proto::identity::ClusterIdentity;
use gossip_proto::v1;
use gossip_proto::v1::cluster_service_client::ClusterServiceClient;
use tonic::transport::Endpoint;

use crate::cluster::fence_offset::{self, FenceOffset};
use crate::cluster::founding::{Founding, peers_flag};
use crate::cluster::identity::{OwnIdentity, recorded};
use crate::config::Settings;
use crate::log_throttle::LogThrottle;
use crate::server::NO_DATA;
use crate::store::{Identity, IdentityFile, clear, look};
use crate::system::exit::Exit;
use crate::system::os;
use crate::transport::{Addresses, Local, Refused, connect, greet, root_cause};

/// The retry interval for `--join`.
pub(super) const JOIN_RETRY: Duration = Duration::from_millis(500);
/// The first retry interval for contacting founding members. It is short, because no client is served until all have
/// been reached.
pub(super) const FIRST_GREETING_RETRY: Duration = Duration::from_millis(50);
pub(super) const MAX_GREETING_RETRY: Duration = Duration::from_secs(1);
/// How long a founding member with an empty folder waits for peers to report whether it had data before.
const DATA_LOSS_CHECK_TIMEOUT: Duration = Duration::from_secs(2);
/// How often the same warning is logged.
const LOG_INTERVAL: Duration = Duration::from_secs(30);
/// The node warns of founding members that are still unreachable after this long.
pub(super) const WARN_AFTER: Duration = Duration::from_secs(10);

/// A node's identity, and its initial member list, used until the log is read.
#[derive(Clone, Debug)]
pub(crate) struct Bootstrap {
    pub identity: Identity,
    pub members: Vec<Member>,
    /// `None` if the node joined an existing cluster.
    pub founding: Option<Founding>,
}

impl Bootstrap {
    /// Whether the node is a founder without data, which would help to create an empty cluster.
    pub(super) fn is_new_founder(&self) -> bool {
        let identity = &self.identity;
        let has_data = identity.restored || (identity.met && identity.stored);
        self.founding.is_some() && !has_data
    }
}

/// Determines the node's identity. A node that joins retries until it is admitted.
///
/// # Errors
/// The folder is unusable or belongs to another node, or the cluster rejects this node.
pub(crate) async fn identify(settings: &Settings) -> Result<Bootstrap, Exit> {
    let found = look(os::folder(&settings.data))?;
    let Some(members) = &settings.cluster.founders else { return join(settings, found).await };
    let joins = !settings.cluster.seeds.is_empty();
    if joins && found.as_ref().is_some_and(|identity| identity.founding.is_empty()) {
        // This node has already replaced the founding member with the same name.
        return join(settings, found).await;
    }

    let founding = Founding::of(members, &settings.quotas);
    let others = members.nodes.clone();
    let identity = match found {
        // A founding member that has never participated may still learn from its peers that it must be replaced.
        Some(identity) if identity.met || identity.restored || !joins => check_founder(settings, &founding, identity)?,
        found => {
            let identity = match found {
                Some(identity) => check_founder(settings, &founding, identity)?,
                None => new_founder(settings, &founding, members),
            };

            match check_for_data_loss(settings, &identity, &others).await {
                Err(problem) if joins => return await_replacement(settings, &problem.to_string()).await,
                outcome => outcome?,
            }
            identity
        }
    };

    Ok(Bootstrap { identity, members: others, founding: Some(founding) })
}

/// Joins the cluster in place of a founder that has lost its data. Its folder is empty, or has never been used.
async fn await_replacement(settings: &Settings, problem: &str) -> Result<Bootstrap, Exit> {
    let id = &settings.id;
    tracing::warn!(
        %problem,
        "this founder has no data: it joins once it is replaced (gossipctl replace {id})"
    );
    clear_unused_folder(settings)?;
    join_through_seeds(settings).await
}

/// Empties the folder of a founder that has never taken part in a cluster.
pub(super) fn clear_unused_folder(settings: &Settings) -> Result<(), Exit> {
    if look(os::folder(&settings.data))?.is_some() {
        clear(os::folder(&settings.data))?;
    }
    Ok(())
}

fn new_founder(settings: &Settings, founding: &Founding, members: &Members) -> Identity {
    let own = members.nodes.iter().find(|member| member.name == settings.id);
    let id = own.map(|own| own.id).expect("the settings were validated: --id is in --peers");
    let identity = Identity::new(founding.cluster.clone(), settings.id.clone(), id, founding.description.clone());
    Identity { met: members.nodes.len() == 1, fence_offset: fence_offset::propose(), ..identity }
}

/// The identity of a node that was added to a running cluster.
async fn join(settings: &Settings, found: Option<Identity>) -> Result<Bootstrap, Exit> {
    let Some(identity) = found else { return join_through_seeds(settings).await };
    check_name(settings, &identity)?;
    if identity.restored && !identity.met {
        return Err(restored_needs_peers(settings, &identity));
    }
    if !identity.met {
        return Err(Exit::Config(format!(
            "data folder {} belongs to a founder whose cluster never bootstrapped: start it with --peers, or move the folder aside to join another cluster",
            settings.data.display()
        )));
    }
    Ok(Bootstrap { identity, members: Vec::new(), founding: None })
}

/// A restore makes a node a founder, whatever it was in the earlier cluster.
fn restored_needs_peers(settings: &Settings, identity: &Identity) -> Exit {
    Exit::Config(format!(
        "data folder {} was restored for a cluster that is founded with other names or flags than this node has: start it with --peers {}",
        settings.data.display(),
        peers_flag(&identity.founding)
    ))
}

fn check_name(settings: &Settings, identity: &Identity) -> Result<(), Exit> {
    if identity.node == settings.id {
        return Ok(());
    }
    Err(Exit::Config(format!(
        "data folder {} belongs to node {}, not {}",
        settings.data.display(),
        identity.node,
        settings.id
    )))
}

/// Checks the stored identity against the flags. A founding member that has never participated may change its flags.
fn check_founder(settings: &Settings, founding: &Founding, mut identity: Identity) -> Result<Identity, Exit> {
    check_name(settings, &identity)?;
    if !identity.met && !identity.restored {
        identity.cluster.clone_from(&founding.cluster);
        identity.founding.clone_from(&founding.description);
        return Ok(identity);
    }
    if identity.founding.is_empty() {
        return Err(Exit::Config(format!(
            "data folder {} belongs to a node that joined cluster {} after its creation: start it with --join",
            settings.data.display(),
            identity.cluster
        )));
    }
    if !founding.same_names(&identity.founding) {
        if identity.restored {
            return Err(restored_needs_peers(settings, &identity));
        }
        return Err(Exit::Config(format!(
            "--peers: data folder {} belongs to cluster {}, which was founded with other names: {}. Addresses may change, but names may not",
            settings.data.display(),
            identity.cluster,
            identity.founding
        )));
    }
    Ok(identity)
}

/// The identity that this node presents to peers.
pub(crate) fn local(settings: &Settings, identity: &Identity, start: Start) -> Local {
    Local {
        cluster: OwnIdentity::new(recorded(identity)),
        id: identity.id,
        name: identity.node.clone(),
        life: identity.folder_id,
        founding: identity.founding.clone(),
        fence_offset: FenceOffset::new(identity.fence_offset),
        raise_to: settings.group.raise_to,
        start,
        auth: settings.auth.clone(),
        planted: settings.planted,
    }
}

async fn greet_one(
    addresses: &Addresses,
    local: &Local,
    member: &Member,
    dry_run: bool,
) -> Result<v1::GreetResponse, Refused> {
    greet(connect(&addresses.of(member), &local.auth.dialer()).await?, local.hello(member.id), dry_run).await
}

/// Asks the other founding members whether this node had a data folder before. Getting no response is safe, because the
/// node does not participate until it has reached all of them.
async fn check_for_data_loss(settings: &Settings, identity: &Identity, others: &[Member]) -> Result<(), Exit> {
    let local = local(settings, identity, Start::default());
    let addresses = Addresses::new(&settings.detours, None, &[]);
    let mut greetings = tokio::task::JoinSet::new();
    for member in others.iter().filter(|member| member.id != identity.id) {
        let addresses = addresses.clone();
        let local = local.clone();
        let member = member.clone();
        greetings.spawn(async move { greet_one(&addresses, &local, &member, true).await });
    }
    let responses = async {
        while let Some(response) = greetings.join_next().await {
            if let Ok(Err(Refused::By(detail))) = response
                && let Some(line) = fatal_rejection(&detail)
            {
                return Err(Exit::Config(line));
            }
        }
        Ok(())
    };
    tokio::time::timeout(DATA_LOSS_CHECK_TIMEOUT, responses).await.unwrap_or(Ok(()))
}

/// Returns the error message if a rejection is fatal for a new founding member. If two new members only have different
/// flags, both wait for an operator instead.
fn fatal_rejection(detail: &ErrorDetail) -> Option<String> {
    let founded = detail.metadata.get("founded").is_some_and(|founded| founded == "true");
    let is_fatal = matches!(&detail.reason[..], "NODE_REPLACED" | "NODE_REMOVED" | "LEVEL_UNKNOWN")
        || detail.reason == "CLUSTER_MISMATCH" && founded;
    is_fatal.then(|| detail.message.clone())
}

/// Returns once every other founding member has stored this node's folder id, and this node has recorded that, with the
/// agreed fence offset.
///
/// # Errors
/// Another founding member has recorded a different data folder for this node.
pub(crate) async fn contact_founders(
    local: &Local,
    addresses: &Addresses,
    identity_file: &IdentityFile,
    members: &[Member],
) -> Result<(), Exit> {
    let identity = identity_file.identity();
    let mut offset = identity.fence_offset;
    let mut remaining: Vec<&Member> = members.iter().filter(|member| member.id != identity.id).collect();
    let mut pause = FIRST_GREETING_RETRY;
    let mut throttle = LogThrottle::every(LOG_INTERVAL);
    let mut waiting = Instant::now();

    while !remaining.is_empty() {
        let mut unreached = Vec::new();
        for member in remaining {
            match greet_one(addresses, local, member, false).await {
                Ok(response) => {
                    offset = fence_offset::agree(offset, response.fence_offset);
                    continue;
                }
                Err(Refused::By(detail)) if fatal_rejection(&detail).is_some() => {
                    return Err(Exit::Config(detail.message));
                }
                Err(refused @ Refused::By(_)) => {
                    let problem = refused.to_string();
                    if throttle.is_new(&member.name, &problem) {
                        tracing::warn!(
                            peer = member.name,
                            %problem,
                            "a founder rejected this node"
                        );
                    }
                }
                Err(refused) => {
                    tracing::debug!(peer = member.name, %refused, "cannot reach a founder yet")
                }
            }
            unreached.push(member);
        }

        remaining = unreached;
        if !remaining.is_empty() {
            if waiting.elapsed() >= WARN_AFTER {
                waiting = Instant::now();
                let names: Vec<&str> = remaining.iter().map(|member| &member.name[..]).collect();
                tracing::warn!(
                    waiting_for = names.join(", "),
                    "waiting for the other founders: bootstrap requires all of them"
                );
            }
            tokio::time::sleep(pause).await;
            pause = (pause * 2).min(MAX_GREETING_RETRY);
        }
    }

    local.fence_offset.set(offset);
    local.cluster.learn_time(offset);
    identity_file.set_met(offset)?;
    tracing::info!(node = %identity.node, "connected to all founders");
    Ok(())
}

pub(crate) fn member_from_wire(member: v1::Member) -> Member {
    Member { id: member.node_id, name: member.node, address: member.address, voter: member.voter }
}

async fn join_through_seeds(settings: &Settings) -> Result<Bootstrap, Exit> {
    let mut throttle = LogThrottle::every(LOG_INTERVAL);
    loop {
        for seed in &settings.cluster.seeds {
            match request_join(settings, seed).await {
                Ok(bootstrap) => return Ok(bootstrap),
                Err(NotJoined { problem, is_fatal: true, .. }) => return Err(Exit::Config(problem)),
                Err(NotJoined { problem, .. }) => {
                    if throttle.is_new(seed, &problem) {
                        tracing::warn!(seed, %problem, "--join: waiting to be admitted");
                    }
                }
            }
        }
        tokio::time::sleep(JOIN_RETRY).await;
    }
}

/// Why a join request has failed.
pub(super) struct NotJoined {
    pub(super) problem: String,
    pub(super) is_fatal: bool,
    /// Whether the response came from a node of an existing cluster.
    pub(super) is_from_cluster: bool,
}

/// Sends one join request.
pub(super) async fn request_join(settings: &Settings, seed: &str) -> Result<Bootstrap, NotJoined> {
    let unreached = |problem: String| NotJoined { problem, is_fatal: false, is_from_cluster: false };
    let endpoint = Endpoint::from_shared(format!("http://{seed}")).map_err(|e| unreached(e.to_string()))?;
    let endpoint = endpoint.connect_timeout(gossip_tls::CONNECT_TIMEOUT).timeout(Duration::from_secs(4));
    let channel = settings.auth.dialer().connect(&endpoint).await.map_err(|e| unreached(root_cause(&e).0))?;
    let node = settings.id.clone();
    let address = settings.address.clone();
    let level = Level::NEWEST.0;
    let request = v1::JoinRequest { node, address, level };

    let status = match ClusterServiceClient::new(channel).join(request).await {
        Ok(response) => return Ok(joined(settings, response)),
        Err(status) => status,
    };
    let detail = ErrorDetail::from_status(&status);
    // A founding member that lost its data keeps retrying until an operator has replaced it.
    let lost = detail.reason == "NODE_REPLACED" && settings.cluster.founders.is_none();
    let is_fatal = lost || detail.reason == "LEVEL_UNKNOWN";
    let is_from_node = gossip_proto::errors::reason(&detail.reason).is_some();
    let is_from_cluster = is_from_node && !detail.metadata.contains_key(NO_DATA);
    Err(NotJoined { problem: detail.message, is_fatal, is_from_cluster })
}

fn joined(settings: &Settings, response: tonic::Response<v1::JoinResponse>) -> Bootstrap {
    // A node of 0.7.0 sends no identity. Its fence offset is the time.
    let ClusterIdentity { time, origin, .. } = ClusterIdentity::of_response(response.metadata()).unwrap_or_default();
    let v1::JoinResponse { node_id, cluster_id, members, fence_offset } = response.into_inner();
    let time = if fence_offset == 0 { time } else { 0 };
    let identity = Identity::new(cluster_id, settings.id.clone(), node_id, String::new());
    let identity = Identity { fence_offset, time, origin, ..identity };
    Bootstrap { identity, members: members.into_iter().map(member_from_wire).collect(), founding: None }
}
