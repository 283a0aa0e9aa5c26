//! Simulated hosts for `gossipctl` workers. Each has its own clocks, and its own links to the nodes, which are cut
//! while the other hosts keep working.
//!
//! A client follows redirects, so it would bypass a proxy among its endpoints. The workers therefore run with
//! `preload.c`, which sends all their connections through their host's links.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use gossip_programs::link::{Link, LinkState, Rule};
use gossip_testkit::rng::Stream;
use tokio::time::sleep;

const LIBRARY: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/hosts.so"));
const HOSTS: usize = 4;
/// Within the drift margin, also against a skewed node. A slower clock would use up the time that a supervisor needs
/// on a busy machine to kill its command.
const DRIFTS_PPM: [i64; 3] = [-10_000, 0, 40_000];
/// A wall clock is never behind the real one, because the run's certificates would not be valid yet.
const JUMPS_S: [u64; 3] = [0, 20, 3_600];
/// The ranges of a partition's length. The second outlasts the workers' leases.
const PARTITION_MS: [[u64; 2]; 2] = [[200, 2_000], [4_500, 6_000]];
const CALM_MS: [u64; 2] = [2_000, 4_000];

/// The hosts of one run.
#[derive(Debug)]
pub struct Hosts {
    hosts: Vec<Host>,
    library: PathBuf,
    seed: u64,
}

#[derive(Debug)]
struct Host {
    /// Each node's address, and the link to it.
    links: Vec<(SocketAddr, Link)>,
    drift_ppm: i64,
    jump_s: u64,
}

impl Host {
    fn set(&self, rule: Rule) {
        self.links.iter().for_each(|(_, link)| link.set(rule));
    }

    fn effects(&self) -> u64 {
        self.links.iter().map(|(_, link)| link.counters().effects()).sum()
    }
}

impl Hosts {
    /// Opens the links to these nodes, and writes the library into `folder`.
    ///
    /// # Errors
    /// A port cannot be bound, or the library cannot be written.
    pub async fn open(nodes: &[SocketAddr], folder: &Path, seed: u64) -> Result<Self> {
        let library = folder.join("hosts.so");
        std::fs::write(&library, LIBRARY).with_context(|| format!("writing {}", library.display()))?;
        let mut rng = Stream::new(seed, "host-clocks");
        let mut hosts = Vec::new();
        for _ in 0..HOSTS {
            let mut links = Vec::new();
            for &node in nodes {
                links.push((node, Link::open(node).await.context("opening a fault proxy")?));
            }
            hosts.push(Host { links, drift_ppm: *rng.pick(&DRIFTS_PPM), jump_s: *rng.pick(&JUMPS_S) });
        }
        Ok(Hosts { hosts, library, seed })
    }

    /// For each host, the environment of a process that runs on it.
    pub fn environments(&self) -> Vec<Vec<(&'static str, PathBuf)>> {
        let redirection = |(node, link): &(SocketAddr, Link)| format!("{}={} ", node.port(), link.address().port());
        let environment = |host: &Host| {
            vec![
                ("LD_PRELOAD", self.library.clone()),
                ("HOST_PORTS", host.links.iter().map(redirection).collect::<String>().into()),
                ("HOST_DRIFT_PPM", host.drift_ppm.to_string().into()),
                ("HOST_JUMP_S", host.jump_s.to_string().into()),
            ]
        };
        self.hosts.iter().map(environment).collect()
    }

    /// Cuts off one host at a time. Calls `on_effect` after each partition that has dropped traffic.
    pub async fn partition_forever(&self, on_effect: impl Fn()) -> ! {
        let mut rng = Stream::new(self.seed, "host-partitions");
        loop {
            sleep(duration(&mut rng, CALM_MS)).await;
            let host = rng.pick(&self.hosts);
            let before = host.effects();
            let forward = *rng.pick(&[LinkState::Drop, LinkState::Drop, LinkState::Pass]);
            host.set(Rule { forward, backward: LinkState::Drop });
            let range = *rng.pick(&PARTITION_MS);
            sleep(duration(&mut rng, range)).await;
            self.repair();
            if host.effects() > before {
                on_effect();
            }
        }
    }

    /// Ends the current partition.
    pub fn repair(&self) {
        self.hosts.iter().for_each(|host| host.set(Rule::default()));
    }
}

fn duration(rng: &mut Stream, [shortest, longest]: [u64; 2]) -> Duration {
    Duration::from_millis(rng.between(shortest, longest))
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::Ordering;
    use std::time::UNIX_EPOCH;

    use tokio::net::TcpListener;
    use tokio::process::Command;

    use super::*;

    async fn run_on_first(hosts: &Hosts, script: &str) -> String {
        let output = Command::new("bash").args(["-c", script]).envs(hosts.environments().remove(0)).output().await;
        String::from_utf8(output.expect("bash runs").stdout).expect("text")
    }

    #[tokio::test]
    async fn a_process_reaches_a_node_through_the_link_of_its_host() {
        let node = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = node.local_addr().unwrap();
        let folder = tempfile::tempdir().unwrap();
        let hosts = Hosts::open(&[address], folder.path(), 1).await.unwrap();
        let script = format!("echo >/dev/tcp/127.0.0.1/{} && echo sent", address.port());
        assert_eq!(run_on_first(&hosts, &script).await, "sent\n");
        node.accept().await.unwrap();
        let connections = |host: &Host| host.links[0].1.counters().connections.load(Ordering::Relaxed);
        assert_eq!(hosts.hosts.iter().map(connections).collect::<Vec<_>>(), [1, 0, 0, 0]);
    }

    #[tokio::test]
    async fn the_wall_clock_of_a_host_jumps() {
        let folder = tempfile::tempdir().unwrap();
        let mut hosts = Hosts::open(&[], folder.path(), 1).await.unwrap();
        hosts.hosts[0].jump_s = 3_600;
        let later = UNIX_EPOCH.elapsed().unwrap().as_secs() + 3_600;
        let script = format!("for _ in $(seq 100); do [ $(date +%s) -lt {later} ] || exec echo ahead; sleep 0.2; done");
        assert_eq!(run_on_first(&hosts, &script).await, "ahead\n");
    }
}
