//! Revoking access takes effect even on connections and streams that are already open.

use std::fs;
use std::time::Duration;

use gossip_client::{Client, Consistency, Cursor, Finish, LeaseGuard, LeaseOptions, OpId, Options};
use gossip_proto::errors::ErrorDetail;
use gossip_proto::v1;
use gossip_proto::v1::pipeline_request::Call;
use gossip_proto::v1::pipeline_response::Answer;
use gossip_proto::v1::pipeline_service_client::PipelineServiceClient;
use gossip_proto::v1::run_service_client::RunServiceClient;
use rcgen::ExtendedKeyUsagePurpose::ServerAuth;
use tokio::time::timeout;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::Request;

use crate::certs::Certs;
use crate::kit::{Cluster, RUN, STABLE_LEADER, TEST_TIMEOUT, free_addresses, gossipctl, scrape, until};
use crate::tls::connect;
use crate::tokens::{CRAWLER, Issuer, client, keys};

const SPIFFE_ID: &str = "spiffe://example.org/worker";
const LEASE: Duration = Duration::from_secs(600);

/// One node with TLS, tokens, grants and metrics, and a run of one shard.
struct Setup {
    cluster: Cluster,
    certs: Certs,
    issuer: Issuer,
    metrics: String,
}

impl Setup {
    async fn new() -> Self {
        let certs = Certs::of_three_nodes();
        let issuer = Issuer::new("1");
        let metrics = free_addresses(1).remove(0);
        fs::write(certs.file("keys"), keys(&[&issuer])).unwrap();
        fs::write(certs.file("grants"), format!("{CRAWLER} worker/default\n{SPIFFE_ID} worker/default\n")).unwrap();
        let [keys, grants] = ["keys", "grants"].map(|name| certs.file(name).display().to_string());
        let flags = ["--token-keys", &keys, "--grants", &grants, "--metrics-listen", &metrics];
        let cluster = Cluster::start_as(1, &flags, certs.tls("operator"), |name| certs.flags(name)).await;
        cluster.prepare(1).await;
        Setup { cluster, certs, issuer, metrics }
    }

    fn write(&self, file: &str, text: &str) {
        fs::write(self.certs.file("next"), text).unwrap();
        fs::rename(self.certs.file("next"), self.certs.file(file)).unwrap();
    }

    /// Writes a token that the node accepts for this many seconds, including its 60 s of leeway.
    fn write_token(&self, seconds: i64) {
        self.write("token", &self.issuer.token(CRAWLER, "gossip", -3600, seconds - 60));
    }

    fn token_client(&self) -> Client {
        client(&self.cluster, &self.certs, "token")
    }

    fn certificate_client(&self, certs: &Certs, name: &str) -> Client {
        let options = Options { deadline: TEST_TIMEOUT, ..Options::default() };
        Client::lazy_tls(self.cluster.client.endpoints().into(), options, certs.tls(name)).unwrap()
    }

    async fn until_reload_failed(&self, source: &str, value: u8) {
        let line = format!("gossip_reload_failed{{source=\"{source}\"}} {value}");
        until(&line, async || scrape(&self.metrics).contains(&line)).await;
    }
}

/// Opens a watch, runs `revoke`, and returns the message with which the watch ends. Later calls must fail too.
async fn watch_ends_after(client: &Client, revoke: impl FnOnce()) -> String {
    let mut watch = client.watch_run(RUN);
    watch.next().await.unwrap().unwrap();
    revoke();
    let error = timeout(TEST_TIMEOUT, watch.next()).await.expect("the watch is still open").unwrap().unwrap_err();
    assert_eq!(error.reason, "UNAUTHENTICATED", "{error}");
    assert_eq!(client.get_run(RUN, Consistency::Stale).await.unwrap_err().reason, "UNAUTHENTICATED");
    error.message
}

#[tokio::test]
async fn an_expired_certificate_or_token_ends_open_streams() {
    let setup = Setup::new().await;
    setup.certs.custom("short", "gossip:worker/default", -60..10, Vec::new());
    setup.write_token(10);
    let by_certificate = setup.certificate_client(&setup.certs, "short");
    let by_token = setup.token_client();
    let (certificate, token) =
        tokio::join!(watch_ends_after(&by_certificate, || ()), watch_ends_after(&by_token, || ()));
    assert_eq!([certificate, token], ["the certificate has expired", "the token has expired"]);
}

#[tokio::test]
async fn a_removed_grant_ends_streams_and_queued_requests_although_the_key_file_is_broken() {
    let setup = Setup::new().await;
    setup.certs.custom("spiffe", SPIFFE_ID, -60..3600, Vec::new());
    setup.cluster.client.claim(OpId::random(), RUN, "holder", LEASE, Duration::ZERO).await.unwrap();
    let waiter = setup.certificate_client(&setup.certs, "spiffe");
    let queued = tokio::spawn(async move { waiter.claim(OpId::random(), RUN, "w", LEASE, LEASE).await });
    until("the queued claim", async || setup.cluster.client.status().await.unwrap().waiters == 1).await;

    setup.write("keys", "");
    let by_certificate = setup.certificate_client(&setup.certs, "spiffe");
    let message = watch_ends_after(&by_certificate, || setup.write("grants", "# nobody")).await;
    assert!(message.contains("names no role"), "{message}");
    let error = timeout(TEST_TIMEOUT / 2, queued).await.expect("the claim is still queued").unwrap().unwrap_err();
    assert!(error.message.contains("names no role"), "{error}");
    setup.until_reload_failed("token-keys", 1).await;
    setup.until_reload_failed("grants", 0).await;
    setup.write("keys", &keys(&[&setup.issuer]));
    setup.until_reload_failed("token-keys", 0).await;
}

#[tokio::test]
async fn each_call_of_an_open_pipeline_is_authorized_again() {
    let setup = Setup::new().await;
    setup.certs.custom("spiffe", SPIFFE_ID, -60..3600, Vec::new());
    let channel = connect(&setup.certs, "spiffe", &setup.cluster.nodes[0].address).await;
    let (calls, queue) = tokio::sync::mpsc::unbounded_channel();
    let opened = PipelineServiceClient::new(channel).pipeline(UnboundedReceiverStream::new(queue)).await;
    let mut responses = opened.unwrap().into_inner();
    setup.write("grants", "# nobody");
    until("the reload", async || setup.cluster.nodes[0].log().contains("reloaded the grants")).await;
    let claim = v1::ClaimRequest { tenant: "default".into(), ..Default::default() };
    // On a very busy machine, the stream may have reached the end of its lifetime.
    let _ = calls.send(v1::PipelineRequest { id: 1, call: Some(Call::Claim(claim)) });
    if let Some(response) = responses.message().await.unwrap() {
        let Some(Answer::Error(error)) = response.answer else { panic!("the claim was served") };
        assert_eq!(ErrorDetail::from_status(&error.into()).reason, "UNAUTHENTICATED");
    }
}

#[tokio::test]
async fn a_removed_key_ends_streams_although_the_grants_file_is_broken() {
    let setup = Setup::new().await;
    setup.write_token(3600);
    setup.write("grants", &format!("svc operator/\n{CRAWLER} worker/default"));
    setup.until_reload_failed("grants", 1).await;
    let revoke = || setup.write("keys", &keys(&[&Issuer::new("2")]));
    assert!(watch_ends_after(&setup.token_client(), revoke).await.contains("does not know"));
}

#[tokio::test]
async fn a_mistake_in_the_grants_cancels_no_revocation() {
    let setup = Setup::new().await;
    setup.certs.custom("spiffe", SPIFFE_ID, -60..3600, Vec::new());
    setup.write_token(3600);
    let grants = setup.certs.file("grants");

    // A typo, and a comment in Latin-1.
    let edited = [&b"# M\xfcller\nindexer wroker/search\n"[..], SPIFFE_ID.as_bytes(), b" worker/default"].concat();
    watch_ends_after(&setup.token_client(), || fs::write(&grants, edited).unwrap()).await;
    setup.until_reload_failed("grants", 1).await;

    let by_certificate = setup.certificate_client(&setup.certs, "spiffe");
    watch_ends_after(&by_certificate, || fs::remove_file(&grants).unwrap()).await;
}

#[tokio::test]
async fn a_mistake_in_the_key_file_or_the_ca_file_cancels_no_revocation() {
    let setup = Setup::new().await;
    setup.write_token(3600);
    let other = Certs::of_three_nodes();
    let [own_ca, other_ca] = [&setup.certs, &other].map(|certs| fs::read_to_string(certs.file("ca.crt")).unwrap());
    let both = format!("{other_ca}{own_ca}");
    let own = setup.certs.copy();
    setup.write("ca.crt", &both);
    fs::write(other.file("ca.crt"), &both).unwrap();
    let of_other_ca = setup.certificate_client(&other, "operator");
    let of_own_ca = setup.certificate_client(&own, "operator");
    until("the second CA", async || of_other_ca.status().await.is_ok()).await;

    // Each edit leaves a part of the removed entry behind.
    watch_ends_after(&setup.token_client(), || setup.write("keys", r#"{"keys": [,]}"#)).await;
    watch_ends_after(&of_other_ca, || setup.write("ca.crt", &format!("-----BEGIN CERTIFICATE-----\n{own_ca}"))).await;
    assert!(watch_ends_after(&of_own_ca, || setup.write("ca.crt", "")).await.contains("trusts no CA"));
    until("not ready", async || scrape(&setup.metrics).contains("\ngossip_ready 0")).await;

    setup.write("ca.crt", &own_ca);
    setup.write("keys", &keys(&[&setup.issuer]));
    until("the corrected files", async || setup.token_client().status().await.is_ok()).await;
    until("ready", async || scrape(&setup.metrics).contains("\ngossip_ready 1")).await;
}

#[tokio::test]
async fn a_removed_ca_closes_connections_although_the_key_file_is_broken() {
    let setup = Setup::new().await;
    let other = Certs::of_three_nodes();
    let ca = fs::read_to_string(setup.certs.file("ca.crt")).unwrap();
    let both = format!("{ca}{}", fs::read_to_string(other.file("ca.crt")).unwrap());
    setup.write("ca.crt", &both);
    fs::write(other.file("ca.crt"), both).unwrap();
    let client = setup.certificate_client(&other, "operator");
    until("the second CA", async || client.status().await.is_ok()).await;
    setup.write("n1.key", "");
    assert!(watch_ends_after(&client, || setup.write("ca.crt", &ca)).await.contains("not signed by a trusted CA"));
    setup.until_reload_failed("certificates", 1).await;
}

#[tokio::test]
async fn a_removed_ca_loses_access_to_a_node_whose_own_certificate_is_from_that_ca() {
    let setup = Setup::new().await;
    let old = setup.certs.copy();
    let new = Certs::of_three_nodes();
    let new_ca = fs::read_to_string(new.file("ca.crt")).unwrap();
    let client = setup.certificate_client(&old, "operator");
    assert!(watch_ends_after(&client, || setup.write("ca.crt", &new_ca)).await.contains("not signed by a trusted CA"));
    until("not ready", async || scrape(&setup.metrics).contains("\ngossip_ready 0")).await;
    until("the warning", async || setup.cluster.nodes[0].log().contains("renewed from a CA in --tls-ca")).await;

    for file in ["n1.crt", "n1.key"] {
        setup.write(file, &fs::read_to_string(new.file(file)).unwrap());
    }
    until("ready", async || scrape(&setup.metrics).contains("\ngossip_ready 1")).await;
    setup.certificate_client(&new, "operator").status().await.unwrap();
}

#[tokio::test]
async fn status_names_the_cause_for_each_node_without_a_result() {
    let setup = Setup::new().await;
    let node = setup.cluster.nodes[0].address.clone();
    let status = |endpoints: &[String], certs: &Certs, name: &str| {
        let flags = certs.flags(name);
        let args: Vec<_> = flags.iter().map(String::as_str).chain(["status"]).collect();
        let output = gossipctl(endpoints, &args);
        (output.status.code().unwrap(), String::from_utf8(output.stderr).unwrap())
    };
    let (code, text) = status(&[node.clone(), free_addresses(1).remove(0)], &setup.certs, "operator");
    assert!(code == 3 && text.contains("1 of 2 nodes did not respond"), "{code}: {text}");
    setup.certs.odd("empty", "operator/", -1, 1);
    let (code, text) = status(std::slice::from_ref(&node), &setup.certs, "empty");
    assert!(
        code == 1 && text.contains("has an empty tenant") && text.contains("rejected the credentials"),
        "{code}: {text}"
    );
    let (code, text) = status(&[node], &Certs::of_three_nodes(), "operator");
    assert!(code == 3 && text.contains("cannot verify the node: the certificate is not signed"), "{code}: {text}");
}

#[tokio::test]
#[ignore = "slow"]
async fn a_node_rejects_a_renewal_without_client_auth_and_is_not_ready_while_its_certificate_is_expired() {
    let setup = Setup::new().await;
    let log_has = async |text| until(text, async || setup.cluster.nodes[0].log().contains(text)).await;
    setup.certs.custom("n1", "gossip:node/n1", -60..3600, vec![ServerAuth]);
    log_has("clientAuth").await;
    assert!(setup.cluster.client.status().await.unwrap().certificate_expires_s.unwrap() > 3600);

    setup.certs.custom("n1", "gossip:node/n1", -60..12, Vec::new());
    until("not ready", async || scrape(&setup.metrics).contains("\ngossip_ready 0")).await;
    assert!(!setup.cluster.client.status().await.unwrap().ready);
    log_has("certificate has expired").await;
    let flags = setup.certs.flags("operator");
    let args: Vec<_> = flags.iter().map(String::as_str).chain(["status"]).collect();
    let cause = String::from_utf8(gossipctl(setup.cluster.client.endpoints(), &args).stderr).unwrap();
    assert!(cause.contains("cannot verify the node: the certificate has expired"), "{cause}");
    setup.certs.make(&["node", "n1"]);
    until("ready", async || scrape(&setup.metrics).contains("\ngossip_ready 1")).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_leader_hands_over_if_its_new_certificate_expires_before_the_one_on_its_links() {
    let certs = Certs::of_three_nodes();
    let cluster = Cluster::start_as(3, &[STABLE_LEADER], certs.tls("operator"), |name| certs.flags(name)).await;
    let leader = cluster.leader().await;
    let name = &cluster.nodes[leader].name;
    certs.custom(name, &format!("gossip:node/{name}"), -60..12, Vec::new());
    until("another leader", async || cluster.leader().await != leader).await;
}

#[tokio::test]
async fn only_a_member_can_forward_and_the_audit_log_names_it() {
    let setup = Setup::new().await;
    let node = &setup.cluster.nodes[0];
    let mut n2 = RunServiceClient::new(connect(&setup.certs, "n2", &node.address).await);
    let mut create = async |run: &str| {
        let op_id = OpId::random().to_string();
        let message = v1::CreateRunRequest { tenant: "default".into(), run: run.into(), op_id, ..Default::default() };
        let mut request = Request::new(message);
        request.metadata_mut().insert("gossip-behalf", "gossip:operator/*".parse().unwrap());
        n2.create_run(request).await.map(drop).map_err(|status| ErrorDetail::from_status(&status).reason)
    };
    assert_eq!(create("before").await, Err("FORBIDDEN".into()));
    setup.cluster.client.add_node("n2", &free_addresses(1)[0]).await.unwrap();
    assert_eq!(create("forwarded").await, Ok(()));
    let is_event = |line: &str| line.contains("run=\"forwarded\"") && line.contains("via=\"n2\"");
    until("the audit event", async || node.log().lines().any(is_event)).await;
    setup.cluster.client.remove_node("n2").await.unwrap();
    assert_eq!(create("after").await, Err("FORBIDDEN".into()));
}

#[tokio::test]
#[ignore = "slow"]
async fn a_worker_retries_while_its_token_is_being_renewed() {
    let setup = Setup::new().await;
    setup.write_token(3600);
    let worker = setup.token_client();
    let guard = LeaseGuard::next(&worker, RUN, "w", LeaseOptions::lease(LEASE)).await.unwrap().unwrap();
    setup.write_token(-10);
    until("the expired token", async || worker.status().await.is_err()).await;
    let stranger = setup.token_client();
    let first_claim = timeout(TEST_TIMEOUT, LeaseGuard::next(&stranger, RUN, "w", LeaseOptions::lease(LEASE))).await;
    assert_eq!(first_claim.expect("credentials that never worked fail at once").unwrap_err().reason, "UNAUTHENTICATED");

    let work = async {
        guard.checkpoint(OpId::random(), Cursor::at("k")).await?;
        guard.finish(Finish::Complete).await
    };
    let renew = async {
        tokio::time::sleep(Duration::from_secs(2)).await;
        setup.write_token(3600);
    };
    let (finished, next, ()) =
        tokio::join!(work, LeaseGuard::next(&worker, RUN, "idle", LeaseOptions::lease(LEASE)), renew);
    assert_eq!(finished, Ok(true));
    assert!(next.unwrap().is_none(), "the run has ended");
}

#[tokio::test]
async fn a_token_of_64_kib_is_accepted() {
    let setup = Setup::new().await;
    let subject = "s".repeat(48_800);
    setup.write("grants", &format!("{subject} reader/default"));
    let token = setup.issuer.token(&subject, "gossip", -10, 3600);
    assert!((65_000..=65_536).contains(&token.len()), "{}", token.len());
    setup.write("token", &token);
    let client = setup.token_client();
    until("the grant", async || client.get_run(RUN, Consistency::Stale).await.is_ok()).await;
}
