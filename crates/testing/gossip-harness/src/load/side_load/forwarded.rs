//! Sends writes that the nodes must forward to the leader, and checks that each response tells the truth.
//!
//! With fault points, each write creates a new run, and is sent once. The run must then exist after a success, and must
//! not exist after a definite failure.
//!
//! After the faults of any run, every node must be able to forward a write. The simulation cannot check that under TLS.

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, anyhow};
use gossip_client::{Client, Consistency, Reason};
use gossip_proto::errors::ErrorDetail;
use gossip_proto::v1::CreateRunRequest;
use gossip_proto::v1::run_service_client::RunServiceClient;
use gossip_testkit::calls::NodeAddress;
use gossip_testkit::record::finding::LoadCheck;
use gossip_tls::{Credentials, Dialer, Files};
use tokio::time::{sleep, timeout};
use tonic::Request;
use tonic::metadata::MetadataValue;
use tonic::transport::Endpoint;

use super::{Context, RETRY_DELAY, Violations};

pub(super) const TENANT: &str = "forwarded";
const INTERVAL: Duration = Duration::from_millis(200);
/// Long enough for a node to notice that the leader has gone.
const TIMEOUT: Duration = Duration::from_secs(5);

const PROBE_INTERVAL: Duration = Duration::from_millis(500);
/// How often a node is tried after the faults.
const FINAL_PROBES: usize = 20;
const PROBED_RUN: &str = "probed";

/// The faults must have ended.
pub(super) async fn check_recovery(context: &Context, violations: &Violations) -> Result<()> {
    let dialer = dialer(context.certs.as_deref())?;
    for node in &context.nodes {
        let mut tries = 1;
        while let Some(problem) = probe(context, &dialer, node).await? {
            if tries == FINAL_PROBES {
                violations.add(
                    LoadCheck::ForwardingRecovers,
                    format!("after the faults, {} cannot forward a write: {problem}", node.name),
                );
                return Ok(());
            }
            tries += 1;
            sleep(PROBE_INTERVAL).await;
        }
    }
    Ok(())
}

/// Returns why a write through this node did not reach the log, if it did not.
async fn probe(context: &Context, dialer: &Dialer, node: &NodeAddress) -> Result<Option<String>> {
    Ok(match create_through(context, dialer, node, PROBED_RUN).await? {
        Some(outcome) => outcome.err().map(|error| error.reason).filter(|reason| reason != "RUN_EXISTS"),
        None => Some("no response".into()),
    })
}

/// `None` if the node does not respond.
pub(super) async fn create_through(
    context: &Context,
    dialer: &Dialer,
    node: &NodeAddress,
    run: &str,
) -> Result<Option<Result<(), ErrorDetail>>> {
    let op_id = context.client.op_id().to_string();
    let request = CreateRunRequest { tenant: TENANT.into(), run: run.into(), op_id, ..Default::default() };
    let endpoint = Endpoint::from_shared(format!("http://{}", node.address))?;
    Ok(timeout(TIMEOUT, send(dialer, &endpoint, request)).await.ok().flatten())
}

pub(super) async fn run(context: Context, violations: Violations) -> Result<()> {
    let dialer = dialer(context.certs.as_deref())?;
    for (number, node) in context.nodes.iter().cycle().enumerate() {
        sleep(INTERVAL).await;
        let run = format!("run-{number}");
        let Some(outcome) = create_through(&context, &dialer, node, &run).await? else { continue };
        check_outcome(&context.client, &node.name, &run, outcome, &violations).await;
    }
    Ok(())
}

/// Compares the response to the creation of a run with a read.
pub(super) async fn check_outcome(
    client: &Client,
    node: &str,
    run: &str,
    outcome: Result<(), ErrorDetail>,
    violations: &Violations,
) {
    match (outcome, exists(&client.for_tenant(TENANT), run).await) {
        (Ok(()), false) => {
            let message = format!("{node} acknowledged a forwarded write that was lost");
            violations.add(LoadCheck::ForwardedSuccess, message);
        }
        (Err(ErrorDetail { definite: true, reason, .. }), true) => {
            let message = format!("a forwarded write took effect, although {node} rejected it with {reason}");
            violations.add(LoadCheck::ForwardedFailure, message);
        }
        _ => {}
    }
}

fn dialer(certs: Option<&Path>) -> Result<Dialer> {
    let Some(certs) = certs else { return Ok(Dialer::default()) };
    let own = Some((certs.join("operator.crt"), certs.join("operator.key")));
    let credentials = Credentials::client(Files { ca: certs.join("ca.crt"), own });
    Ok(Dialer::new(credentials.map_err(|problem| anyhow!("{problem}"))?))
}

/// `None` if the node cannot be reached.
async fn send(dialer: &Dialer, endpoint: &Endpoint, request: CreateRunRequest) -> Option<Result<(), ErrorDetail>> {
    let channel = dialer.connect(endpoint).await.ok()?;
    let mut request = Request::new(request);
    request.metadata_mut().insert("gossip-forward", MetadataValue::from_static("1"));
    let response = RunServiceClient::new(channel).create_run(request).await;
    Some(response.map(drop).map_err(|status| ErrorDetail::from_status(&status)))
}

/// Reads until the cluster responds.
async fn exists(reader: &Client, run: &str) -> bool {
    loop {
        match reader.get_run(run, Consistency::Linearizable).await {
            Ok(_) => return true,
            Err(error) if error.kind() == Reason::RunNotFound => return false,
            Err(_) => sleep(RETRY_DELAY).await,
        }
    }
}
