//! A node names the variables that it does not use, and founds no cluster while an overridden folder holds data.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use gossip_client::{Client, Consistency, OpId, Options};
use tempfile::TempDir;
use tokio::process::Child;

use crate::kit::{RUN, TEST_TIMEOUT, free_addresses, program, until};

const UNIT: &str = include_str!("../../../../packaging/deb/gossip-worker.service");

/// A one-node cluster that runs the command of the packaged unit, with `default` in place of its data folder.
struct Service {
    folder: TempDir,
    address: String,
}

impl Service {
    fn new() -> Self {
        Service { folder: tempfile::tempdir().unwrap(), address: free_addresses(1).remove(0) }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn start(&self, variables: &[(&str, &str)]) -> Child {
        let flags = UNIT.lines().find_map(|line| line.strip_prefix("ExecStart=/usr/bin/gossip-worker")).unwrap();
        let peers = format!("n1={}", self.address);
        let mut command = tokio::process::Command::from(program());
        command.args(flags.replace("/var/lib/gossip", "default").split_whitespace());
        command.envs([("GOSSIP_ID", "n1"), ("GOSSIP_LISTEN", &self.address), ("GOSSIP_PEERS", &peers)]);
        command.envs(variables.iter().copied()).current_dir(&self.folder);
        command.stderr(File::create(self.path("log")).unwrap()).kill_on_drop(true).spawn().unwrap()
    }

    fn client(&self) -> Client {
        Client::lazy(vec![self.address.clone()], Options { deadline: TEST_TIMEOUT, ..Options::default() }).unwrap()
    }

    /// Founds the cluster, creates a run and stops the node.
    async fn create_data(&self, variables: &[(&str, &str)]) {
        let mut node = self.start(variables);
        self.client().init().await.unwrap();
        self.client().create_run(OpId::random(), RUN, Vec::new()).await.unwrap();
        node.kill().await.unwrap();
    }

    /// Returns the log of a start that fails.
    async fn refusal(&self, variables: &[(&str, &str)]) -> String {
        let status = tokio::time::timeout(TEST_TIMEOUT, self.start(variables).wait()).await.expect("the node runs");
        assert_eq!(status.unwrap().code(), Some(2), "{}", self.log());
        self.log()
    }

    fn log(&self) -> String {
        fs::read_to_string(self.path("log")).unwrap()
    }

    /// The warnings about variables, which precede the log's first line about the data folder.
    async fn warnings(&self) -> Vec<String> {
        self.client().init().await.unwrap();
        until("the start", async || self.log().contains("starting")).await;
        self.log().lines().filter(|line| line.contains("ignoring")).map(str::to_owned).collect()
    }
}

#[tokio::test]
async fn a_misspelled_variable_is_named_without_its_value_and_the_node_starts() {
    let service = Service::new();
    let _node = service.start(&[("GOSSIP_TOKENKEYS", "https://user:hunter2@a/"), ("GOSSIP_LOG_FORMAT", "json")]);
    let warnings = service.warnings().await;
    assert_eq!(warnings.len(), 1, "{warnings:?}");
    let warning: serde_json::Value = serde_json::from_str(&warnings[0]).unwrap();
    assert_eq!(
        warning["message"],
        "ignoring GOSSIP_TOKENKEYS, which is not a setting: did you mean GOSSIP_TOKEN_KEYS?"
    );
    assert!(!service.log().contains("hunter2"));
}

#[tokio::test]
async fn a_misspelled_variable_is_named_when_it_makes_the_start_fail() {
    let log = Service::new().refusal(&[("GOSSIP_ID", ""), ("GOSSIP_NODE_ID", "n1")]).await;
    assert!(log.contains("ignoring GOSSIP_NODE_ID") && log.contains("--id: is missing"), "{log}");
}

#[tokio::test]
async fn no_variable_of_the_clients_tools_and_deployments_is_named() {
    let sources = "crates/gossip-client/src crates/gossip-ctl/src crates/apps/gossip-jobs/src \
        crates/apps/python/gossip_rs crates/apps/gossip-scan/src \
        crates/testing/gossip-harness/src crates/testing/gossip-release/src crates/testing/gossip-testkit/src \
        crates/testing/gossip-maelstrom/src deploy docker docker-compose.yml jepsen/gossip-rs/bin \
        jepsen/gossip-rs/resources jepsen/gossip-rs/src packaging tools Makefile";
    let mut grep = Command::new("grep");
    grep.args(["-rIohwE", "GOSSIP_[A-Z0-9_]*[A-Z0-9]"]).args(sources.split_whitespace());
    let found = grep.current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")).output().unwrap();
    let names = String::from_utf8(found.stdout).unwrap();
    assert!(names.contains("GOSSIP_TOKEN_FILE"), "{}", String::from_utf8_lossy(&found.stderr));

    let flags = <gossip_worker::config::Cli as clap::CommandFactory>::command();
    let is_own = |name: &str| flags.get_arguments().any(|flag| flag.get_env().is_some_and(|own| own == name));
    let variables: Vec<_> = names.lines().filter(|name| !is_own(name)).map(|name| (name, "1")).collect();
    let service = Service::new();
    let _node = service.start(&variables);
    assert_eq!(service.warnings().await, Vec::<String>::new());
}

#[tokio::test]
async fn no_cluster_is_founded_while_the_overridden_folder_holds_data() {
    let service = Service::new();
    service.create_data(&[]).await;
    fs::rename(service.path("default"), service.path("moved")).unwrap();

    let three_founders = format!("n1={},n2={},n3={}", service.address, free_addresses(1)[0], free_addresses(1)[0]);
    let log = service.refusal(&[("GOSSIP_DATA", "moved"), ("GOSSIP_PEERS", &three_founders)]).await;
    assert!(log.contains("overrides GOSSIP_DATA=moved, which holds a node's data"), "{log}");

    std::os::unix::fs::symlink("loop", service.path("loop")).unwrap();
    for (overridden, finding) in [("moved", "holds a node's data"), ("loop", "but cannot be read")] {
        let mut node = service.start(&[("GOSSIP_DATA", overridden)]);
        let refused = service.client().init().await.unwrap_err();
        assert!(refused.message.contains(finding), "{refused}");
        node.kill().await.unwrap();
    }
    assert!(!service.path("default/identity").exists());
    fs::remove_dir_all(service.path("default")).unwrap();

    std::os::unix::fs::symlink("moved", service.path("default")).unwrap();
    let _node = service.start(&[("GOSSIP_DATA", "moved")]);
    service.client().get_run(RUN, Consistency::Linearizable).await.unwrap();
    assert_eq!(service.warnings().await, Vec::<String>::new());
}

#[tokio::test]
async fn an_installation_with_an_overridden_folder_keeps_its_data() {
    let other = Service::new();
    let _other_node = other.start(&[]);
    other.client().init().await.unwrap();
    other.client().create_run(OpId::random(), "other", Vec::new()).await.unwrap();

    let service = Service::new();
    fs::create_dir(service.path("unrelated")).unwrap();
    fs::write(service.path("unrelated/notes"), "").unwrap();
    service.create_data(&[("GOSSIP_DATA", "unrelated")]).await;

    for overridden in ["missing", other.path("default").to_str().unwrap()] {
        let mut node = service.start(&[("GOSSIP_DATA", overridden)]);
        service.client().get_run(RUN, Consistency::Linearizable).await.unwrap();
        assert!(service.warnings().await[0].contains("ignoring GOSSIP_DATA, because --data overrides it"));
        node.kill().await.unwrap();
    }
}
