//! What is done with a data folder while no node runs on it: its state becomes a backup, or a backup becomes the beginning of a founder.

use std::io::Write;
use std::path::Path;

use gossip_common::atomic_file::AtomicFile;
use gossip_core::consensus::Group;
use gossip_core::coordination::State;
use gossip_core::coordination::limits::Quotas;
use gossip_core::mutants::Planted;

use crate::backup::{Backup, Draft};
use crate::config::{Restore, check_node_name, founders};
use crate::founding::Founding;
use crate::node::Exit;
use crate::store::{Disk, Identity, check_room, look, read};

/// Writes a backup from what a stopped node has left.
///
/// # Errors
/// [`Exit`].
pub fn export(data: &Path, file: &Path) -> Result<(), Exit> {
    let (identity, recovered, damage) = read(data)?;
    let empty = State::new(Quotas::default(), Planted::NONE);
    let group = Group::read_through(recovered, empty).map_err(|e| Exit::Fatal(format!("{}: {e}", data.display())))?;
    let backup = Draft::take(&identity.cluster, &group).map_err(Exit::Fatal)?.encode();
    if let Some(damage) = damage {
        let lacks = format!("The backup may lack acknowledged work after entry {}", backup.head.index);
        let _ = writeln!(std::io::stderr(), "gossip-worker: warning: {damage}. {lacks}");
    }
    if file == Path::new("-") {
        let mut out = std::io::stdout().lock();
        let written = backup.seal().pieces().try_for_each(|piece| out.write_all(piece)).and_then(|()| out.flush());
        return written.map_err(|e| Exit::Config(format!("cannot write the backup to stdout: {e}")));
    }
    let words = backup.head.to_string();
    let write = || {
        let mut fresh = AtomicFile::create(file)?;
        backup.seal().pieces().try_for_each(|piece| fresh.write_all(piece))?;
        fresh.keep()
    };
    write().map_err(|e| Exit::Config(format!("cannot write {}: {e}", file.display())))?;
    say(&format!("{}: {words}", file.display()));
    Ok(())
}

/// Makes a founder's folder from a backup. What is refused has changed nothing.
///
/// # Errors
/// [`Exit`].
pub fn restore(order: Restore) -> Result<(), Exit> {
    let Restore { file, data, id, peers, times } = order;
    let wrong = |problem: &dyn std::fmt::Display| Exit::Config(problem.to_string());
    check_node_name("--id", &id).map_err(|e| wrong(&e))?;
    let (members, own) = founders(&id, &peers).map_err(|e| wrong(&e))?;
    if let Some(found) = look(&data)? {
        let folder = data.display();
        return Err(Exit::Config(format!(
            "data folder {folder} is that of node {}: a backup needs an empty one",
            found.node
        )));
    }
    let backup = Backup::read(&file).map_err(Exit::Config)?;
    let words = backup.head.to_string();
    let founding = Founding::after(&members, backup, times);
    let founding = founding.map_err(|e| Exit::Config(format!("{}: {e}", file.display())))?;
    check_room(&data, founding.record.data.len() as u64)?;
    let alone = members.nodes.len() == 1;
    let identity = Identity::restored(founding.cluster, id.clone(), own.id, founding.words, alone);
    let mut opened = Disk::open(&data, identity, Planted::NONE)?;
    opened.disk.found(&founding.record)?;
    say(&format!("{}: {id} begins with {words}", data.display()));
    Ok(())
}

/// The work is done, whether anybody reads of it or not.
fn say(line: &str) {
    let _ = writeln!(std::io::stdout(), "{line}");
}
