//! A cluster in a temporary folder, with a client.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::{Command, Output, Stdio};
use std::time::{Duration, Instant};

use gossip_client::{Client, Error, OpId, Options, ShardSpec, Tls};
pub(crate) use gossip_programs::{Node, TEST_TIMEOUT, free_addresses};
use tempfile::TempDir;

pub(crate) const RUN: &str = "r";

/// The flag for tests that expect no election. On a busy machine, a sync can outlast the default timeout.
pub(crate) const STABLE_LEADER: &str = "--election-timeout-ms=2000";

/// The server binary.
pub(crate) fn program() -> Command {
    gossip_programs::command("gossip-worker")
}

/// A `gossipctl` command for these endpoints.
pub(crate) fn gossipctl_command(endpoints: &[String], args: &[&str]) -> Command {
    let mut command = gossip_programs::command("gossipctl");
    command.args(["--endpoints", &endpoints.join(",")]).args(args).stdin(Stdio::null());
    command
}

/// Runs `gossipctl`.
pub(crate) fn gossipctl(endpoints: &[String], args: &[&str]) -> Output {
    gossipctl_command(endpoints, args).output().unwrap()
}

/// Runs the server until it exits.
pub(crate) fn run_to_end(args: &[&str]) -> Output {
    program().args(args).stdin(Stdio::null()).output().unwrap()
}

pub(crate) struct Cluster {
    pub(crate) nodes: Vec<Node>,
    pub(crate) client: Client,
    pub(crate) folder: TempDir,
}

impl Cluster {
    /// Starts nodes n1, n2, ... with these further flags and waits until they serve.
    pub(crate) async fn start(count: usize, flags: &[&str]) -> Self {
        Cluster::start_as(count, flags, None, |_| Vec::new()).await
    }

    /// Like `start`, with additional flags for each node, and TLS settings for the client.
    pub(crate) async fn start_as(
        count: usize,
        flags: &[&str],
        tls: impl Into<Option<Tls>>,
        own: impl Fn(&str) -> Vec<String>,
    ) -> Self {
        let cluster = Cluster::spawn(free_addresses(count), flags, tls.into(), own);
        if count == 1 {
            cluster.client.init().await.unwrap();
        }
        cluster.ready().await;
        cluster
    }

    /// Starts the nodes without waiting for them.
    pub(crate) fn spawn(
        addresses: Vec<String>,
        flags: &[&str],
        tls: Option<Tls>,
        own: impl Fn(&str) -> Vec<String>,
    ) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let peers: Vec<_> = (1..).zip(&addresses).map(|(n, address)| format!("n{n}={address}")).collect();
        let peers = peers.join(",");
        let mut how = vec!["--peers", &peers];
        how.extend(flags);
        let start = |(n, address): (usize, &String)| {
            let name = format!("n{n}");
            let mut how = how.clone();
            let own = own(&name);
            how.extend(own.iter().map(String::as_str));
            Node::new(folder.path(), &name, address, &how)
        };
        let nodes: Vec<_> = (1..).zip(&addresses).map(start).collect();
        let options = Options { deadline: TEST_TIMEOUT, ..Options::default() };
        let client = Client::lazy_tls(addresses, options, tls).unwrap();
        Cluster { nodes, client, folder }
    }

    /// Replaces the plaintext client with one that has no cluster yet.
    pub(crate) fn reconnect(&mut self) -> &Client {
        self.client = Client::lazy(self.client.endpoints().to_vec(), self.client.options().clone()).unwrap();
        &self.client
    }

    /// Like `start`, with a limit on each node's file descriptors.
    pub(crate) async fn with_files(count: usize, files: u32) -> Self {
        let mut cluster = Cluster::start(count, &[]).await;
        for node in &mut cluster.nodes {
            node.kill();
            node.max_files = Some(files);
            node.start();
        }
        cluster.ready().await;
        cluster
    }

    /// A plaintext client whose attempts do not time out on a busy machine.
    pub(crate) fn client_with_long_attempts(&self) -> Client {
        let options = Options { deadline: TEST_TIMEOUT, attempt: TEST_TIMEOUT, ..Options::default() };
        Client::lazy(self.client.endpoints().to_vec(), options).unwrap()
    }

    /// A client that makes one attempt at this node. Use [`retried`] if the call must succeed.
    pub(crate) fn at(&self, index: usize) -> Client {
        self.client.pinned(&self.nodes[index].address)
    }

    /// A plaintext client that makes one attempt at this node, which does not time out on a busy machine.
    pub(crate) fn long_attempt_at(&self, index: usize) -> Client {
        self.client_with_long_attempts().pinned(&self.nodes[index].address)
    }

    /// Waits until every running node is ready.
    pub(crate) async fn ready(&self) {
        for (index, node) in self.nodes.iter().enumerate().filter(|(_, node)| node.is_started()) {
            let serves = async || self.at(index).status().await.is_ok_and(|status| status.ready);
            until(&node.name, serves).await;
        }
    }

    /// Waits until n1 has migrated its log to the journal format, which happens with the first write at cluster level 1.
    pub(crate) async fn journaled(&self) {
        let has_moved = async || {
            self.client.start_run(OpId::random(), "none").await.unwrap_err();
            self.folder.path().join("n1/journal").exists()
        };
        until("the journal", has_moved).await;
    }

    /// The index of the leader.
    pub(crate) async fn leader(&self) -> usize {
        let start = Instant::now();
        loop {
            for index in (0..self.nodes.len()).filter(|&index| self.nodes[index].is_started()) {
                if let Ok(status) = self.at(index).status().await
                    && status.ready
                    && status.leader == self.nodes[index].name
                {
                    return index;
                }
            }
            assert!(start.elapsed() < TEST_TIMEOUT, "no leader");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    /// Waits until the leader has raised the level, set the default quota and compared the nodes. Until then, it adds
    /// log entries of its own.
    pub(crate) async fn settled(&self) {
        let quotas = async || self.client.get_quota(gossip_client::Consistency::Linearizable).await;
        until("the default quota", async || quotas().await.is_ok_and(|read| read.value.cluster_quota.is_some())).await;
        if self.nodes.len() > 1 {
            for index in 0..self.nodes.len() {
                self.until_state(index, "agrees").await;
            }
        }
    }

    /// Waits until a node reports this result of the automatic comparison.
    pub(crate) async fn until_state(&self, index: usize, state: &str) {
        let name = &self.nodes[index].name;
        let has_state = async || {
            let members = self.at(index).members().await.unwrap_or_default();
            members.iter().any(|member| member.node == *name && member.facts.get("state").is_some_and(|is| is == state))
        };
        until(&format!("{name} {state}"), has_state).await;
    }

    /// Creates the run, with shards that cover the whole key space.
    pub(crate) async fn prepare(&self, shards: usize) {
        let key = |n: usize| if n == 0 || n == shards { Vec::new() } else { format!("{n:05}").into_bytes() };
        let shards = (0..shards).map(|n| ShardSpec::new(format!("s{n}"), key(n), key(n + 1))).collect();
        self.client.create_run(OpId::random(), RUN, Vec::new()).await.unwrap();
        self.client.register_shards(OpId::random(), RUN, shards, true).await.unwrap();
    }
}

/// Waits until a condition holds. `what` describes it for the timeout message.
pub(crate) async fn until(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let start = Instant::now();
    while !holds().await {
        assert!(start.elapsed() < TEST_TIMEOUT, "{what}: not within {TEST_TIMEOUT:?}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Repeats a call while its error is transient. On a busy machine, any single attempt may time out.
pub(crate) async fn retried<T>(mut call: impl AsyncFnMut() -> Result<T, Error>) -> Result<T, Error> {
    let start = Instant::now();
    loop {
        match call().await {
            Err(error) if error.is_passing() && start.elapsed() < TEST_TIMEOUT => {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
            result => return result,
        }
    }
}

/// Fetches the metrics from this address.
pub(crate) fn scrape(address: &str) -> String {
    let mut connection = TcpStream::connect(address).unwrap();
    write!(connection, "GET /metrics HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n").unwrap();
    let mut page = String::new();
    connection.read_to_string(&mut page).unwrap();
    page
}
