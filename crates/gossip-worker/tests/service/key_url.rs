//! Token keys that a node fetches from their issuer.

use std::fs;
use std::io::{self, BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use gossip_client::{Client, Consistency, Error};
use rustls::pki_types::PrivateKeyDer;
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use serde_json::json;

use crate::certs::Certs;
use crate::kit::{Cluster, RUN, free_addresses, retried, scrape, until};
use crate::tokens::{CRAWLER, Issuer, client, keys};

const BEARER: &str = "secret-1";

/// An HTTPS server on loopback, with a self-signed certificate. It requires a bearer token.
struct KeyServer {
    url: String,
    certificate: String,
    state: Arc<Mutex<State>>,
}

struct State {
    bearer: &'static str,
    response: String,
    requests: usize,
}

fn ok(body: &str) -> String {
    format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{body}", body.len())
}

impl KeyServer {
    fn start(response: String) -> Self {
        let made = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
        let key = PrivateKeyDer::try_from(made.signing_key.serialize_der()).unwrap();
        #[allow(deprecated)]
        let config = ServerConfig::builder_with_provider(rustls::crypto::ring::default_provider().into());
        let config = config.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
        let config = Arc::new(config.with_single_cert(vec![made.cert.der().clone()], key).unwrap());
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("https://{}/jwks", listener.local_addr().unwrap());
        let state = Arc::new(Mutex::new(State { bearer: BEARER, response, requests: 0 }));
        let shared = Arc::clone(&state);
        // A node may close the connection at any point.
        std::thread::spawn(move || listener.incoming().flatten().for_each(|tcp| drop(serve(tcp, &config, &shared))));
        KeyServer { url, certificate: made.cert.pem(), state }
    }

    fn respond(&self, response: String) {
        self.state.lock().unwrap().response = response;
    }

    fn requests(&self) -> usize {
        self.state.lock().unwrap().requests
    }
}

/// Serves one request, and waits until the node closes the connection.
fn serve(tcp: TcpStream, config: &Arc<ServerConfig>, state: &Mutex<State>) -> io::Result<u64> {
    let mut stream = StreamOwned::new(ServerConnection::new(Arc::clone(config)).unwrap(), tcp);
    let lines = BufReader::new(&mut stream).lines().take_while(|line| !line.as_ref().is_ok_and(String::is_empty));
    let head = lines.collect::<io::Result<Vec<_>>>()?;
    let response = {
        let mut state = state.lock().unwrap();
        state.requests += 1;
        let is_allowed = head.contains(&format!("authorization: Bearer {}", state.bearer));
        if is_allowed { state.response.clone() } else { "HTTP/1.1 401 No\r\nContent-Length: 0\r\n\r\n".into() }
    };
    stream.write_all(response.as_bytes())?;
    stream.flush()?;
    io::copy(&mut stream, &mut io::sink())
}

/// Nodes that get their keys from a [`KeyServer`].
struct Setup {
    cluster: Cluster,
    certs: Certs,
    metrics: String,
}

impl Setup {
    async fn new(url: &str, ca: &str) -> Self {
        Setup::with_nodes(1, url, ca).await
    }

    /// The nodes serve callers with certificates, but may not be ready. Only the first has metrics.
    async fn with_nodes(count: usize, url: &str, ca: &str) -> Self {
        let certs = Certs::of_three_nodes();
        let file = |name: &str, text: &str| {
            fs::write(certs.file(name), text).unwrap();
            certs.file(name).display().to_string()
        };
        let (ca, bearer) = (file("issuer.crt", ca), file("bearer", &format!("\u{feff}{BEARER}\r\n")));
        let grants = file("grants", &format!("{CRAWLER} worker/default"));
        let metrics = free_addresses(1).remove(0);
        let source = ["--token-keys", url, "--token-keys-ca", &ca, "--token-keys-bearer", &bearer];
        let flags = [&source[..], &["--token-issuer", "ours", "--grants", &grants]].concat();
        let own = |name: &str| {
            let metrics = (name == "n1").then(|| format!("--metrics-listen={metrics}"));
            certs.flags(name).into_iter().chain(metrics).collect()
        };
        let cluster = Cluster::spawn(free_addresses(count), &flags, certs.tls("operator").into(), own);
        cluster.client.init().await.unwrap();
        cluster.prepare(1).await;
        Setup { cluster, certs, metrics }
    }

    /// A client with a token from this issuer. `file` must be unused.
    fn client(&self, issuer: &Issuer, file: &str) -> Client {
        fs::write(self.certs.file(file), issuer.token(CRAWLER, "gossip", -10, 3600)).unwrap();
        client(&self.cluster, &self.certs, file)
    }

    /// The error of a single attempt.
    async fn error(&self, client: &Client) -> Error {
        read(&client.pinned(&self.cluster.nodes[0].address)).await.unwrap_err()
    }

    /// Uses an unknown key until the node logs `problem`. Each attempt must be retryable.
    async fn until_logged(&self, stranger: &Client, problem: &str) {
        until(problem, async || {
            let error = self.error(stranger).await;
            assert!(error.is_passing(), "{problem}: {error}");
            self.cluster.nodes[0].log().contains(problem)
        })
        .await;
    }

    async fn until_failed(&self, value: u8) {
        let line = format!("gossip_reload_failed{{source=\"token-keys\"}} {value}");
        until(&line, async || scrape(&self.metrics).contains(&line)).await;
    }
}

async fn read(client: &Client) -> Result<(), Error> {
    client.get_run(RUN, Consistency::Stale).await.map(drop)
}

#[tokio::test]
async fn a_key_rotation_fails_no_call_and_forged_tokens_cause_few_requests() {
    let [old, new] = ["1", "2"].map(Issuer::new);
    let server = KeyServer::start(ok(&keys(&[&old])));
    let setup = Setup::new(&server.url, &server.certificate).await;
    let first = setup.client(&old, "old");
    read(&first).await.unwrap();

    server.respond(ok(&keys(&[&old, &new])));
    read(&setup.client(&new, "new")).await.expect("a new key id causes a fetch");
    read(&first).await.unwrap();
    let metrics = scrape(&setup.metrics);
    let mut refusals = metrics.lines().filter(|line| line.starts_with("gossip_refused_callers_total"));
    assert!(refusals.all(|line| line.ends_with(" 0")), "a rotation must raise no alert: {metrics}");

    let replaced = Issuer::new("2");
    server.respond(ok(&keys(&[&replaced])));
    read(&setup.client(&replaced, "replaced")).await.expect("so does a new key under a known id");
    let removed = read(&first).await.unwrap_err();
    assert!(removed.reason == "UNAUTHENTICATED" && !removed.is_passing(), "{removed}");

    let (start, before) = (Instant::now(), server.requests());
    for number in 0..50 {
        setup.error(&setup.client(&Issuer::new("forged"), &format!("forged-{number}"))).await;
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    let requests = (server.requests() - before) as u64;
    assert!(requests <= 1 + start.elapsed().as_secs() / 2, "{requests} requests in {:?}", start.elapsed());
}

#[tokio::test]
#[ignore = "slow"]
async fn the_last_valid_keys_survive_every_failure_of_the_issuer() {
    let [old, new] = ["1", "2"].map(Issuer::new);
    let server = KeyServer::start(ok(&keys(&[&old])));
    let setup = Setup::new(&server.url, &server.certificate).await;
    let known = setup.client(&old, "old");
    read(&known).await.unwrap();
    let other = KeyServer::start(ok(&keys(&[&new])));
    let rotated = keys(&[&new]);
    for (number, (response, problem)) in [
        (ok(&rotated).replace("200 OK", "503 Down"), "status 503"),
        (format!("HTTP/1.1 302 Found\r\nLocation: {}\r\nContent-Length: 0\r\n\r\n", other.url), "not followed"),
        (ok("<html>"), "the response is not a JSON Web Key Set"),
        (ok(r#"{"keys":[]}"#), "the response contains no public key"),
        (ok(&(rotated.clone() + &" ".repeat(1 << 20))), "more than 1048576 bytes"),
        (format!("HTTP/1.1 200 OK\r\nContent-Length: 9999\r\n\r\n{rotated}"), "the response is incomplete: timeout"),
    ]
    .into_iter()
    .enumerate()
    {
        server.respond(response);
        setup.until_logged(&setup.client(&new, &format!("new-{number}")), problem).await;
        setup.until_failed(1).await;
        read(&known).await.expect(problem);
    }
    assert_eq!(other.requests(), 0);
    server.respond(ok(&rotated));
    read(&setup.client(&new, "new")).await.unwrap();
    setup.until_failed(0).await;
}

#[tokio::test]
async fn a_node_starts_without_its_issuer_and_rereads_the_ca_and_the_bearer_token() {
    let issuer = Issuer::new("1");
    let server = KeyServer::start(ok(&keys(&[&issuer])));
    server.state.lock().unwrap().bearer = "secret-2";
    let setup = Setup::new(&server.url, &fs::read_to_string(Certs::new().file("ca.crt")).unwrap()).await;
    let worker = setup.client(&issuer, "token");
    setup.until_logged(&worker, "invalid peer certificate").await;
    assert!(scrape(&setup.metrics).contains("gossip_ready 0"));
    assert_eq!(server.requests(), 0, "an untrusted server gets no bearer token");
    assert!(setup.error(&worker).await.message.contains("cannot fetch the issuer's keys"));

    fs::write(setup.certs.file("issuer.crt"), &server.certificate).unwrap();
    setup.until_logged(&worker, "check --token-keys-bearer").await;
    fs::write(setup.certs.file("bearer"), "secret-2").unwrap();
    // No token asks for this fetch.
    until("readiness", async || scrape(&setup.metrics).contains("gossip_ready 1")).await;
    setup.until_failed(0).await;
    read(&worker).await.unwrap();
    assert!(!setup.cluster.nodes[0].log().contains("secret-"));
}

#[tokio::test]
async fn only_the_expected_issuer_is_accepted() {
    let issuer = Issuer::new("1");
    let server = KeyServer::start(ok(&keys(&[&issuer])));
    let setup = Setup::new(&server.url, &server.certificate).await;
    setup.cluster.ready().await;
    let naming = |name: Option<&str>| {
        let mut claims = json!({ "sub": CRAWLER, "aud": "gossip", "exp": u32::MAX });
        if let Some(name) = name {
            claims["iss"] = name.into();
        }
        let file = name.unwrap_or("none");
        fs::write(setup.certs.file(file), issuer.sign(claims)).unwrap();
        client(&setup.cluster, &setup.certs, file)
    };
    read(&naming(Some("ours"))).await.unwrap();
    for (caller, problem) in [(naming(Some("theirs")), "but must be \"ours\""), (naming(None), "\"iss\"")] {
        let error = setup.error(&caller).await;
        assert!(error.reason == "UNAUTHENTICATED" && error.message.contains(problem), "{error}");
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn stored_keys_outlast_the_issuer_and_a_node_without_them_does_not_lead() {
    let issuer = Issuer::new("1");
    let server = KeyServer::start(ok(&keys(&[&issuer])));
    let mut setup = Setup::with_nodes(3, &server.url, &server.certificate).await;
    setup.cluster.ready().await;
    let worker = setup.client(&issuer, "token");
    server.respond(ok("down"));
    let cluster = &mut setup.cluster;
    cluster.nodes.iter_mut().for_each(|node| node.kill());
    let stored = |node: &str| cluster.folder.path().join(node).join("token-keys");
    fs::write(stored("n1"), "damaged").unwrap();
    let foreign = json!({ "url": format!("{}/other", server.url), "document": keys(&[&issuer]) }).to_string();
    fs::write(stored("n2"), format!("{:08x}\n{foreign}", crc32fast::hash(foreign.as_bytes()))).unwrap();

    // One of these two must lead, and has no successor.
    cluster.nodes[..2].iter_mut().for_each(|node| node.start());
    cluster.client.create_run(cluster.client.op_id(), "with-a-certificate", Vec::new()).await.unwrap();
    let requests = server.requests();
    until("two more fetches by each node", async || server.requests() >= requests + 4).await;
    for (index, problem) in [(0, "it has no checksum"), (1, "they are from")] {
        assert!(!retried(async || cluster.at(index).status().await).await.unwrap().ready);
        let log = cluster.nodes[index].log();
        let (_, since_restart) = log.split_once(problem).unwrap();
        assert!(!since_restart.contains("transferring the leadership"), "{log}");
    }

    cluster.nodes[2].start();
    until("n3 leads", async || cluster.at(2).status().await.is_ok_and(|status| status.leader == "n3")).await;
    worker.claim(worker.op_id(), RUN, "w", Duration::from_secs(1), Duration::ZERO).await.unwrap();
    server.respond(ok(&keys(&[&issuer])));
    cluster.ready().await;
}
