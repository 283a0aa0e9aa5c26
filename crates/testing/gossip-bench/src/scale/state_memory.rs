//! The memory that a cluster's state needs by itself: without log, snapshots, database and connections.

use std::io::{Read, Seek, Write};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use gossip_client::{Client, Consistency};
use gossip_core::consensus::{Group, Recovered, SnapshotRecord};
use gossip_core::coordination::State;
use gossip_core::coordination::limits::Quotas;
use gossip_core::mutants::Planted;

use crate::processes::resident_mib;

pub(super) async fn back_up(client: &Client, mut to: impl Write) -> Result<()> {
    let mut backup = client.backup(Consistency::Linearizable).await?;
    while let Some(piece) = backup.next().await? {
        to.write_all(&piece)?;
    }
    Ok(())
}

/// Returns the memory in MiB. A new process loads a backup, because this process would reuse memory that it has freed.
pub(super) async fn measure(client: &Client) -> Result<u64> {
    let mut file = tempfile::tempfile()?;
    back_up(client, &file).await?;
    file.rewind()?;
    let loaded = Command::new(std::env::current_exe()?).arg("--load-backup").stdin(file).output()?;
    ensure!(loaded.status.success(), "failed to load a backup: {}", String::from_utf8_lossy(&loaded.stderr));
    Ok(String::from_utf8(loaded.stdout)?.trim().parse()?)
}

/// Loads the backup on stdin, and prints by how many MiB this process grew.
pub(crate) fn load_backup() -> Result<()> {
    let mut stdin = std::io::stdin();
    let head: serde_json::Value = serde_json::from_str(&std::io::stdin().lines().nth(1).context("no backup")??)?;
    let mut data = vec![0; head["bytes"].as_u64().context("the backup's header has no size")?.try_into()?];
    stdin.read_exact(&mut data)?;
    let snapshot = Some(SnapshotRecord { index: 1, term: 1, data: data.into(), ..SnapshotRecord::default() });
    let before = resident_mib(std::process::id())?;
    let empty = State::new(Quotas::default(), Planted::NONE);
    let _loaded = Group::read_through(Recovered { snapshot, ..Recovered::default() }, empty)?;
    println!("{}", resident_mib(std::process::id())?.saturating_sub(before));
    Ok(())
}
