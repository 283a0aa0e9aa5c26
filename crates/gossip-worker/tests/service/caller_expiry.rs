//! Nodes warn before a caller's certificate expires.

use std::fs;

use gossip_client::{Client, Options};

use crate::certs::Certs;
use crate::kit::{Cluster, TEST_TIMEOUT, free_addresses, scrape, until};

const METRIC: &str = "gossip_caller_certificate_expires_seconds";
const WARNING: &str = "a caller's certificate expires soon";

/// Three nodes with TLS. Callers connect to n1.
struct Setup {
    cluster: Cluster,
    certs: Certs,
    metrics: String,
}

impl Setup {
    /// The nodes' certificates expire before those of all callers, and must not count as theirs.
    async fn new() -> Self {
        let certs = Certs::of_three_nodes();
        certs.make(&["node", "n1", "n2", "n3", "--days", "1"]);
        fs::write(certs.file("grants"), "spiffe://example.org/a reader/default\n").unwrap();
        let grants = certs.file("grants").display().to_string();
        let metrics = free_addresses(1).remove(0);
        let own = |name: &str| {
            let listen = (name == "n1").then(|| format!("--metrics-listen={metrics}"));
            certs.flags(name).into_iter().chain(listen).collect()
        };
        let cluster = Cluster::start_as(3, &["--grants", &grants], certs.tls("operator"), own).await;
        Setup { cluster, certs, metrics }
    }

    /// The connection stays open until the client is dropped.
    async fn connect(&self, certificate: &str) -> Client {
        let options = Options { deadline: TEST_TIMEOUT, ..Options::default() };
        let endpoints = vec![self.cluster.nodes[0].address.clone()];
        let client = Client::lazy_tls(endpoints, options, self.certs.tls(certificate)).unwrap();
        client.status().await.unwrap();
        client
    }

    /// Waits until the metric's only series has this value, rounded to days.
    async fn until_days_left(&self, days: f64) {
        let has_value = async || {
            let page = scrape(&self.metrics);
            let series = page.lines().filter_map(|line| line.strip_prefix(METRIC));
            series.map(|seconds| (seconds.trim().parse::<f64>().unwrap() / 86_400.0).round()).eq([days])
        };
        until(&format!("{days} days left"), has_value).await;
    }

    /// Waits for this number of warnings, and returns them.
    async fn warnings(&self, count: usize) -> Vec<String> {
        let warnings = || -> Vec<String> {
            self.cluster.nodes[0].log().lines().filter(|line| line.contains(WARNING)).map(str::to_owned).collect()
        };
        until("the warnings", async || warnings().len() == count).await;
        warnings()
    }
}

#[tokio::test]
async fn an_expiring_caller_is_reported_until_every_connection_has_the_renewed_certificate() {
    let setup = Setup::new().await;
    setup.until_days_left(365.0).await;

    setup.certs.make(&["client", "worker/default", "--days", "3"]);
    drop(setup.connect("worker-default").await);
    setup.until_days_left(3.0).await;
    let not_renewed = setup.connect("worker-default").await;

    setup.certs.make(&["client", "worker/default", "--days", "90"]);
    let _renewed = setup.connect("worker-default").await;
    // The warning about another caller shows that the node has checked again.
    setup.certs.make(&["client", "reader/default", "--days", "20"]);
    drop(setup.connect("reader-default").await);
    let warnings = setup.warnings(2).await;
    assert!(warnings[0].contains("gossip:worker/default") && warnings[0].contains("from=127."), "{warnings:?}");
    assert!(warnings[1].contains("gossip:reader/default"), "{warnings:?}");
    setup.until_days_left(3.0).await;

    drop(not_renewed);
    setup.until_days_left(20.0).await;
    setup.certs.make(&["client", "reader/default"]);
    drop(setup.connect("reader-default").await);
    setup.until_days_left(90.0).await;
}

#[tokio::test]
async fn a_workload_identity_is_reported_only_if_its_certificate_is_long_lived() {
    let setup = Setup::new().await;
    setup.certs.custom("hourly", "spiffe://example.org/a", -60..3_600, Vec::new());
    setup.certs.custom("weekly", "spiffe://example.org/a", -60..7 * 86_400, Vec::new());
    let _hourly = setup.connect("hourly").await;
    let _weekly = setup.connect("weekly").await;
    setup.until_days_left(7.0).await;
    assert!(setup.warnings(1).await[0].contains("spiffe://example.org/a"));
}
