//! Callers that authenticate with a token instead of a certificate.

use std::fs;
use std::path::PathBuf;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use gossip_client::{Client, Consistency, OpId, Options, Tls};
use ring::rand::SystemRandom;
use ring::signature::{Ed25519KeyPair, KeyPair};
use serde_json::{Value, json};

use crate::certs::Certs;
use crate::kit::{Cluster, RUN, TEST_TIMEOUT, gossipctl, run_to_end, until};

pub(crate) const CRAWLER: &str = "system:serviceaccount:search:crawler";

/// Issues tokens, like Kubernetes.
pub(crate) struct Issuer {
    key: Ed25519KeyPair,
    id: &'static str,
}

impl Issuer {
    pub(crate) fn new(id: &'static str) -> Self {
        let key = Ed25519KeyPair::generate_pkcs8(&SystemRandom::new()).unwrap();
        Issuer { key: Ed25519KeyPair::from_pkcs8(key.as_ref()).unwrap(), id }
    }

    fn public(&self) -> Value {
        let x = BASE64.encode(self.key.public_key());
        json!({ "kty": "OKP", "crv": "Ed25519", "use": "sig", "kid": self.id, "x": x })
    }

    /// A token whose validity is given in seconds from now.
    pub(crate) fn token(&self, subject: &str, audience: &str, from: i64, until: i64) -> String {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs() as i64;
        self.sign(json!({ "iss": "ours", "sub": subject, "aud": [audience], "nbf": now + from, "exp": now + until }))
    }

    pub(crate) fn sign(&self, claims: Value) -> String {
        let header = json!({ "alg": "EdDSA", "kid": self.id, "typ": "JWT" });
        let text = [header, claims].map(|part| BASE64.encode(part.to_string())).join(".");
        format!("{text}.{}", BASE64.encode(self.key.sign(text.as_bytes())))
    }
}

pub(crate) fn keys(of: &[&Issuer]) -> String {
    json!({ "keys": of.iter().map(|issuer| issuer.public()).collect::<Vec<_>>() }).to_string()
}

/// A client without a certificate, which uses the token in this file.
pub(crate) fn client(cluster: &Cluster, certs: &Certs, token: &str) -> Client {
    let tls = Tls::open(certs.file("ca.crt"), None::<(PathBuf, PathBuf)>).unwrap().with_token(certs.file(token));
    let options = Options { deadline: TEST_TIMEOUT, ..Options::default() };
    Client::lazy_tls(cluster.client.endpoints().to_vec(), options, tls.unwrap()).unwrap()
}

#[tokio::test]
async fn a_token_has_the_roles_that_its_subject_was_granted() {
    let certs = Certs::of_three_nodes();
    let issuer = Issuer::new("1");
    let next = Issuer::new("2");
    let file = |name: &str| certs.file(name).display().to_string();
    let token = |name: &str, text: String| fs::write(certs.file(name), text + "\n").unwrap();
    fs::write(certs.file("keys.json"), keys(&[&issuer])).unwrap();
    fs::write(certs.file("grants"), format!("# who\twhat\n{CRAWLER} worker/default\n")).unwrap();
    let own = ["--token-keys".into(), file("keys.json"), "--grants".into(), file("grants")];
    let cluster =
        Cluster::start_as(3, &[], certs.tls("operator"), |name| [certs.flags(name), own.to_vec()].concat()).await;
    cluster.prepare(1).await;

    token("good", issuer.token(CRAWLER, "gossip", -10, 3600));
    let worker = client(&cluster, &certs, "good");
    worker
        .acquire(OpId::random(), RUN, "s0", "w", TEST_TIMEOUT, Duration::ZERO)
        .await
        .expect("it works in this tenant");
    for refused in [
        worker.cancel_run(OpId::random(), RUN, "").await.unwrap_err(),
        worker.for_tenant("other").get_run(RUN, Consistency::Stale).await.unwrap_err(),
    ] {
        assert!(refused.reason == "FORBIDDEN" && refused.message.contains("gossip:worker/default"), "{refused}");
    }

    for (text, words) in [
        (issuer.token(CRAWLER, "gossip", -3600, -100), "the token has expired"),
        (issuer.token(CRAWLER, "gossip", 100, 3600), "the token is not valid yet"),
        (issuer.token(CRAWLER, "vault", -10, 3600), "its audience must be \"gossip\""),
        (issuer.token("system:serviceaccount:search:king", "gossip", -10, 3600), "has no role"),
        (next.token(CRAWLER, "gossip", -10, 3600), "a key that this node does not know"),
        (Issuer::new("1").token(CRAWLER, "gossip", -10, 3600), "the token's signature is invalid"),
        ("a.b.c".into(), "the token cannot be read"),
    ] {
        token("bad", text);
        let refused = client(&cluster, &certs, "bad").get_run(RUN, Consistency::Stale).await.unwrap_err();
        assert!(refused.reason == "UNAUTHENTICATED" && refused.message.contains(words), "{words}: {refused}");
    }

    // The issuer rotates its key, and a grant changes. Client and node reload their files automatically.
    fs::write(certs.file("keys.json"), keys(&[&next])).unwrap();
    fs::write(certs.file("grants"), format!("{CRAWLER} operator/default\n")).unwrap();
    until("the old key is gone", async || worker.get_run(RUN, Consistency::Stale).await.is_err()).await;
    token("good", next.token(CRAWLER, "gossip", -10, 3600));
    until("the new role", async || worker.cancel_run(OpId::random(), RUN, "").await.is_ok()).await;
    let names_subject = |line: &str| line.contains("cancel-run") && line.contains(CRAWLER);
    until("the audit event", async || cluster.nodes.iter().any(|node| node.log().lines().any(names_subject))).await;
    fs::write(certs.file("grants"), format!("{CRAWLER} operator/default\nhalf a li")).unwrap();
    let warns = "--grants: reload failed";
    until("a warning", async || cluster.nodes.iter().all(|node| node.log().contains(warns))).await;
    worker.get_run(RUN, Consistency::Stale).await.expect("the valid line applies");

    let nodes = cluster.client.endpoints().to_vec();
    let asked = ["run", "get", RUN, "--tls-ca", &file("ca.crt"), "--token-file", &file("good")];
    let shown = gossipctl(&nodes, &asked);
    assert!(shown.status.success(), "{}", String::from_utf8_lossy(&shown.stderr));
}

#[tokio::test]
async fn invalid_token_files_are_rejected() {
    let certs = Certs::of_three_nodes();
    let usual = ["--id", "n1", "--listen", "127.0.0.1:0", "--data", "/nowhere", "--peers", "n1=127.0.0.1:1"];
    let file = |name: &str, text: &str| {
        fs::write(certs.file(name), text).unwrap();
        certs.file(name).display().to_string()
    };
    let good = file("keys", &keys(&[&Issuer::new("1")]));
    let bad = file("bad", "{}");
    let grants = file("grants", "a worker/b");
    let king = file("king", "a king/b");
    let url = "https://127.0.0.1:1/jwks";
    let tls = certs.flags("n1");
    let tls: Vec<&str> = tls.iter().map(String::as_str).collect();
    for (tls, flags, words) in [
        (&tls[..], vec!["--token-keys", &good], "--grants: is missing"),
        (&tls, vec!["--token-audience", "a", "--grants", &grants], "--token-audience: requires --token-keys"),
        (&tls, vec!["--token-keys", &bad, "--grants", &grants], "the file is not a JSON Web Key Set"),
        (&tls, vec!["--token-keys", &good, "--grants", &king], "line 1: \"king/b\" must be"),
        (&tls, vec!["--token-keys", "http://127.0.0.1:1/jwks"], "must start with https://"),
        (&tls, vec!["--token-keys", "https://ann:secret@127.0.0.1:1/"], "must not contain credentials"),
        (&tls, vec!["--token-keys", url, "--grants", &grants], "--token-issuer: is missing"),
        (&tls, vec!["--token-keys", "https://"], "the URL is invalid"),
        (&tls, vec!["--token-keys", url, "--token-keys-ca", &bad], "contains no certificate"),
        (&tls, vec!["--token-keys", url, "--token-keys-bearer", &grants], "must contain one token"),
        (&tls, vec!["--token-keys", &good, "--token-keys-ca", &bad], "--token-keys-ca: requires a URL"),
        (&[], vec!["--token-keys-bearer", &bad], "--token-keys-bearer: requires --tls-cert"),
        (&[], vec!["--token-keys", &good, "--grants", &grants], "--token-keys: requires --tls-cert"),
    ] {
        let ended = run_to_end(&[&usual[..], tls, &flags].concat());
        let said = String::from_utf8(ended.stderr).unwrap();
        assert!(said.contains(words) && ended.status.code() == Some(2), "{flags:?}: {said}");
    }
}

#[tokio::test]
async fn the_times_of_a_token_may_have_fractions() {
    let certs = Certs::of_three_nodes();
    let issuer = Issuer::new("1");
    fs::write(certs.file("token-keys"), keys(&[&issuer])).unwrap();
    fs::write(certs.file("grants"), "me operator").unwrap();
    let own = ["token-keys", "grants"].map(|name| format!("--{name}={}", certs.file(name).display()));
    let cluster = Cluster::start_as(1, &[&own[0], &own[1]], certs.tls("operator"), |name| certs.flags(name)).await;
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs() as f64 + 0.5;
    let call = async |start: Value, expiry: Value| {
        let claims = json!({ "sub": "me", "aud": "gossip", "iat": now, "nbf": start, "exp": expiry });
        fs::write(certs.file("token"), issuer.sign(claims)).unwrap();
        client(&cluster, &certs, "token").status().await
    };
    call(json!(now), json!(now + 600.0)).await.unwrap();
    for (start, expiry, problem) in [
        (json!(0), json!(now - 600.0), "has expired"),
        (json!(now + 600.0), json!(now + 900.0), "not valid yet"),
        (json!(0), Value::Null, "the token"),
        (json!("now"), json!(now + 600.0), "cannot be read"),
    ] {
        let error = call(start, expiry).await.unwrap_err();
        assert!(error.message.contains(problem), "{error}");
    }
}
