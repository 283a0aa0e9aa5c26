//! The lease cycle on ZooKeeper: create an ephemeral sequential node, eight writes that check for it, delete it.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use rustix::process::{PidfdFlags, PidfdGetfdFlags, getpid, pidfd_getfd, pidfd_open};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use zookeeper_client::{Acls, Client, CreateMode};

use crate::load::{Cycle, Step};
use crate::processes::{Server, on_path};
use crate::services::{NODES, Service};

/// Downloads the server and its libraries into `folder`, and returns their class path. Maven caches them.
fn download(folder: &Path) -> Result<PathBuf> {
    fs::write(folder.join("pom.xml"), include_str!("../zookeeper.xml"))?;
    let arguments = ["--quiet", "--batch-mode", "dependency:copy-dependencies", "-DoutputDirectory=lib"];
    let output = Command::new("mvn").args(arguments).current_dir(folder).output()?;
    ensure!(output.status.success(), "Maven cannot download ZooKeeper: {}", String::from_utf8_lossy(&output.stdout));
    Ok(folder.join("lib/*"))
}

/// Turns off Nagle's algorithm on this process's connections to `endpoint`, as ZooKeeper's own client does.
/// This client has no option for it, and a shared connection would be unfairly slow.
fn set_nodelay(endpoint: &str) -> Result<()> {
    let process = pidfd_open(getpid(), PidfdFlags::empty())?;
    let mut is_found = false;
    for entry in fs::read_dir("/proc/self/fd")? {
        let number = entry?.file_name().to_string_lossy().parse()?;
        // The descriptor may have been closed meanwhile.
        let Ok(copy) = pidfd_getfd(&process, number, PidfdGetfdFlags::empty()) else { continue };
        let socket = std::net::TcpStream::from(copy);
        if socket.peer_addr().is_ok_and(|peer| peer.to_string() == endpoint) {
            socket.set_nodelay(true)?;
            is_found = true;
        }
    }
    is_found.then_some(()).context("cannot find the socket of the connection to ZooKeeper")
}

pub(crate) struct ZooKeeper {
    servers: Vec<Server>,
    _folder: TempDir,
}

impl Service for ZooKeeper {
    const NAME: &str = "ZooKeeper 3.9";
    /// The JVM needs time for just-in-time compilation.
    const WARM_UP: Duration = Duration::from_secs(40);
    type Connection = Client;
    type Worker = Worker;

    fn is_installed() -> bool {
        on_path("mvn").is_some() && on_path("java").is_some()
    }

    async fn start(workers: usize) -> Result<Self> {
        let folder = tempfile::tempdir()?;
        let class_path = download(folder.path())?;
        let addresses = gossip_programs::free_addresses(3 * NODES);
        let mut config =
            "tickTime=2000\ninitLimit=10\nsyncLimit=5\nmaxClientCnxns=0\nadmin.enableServer=false\n".to_owned();
        for (n, own) in (1..).zip(addresses.chunks(3)) {
            let election = own[2].rsplit(':').next().unwrap_or_default();
            config += &format!("server.{n}={}:{election};{}\n", own[1], own[0]);
        }
        let mut servers = Vec::new();
        for (n, own) in (1..).zip(addresses.chunks(3)) {
            let data = folder.path().join(format!("n{n}"));
            fs::create_dir(&data)?;
            fs::write(data.join("myid"), format!("{n}"))?;
            fs::write(data.join("zoo.cfg"), format!("{config}dataDir={}\n", data.display()))?;
            let mut command = Command::new("java");
            command.args(["-Xmx1g", "-cp"]).arg(&class_path).arg("org.apache.zookeeper.server.quorum.QuorumPeerMain");
            command.arg(data.join("zoo.cfg"));
            servers.push(Server::start(command, own[0].clone(), &data.join("log"))?);
        }
        let service = ZooKeeper { servers, _folder: folder };
        let client = service.connect(&service.leader().await?).await?;
        for number in 0..workers {
            client.create(&format!("/s{number}"), &[], &CreateMode::Persistent.with_acls(Acls::anyone_all())).await?;
        }
        Ok(service)
    }

    fn servers(&self) -> &[Server] {
        &self.servers
    }

    async fn leads(&self, endpoint: &str) -> Result<bool> {
        let mut stream = TcpStream::connect(endpoint).await?;
        let mut status = String::new();
        stream.write_all(b"srvr").await?;
        stream.read_to_string(&mut status).await?;
        Ok(status.contains("Mode: leader"))
    }

    async fn connect(&self, endpoint: &str) -> Result<Client> {
        let client = Client::connect(endpoint).await?;
        set_nodelay(endpoint)?;
        Ok(client)
    }

    fn worker(client: Client, number: usize, _: u64) -> Worker {
        Worker { client, shard: format!("/s{number}"), lock: String::new() }
    }
}

pub(crate) struct Worker {
    client: Client,
    shard: String,
    /// The sequence number in this path is the fence.
    lock: String,
}

impl Cycle for Worker {
    async fn step(&mut self, step: Step) -> Result<()> {
        match step {
            Step::Acquire => {
                let prefix = format!("{}/lock-", self.shard);
                let mode = CreateMode::EphemeralSequential.with_acls(Acls::anyone_all());
                let (_, sequence) = self.client.create(&prefix, &[], &mode).await?;
                self.lock = format!("{prefix}{sequence}");
            }
            Step::Checkpoint(n) => {
                let mut both = self.client.new_multi_writer();
                both.add_check_version(&self.lock, 0)?;
                both.add_set_data(&self.shard, format!("{n:08}").as_bytes(), None)?;
                both.commit().await?;
            }
            Step::Release => self.client.delete(&self.lock, None).await?,
        }
        Ok(())
    }
}
