//! The lease cycle on ZooKeeper: create an ephemeral sequential node, eight writes that check for it, delete it.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::Result;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use zookeeper_client::{Acls, Client, CreateMode};

use crate::load::{Cycle, Step};
use crate::processes::{Server, free_addresses, on_path};
use crate::services::{NODES, Service};

/// Where Debian's package installs ZooKeeper. The jar lists the libraries that it needs.
const JAR: &str = "/usr/share/java/zookeeper.jar";

pub(crate) struct ZooKeeper {
    servers: Vec<Server>,
    _folder: TempDir,
}

impl Service for ZooKeeper {
    const NAME: &str = "ZooKeeper";
    /// The JVM needs time for just-in-time compilation.
    const WARM_UP: Duration = Duration::from_secs(40);
    /// This client leaves Nagle's algorithm on, which would make a shared connection unfairly slow.
    const SHARES: bool = false;
    type Connection = Client;
    type Worker = Worker;

    fn is_installed() -> bool {
        Path::new(JAR).exists() && on_path("java").is_some()
    }

    async fn start(workers: usize) -> Result<Self> {
        let folder = tempfile::tempdir()?;
        let addresses = free_addresses(3 * NODES)?;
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
            command.args(["-Xmx1g", "-cp", JAR, "org.apache.zookeeper.server.quorum.QuorumPeerMain"]);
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
        Ok(Client::connect(endpoint).await?)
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
