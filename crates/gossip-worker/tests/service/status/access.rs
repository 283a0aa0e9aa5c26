//! With TLS, the status page applies the same roles as gRPC.

use std::fs;

use gossip_client::OpId;

use super::http::{Connection, Response, get};
use crate::certs::Certs;
use crate::kit::{Cluster, free_addresses, until};
use crate::tokens::{CRAWLER, Issuer, keys};

const HOST: &str = "Host: node.gossip";

/// One node with TLS and tokens. The tenant `search` has the run `crawl`, and `billing` has `invoices`.
struct Setup {
    cluster: Cluster,
    certs: Certs,
    issuer: Issuer,
    address: String,
}

impl Setup {
    async fn new() -> Self {
        let certs = Certs::of_three_nodes();
        let issuer = Issuer::new("1");
        let address = free_addresses(1).remove(0);
        fs::write(certs.file("keys"), keys(&[&issuer])).unwrap();
        fs::write(certs.file("grants"), format!("{CRAWLER} reader/search\n")).unwrap();
        let [keys, grants] = ["keys", "grants"].map(|name| certs.file(name).display().to_string());
        let flags = ["--token-keys", &keys, "--grants", &grants, "--http-listen", &address];
        let cluster = Cluster::start_as(1, &flags, certs.tls("operator"), |name| certs.flags(name)).await;
        for (tenant, run) in [("search", "crawl"), ("billing", "invoices")] {
            let client = cluster.client.for_tenant(tenant);
            client.create_run(OpId::random(), run, Vec::new()).await.unwrap();
            client.fail_run(OpId::random(), run, &format!("{run} failed")).await.unwrap();
        }
        let setup = Setup { cluster, certs, issuer, address };
        until("both runs", async || setup.get_as("operator", "/").body.contains("invoices failed")).await;
        setup
    }

    fn connect(&self, certificate: Option<&str>) -> Connection {
        Connection::tls(&self.address, &self.certs, certificate.map(|name| (&self.certs, name)))
    }

    fn get_as(&self, certificate: &str, path: &str) -> Response {
        self.connect(Some(certificate)).send("GET", path, &[HOST]).unwrap()
    }

    fn authorization(&self, expires_in: i64) -> String {
        format!("Authorization: Bearer {}", self.issuer.token(CRAWLER, "gossip", -3_600, expires_in))
    }
}

#[tokio::test]
async fn a_certificate_shows_only_its_own_tenants() {
    let setup = Setup::new().await;
    setup.certs.make(&["client", "reader/search"]);
    let overview = setup.get_as("reader-search", "/").body;
    assert!(overview.contains("crawl failed") && overview.contains("0 active of 1<"), "{overview}");
    assert!(!overview.contains("invoices") && !overview.contains("billing"), "{overview}");
    for (path, status) in [
        ("/run/search/crawl", 200),
        ("/?tenant=search", 200),
        ("/metrics", 200),
        ("/run/search/invoices", 404),
        ("/run/billing/invoices", 403),
        ("/run?tenant=billing&run=invoices", 403),
        ("/?tenant=billing", 403),
        // A denial does not reveal what exists.
        ("/run/billing/none", 403),
        ("/run/none/none", 403),
    ] {
        assert_eq!(setup.get_as("reader-search", path).status, status, "{path}");
    }
    let is_denial = |line: &str| line.contains("audit") && line.contains("FORBIDDEN") && line.contains("invoices");
    until("the audit event", async || setup.cluster.nodes[0].log().lines().any(is_denial)).await;

    let as_node = setup.get_as("n2", "/").body;
    assert!(as_node.contains("id=\"members\"") && !as_node.contains("crawl"), "{as_node}");
    assert_eq!(setup.get_as("n2", "/run/search/crawl").status, 403);
    assert_eq!(setup.get_as("operator", "/run/billing/invoices").status, 200);
    let filtered = setup.get_as("operator", "/?tenant=billing").body;
    assert!(filtered.contains("invoices") && !filtered.contains("crawl"), "{filtered}");
}

#[tokio::test]
async fn only_probes_work_without_valid_credentials() {
    let setup = Setup::new().await;
    setup.certs.odd("expired", "operator/*", -2, -1);
    let other_ca = Certs::of_three_nodes();
    for (mut connection, reason) in [
        (Connection::plain(&setup.address), "requires HTTPS"),
        (setup.connect(None), "presented no certificate"),
        (setup.connect(Some("expired")), "has expired"),
        (Connection::tls(&setup.address, &setup.certs, Some((&other_ca, "operator"))), "not signed by a trusted CA"),
    ] {
        for path in ["/", "/run/search/crawl", "/metrics"] {
            let response = connection.send("GET", path, &["Host: localhost"]).unwrap();
            assert!(response.status == 401 && response.body.contains(reason), "{path}: {response:?}");
            assert!(!response.body.contains("crawl failed") && !response.body.contains("n1"), "{response:?}");
        }
        for path in ["/live", "/ready"] {
            assert_eq!(connection.send("GET", path, &[HOST]).unwrap().status, 200, "{reason}: {path}");
        }
    }
    // A token is ignored on a connection where it could have been intercepted.
    let headers = ["Host: localhost", &setup.authorization(3_600)];
    assert_eq!(Connection::plain(&setup.address).send("GET", "/", &headers).unwrap().status, 401);
    assert_eq!(get(&setup.address, "/").status, 401);
}

#[tokio::test]
async fn expiry_and_revocation_apply_to_open_connections() {
    let setup = Setup::new().await;
    let mut connection = setup.connect(None);
    let mut status = |path, header: &str| connection.send("GET", path, &[HOST, header]).unwrap().status;
    let token = setup.authorization(3_600);
    assert_eq!(status("/run/search/crawl", &token), 200);
    assert_eq!(status("/run/billing/invoices", &token), 403);
    assert_eq!(status("/run/search/crawl", "Accept: */*"), 401, "a token counts only for its own request");
    assert_eq!(status("/run/search/crawl", &setup.authorization(-100)), 401);

    setup.certs.custom("brief", "gossip:reader/search", -60..4, Vec::new());
    let mut brief = setup.connect(Some("brief"));
    let mut is_denied = || !brief.send("GET", "/", &[HOST]).is_ok_and(|response| response.status == 200);
    assert!(!is_denied());

    fs::write(setup.certs.file("grants"), "someone-else reader/search\n").unwrap();
    until("the revoked grant", async || status("/run/search/crawl", &token) == 401).await;
    // The connection's own lifetime is longer than this.
    let expiry = until("the expired certificate", async || is_denied());
    tokio::time::timeout(std::time::Duration::from_secs(30), expiry).await.unwrap();
}
