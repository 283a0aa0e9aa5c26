//! The lease cycle on one PostgreSQL server without replicas: a row for each shard, updated where the fence matches.

use std::os::unix::fs::{MetadataExt, chown};
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use nix::sys::signal::Signal;
use tempfile::TempDir;
use tokio_postgres::{Client, NoTls, Statement};

use crate::load::{Cycle, Step};
use crate::processes::Server;
use crate::services::Service;

/// The id of the user `nobody`, because PostgreSQL refuses to run as root.
const NOBODY: u32 = 65_534;

const ACQUIRE: &str = "UPDATE shards SET fence = fence + 1, deadline = now() + '60 s' \
                       WHERE id = $1 AND (deadline IS NULL OR deadline <= now()) RETURNING fence";
const CHECKPOINT: &str = "UPDATE shards SET cursor = $3 WHERE id = $1 AND fence = $2 AND deadline > now()";
const RELEASE: &str = "UPDATE shards SET deadline = NULL WHERE id = $1 AND fence = $2";

pub(crate) struct Postgres {
    server: [Server; 1],
    _folder: TempDir,
}

/// Where Debian's packages put the newest server.
fn programs() -> Option<PathBuf> {
    let versions = std::fs::read_dir("/usr/lib/postgresql").ok()?.flatten();
    versions.map(|version| version.path().join("bin")).filter(|bin| bin.join("initdb").exists()).max()
}

async fn client(endpoint: &str) -> Result<Client> {
    let (client, connection) = tokio_postgres::connect(&format!("postgres://bench@{endpoint}/postgres"), NoTls).await?;
    tokio::spawn(connection);
    Ok(client)
}

impl Service for Postgres {
    const NAME: &str = "PostgreSQL, one copy";
    /// Workers cannot share a connection, because it runs one transaction at a time.
    const SHARES: bool = false;
    type Connection = Arc<Session>;
    type Worker = Worker;

    fn is_installed() -> bool {
        programs().is_some()
    }

    async fn start(workers: usize) -> Result<Self> {
        let folder = tempfile::tempdir()?;
        let programs = programs().context("PostgreSQL is not installed")?;
        let is_root = folder.path().metadata()?.uid() == 0;
        if is_root {
            chown(folder.path(), Some(NOBODY), Some(NOBODY))?;
        }

        let program = |name: &str| {
            let mut command = Command::new(programs.join(name));
            command.current_dir(folder.path()).args(["-D", "data"]);
            if is_root {
                command.uid(NOBODY).gid(NOBODY);
            }
            command
        };

        let made = program("initdb").args(["--auth=trust", "--username=bench"]).output()?;
        ensure!(made.status.success(), "initdb: {}", String::from_utf8_lossy(&made.stderr));

        let endpoint = gossip_programs::free_address();
        let (host, port) = endpoint.split_once(':').context("the address has no port")?;
        let mut command = program("postgres");
        command.args(["-h", host, "-p", port, "-k", "", "-N", &(2 * workers + 10).to_string()]);
        let server = [Server::start(command, endpoint, &folder.path().join("log"))?];
        let service = Postgres { server, _folder: folder };

        let table = format!(
            "CREATE TABLE shards (id bigint PRIMARY KEY, fence bigint DEFAULT 0, deadline timestamptz, cursor text) \
             WITH (fillfactor = 10); INSERT INTO shards SELECT generate_series(0, {workers})"
        );
        client(&service.leader().await?).await?.batch_execute(&table).await?;
        Ok(service)
    }

    fn servers(&self) -> &[Server] {
        &self.server
    }

    /// The CPU time is unknown, because short-lived child processes do the work.
    fn cpu_seconds(&self) -> Option<f64> {
        None
    }

    async fn leads(&self, endpoint: &str) -> Result<bool> {
        client(endpoint).await.map(|_| true)
    }

    async fn connect(&self, endpoint: &str) -> Result<Arc<Session>> {
        let client = client(endpoint).await?;
        let (acquire, checkpoint, release) =
            tokio::try_join!(client.prepare(ACQUIRE), client.prepare(CHECKPOINT), client.prepare(RELEASE))?;
        Ok(Arc::new(Session { client, acquire, checkpoint, release }))
    }

    fn worker(session: Arc<Session>, number: usize, _: u64) -> Worker {
        Worker { session, shard: number as i64, fence: 0 }
    }
}

impl Drop for Postgres {
    fn drop(&mut self) {
        // SIGKILL would leave PostgreSQL's shared memory behind.
        self.server[0].stop(Signal::SIGQUIT);
    }
}

/// A connection with its prepared statements.
pub(crate) struct Session {
    client: Client,
    acquire: Statement,
    checkpoint: Statement,
    release: Statement,
}

pub(crate) struct Worker {
    session: Arc<Session>,
    shard: i64,
    fence: i64,
}

impl Cycle for Worker {
    async fn step(&mut self, step: Step) -> Result<()> {
        let Session { client, acquire, checkpoint, release } = &*self.session;
        let rows = match step {
            Step::Acquire => {
                self.fence = client.query_one(acquire, &[&self.shard]).await?.try_get(0)?;
                return Ok(());
            }
            Step::Checkpoint(n) => client.execute(checkpoint, &[&self.shard, &self.fence, &format!("{n:08}")]).await?,
            Step::Release => client.execute(release, &[&self.shard, &self.fence]).await?,
        };
        ensure!(rows == 1, "PostgreSQL rejected a fenced write");
        Ok(())
    }
}
