//! How a node learns who it is: from its folder, from the founding list, or from the cluster that added it; and how founders meet.
//!
//! A founder that lost its data would vote and acknowledge a second time for what it has forgotten, and a majority of such promises
//! is none. So each data folder has a *life*, drawn when it is made. A founder takes no part before every other founder has written
//! its life down, and a node that remembers another life of it says so. As long as one folder of the founders is left, no other one
//! can be emptied unnoticed.

use std::time::{Duration, Instant};

use gossip_core::consensus::{Member, Members};
use gossip_core::level::Level;
use gossip_core::starts::Start;
use gossip_proto::errors::ErrorDetail;
use gossip_proto::v1;
use gossip_proto::v1::cluster_service_client::ClusterServiceClient;
use tonic::transport::Endpoint;

use crate::config::Settings;
use crate::exit::Exit;
use crate::founding::Founding;
use crate::log_throttle::LogThrottle;
use crate::store::{Card, Identity, clear, look};
use crate::transport::{Addresses, Local, Refused, connect, greet, root_cause};

/// Between two rounds of asking.
const ASK_AGAIN: Duration = Duration::from_millis(500);
/// Between two rounds of founders that look for each other. Short: nobody is served before.
const MEET_AGAIN: Duration = Duration::from_millis(50);
const MEET_SLOWEST: Duration = Duration::from_secs(1);
/// How long a founder with an empty folder asks whether it has lived before.
const LOOK_BACK: Duration = Duration::from_secs(2);
/// Between two lines that say the same.
const SAY_AGAIN: Duration = Duration::from_secs(30);
/// Founders that have not met by then are waited for aloud.
const LATE: Duration = Duration::from_secs(10);

/// Who a node is, and whom it knows before its log is read.
#[derive(Debug)]
pub struct Bootstrap {
    /// Who it is.
    pub identity: Identity,
    /// The others.
    pub members: Vec<Member>,
    /// What it founds or has founded.
    pub founding: Option<Founding>,
}

/// Settles who the node is. Writes nothing: a start that is refused here has changed nothing. A node that joins asks until it is told.
///
/// # Errors
/// The folder belongs to someone else or cannot be used, or the cluster does not take this node.
pub async fn settle(settings: &Settings) -> Result<Bootstrap, Exit> {
    let found = look(&settings.data)?;
    let Some(members) = &settings.cluster.founders else { return join(settings, found).await };
    let joins = !settings.cluster.seeds.is_empty();
    if joins && found.as_ref().is_some_and(|identity| identity.founding.is_empty()) {
        // It has taken this founder's place before.
        return join(settings, found).await;
    }
    let founding = Founding::of(members, &settings.quotas);
    let others = members.nodes.clone();
    let identity = match found {
        // Whoever never took part may still learn that it is late.
        Some(identity) if identity.met || identity.restored || !joins => check_founder(settings, &founding, identity)?,
        found => {
            let is_new = found.is_none();
            let identity = match found {
                Some(identity) => check_founder(settings, &founding, identity)?,
                None => new_founder(settings, &founding, members),
            };
            match look_back(settings, &identity, &others).await {
                Err(problem) if joins => {
                    let id = &settings.id;
                    tracing::warn!(%problem, "this founder has no data: it joins once it is replaced (gossipctl replace {id})");
                    if !is_new {
                        clear(&settings.data)?;
                    }
                    return join(settings, None).await;
                }
                outcome => outcome?,
            }
            identity
        }
    };
    Ok(Bootstrap { identity, members: others, founding: Some(founding) })
}

fn new_founder(settings: &Settings, founding: &Founding, members: &Members) -> Identity {
    let own = members.nodes.iter().find(|member| member.name == settings.id);
    let id = own.map(|own| own.id).expect("the settings hold that --id is among --peers");
    let identity = Identity::new(founding.cluster.clone(), settings.id.clone(), id, founding.words.clone());
    Identity { met: members.nodes.len() == 1, ..identity }
}

/// A node that was added to a running cluster, with what its folder says.
async fn join(settings: &Settings, found: Option<Identity>) -> Result<Bootstrap, Exit> {
    let (identity, members) = match found {
        Some(identity) => {
            check_name(settings, &identity)?;
            if !identity.met {
                return Err(Exit::Config(format!(
                    "data folder {} is that of a founder that never took part: empty it to join",
                    settings.data.display()
                )));
            }
            (identity, Vec::new())
        }
        None => ask(settings).await?,
    };
    Ok(Bootstrap { identity, members, founding: None })
}

fn check_name(settings: &Settings, identity: &Identity) -> Result<(), Exit> {
    if identity.node == settings.id {
        return Ok(());
    }
    Err(Exit::Config(format!(
        "data folder {} is that of node {}, not {}",
        settings.data.display(),
        identity.node,
        settings.id
    )))
}

/// The identity that was found, if these flags may go on with it. What never took part may still be founded otherwise.
fn check_founder(settings: &Settings, founding: &Founding, mut identity: Identity) -> Result<Identity, Exit> {
    check_name(settings, &identity)?;
    if !identity.met && !identity.restored {
        identity.cluster.clone_from(&founding.cluster);
        identity.founding.clone_from(&founding.words);
        return Ok(identity);
    }
    if identity.founding.is_empty() {
        return Err(Exit::Config(format!(
            "data folder {} is that of a node that joined cluster {} later: start it with --join",
            settings.data.display(),
            identity.cluster
        )));
    }
    if !founding.same_names(&identity.founding) {
        return Err(Exit::Config(format!(
            "--peers: data folder {} belongs to cluster {}, which was founded with other names: {}. Addresses may change, names not",
            settings.data.display(),
            identity.cluster,
            identity.founding
        )));
    }
    Ok(identity)
}

/// What the node of this identity says of itself.
pub fn local(settings: &Settings, identity: &Identity, start: Start) -> Local {
    Local {
        cluster: identity.cluster.clone(),
        id: identity.id,
        name: identity.node.clone(),
        life: identity.life,
        founding: identity.founding.clone(),
        raise_to: settings.group.raise_to,
        start,
        auth: settings.auth.clone(),
    }
}

async fn greet_one(addresses: &Addresses, local: &Local, member: &Member, looking: bool) -> Result<(), Refused> {
    greet(connect(&addresses.of(member), &local.auth.dialer()).await?, local.hello(member.id), looking).await.map(drop)
}

/// Asks the others, before anything is written, whether this founder with an empty folder has lived before. No answer is no objection:
/// then it will not take part before it has met them.
async fn look_back(settings: &Settings, identity: &Identity, others: &[Member]) -> Result<(), Exit> {
    let local = local(settings, identity, Start::default());
    let addresses = Addresses::new(&settings.detours, None, &[]);
    let mut asked = tokio::task::JoinSet::new();
    for member in others.iter().filter(|member| member.id != identity.id) {
        let (addresses, local, member) = (addresses.clone(), local.clone(), member.clone());
        asked.spawn(async move { greet_one(&addresses, &local, &member, true).await });
    }
    let answers = async {
        while let Some(answer) = asked.join_next().await {
            if let Ok(Err(Refused::By(detail))) = answer
                && let Some(line) = objection(&detail)
            {
                return Err(Exit::Config(line));
            }
        }
        Ok(())
    };
    tokio::time::timeout(LOOK_BACK, answers).await.unwrap_or(Ok(()))
}

/// What ends a founder that has not taken part yet. Two that differ and are both new are for somebody to mend.
fn objection(detail: &ErrorDetail) -> Option<String> {
    let founded = detail.metadata.get("founded").is_some_and(|founded| founded == "true");
    let ends = matches!(&detail.reason[..], "NODE_REPLACED" | "NODE_REMOVED" | "LEVEL_UNKNOWN")
        || detail.reason == "CLUSTER_MISMATCH" && founded;
    ends.then(|| detail.message.clone())
}

/// Meets the other founders: returns once each of them has written this life down, and so has this node's folder.
///
/// # Errors
/// One of them remembers another life of this node.
pub async fn meet(settings: &Settings, addresses: &Addresses, card: &Card, members: &[Member]) -> Result<(), Exit> {
    let identity = card.identity();
    let local = local(settings, &identity, card.start());
    let mut left: Vec<&Member> = members.iter().filter(|member| member.id != identity.id).collect();
    let (mut pause, mut said) = (MEET_AGAIN, LogThrottle::every(SAY_AGAIN));
    let mut waiting = Instant::now();
    while !left.is_empty() {
        let mut still = Vec::new();
        for member in left {
            match greet_one(addresses, &local, member, false).await {
                Ok(()) => continue,
                Err(Refused::By(detail)) if objection(&detail).is_some() => return Err(Exit::Config(detail.message)),
                Err(refused @ Refused::By(_)) => {
                    let problem = refused.to_string();
                    if said.is_new(&member.name, &problem) {
                        tracing::warn!(peer = member.name, %problem, "a founder does not take this one");
                    }
                }
                Err(refused) => tracing::debug!(peer = member.name, %refused, "not met yet"),
            }
            still.push(member);
        }
        left = still;
        if !left.is_empty() {
            // Only founders that take long are worth a line.
            if waiting.elapsed() >= LATE {
                waiting = Instant::now();
                let names: Vec<&str> = left.iter().map(|member| &member.name[..]).collect();
                tracing::warn!(waiting_for = names.join(", "), "a cluster begins once all its founders have met");
            }
            tokio::time::sleep(pause).await;
            pause = (pause * 2).min(MEET_SLOWEST);
        }
    }
    card.set_met()?;
    tracing::info!(node = %identity.node, "has met all founders");
    Ok(())
}

pub(crate) fn member_from_wire(member: v1::Member) -> Member {
    Member { id: member.node_id, name: member.node, address: member.address, voter: member.voter }
}

async fn ask(settings: &Settings) -> Result<(Identity, Vec<Member>), Exit> {
    let mut said = LogThrottle::every(SAY_AGAIN);
    loop {
        for seed in &settings.cluster.seeds {
            match ask_one(settings, seed).await {
                Ok(answer) => {
                    let (cluster, id) = (answer.cluster_id, answer.node_id);
                    let identity = Identity::new(cluster, settings.id.clone(), id, String::new());
                    return Ok((identity, answer.members.into_iter().map(member_from_wire).collect()));
                }
                Err((problem, true)) => return Err(Exit::Config(problem)),
                Err((problem, false)) => {
                    if said.is_new(seed, &problem) {
                        tracing::warn!(seed, %problem, "--join: waiting to be let in");
                    }
                }
            }
        }
        tokio::time::sleep(ASK_AGAIN).await;
    }
}

/// Asks one node of the cluster. A failure comes with whether it is final.
async fn ask_one(settings: &Settings, seed: &str) -> Result<v1::JoinResponse, (String, bool)> {
    let later = |problem: String| (problem, false);
    let endpoint = Endpoint::from_shared(format!("http://{seed}")).map_err(|e| later(e.to_string()))?;
    let endpoint = endpoint.connect_timeout(Duration::from_secs(1)).timeout(Duration::from_secs(2));
    let channel = settings.auth.dialer().connect(&endpoint).await.map_err(|e| later(root_cause(&e).0))?;
    let (node, address, level) = (settings.id.clone(), settings.address.clone(), Level::NEWEST.0);
    let request = v1::JoinRequest { node, address, level };
    let answer = ClusterServiceClient::new(channel).join(request).await;
    answer.map(tonic::Response::into_inner).map_err(|status| {
        let detail = ErrorDetail::from_status(&status);
        // A founder waits until somebody has replaced it.
        let lost = detail.reason == "NODE_REPLACED" && settings.cluster.founders.is_none();
        let ends = lost || detail.reason == "LEVEL_UNKNOWN";
        (detail.message, ends)
    })
}
