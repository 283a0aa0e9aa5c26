//! Clients that open a stream, stop reading it, and then continue or leave. The streams that end without an
//! error are recorded. The other checks notice if such a client delays others, or leaks memory.

use futures::TryStreamExt;
use gossip_client::OpId;
use gossip_proto::v1::cluster_service_client::ClusterServiceClient;
use gossip_proto::v1::pipeline_request::Call;
use gossip_proto::v1::pipeline_service_client::PipelineServiceClient;
use gossip_proto::v1::run_service_client::RunServiceClient;
use gossip_proto::v1::{BackupRequest, ClaimRequest, PipelineRequest, RunStatus, WatchRunRequest};
use gossip_tls::Dialer;
use tonic::transport::{Channel, Endpoint};
use tonic::{Response, Streaming};

use super::reads::read_backup;
use super::shared::Shared;
use crate::record::{Content, RECORDED_TENANT, Read, ReadKind, SlowStream};
use crate::scenario::Extra;
use crate::world::hosts::Host;
use crate::world::log::{LOG, Log};
use crate::world::nodes;
use crate::world::random::{chance, pick, within};
use crate::world::stress::Stress;
use crate::world::time::{now, sleep, wait_for};

/// The bytes that a node may send on a stream before its client reads them.
const WINDOW: u32 = 256;
const PIPELINED_CALLS: u64 = 8;

pub(crate) async fn run(shared: &Shared) {
    futures::join!(repeat(shared, watch), repeat(shared, pipeline), repeat(shared, backup));
}

/// A connection to one process of a node.
struct Source {
    channel: Channel,
    node: usize,
    process: Option<u64>,
}

impl Source {
    fn connect(node: usize) -> Self {
        let endpoint = Endpoint::from_shared(format!("http://{}", nodes::address(node))).expect("a valid address");
        let channel = Dialer::default().connect_lazy(&endpoint.initial_stream_window_size(WINDOW));
        Source { channel, node, process: nodes::with(node, |node| node.steady_process()) }
    }

    fn may_have_stopped(&self) -> bool {
        self.process.is_none() || self.process != nodes::with(self.node, |node| node.steady_process())
    }
}

/// `read` returns what the record must have of its stream, if that ended normally.
async fn repeat(shared: &Shared, read: impl AsyncFn(&Shared, Source) -> Option<Content>) {
    while Stress::SlowReaders.is_on() {
        shared.rest(within(100, 2_000)).await;
        let node = pick(&nodes::cluster());
        let from = now();
        if let Some(Some(content)) = shared.until_over(read(shared, Source::connect(node))).await {
            shared.record.borrow_mut().slow_streams.push(SlowStream { node, from, content });
        }
    }
}

async fn pause() {
    sleep(within(100, 8_000)).await;
}

async fn read_late<T>(response: Response<Streaming<T>>, pause: impl Future) -> Option<Vec<T>> {
    Stress::SlowReaders.count(1);
    pause.await;
    if chance(30) {
        return None;
    }
    response.into_inner().try_collect().await.ok()
}

async fn watch(shared: &Shared, source: Source) -> Option<Content> {
    let run = shared.current_run.borrow().clone()?;
    let request = WatchRunRequest { tenant: RECORDED_TENANT.into(), run: run.clone() };
    let response = RunServiceClient::new(source.channel.clone()).watch_run(request).await.ok()?;

    // A watch may skip changes, except for the last. So that one should meet a full stream.
    let has_ended = || shared.current_run.borrow().as_ref() != Some(&run);
    let responses = read_late(response, wait_for(within(100, 40_000), has_ended)).await?;

    let runs: Vec<_> = responses.into_iter().filter_map(|response| response.run).collect();
    Some(Content::Watch {
        changes: runs.iter().map(|run| run.changed_at).collect(),
        has_end: runs.last().is_some_and(|run| run.status() == RunStatus::Cancelled),
        node_may_have_stopped: source.may_have_stopped(),
    })
}

async fn pipeline(_: &Shared, source: Source) -> Option<Content> {
    let claim = || ClaimRequest {
        tenant: "readers".into(),
        run: "absent".into(),
        op_id: OpId::random().to_string(),
        worker: "reader".into(),
        lease_ms: 1_000,
        wait_ms: 0,
    };
    let calls = (0..PIPELINED_CALLS).map(move |id| PipelineRequest { id, call: Some(Call::Claim(claim())) });
    let response = PipelineServiceClient::new(source.channel).pipeline(futures::stream::iter(calls)).await.ok()?;
    let responses = read_late(response, pause()).await?;

    let mut ids: Vec<u64> = responses.iter().map(|response| response.id).collect();
    ids.sort_unstable();
    Some(Content::Pipeline { requests: PIPELINED_CALLS, responses: ids })
}

async fn backup(shared: &Shared, source: Source) -> Option<Content> {
    // A node makes one backup at a time, and the contract load expects its own to succeed.
    if shared.scenario.extra == Extra::Contract {
        return None;
    }
    let run = shared.current_run.borrow().clone()?;
    let from = now();
    let required = LOG.with_borrow(Log::newest);
    let response = ClusterServiceClient::new(source.channel).backup(BackupRequest::default()).await.ok()?;
    let pieces = read_late(response, pause()).await?;

    let bytes: Vec<u8> = pieces.into_iter().flat_map(|response| response.piece).collect();
    let outcome = Ok(read_backup(&bytes, &run));
    let node = Some(source.node);
    let read = Read { host: Host::Operator, node, kind: ReadKind::Backup, run, from, to: now(), required, outcome };
    shared.record.borrow_mut().reads.push(read);
    None
}
