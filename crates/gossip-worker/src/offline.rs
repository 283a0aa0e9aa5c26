//! Commands for the data folder of a stopped node: `export` writes a backup from it, and `restore` creates it from a backup.

use std::io::Write;
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

use gossip_common::atomic_file::AtomicFile;
use gossip_core::consensus::Group;
use gossip_core::coordination::State;
use gossip_core::coordination::limits::Quotas;
use gossip_core::mutants::Planted;
use gossip_core::record::Loss;
use gossip_storage::{Disk, Identity, Salvaged, check_room, clear, look, salvage};

use crate::backup::{Backup, Draft};
use crate::config::{Restore, check_node_name, founders};
use crate::exit::Exit;
use crate::founding::Founding;

/// A clock that shows less than this was never set: 2025-01-01, in microseconds since 1970.
const EARLIEST_TIME: u64 = 1_735_689_600_000_000;

/// The index increment per step of `--times`. A cluster would need an hour at a million entries per second to use it up.
const STEP: u64 = 1 << 32;

/// Writes a backup from a stopped node's folder. If the folder is damaged, saves the newest consistent state and reports what is
/// lost.
///
/// # Errors
/// The folder is in use or has no intact snapshot, or the backup cannot be written.
pub fn export(data: &Path, file: &Path) -> Result<(), Exit> {
    let Salvaged { identity, recovered, damage, loss } = salvage(data)?;
    let empty = State::new(Quotas::default(), Planted::NONE);
    let group = Group::read_through(recovered, empty).map_err(|e| Exit::Fatal(format!("{}: {e}", data.display())))?;
    let cluster = identity.as_ref().map_or("unknown", |identity| &identity.cluster);
    let backup = Draft::take(cluster, &group).map_err(Exit::Fatal)?.encode();
    if !damage.is_empty() || !loss.is_none() {
        for line in damage.into_iter().chain([describe(loss)]) {
            let _ = writeln!(std::io::stderr(), "gossip-worker: warning: {line}");
        }
    }
    if file == Path::new("-") {
        let mut out = std::io::stdout().lock();
        let written = backup.seal().pieces().try_for_each(|piece| out.write_all(piece)).and_then(|()| out.flush());
        return written.map_err(|e| Exit::Config(format!("cannot write the backup to stdout: {e}")));
    }
    let summary = backup.head.to_string();
    let write = || {
        let mut out = AtomicFile::create(file)?;
        backup.seal().pieces().try_for_each(|piece| out.write_all(piece))?;
        out.keep()
    };
    write().map_err(|e| Exit::Config(format!("cannot write {}: {e}", file.display())))?;
    print(&format!("{}: {summary}", file.display()));
    Ok(())
}

fn describe(loss: Loss) -> String {
    let Loss { last_saved, last_known, end_unknown } = loss;
    if loss.is_none() {
        return format!("no entry is lost. The backup is complete up to the last entry, {last_saved}");
    }
    let first_lost = last_saved + 1;
    let lost = match (last_known - last_saved, end_unknown) {
        (0, _) => format!("any entries from {first_lost} on are lost"),
        (_, true) => format!("entries {first_lost} to {last_known} are lost, and any later ones"),
        (_, false) => format!("entries {first_lost} to {last_known} are lost"),
    };
    format!("{lost}. The backup may lack acknowledged work after entry {last_saved}")
}

/// Creates a founder's folder from a backup. It can be repeated until the node has taken part in the new cluster.
///
/// # Errors
/// The arguments, the backup or the folder are not usable.
pub fn restore(args: Restore) -> Result<(), Exit> {
    let Restore { file, data, id, peers, times } = args;
    check_node_name("--id", &id).map_err(|e| Exit::Config(e.to_string()))?;
    let (members, own) = founders(&id, &peers).map_err(|e| Exit::Config(e.to_string()))?;
    let not_empty = |node: &str| {
        Exit::Config(format!("data folder {} belongs to node {node}: a restore needs an empty one", data.display()))
    };
    let earlier = look(&data)?;
    if let Some(found) =
        earlier.as_ref().filter(|found| !found.restored || found.node != id || !found.peer_folders.is_empty())
    {
        return Err(not_empty(&found.node));
    }
    let backup = Backup::read(&file).map_err(Exit::Config)?;
    let summary = backup.head.to_string();
    let is_first = members.nodes.iter().all(|member| member.id >= own.id);
    let index = is_first.then(|| first_index(backup.head.index, times, SystemTime::now())).transpose()?;
    let founding = Founding::after(&members, backup, index);
    let founding = founding.map_err(|e| Exit::Config(format!("{}: {e}", file.display())))?;
    check_room(&data, founding.record.data.len() as u64)?;
    let alone = members.nodes.len() == 1;
    let identity = Identity::restored(founding.cluster, id.clone(), own.id, founding.description, alone);
    let identity = match earlier {
        // Other founders may already know this folder, so it keeps its identity.
        Some(found) if found.stored && found.cluster == identity.cluster => found,
        Some(found) if found.stored => return Err(not_empty(&id)),
        Some(_) => clear(&data).map(|()| identity)?,
        None => identity,
    };
    let mut opened = Disk::open(&data, identity, Planted::NONE)?;
    if opened.recovered.hard_state.term > 0 {
        return Err(not_empty(&id));
    }
    opened.disk.found(&founding.record)?;
    print(&format!("{}: {id} begins with {summary}", data.display()));
    Ok(())
}

/// The log index and the lowest fence of a restored cluster: the time in microseconds. No cluster appends a million entries per second,
/// and a fence grows by at most one per entry. So this is above every fence of every earlier restore, whichever backup it used.
fn first_index(backup_index: u64, times: Option<u64>, now: SystemTime) -> Result<u64, Exit> {
    let micros = now.duration_since(UNIX_EPOCH).map_or(0, |since| since.as_micros());
    let micros = u64::try_from(micros).ok().filter(|micros| *micros > backup_index.max(EARLIEST_TIME));
    micros.or(times.map(|times| backup_index.saturating_add(times * STEP))).ok_or_else(|| {
        Exit::Config(
            "the new fences come from the system clock, which is not set or is behind the backup: correct it, or use --times".into(),
        )
    })
}

/// The work is done, even if stdout is closed.
fn print(line: &str) {
    let _ = writeln!(std::io::stdout(), "{line}");
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn the_first_index_follows_the_clock_and_needs_times_only_if_that_is_wrong() {
        let index = |backup, times, micros| first_index(backup, times, UNIX_EPOCH + Duration::from_micros(micros)).ok();
        let now = EARLIEST_TIME + 1_000;
        for (backup, times) in [(7, None), (7, Some(3)), (now - 1, None), (now - 1, Some(3))] {
            assert_eq!(index(backup, times, now), Some(now));
        }
        for (backup, wrong) in [(7, 1_000), (now, now - 1)] {
            assert_eq!(index(backup, None, wrong), None);
            assert_eq!(index(backup, Some(3), wrong), Some(backup + 3 * STEP));
        }
    }
}
