//! A node keeps serving when its log output fails or blocks.

use std::fs::File;
use std::io::Read;
use std::process::{Child, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use gossip_client::{Client, OpId, Options};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tempfile::TempDir;

use crate::kit::{TEST_TIMEOUT, free_addresses, program, scrape, until};

/// A single node with a custom stderr.
struct Alone {
    child: Child,
    client: Client,
    metrics: String,
    _folder: TempDir,
}

impl Alone {
    async fn start(log: Stdio, flags: &[&str]) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let [address, metrics] = free_addresses(2).try_into().unwrap();
        let mut command = program();
        command.args(["--id", "n1", "--listen", &address, "--peers", &format!("n1={address}")]);
        command.args(["--data", folder.path().join("n1").to_str().unwrap(), "--metrics-listen", &metrics]).args(flags);
        let child = command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log).spawn().unwrap();
        let client = Client::lazy(vec![address], Options { deadline: TEST_TIMEOUT, ..Options::default() }).unwrap();
        let node = Alone { child, client, metrics, _folder: folder };
        node.client.init().await.unwrap();
        until("a node that serves", async || node.client.status().await.is_ok_and(|status| status.ready)).await;
        node
    }

    async fn write(&self, runs: usize) {
        for n in 0..runs {
            self.client.create_run(OpId::random(), &format!("r{n}"), Vec::new()).await.unwrap();
        }
    }

    fn lost_lines(&self) -> u64 {
        let page = scrape(&self.metrics);
        let line = page.lines().find_map(|line| line.strip_prefix("gossip_log_lines_lost_total "));
        line.unwrap_or_else(|| panic!("not counted: {page}")).parse().unwrap()
    }

    fn stop(&mut self) -> ExitStatus {
        let asked = Instant::now();
        kill(Pid::from_raw(i32::try_from(self.child.id()).unwrap()), Signal::SIGTERM).unwrap();
        loop {
            if let Some(status) = self.child.try_wait().unwrap() {
                return status;
            }
            assert!(asked.elapsed() < TEST_TIMEOUT, "it does not stop");
            std::thread::sleep(Duration::from_millis(10));
        }
    }
}

impl Drop for Alone {
    fn drop(&mut self) {
        // The process has probably exited already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[tokio::test]
async fn a_full_log_disk_only_loses_log_lines() {
    let full = File::options().write(true).open("/dev/full").unwrap();
    let mut node = Alone::start(full.into(), &[]).await;
    node.write(3).await;
    assert!(node.lost_lines() > 0);
    assert_eq!(node.stop().code(), Some(0));
}

#[tokio::test]
async fn a_closed_log_pipe_does_not_stop_the_node() {
    let mut node = Alone::start(Stdio::piped(), &["--log", "debug", "--log-format", "json"]).await;
    drop(node.child.stderr.take());
    node.write(30).await;
    until("a lost line", async || node.lost_lines() > 0).await;
    assert_eq!(node.stop().code(), Some(0));
}

#[tokio::test]
#[ignore = "slow"]
async fn a_blocked_log_pipe_does_not_block_the_node() {
    // A pipe buffers 64 KiB.
    let mut node = Alone::start(Stdio::piped(), &["--log", "trace"]).await;
    node.write(1_000).await;
    assert_eq!(node.stop().code(), Some(0));
    let mut log = String::new();
    node.child.stderr.take().unwrap().read_to_string(&mut log).unwrap();
    assert!(!log.contains("stopped"), "there was room in the pipe to the end: {} bytes", log.len());
}

#[tokio::test]
async fn the_last_lines_arrive() {
    let mut node = Alone::start(Stdio::piped(), &[]).await;
    assert_eq!((node.lost_lines(), node.stop().code()), (0, Some(0)));
    let mut log = String::new();
    node.child.stderr.take().unwrap().read_to_string(&mut log).unwrap();
    assert!(log.lines().last().unwrap_or_default().contains("stopped"), "{log}");
}
