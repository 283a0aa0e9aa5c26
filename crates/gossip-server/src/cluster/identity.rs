//! The identity of this node's cluster, which it sends with each response and checks in each request.
//!
//! The founders' agreed fence offset is the time in the identity. A cluster that has no such offset, because it was
//! restored or is very old, takes the time from the first entry that raises the offset.

use std::sync::Arc;

use gossip_proto::errors::ErrorDetail;
use gossip_proto::identity::{CLUSTER, ClusterIdentity, RESTORED};
use tokio::sync::SetOnce;
use tonic::Status;
use tonic::codegen::http::{HeaderMap, HeaderValue};

use crate::store::{Identity, IdentityFile};
use crate::system::os::thread;

/// The identity that a data folder records.
pub(crate) fn recorded(folder: &Identity) -> ClusterIdentity {
    let agreed_offset = if folder.met { folder.fence_offset } else { 0 };
    let time = if agreed_offset == 0 { folder.time } else { agreed_offset };
    ClusterIdentity { id: folder.cluster.clone(), time, origin: folder.origin.clone() }
}

/// The identity as this node knows it. It changes at most once, when the node learns the time. Clones share it.
#[derive(Clone, Debug)]
pub struct OwnIdentity(Arc<Stages>);

#[derive(Debug)]
struct Stages {
    without_time: Encoded,
    complete: SetOnce<Encoded>,
}

#[derive(Debug)]
struct Encoded {
    identity: ClusterIdentity,
    header: Option<HeaderValue>,
}

impl Encoded {
    fn new(identity: ClusterIdentity) -> Self {
        Encoded { header: identity.to_string().try_into().ok(), identity }
    }
}

impl OwnIdentity {
    pub(crate) fn new(identity: ClusterIdentity) -> Self {
        let time = identity.time;
        let without_time = Encoded::new(ClusterIdentity { time: 0, ..identity });
        let own = OwnIdentity(Arc::new(Stages { without_time, complete: SetOnce::new() }));
        own.learn_time(time);
        own
    }

    pub(crate) fn get(&self) -> &ClusterIdentity {
        &self.encoded().identity
    }

    fn encoded(&self) -> &Encoded {
        self.0.complete.get().unwrap_or(&self.0.without_time)
    }

    /// Completes the identity, unless `time` is 0 or the identity is complete already.
    pub(crate) fn learn_time(&self, time: u64) {
        if time != 0 && !self.0.complete.initialized() {
            // Of two concurrent calls, the first counts.
            let _ = self.0.complete.set(Encoded::new(ClusterIdentity { time, ..self.get().clone() }));
        }
    }

    /// Adds the identity to a response. A forwarded one has the leader's already.
    pub(crate) fn add_to(&self, headers: &mut HeaderMap) {
        if let Some(header) = &self.encoded().header {
            headers.entry(CLUSTER).or_insert_with(|| header.clone());
        }
    }

    /// Rejects a request that names another cluster. Otherwise the request names this one from now on, so that it cannot
    /// be forwarded to another.
    pub(crate) fn check(&self, headers: &mut HeaderMap) -> Result<(), Status> {
        let Encoded { identity: own, header } = self.encoded();
        let Some(named) = headers.get(CLUSTER).filter(|named| Some(*named) != header.as_ref()) else {
            self.add_to(headers);
            return Ok(());
        };

        let Some(named) = named.to_str().ok().and_then(|text| text.parse::<ClusterIdentity>().ok()) else {
            let problem = format!("{CLUSTER}: must be the value from an earlier response");
            return Err(ErrorDetail::new("INVALID_ARGUMENT", problem).with("field", CLUSTER).into_status());
        };
        if !own.differs_from(&named) {
            return Ok(());
        }

        let problem = format!("this node belongs to cluster {}, not to {}", own.name(), named.name());
        let error = ErrorDetail::new("CLUSTER_MISMATCH", problem);
        let mut status = if own.succeeds(&named) { error.with(RESTORED, true) } else { error }.into_status();
        self.add_to(status.metadata_mut().as_mut());
        Err(status)
    }
}

/// Records a time from the log in the data folder, so that the node knows it before it has loaded its state.
pub(crate) async fn record_time(own: OwnIdentity, file: Arc<IdentityFile>) {
    let time = own.0.complete.wait().await.identity.time;
    if file.identity().fence_offset != 0 {
        return;
    }
    if let Ok(Err(error)) = thread::spawn_blocking(async move { file.set_time(time) }).await {
        tracing::warn!(%error, "cannot record the cluster's identity in the data folder");
    }
}
