//! `gossip-worker restore`: creates a founder's data folder from a backup.

use std::io::Write;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use gossip_common::data_folder::check_not_node_file;
use gossip_core::consensus::{Member, Members};
use gossip_core::mutants::Planted;
use gossip_storage::{Checked, DataDir, Disk, Identity, check_room, clear, look};

use crate::backup::{Backup, UNKNOWN_CLUSTER, newest, source, summary};
use crate::cluster::founding::Founding;
use crate::config::{Restore, check_node_name, founders};
use crate::system::exit::Exit;

/// An earlier time means that the system clock was never set: 2025-01-01, in microseconds since 1970.
const EARLIEST_TIME: u64 = 1_735_689_600_000_000;

/// The index increment per step of `--times`.
/// A cluster would need an hour at a million entries per second to use it up.
const STEP: u64 = 1 << 32;

/// Creates a founding member's data folder from a backup. It can be repeated until the node has taken part in the new
/// cluster.
///
/// # Errors
/// The arguments, the backup or the folder are not usable.
pub fn restore(args: Restore) -> Result<(), Exit> {
    let Restore { files, data, id, peers, times } = args;
    check_node_name("--id", &id).map_err(|e| Exit::Config(e.to_string()))?;
    check_not_node_file(&data).map_err(|problem| Exit::Config(format!("--data: {problem}")))?;
    let target = Target::new(DataDir::from(&data), &id, &peers)?;

    let file = choose(&files).map_err(Exit::Config)?;
    let backup = Backup::read(file).map_err(Exit::Config)?;
    let summary = summary(&backup.head);

    // Before the first write, because an interrupted restore leaves files too.
    if let Some(warning) = ownership_warning(&data) {
        let _ = writeln!(std::io::stderr(), "gossip-worker: warning: {warning}");
    }
    target.write(backup, file, times)?;

    if files.len() > 1 {
        print(&format!("{} is the newest backup", file.display()));
    }
    print(&format!("{}: {id} was restored with {summary}", data.display()));
    Ok(())
}

/// A founder's folder, which is empty or has an earlier attempt of this restore.
#[derive(Debug)]
pub struct Target {
    dir: DataDir,
    members: Members,
    own: Member,
    earlier: Option<Identity>,
}

impl Target {
    /// Checks the folder of the founder `id`, and changes nothing.
    ///
    /// # Errors
    /// The arguments or the folder are not usable.
    pub fn new(dir: DataDir, id: &str, peers: &str) -> Result<Self, Exit> {
        let (members, own) = founders(id, peers).map_err(|e| Exit::Config(e.to_string()))?;
        let earlier = look(dir.clone())?;
        let is_in_use = |found: &&Identity| !found.restored || found.node != id || !found.peer_folders.is_empty();
        if let Some(found) = earlier.as_ref().filter(is_in_use) {
            return Err(not_empty(&dir, &found.node));
        }
        Ok(Target { dir, members, own, earlier })
    }

    /// Writes the founder's identity and first state. Errors name `file` as the backup's source.
    ///
    /// # Errors
    /// The backup or the folder is not usable.
    pub fn write(self, backup: Backup, file: &Path, times: Option<u64>) -> Result<(), Exit> {
        let Target { dir, members, own, earlier } = self;
        let is_first = members.nodes.iter().all(|member| member.id >= own.id);
        // A restored cluster begins without a fence offset, so its own fences must exceed the original's sums.
        let highest_fence = backup.head.index.saturating_add(backup.head.fence_offset);
        let index = is_first.then(|| first_index(highest_fence, times, SystemTime::now())).transpose()?;
        let origin = source(&backup.head).map(|cluster| cluster.first_cluster().name());
        let founding = Founding::after(&members, backup, index);
        let founding = founding.map_err(|e| Exit::Config(format!("{}: {e}", file.display())))?;
        check_room(dir.clone(), founding.record.data.len() as u64)?;

        let alone = members.nodes.len() == 1;
        let identity = Identity::restored(founding.cluster, own.name.clone(), own.id, founding.description, alone);
        let identity = Identity { origin, ..identity };
        let identity = match earlier {
            // Other founding members may already have recorded this folder, so it keeps its identity.
            Some(found) if found.stored && found.cluster == identity.cluster => found,
            Some(found) if found.stored => return Err(not_empty(&dir, &own.name)),
            Some(_) => clear(dir.clone()).map(|()| identity)?,
            None => identity,
        };

        let checked = Checked::read(dir.clone(), identity, Planted::NONE)?;
        if checked.recovered.hard_state.term > 0 {
            return Err(not_empty(&dir, &own.name));
        }
        Ok(Disk::resume(checked)?.disk.found(&founding.record)?)
    }
}

fn not_empty(dir: &DataDir, node: &str) -> Exit {
    Exit::Config(format!(
        "data folder {dir} belongs to node {node}: a restore needs an empty one, so move this one aside"
    ))
}

/// Says what to do if root writes into another user's folder. That user's node could not open the new files.
#[expect(clippy::disallowed_methods, reason = "a simulated folder has no owner")]
pub(crate) fn ownership_warning(data: &Path) -> Option<String> {
    const ROOT: u32 = 0;
    let is_root = rustix::process::geteuid().is_root();
    let data = std::path::absolute(data).ok()?;
    let folder = data.ancestors().find_map(|folder| std::fs::metadata(folder).ok())?;
    let (user, group) = (folder.uid(), folder.gid());
    let quoted = data.display().to_string().replace('\'', r"'\''");
    (is_root && user != ROOT).then(|| {
        format!(
            "new files belong to root, but the folder belongs to user {user}. Before that user starts the node, run: \
             chown -R {user}:{group} '{quoted}'"
        )
    })
}

/// The newest of the backups. They are read one at a time, to save memory.
fn choose(files: &[PathBuf]) -> Result<&Path, String> {
    if let [only] = files {
        return Ok(only);
    }
    if files.iter().any(|file| file == Path::new("-")) {
        return Err("stdin cannot be compared with other backups: save it to a file first".into());
    }
    let heads: Vec<_> = files.iter().map(|file| Ok(Backup::read(file)?.head)).collect::<Result<_, String>>()?;
    for (file, _) in files.iter().zip(&heads).filter(|(_, head)| head.cluster == UNKNOWN_CLUSTER) {
        let warning = format!("{} has no cluster id; check that it is from the same cluster", file.display());
        let _ = writeln!(std::io::stderr(), "gossip-worker: warning: {warning}");
    }
    Ok(&files[newest(&heads)?])
}

/// The first log index and the lowest fence of a restored cluster: the current time in microseconds. No cluster appends
/// a million entries per second, and a fence grows by at most one per entry. So this exceeds every fence from any
/// earlier restore, whichever backup it used.
fn first_index(backup_index: u64, times: Option<u64>, now: SystemTime) -> Result<u64, Exit> {
    let micros = now.duration_since(UNIX_EPOCH).map_or(0, |since| since.as_micros());
    let micros = u64::try_from(micros).ok().filter(|micros| *micros > backup_index.max(EARLIEST_TIME));
    micros.or(times.map(|times| backup_index.saturating_add(times * STEP))).ok_or_else(|| {
        Exit::Config(
            "the new fences are derived from the system clock, which is not set or is behind the backup's fences: \
             correct it. If you cannot, or if the clock of a former leader was ahead, use --times"
                .into(),
        )
    })
}

/// Prints a line. Errors are ignored, because the command has succeeded even if stdout is closed.
fn print(line: &str) {
    let _ = writeln!(std::io::stdout(), "{line}");
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn only_root_is_warned_and_only_about_the_folder_of_another_user() {
        let folder = tempfile::tempdir().unwrap();
        assert_eq!(ownership_warning(folder.path()), None);
        // Only root can give a folder away.
        let is_root = std::os::unix::fs::chown(folder.path(), Some(54_321), Some(54_322)).is_ok();
        for data in [folder.path().to_owned(), folder.path().join("missing/data")] {
            let remedy = format!("chown -R 54321:54322 '{}'", data.display());
            assert_eq!(ownership_warning(&data).is_some_and(|warning| warning.ends_with(&remedy)), is_root);
        }
    }

    #[test]
    fn the_first_index_comes_from_the_clock_or_else_from_the_times_flag() {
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
