//! TLS between nodes and clients, and the migration to it.

use std::fs;
use std::time::Duration;

use gossip_client::{Client, Consistency, OpId, Options, Tls};
use gossip_proto::v1;
use gossip_proto::v1::peer_service_client::PeerServiceClient;
use gossip_proto::v1::shard_service_client::ShardServiceClient;
use gossip_tls::{Credentials, Dialer, Files};
use tonic::Request;
use tonic::transport::{Channel, Endpoint};
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_client::HealthClient;

use crate::certs::Certs;
use crate::kit::{Cluster, RUN, STABLE_LEADER, TEST_TIMEOUT, free_addresses, gossipctl, run_to_end, scrape, until};
use crate::membership::Load;

/// A client of the same nodes with other certificates.
fn client(cluster: &Cluster, tls: impl Into<Option<Tls>>) -> Client {
    let options = Options { deadline: TEST_TIMEOUT, ..Options::default() };
    Client::lazy_tls(cluster.client.endpoints().to_vec(), options, tls).unwrap()
}

#[test]
fn a_slow_name_lookup_does_not_prevent_a_connection() {
    let runtime = tokio::runtime::Builder::new_current_thread().max_blocking_threads(1).enable_all().build().unwrap();
    runtime.block_on(async {
        let certs = Certs::of_three_nodes();
        let cluster = Cluster::start_as(1, &[], certs.tls("operator"), |name| certs.flags(name)).await;
        let name = cluster.nodes[0].address.replace("127.0.0.1", "localhost");
        let options = Options { deadline: TEST_TIMEOUT, ..Options::default() };
        let client = Client::lazy_tls(vec![name.clone()], options, certs.tls("operator")).unwrap();
        // Lookups need the only blocking thread. This takes longer than the timeouts for connecting and for the handshake.
        tokio::task::spawn_blocking(|| std::thread::sleep(Duration::from_secs(7)));
        let (status, _) = tokio::join!(client.status(), connect(&certs, "operator", &name));
        assert!(status.unwrap().ready);
    });
}

#[tokio::test]
async fn with_certificates_all_traffic_uses_tls_and_rejections_name_the_cause() {
    let certs = Certs::of_three_nodes();
    let metrics = free_addresses(3);
    certs.make(&["client", "worker/search"]);
    let own = |name: &str| {
        let number: usize = name[1..].parse().unwrap();
        [certs.flags(name), vec!["--metrics-listen".into(), metrics[number - 1].clone()]].concat()
    };
    let cluster = Cluster::start_as(3, &[STABLE_LEADER], certs.tls("operator"), own).await;
    cluster.prepare(2).await;
    let leader = cluster.leader().await;
    let page = scrape(&metrics[leader]);
    assert!(page.contains("gossip_connections{tls=\"no\"} 0"), "{page}");
    until("a metric", async || scrape(&metrics[leader]).contains("gossip_certificate_expires_seconds 315")).await;

    let plain = client(&cluster, None);
    let refused = plain.status().await.unwrap_err();
    assert!(refused.reason == "UNAUTHENTICATED" && refused.definite, "{refused}");
    assert!(refused.message.contains("--tls-ca"), "{refused}");
    let channel = Endpoint::from_shared(format!("http://{}", cluster.nodes[0].address)).unwrap().connect().await;
    let health = HealthClient::new(channel.unwrap()).check(HealthCheckRequest::default()).await;
    health.expect("health checks work without TLS");

    let worker = certs.tls("worker-search");
    let refused = client(&cluster, worker.clone()).get_run(RUN, Consistency::Linearizable).await.unwrap_err();
    assert_eq!(refused.reason, "FORBIDDEN", "{refused}");
    let nowhere = client(&cluster, worker).for_tenant("never-heard-of").get_run(RUN, Consistency::Stale).await;
    assert_eq!(nowhere.unwrap_err().message, refused.message.replace("default", "never-heard-of"));

    // A forwarded call has the permissions of its original caller.
    certs.make(&["client", "worker/default"]);
    let follower = &cluster.nodes[(leader + 1) % 3].address;
    let channel = connect(&certs, "worker-default", follower).await;
    let claim = |tenant: &str| {
        let tenant = tenant.to_owned();
        let run = RUN.to_owned();
        let op_id = OpId::random().to_string();
        let message = v1::ClaimRequest { tenant, run, op_id, worker: "w".into(), lease_ms: 10_000, wait_ms: 0 };
        let mut request = Request::new(message);
        request.metadata_mut().insert("gossip-forward", "1".parse().unwrap());
        request
    };
    let mut worker = ShardServiceClient::new(channel);
    worker.claim(claim("default")).await.expect("a worker may claim");
    let refused = worker.claim(claim("other")).await.unwrap_err();
    let words = "ShardService/Claim requires gossip:worker/other, but the caller has gossip:worker/default";
    assert_eq!(refused.message(), words);
    until("the leader's log of the refusal", async || cluster.nodes[leader].log().contains(words)).await;

    // A node cannot impersonate another node.
    let channel = connect(&certs, "n2", &cluster.nodes[0].address).await;
    for (from, from_name, refused) in [(2, "n1", true), (1, "n2", true), (2, "n2", false)] {
        let hello = v1::PeerHello { from, from_name: from_name.into(), ..v1::PeerHello::default() };
        let request = v1::GreetRequest { hello: Some(hello), look: true };
        let answer = PeerServiceClient::new(channel.clone()).greet(request).await.unwrap_err();
        assert_eq!(answer.message().contains("claims to be node \"n1\""), refused, "{from} {from_name}: {answer}");
    }

    let flags = certs.flags("operator");
    let status = gossipctl(&[cluster.nodes[0].address.clone()], &[&["status"][..], &strs(&flags)].concat());
    let text = String::from_utf8(status.stdout).unwrap();
    assert!(text.contains("CERTIFICATE") && text.contains("364 days"), "{text}");
    let log = cluster.nodes[leader].log();
    assert!(log.contains("create-run") && log.contains("who=gossip:operator/*"), "{log}");
}

pub(crate) async fn connect(certs: &Certs, name: &str, address: &str) -> Channel {
    let own = (certs.file(&format!("{name}.crt")), certs.file(&format!("{name}.key")));
    let credentials = Credentials::client(Files { ca: certs.file("ca.crt"), own: Some(own) }).unwrap();
    Dialer::new(credentials).connect(&Endpoint::from_shared(format!("http://{address}")).unwrap()).await.unwrap()
}

fn strs(all: &[String]) -> Vec<&str> {
    all.iter().map(String::as_str).collect()
}

#[tokio::test]
#[ignore = "slow"]
async fn from_plain_to_tls_in_two_rolling_restarts() {
    let certs = Certs::of_three_nodes();
    let metrics = free_addresses(3);
    let own = |name: &str| {
        let number: usize = name[1..].parse().unwrap();
        vec!["--metrics-listen".into(), metrics[number - 1].clone()]
    };
    let mut cluster = Cluster::start_as(3, &[], None, own).await;
    cluster.prepare(1).await;
    let load = Load::start(&cluster).await;
    for node in 0..3 {
        let name = cluster.nodes[node].name.clone();
        let flags = [certs.flags(&name), vec!["--plain".into(), "allow".into()]].concat();
        cluster.nodes[node].restart_with(&flags);
        cluster.ready().await;
        load.more(100).await;
    }
    let last = load.stop().await;
    // The clients switch to TLS.
    cluster.client = client(&cluster, certs.tls("operator"));
    until("no more plain connections", async || {
        metrics.iter().all(|address| scrape(address).contains("gossip_connections{tls=\"no\"} 0"))
    })
    .await;
    let shard = cluster.client.get_shard(RUN, "s0", Consistency::Linearizable).await.unwrap().value;
    assert_eq!(shard.cursor.unwrap().key, last);
    cluster.client.cancel_run(OpId::random(), RUN, "").await.unwrap();
    cluster.client.delete_run(OpId::random(), RUN).await.unwrap();
    cluster.prepare(1).await;
    let load = Load::start(&cluster).await;
    for node in 0..3 {
        let name = cluster.nodes[node].name.clone();
        cluster.nodes[node].restart_with(&certs.flags(&name));
        cluster.ready().await;
        load.more(100).await;
    }
    load.stop().await;
    let refused = client(&cluster, None).status().await.unwrap_err();
    assert_eq!(refused.reason, "UNAUTHENTICATED");
}

#[tokio::test]
#[ignore = "slow"]
async fn the_ca_rotates_under_load_and_a_partial_update_is_ignored() {
    let old = Certs::of_three_nodes();
    let new = Certs::of_three_nodes();
    let cluster = Cluster::start_as(3, &[], old.tls("operator"), |name| old.flags(name)).await;
    cluster.prepare(1).await;
    let load = Load::start(&cluster).await;
    let copy = |name: &str| fs::copy(new.file(name), old.file(name)).unwrap();
    let told = async |what: &str, times: usize| {
        until(what, async || cluster.nodes.iter().all(|node| node.log().matches(what).count() >= times)).await;
    };
    let lost = old.copy().tls("n2");

    // Invalid case: a certificate without its key.
    for node in ["n1", "n2", "n3"] {
        fs::copy(new.file(&format!("{node}.key")), old.file(&format!("{node}.key"))).unwrap();
    }
    told("the last valid certificate stays in use", 1).await;
    load.more(50).await;
    let both = [fs::read(old.file("ca.crt")).unwrap(), fs::read(new.file("ca.crt")).unwrap()].concat();
    fs::write(old.file("ca.crt"), both).unwrap();
    for name in ["n1.crt", "n2.crt", "n3.crt", "operator.key", "operator.crt"] {
        copy(name);
    }
    told("reloaded the certificates", 1).await;
    load.more(50).await;
    copy("ca.crt");
    told("reloaded the certificates", 2).await;
    load.more(50).await;
    load.stop().await;
    let again = client(&cluster, old.tls("operator"));
    again.status().await.expect("the new ones are good");
    // The old certificate no longer works. Its holder trusts only the old CA, and so rejects the node's certificate.
    let stranger = Client::lazy_tls(
        vec![cluster.nodes[0].address.clone()],
        Options { deadline: Duration::from_secs(2), ..Options::default() },
        lost,
    );
    let refused = stranger.unwrap().status().await.unwrap_err();
    assert!(refused.message.contains("not signed by a trusted CA"), "{refused}");
}

#[tokio::test]
async fn invalid_certificates_are_rejected_in_one_line() {
    let certs = Certs::of_three_nodes();
    let other = Certs::of_three_nodes();
    certs.odd("old", "node/n1", -3, -1);
    certs.odd("early", "node/n1", 1, 3);
    certs.make(&["client", "worker/n1"]);
    fs::write(certs.file("empty.crt"), "").unwrap();
    fs::copy(certs.file("n1.key"), certs.file("empty.key")).unwrap();
    fs::copy(other.file("n1.crt"), certs.file("foreign.crt")).unwrap();
    fs::copy(other.file("n1.key"), certs.file("foreign.key")).unwrap();
    fs::copy(certs.file("n1.crt"), certs.file("misfit.crt")).unwrap();
    fs::copy(certs.file("n2.key"), certs.file("misfit.key")).unwrap();
    let data = tempfile::tempdir().unwrap();
    let folder = data.path().join("n1").display().to_string();
    let usual = ["--id", "n1", "--listen", "127.0.0.1:0", "--data", &folder, "--peers", "n1=127.0.0.1:1"];
    for (name, words) in [
        ("old", "--tls-cert: DIR/old.crt: the certificate has expired"),
        ("early", "--tls-cert: DIR/early.crt: the certificate is not valid yet"),
        ("foreign", "--tls-cert: DIR/foreign.crt: the certificate is not signed by a trusted CA"),
        ("worker-n1", "--tls-cert: DIR/worker-n1.crt: the certificate is"),
        ("n2", "--tls-cert: DIR/n2.crt: the certificate must have this node's URI gossip:node/n1"),
        ("misfit", "--tls-key: DIR/misfit.key: the key does not match the first certificate in"),
        ("empty", "--tls-cert: DIR/empty.crt: the file contains no certificate"),
        ("missing", "--tls-cert: DIR/missing.crt: No such file"),
    ] {
        let ended = run_to_end(&[&usual[..], &strs(&certs.flags(name))].concat());
        let said = String::from_utf8(ended.stderr).unwrap();
        let words = words.replace("DIR", certs.file("").display().to_string().trim_end_matches('/'));
        assert!(said.contains(&words) && said.lines().count() == 1 && ended.status.code() == Some(2), "{name}: {said}");
    }
    assert!(!data.path().join("n1").exists(), "nothing was changed");

    // The node reports why it rejects a client's certificate.
    certs.odd("late", "operator/*", -3, -1);
    certs.odd("king", "king/search", -1, 3);
    let cluster = Cluster::start_as(1, &[], certs.tls("operator"), |name| certs.flags(name)).await;
    fs::copy(certs.file("ca.crt"), other.file("ca.crt")).unwrap();
    for (name, from, words) in [
        ("late", &certs, "the certificate has expired"),
        ("king", &certs, "the certificate names no role"),
        ("operator", &other, "the certificate is not signed by a trusted CA"),
    ] {
        let refused = client(&cluster, from.tls(name)).status().await.unwrap_err();
        assert!(refused.reason == "UNAUTHENTICATED" && refused.message.contains(words), "{name}: {refused}");
    }
    cluster.client.status().await.expect("others are served meanwhile");
    let late = client(&cluster, certs.tls("late"));
    assert_eq!(late.status().await.unwrap_err().reason, "UNAUTHENTICATED");
    certs.odd("late", "operator/*", -1, 1);
    until("the new certificate", async || late.status().await.is_ok()).await;
}

#[tokio::test]
async fn conflicting_flags_are_rejected() {
    let certs = Certs::of_three_nodes();
    let cert = certs.file("n1.crt").display().to_string();
    let usual = ["--id", "n1", "--listen", "127.0.0.1:0", "--data", "/nowhere", "--peers", "n1=127.0.0.1:1"];
    let all = certs.flags("n1");
    for (flags, words) in [
        (vec!["--tls-cert", &cert], "--tls-key: is missing"),
        (vec!["--plain", "allow"], "--plain: requires --tls-cert"),
        ([strs(&all), vec!["--insecure"]].concat(), "--insecure: cannot be used with --tls-cert"),
    ] {
        let ended = run_to_end(&[&usual[..], &flags].concat());
        let said = String::from_utf8(ended.stderr).unwrap();
        assert!(said.contains(words) && ended.status.code() == Some(2), "{flags:?}: {said}");
    }
}

#[tokio::test]
async fn the_key_exchange_uses_the_fast_curve() {
    let certs = Certs::of_three_nodes();
    let files = Files { ca: certs.file("ca.crt"), own: Some((certs.file("n1.crt"), certs.file("n1.key"))) };
    let credentials = Credentials::client(files).unwrap();
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = Endpoint::from_shared(format!("http://{}", listener.local_addr().unwrap())).unwrap();
    let accept = async { credentials.config().accept(listener.accept().await.unwrap().0).await.unwrap() };
    let dialer = Dialer::new(credentials.clone());
    let (stream, _channel) = tokio::join!(accept, dialer.connect(&endpoint));
    let group = stream.get_ref().1.negotiated_key_exchange_group().unwrap();
    assert_eq!(group.name().as_str(), Some("X25519"));
}
