//! The log position of a call.

use std::cell::Cell;
use std::future::Future;

use gossip_proto::v1;

use crate::error::Error;

tokio::task_local! {
    /// The log position of the latest attempt in this scope.
    static SEEN: Cell<Option<LogPlace>>;
}

/// The position of a call in the cluster's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct LogPlace {
    /// The index of the log entry that produced the response. For a read, this is the newest entry it reflects. Pass it
    /// to [`Client::at_least`](crate::Client::at_least) to see the call's effect on any node.
    pub index: u64,
    /// The entry in which the mutation took effect. It is below `index` for a replayed response. It is 0 for reads and
    /// rejections, and if the service no longer stores that index.
    pub effect_index: u64,
    /// The lease clock at entry `index`, in milliseconds.
    pub lease_clock_ms: u64,
}

/// Runs `call` and also returns the log position of its last response. The position is `None` if the request never
/// reached the state machine.
///
/// ```no_run
/// # async fn example(client: gossip_client::Client, lease: gossip_client::LeaseRef) -> Result<(), gossip_client::Error> {
/// use gossip_client::{Consistency, with_place};
/// let (released, place) = with_place(client.release(client.op_id(), "crawl", &lease)).await;
/// released?;
/// if let Some(place) = place {
///     // Any node may answer this, once it has applied that entry.
///     client.at_least(place.index).get_run("crawl", Consistency::Stale).await?;
/// }
/// # Ok(())
/// # }
/// ```
pub async fn with_place<T>(call: impl Future<Output = T>) -> (T, Option<LogPlace>) {
    SEEN.scope(Cell::new(None), async {
        let outcome = call.await;
        (outcome, SEEN.with(Cell::get))
    })
    .await
}

/// Records the position of an attempt.
pub(crate) fn note(place: Option<LogPlace>) {
    // Outside `with_place`, the position is not needed.
    let _ = SEEN.try_with(|seen| seen.set(place));
}

impl LogPlace {
    /// Extracts the log position from a rejection by the state machine.
    pub(crate) fn of_refusal(error: &Error) -> Option<LogPlace> {
        let number = |name: &str| error.metadata.get(name)?.parse().ok();
        let [index, lease_clock_ms] = [number("index")?, number("lease-clock-ms")?];
        Some(LogPlace { index, effect_index: 0, lease_clock_ms })
    }
}

/// A response from the service.
pub(crate) trait Answer {
    /// The response's log position, if it includes one.
    fn place(&self) -> Option<LogPlace> {
        None
    }

    /// Whether the response may decide which cluster the client belongs to.
    fn can_choose_cluster(&self) -> bool {
        true
    }
}

macro_rules! answers {
    (of mutations: $($name:ident)*) => {$(
        impl Answer for v1::$name {
            fn place(&self) -> Option<LogPlace> {
                let write = self.write.as_ref()?;
                let v1::WriteInfo { index, effect_index, lease_clock_ms } = *write;
                Some(LogPlace { index, effect_index, lease_clock_ms })
            }
        }
    )*};
    (of reads: $($name:ident)*) => {$(
        impl Answer for v1::$name {
            fn place(&self) -> Option<LogPlace> {
                let read = self.read.as_ref()?;
                let index = read.applied_index;
                let lease_clock_ms = read.lease_clock_ms;
                Some(LogPlace { index, effect_index: 0, lease_clock_ms })
            }
        }
    )*};
    (of nodes: $($name:ident)*) => {$(impl Answer for v1::$name {})*};
}

answers!(of mutations: RunResponse DeleteRunResponse GrantResponse RenewResponse CheckpointResponse ReleaseResponse CompleteResponse
    ParkResponse UnparkResponse SkipShardResponse SplitReplaceResponse SplitResidualResponse PoolResponse SetQuotasResponse);
answers!(of reads: GetRunResponse ListRunsResponse GetShardResponse ListShardsResponse ListTenantsResponse
    GetPoolResponse QuotasResponse);
answers!(of nodes: InitResponse MembersResponse TransferLeaderResponse AddNodeResponse RemoveNodeResponse JoinResponse
    DigestResponse);

/// A node that is not ready may be left over from an earlier cluster.
impl Answer for v1::StatusResponse {
    fn can_choose_cluster(&self) -> bool {
        self.ready
    }
}

/// Each message of a watch has a position, but the stream itself has none.
impl<T> Answer for tonic::Streaming<T> {}
