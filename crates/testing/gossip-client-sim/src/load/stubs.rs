//! Plain gRPC stubs at every node. They set no deadline and no optional field, and never retry, so they show the
//! faults of a node that the client library would hide.

use std::rc::Rc;

use futures::future::join_all;
use gossip_client::{Client, OpId};
use gossip_core::ids;
use gossip_proto::errors::ErrorDetail;
use gossip_proto::v1::run_service_client::RunServiceClient;
use gossip_proto::v1::{CreateRunRequest, ListRunsRequest, WatchRunRequest};
use gossip_tls::Dialer;
use tokio::task::spawn_local;
use tonic::Request;
use tonic::metadata::MetadataValue;
use tonic::transport::{Channel, Endpoint};

use super::shared::Shared;
use crate::record::{Observed, Read, ReadKind, StubWatch, StubWrite};
use crate::world::hosts::Host;
use crate::world::log::{LOG, Log};
use crate::world::nodes::{self, Membership};
use crate::world::random::within;
use crate::world::time::now;

const TENANT: &str = "stubs";

#[derive(Clone)]
struct Stub {
    node: usize,
    runs: RunServiceClient<Channel>,
    shared: Rc<Shared>,
}

pub(crate) async fn run(shared: &Rc<Shared>, client: &Client) {
    let connect = |node| {
        let endpoint = Endpoint::from_shared(format!("http://{}", nodes::address(node))).expect("a valid address");
        Stub { node, runs: RunServiceClient::new(Dialer::default().connect_lazy(&endpoint)), shared: Rc::clone(shared) }
    };
    let stubs: Vec<Stub> = nodes::all().map(connect).collect();
    let read_and_write = async |stub: &Stub| {
        while !shared.is_over() {
            if stub.is_installed() {
                spawn_local(stub.clone().read());
                spawn_local(stub.clone().write());
            }
            shared.rest(within(10, 1_200)).await;
        }
    };
    futures::join!(join_all(stubs.iter().map(read_and_write)), watch_short_runs(shared, client, &stubs));
}

/// The last change of a run often reaches a node during a fault, or inside a snapshot.
async fn watch_short_runs(shared: &Shared, client: &Client, stubs: &[Stub]) {
    let client = client.for_tenant(TENANT);
    for run in (0..).map(|number| format!("watched-{}-{number}", shared.cluster)).take_while(|_| !shared.is_over()) {
        if client.create_run(client.op_id(), &run, Vec::new()).await.is_ok() {
            for stub in stubs.iter().filter(|stub| stub.is_installed()) {
                spawn_local(stub.clone().watch(run.clone()));
            }
        }
        shared.rest(within(100, 1_000)).await;
        while client.cancel_run(client.op_id(), &run, "over").await.is_err_and(|error| error.is_passing()) {}
    }
}

impl Stub {
    /// A stub names no cluster, so a second one would serve it.
    fn is_installed(&self) -> bool {
        nodes::with(self.node, |node| !matches!(node.membership, Membership::Spare | Membership::Foreign))
    }

    async fn read(mut self) {
        let from = now();
        let required = LOG.with_borrow(Log::newest);
        let request = ListRunsRequest { tenant: "empty".into(), page_size: 1, ..ListRunsRequest::default() };
        let response = self.runs.list_runs(request).await.map_err(|error| error.message().to_owned());

        let applied = response.map(|response| response.into_inner().read.unwrap_or_default().applied_index);
        self.shared.record.borrow_mut().reads.push(Read {
            host: Host::Operator,
            node: Some(self.node),
            kind: ReadKind::Runs,
            run: String::new(),
            from,
            to: now(),
            required,
            outcome: applied.map(|applied| Observed { applied, ..Observed::default() }),
        });
    }

    /// Two writes create the same run, so the state machine rejects one of them.
    async fn write(mut self) {
        let op_id = OpId::random();
        let record = &self.shared.record;
        let number = record.borrow().stub_writes.len();
        record.borrow_mut().stub_writes.push(StubWrite {
            node: self.node,
            op_id: ids::OpId(op_id.get()),
            from: now(),
            end: None,
        });
        let message = CreateRunRequest {
            tenant: TENANT.into(),
            run: format!("written-{}-{}", self.shared.cluster, number / 2),
            op_id: op_id.to_string(),
            ..CreateRunRequest::default()
        };
        let mut request = Request::new(message);
        if !self.shared.scenario.forwards {
            request.metadata_mut().insert("gossip-forward", MetadataValue::from_static("1"));
        }
        let outcome = self.runs.create_run(request).await.map(drop).map_err(|error| ErrorDetail::from_status(&error));
        // The record is empty once this cluster was checked.
        if let Some(write) = record.borrow_mut().stub_writes.get_mut(number) {
            write.end = Some((now(), outcome));
        }
    }

    async fn watch(mut self, run: String) {
        let record = &self.shared.record;
        let number = record.borrow().stub_watches.len();
        record.borrow_mut().stub_watches.push(StubWatch { node: self.node, run: run.clone(), from: now(), to: None });
        if let Ok(mut changes) = self.runs.watch_run(WatchRunRequest { tenant: TENANT.into(), run }).await {
            while let Ok(Some(_)) = changes.get_mut().message().await {}
        }
        if let Some(watch) = record.borrow_mut().stub_watches.get_mut(number) {
            watch.to = Some(now());
        }
    }
}
