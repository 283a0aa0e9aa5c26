//! `gossip-worker export`: writes a backup from the data folder of a stopped node.

use std::io::{self, Write};
use std::os::fd::AsFd;
use std::path::Path;

use gossip_common::atomic_file::AtomicFile;
use gossip_common::backup::prepare_stdout;
use gossip_common::data_folder;
use gossip_core::consensus::{Group, Recovered, StartError};
use gossip_core::coordination::State;
use gossip_core::coordination::limits::Quotas;
use gossip_core::mutants::Planted;
use gossip_core::record::Loss;
use gossip_storage::{Salvaged, salvage_with};

use crate::backup::{Draft, UNKNOWN_TERM, summary};
use crate::bootstrap::restore::ownership_warning;
use crate::cluster::founding::Founding;
use crate::cluster::identity::recorded;
use crate::system::exit::Exit;

/// Writes a backup from a stopped node's folder.
/// If the folder is damaged, saves the newest consistent state and reports what is lost.
///
/// # Errors
/// The folder is in use or has no intact snapshot, or the backup cannot be written. With [`Exit::Incomplete`], the
/// backup was still written.
pub fn export(data: &Path, file: &Path) -> Result<(), Exit> {
    let is_stdout = file == Path::new("-");
    if is_stdout { check_stdout(data) } else { check_target(data, file) }.map_err(Exit::Config)?;

    let count_files = || std::fs::read_dir(data).map_or(0, Iterator::count);
    let files_before = count_files();
    let salvaged = salvage_with(data, Founding::initial_state);
    // Reading a folder creates its lock file if that is missing.
    if count_files() > files_before
        && let Some(warning) = ownership_warning(data)
    {
        warn(&warning);
    }

    let Salvaged { identity, recovered, mut damage, mut loss, is_term_known } = salvaged?;
    let group = match replay(recovered) {
        Ok(group) => group,
        Err(error) => {
            let problem = format!("{}: {error}", data.display());
            // The log is read again, so that the usual case needs no copy of it.
            let recovered = salvage_with(data, Founding::initial_state)?.recovered;
            let Ok(group) = replay_consistent_part(&recovered) else { return Err(Exit::Fatal(problem)) };
            damage.push(problem);
            loss.last_saved = group.status().applied;
            group
        }
    };

    let cluster = identity.as_ref().map(recorded);
    let fence_offset = identity.as_ref().map_or(0, |identity| identity.fence_offset);
    let mut backup = Draft::take(cluster, fence_offset, &group).map_err(Exit::Fatal)?.encode();
    if !is_term_known {
        backup.head.term = UNKNOWN_TERM;
    }
    damage.iter().for_each(|line| warn(line));

    let summary = summary(&backup.head);
    let sealed = backup.seal();
    let write =
        |out: &mut dyn Write| sealed.pieces().try_for_each(|piece| out.write_all(piece)).and_then(|()| out.flush());
    if is_stdout {
        write(&mut io::stdout().lock()).map_err(|e| Exit::Config(format!("cannot write the backup to stdout: {e}")))?;
    } else {
        let written = AtomicFile::create(file).and_then(|mut out| write(&mut out).and_then(|()| out.keep()));
        written.map_err(|e| Exit::Config(format!("cannot write {}: {e}", file.display())))?;
        // The work is done, even if stdout is closed.
        let _ = writeln!(io::stdout(), "{}: {summary}", file.display());
    }

    if !loss.is_none() {
        return Err(Exit::Incomplete(describe(loss)));
    }
    if !damage.is_empty() {
        warn(&format!("no entry is lost. The backup is complete up to the last entry, {}", loss.last_saved));
    }
    Ok(())
}

fn replay(recovered: Recovered) -> Result<Group<State>, StartError> {
    Group::read_through(recovered, State::new(Quotas::default(), Planted::NONE))
}

/// Stops before the first entry that cannot be applied. A leader whose disk was reverted can append such an entry.
fn replay_consistent_part(recovered: &Recovered) -> Result<Group<State>, StartError> {
    let replay_until = |last: u64| {
        let mut part = recovered.clone();
        part.entries.retain(|entry| entry.index <= last);
        part.hard_state.commit = last;
        replay(part)
    };
    let consistent = recovered.entries.partition_point(|entry| replay_until(entry.index).is_ok());
    let snapshot_index = recovered.snapshot.as_ref().map_or(0, |snapshot| snapshot.index);
    replay_until(snapshot_index + consistent as u64)
}

fn check_target(data: &Path, file: &Path) -> Result<(), String> {
    if data_folder::contains(data, file) {
        return Err(inside(&file.display().to_string(), data));
    }
    data_folder::check_not_node_file(file)
}

fn check_stdout(data: &Path) -> Result<(), String> {
    let target = io::stdout().as_fd().try_clone_to_owned().and_then(|fd| std::fs::File::from(fd).metadata());
    if target.is_ok_and(|target| target.is_file() && data_folder::contains_file(data, &target)) {
        return Err(inside("stdout", data));
    }
    prepare_stdout()
}

fn inside(target: &str, data: &Path) -> String {
    format!("{target} is inside data folder {}, or links to it: write the backup elsewhere", data.display())
}

fn warn(line: &str) {
    let _ = writeln!(io::stderr(), "gossip-worker: warning: {line}");
}

fn describe(loss: Loss) -> String {
    let Loss { last_saved, last_known, end_unknown } = loss;
    let first_lost = last_saved + 1;
    let lost = match (last_known - last_saved, end_unknown) {
        (0, _) => format!("any entries from index {first_lost} onwards are lost"),
        (_, true) => format!("entries {first_lost} to {last_known} are lost, as are any later entries"),
        (_, false) => format!("entries {first_lost} to {last_known} are lost"),
    };
    format!("{lost}. The backup was written, but may lack acknowledged work after entry {last_saved}")
}

#[cfg(test)]
mod tests {
    use gossip_core::consensus::{Member, Members};
    use raft::eraftpb::{Entry, HardState};

    use super::*;

    #[test]
    fn the_entries_before_one_that_cannot_be_applied_are_saved() {
        let member = Member { id: 1, name: "n1".into(), address: "n1:7000".into(), voter: true };
        let members = Members { nodes: vec![member], next_id: 2 };
        let snapshot = Group::bootstrap_record(&members, &State::new(Quotas::default(), Planted::NONE));
        for bad in 2..=6 {
            let entry = |index| {
                let data = if index == bad { vec![0xff] } else { Vec::new() };
                Entry { index, term: 2, data: data.into(), ..Entry::default() }
            };
            let recovered = Recovered {
                snapshot: Some(snapshot.clone()),
                hard_state: HardState { term: 2, commit: 6, ..HardState::default() },
                entries: (2..=6).map(entry).collect(),
            };
            assert_eq!(replay_consistent_part(&recovered).unwrap().status().applied, bad - 1);
        }
    }
}
