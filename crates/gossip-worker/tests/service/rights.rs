//! Checks every RPC in every role against the table in `docs/operate/security.md`.

use std::collections::BTreeMap;
use std::path::Path;

use bytes::{Buf, BufMut};
use gossip_client::{Client, Options};
use gossip_proto::FILE_DESCRIPTOR_SET;
use gossip_proto::errors::ErrorDetail;
use gossip_proto::v1::pipeline_request::Call;
use gossip_proto::v1::pipeline_response::Answer;
use gossip_proto::v1::{PipelineRequest, PipelineResponse};
use gossip_tls::{Credentials, Dialer, Files};
use prost::Message;
use prost_types::FileDescriptorSet;
use tonic::client::Grpc;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Status};

use crate::certs::Certs;
use crate::kit::{Cluster, until};

/// A codec that passes bytes through.
#[derive(Clone, Copy, Default)]
struct Raw;

impl Codec for Raw {
    type Encode = Vec<u8>;
    type Decode = Vec<u8>;
    type Encoder = Raw;
    type Decoder = Raw;

    fn encoder(&mut self) -> Raw {
        Raw
    }

    fn decoder(&mut self) -> Raw {
        Raw
    }
}

impl Encoder for Raw {
    type Item = Vec<u8>;
    type Error = Status;

    fn encode(&mut self, bytes: Vec<u8>, out: &mut EncodeBuf<'_>) -> Result<(), Status> {
        out.put_slice(&bytes);
        Ok(())
    }
}

impl Decoder for Raw {
    type Item = Vec<u8>;
    type Error = Status;

    fn decode(&mut self, from: &mut DecodeBuf<'_>) -> Result<Option<Vec<u8>>, Status> {
        Ok(Some(from.copy_to_bytes(from.remaining()).to_vec()))
    }
}

/// The method name and path of every RPC.
fn calls() -> Vec<(String, String)> {
    let files = FileDescriptorSet::decode(FILE_DESCRIPTOR_SET).unwrap().file;
    let services = files.iter().flat_map(|file| file.service.iter().map(move |service| (file.package(), service)));
    let paths = services.flat_map(|(package, service)| {
        let methods = service.method.iter().map(|method| method.name().to_owned());
        methods.map(move |method| (method.clone(), format!("/{package}.{}/{method}", service.name())))
    });
    let calls: Vec<_> = paths.collect();
    assert!(calls.len() > 30, "the contract was not read: {calls:?}");
    calls
}

/// The documented permissions of each method, for nodes, readers, workers and operators.
fn table() -> BTreeMap<String, Vec<String>> {
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/operate/security.md");
    let page = std::fs::read_to_string(page).unwrap();
    let rows = page.lines().skip_while(|line| !line.starts_with("| call |")).skip(2);
    let mut table = BTreeMap::new();
    for row in rows.take_while(|line| line.starts_with('|')) {
        let cells: Vec<String> = row.trim_matches('|').split('|').map(|cell| cell.trim().to_owned()).collect();
        for method in cells[0].split('`').skip(1).step_by(2) {
            assert!(table.insert(method.to_owned(), cells[1..].to_vec()).is_none(), "{method} is listed twice");
        }
    }
    table
}

/// Whether a role may make a call that refers to `n1`, as tenant or as node.
fn may(row: &[String], role: &str) -> bool {
    let Some((role, of)) = role.split_once('/') else { return false };
    let column = ["node", "reader", "worker", "operator"].iter().position(|name| *name == role).unwrap();
    match &row[column][..] {
        "yes" => true,
        "in T" | "as N" => matches!(of, "n1" | "*"),
        "if T is `*`" => of == "*",
        "-" => false,
        other => panic!("unknown table cell {other:?}"),
    }
}

async fn channel(cluster: &Cluster, certs: &Certs, role: &str) -> Channel {
    let endpoint = Endpoint::from_shared(format!("http://{}", cluster.nodes[0].address)).unwrap();
    let own = match role {
        "plain" => return endpoint.connect().await.unwrap(),
        "nobody" => None,
        role => {
            let name = role.replace('*', "all").replace('/', "-");
            Some((certs.file(&format!("{name}.crt")), certs.file(&format!("{name}.key"))))
        }
    };
    let credentials = Credentials::client(Files { ca: certs.file("ca.crt"), own }).unwrap();
    Dialer::new(credentials).connect(&endpoint).await.unwrap()
}

/// Makes the call, and returns the error reason if it was denied.
async fn refusal(channel: &Channel, path: &str) -> Option<String> {
    // Field 1 of most requests is a string: the tenant or the node. Other requests fail to decode, which is harmless.
    let mut request = b"\x0a\x02n1".to_vec();
    let is_pipeline = path.ends_with("/Pipeline");
    if is_pipeline {
        let call = Some(Call::Claim(Message::decode(&request[..]).unwrap()));
        request = PipelineRequest { id: 1, call }.encode_to_vec();
    }
    let mut client = Grpc::new(channel.clone());
    client.ready().await.unwrap();
    let answer = client.server_streaming(Request::new(request), path.parse().unwrap(), Raw).await;
    let status = match answer {
        Ok(answer) if is_pipeline => {
            let bytes = answer.into_inner().message().await.unwrap().unwrap();
            let Answer::Error(error) = PipelineResponse::decode(&bytes[..]).unwrap().answer? else { return None };
            error.into()
        }
        Ok(answer) => answer.into_inner().message().await.err()?,
        Err(status) => status,
    };
    // An RPC that no role may call is reported as unimplemented.
    let reason = if status.code() == tonic::Code::Unimplemented {
        "UNIMPLEMENTED".into()
    } else {
        ErrorDetail::from_status(&status).reason
    };
    matches!(&reason[..], "UNAUTHENTICATED" | "FORBIDDEN" | "UNIMPLEMENTED").then_some(reason)
}

/// The differences between a node's behaviour and the documentation.
async fn differences(flags: &[&str]) -> Vec<String> {
    const ROLES: [&str; 11] = [
        "node/n1",
        "reader/n1",
        "reader/other",
        "reader/*",
        "worker/n1",
        "worker/other",
        "worker/*",
        "operator/n1",
        "operator/other",
        "nobody",
        "plain",
    ];
    let certs = Certs::of_three_nodes();
    certs.make(&["client", "operator/*"]);
    for role in ROLES.iter().filter(|role| role.contains('/') && !role.starts_with("node")) {
        certs.make(&["client", role]);
    }
    std::fs::copy(certs.file("n1.crt"), certs.file("node-n1.crt")).unwrap();
    std::fs::copy(certs.file("n1.key"), certs.file("node-n1.key")).unwrap();
    let cluster = Cluster::start_as(1, flags, certs.tls("operator"), |name| certs.flags(name)).await;
    let table = table();
    let mut found = Vec::new();
    for role in ROLES.into_iter().chain(["operator/*"]) {
        let channel = channel(&cluster, &certs, role).await;
        for (method, path) in calls() {
            let Some(row) = table.get(&method) else {
                found.push(format!("docs/operate/security.md does not name {method}"));
                continue;
            };
            let refused = refusal(&channel, &path).await;
            let expected = match may(row, role) {
                true => None,
                false if role.contains('/') => Some("FORBIDDEN"),
                false => Some("UNAUTHENTICATED"),
            };
            if refused.as_deref() != expected {
                found.push(format!("{role} {method}: {refused:?}, but the documentation says {expected:?}"));
            }
        }
    }
    found
}

#[tokio::test]
async fn every_role_has_exactly_its_documented_permissions() {
    assert_eq!(differences(&[]).await, Vec::<String>::new());
}

#[test]
fn the_audited_calls_match_the_documentation() {
    let table = table();
    for (method, path) in calls() {
        assert_eq!(gossip_worker::auth::rule(&path).unwrap().audited, table[&method][4] == "yes", "{method}");
    }
}

#[tokio::test]
async fn the_audit_log_names_caller_tenant_run_and_op_id_of_changes_and_refusals() {
    let certs = Certs::of_three_nodes();
    certs.make(&["client", "worker/search"]);
    let cluster = Cluster::start_as(1, &[], certs.tls("operator"), |name| certs.flags(name)).await;
    for (name, who, outcome) in [("worker-search", "worker/search", "FORBIDDEN"), ("operator", "operator/*", "OK")] {
        let client =
            Client::lazy_tls(cluster.client.endpoints().into(), Options::tenant("search"), certs.tls(name)).unwrap();
        let op = client.op_id();
        client.for_tenant("x".repeat(100_000)).create_run(client.op_id(), "r", Vec::new()).await.unwrap_err();
        assert_eq!(client.create_run(op, "crawl", Vec::new()).await.is_ok(), outcome == "OK");
        let words = [who, outcome, "CreateRun", "\"search\"", "crawl", "127.0.0.1", &op.to_string()];
        let is_logged =
            async || cluster.nodes[0].log().lines().any(|line| words.iter().all(|word| line.contains(word)));
        until(outcome, is_logged).await;
    }
    assert!(cluster.nodes[0].log().len() < 50_000, "a caller can fill the log");
}

#[cfg(feature = "mutants")]
mod mutants {
    use super::*;

    #[tokio::test]
    async fn a_check_that_is_left_out_is_found() {
        let found = differences(&["--unsafe-testing", "--mutant", "tenant-unchecked"]).await;
        assert!(found.iter().any(|line| line.starts_with("worker/other Claim: None")), "{found:#?}");
    }
}
