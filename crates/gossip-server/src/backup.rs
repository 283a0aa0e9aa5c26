//! Takes and reads backups. [`gossip_common::backup`] describes the format.

mod newest;

pub use gossip_common::backup::{Check, Head, Member};
pub use newest::newest;

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use bytes::Bytes;
use gossip_common::backup::{FORMAT, LONGEST_HEAD, MARK, SUM, head};
use gossip_core::consensus::{Frozen, Group, SnapshotRecord};
use gossip_core::coordination::State;
use gossip_proto::identity::ClusterIdentity;
use sha2::{Digest, Sha256};

/// The size of each chunk of a streamed backup.
const PIECE: usize = 512 << 10;

/// The cluster id in the header of an export whose folder had no identity file.
pub const UNKNOWN_CLUSTER: &str = "unknown";

/// The term in the header of an export that has only a snapshot, because the log with that snapshot's term was lost.
pub const UNKNOWN_TERM: u64 = 0;

/// The identity of the cluster that a backup was taken from. `None` for an export without an identity file.
pub(crate) fn source(head: &Head) -> Option<ClusterIdentity> {
    let recorded = head.identity.as_ref().and_then(|identity| identity.parse().ok());
    let identity = recorded.unwrap_or_else(|| ClusterIdentity::new(&head.cluster, head.fence_offset));
    (head.cluster != UNKNOWN_CLUSTER).then_some(identity)
}

/// Describes a backup's contents in one line.
pub fn summary(head: &Head) -> String {
    head.to_string().replace(&format!(" in term {UNKNOWN_TERM} "), " in an unknown term ")
}

/// A backup in memory.
#[derive(Clone, Debug, PartialEq)]
pub struct Backup {
    /// The backup's header.
    pub head: Head,
    /// The encoded state.
    state: Bytes,
}

/// A backup whose state is not encoded yet. It is cheap to take.
#[derive(Debug)]
pub struct Draft {
    head: Head,
    state: Frozen,
}

impl Draft {
    /// Captures everything that this node has applied. `fence_offset` is the one with which its cluster was founded.
    ///
    /// # Errors
    /// The log lacks the last applied entry, which is a bug.
    pub fn take(cluster: Option<ClusterIdentity>, fence_offset: u64, group: &Group<State>) -> Result<Self, String> {
        let state = group.freeze()?;
        let totals = group.machine().totals();
        let members = group.members().nodes.iter();
        let rises = group.machine().offset_rises();
        // A stopped node may not have recorded the time from its log yet.
        let complete = |cluster: ClusterIdentity| match cluster.time {
            0 => ClusterIdentity { time: rises.first_time().unwrap_or(0), ..cluster },
            _ => cluster,
        };
        let head = Head {
            cluster: cluster.as_ref().map_or(UNKNOWN_CLUSTER, |cluster| &cluster.id).to_owned(),
            identity: cluster.map(|cluster| complete(cluster).to_string()),
            index: 0,
            term: 0,
            level: group.level().0,
            lease_clock_ms: group.status().stamp,
            fence_offset: fence_offset.saturating_add(rises.latest()),
            members: members.map(|m| Member { node: m.name.clone(), address: m.address.clone() }).collect(),
            runs: totals.runs,
            shards: totals.shards,
            bytes: 0,
            build: crate::build(),
        };
        Ok(Draft { head, state })
    }

    /// Encodes the state. Takes time linear in its size.
    pub fn encode(self) -> Backup {
        let SnapshotRecord { index, term, data: state, .. } = self.state.encode();
        Backup { head: Head { index, term, bytes: state.len() as u64, ..self.head }, state }
    }
}

impl Backup {
    /// Reads a file, or stdin if `path` is `-`, and verifies its checksum.
    ///
    /// # Errors
    /// A one-line description of the problem.
    pub fn read(path: &Path) -> Result<Self, String> {
        if path == Path::new("-") {
            return Backup::read_from(io::stdin().lock()).map_err(|problem| format!("stdin: {problem}"));
        }
        #[expect(clippy::disallowed_methods, reason = "only `restore` reads backups")]
        let file = File::open(path).map_err(|error| error.to_string());
        file.and_then(Backup::read_from).map_err(|problem| format!("{}: {problem}", path.display()))
    }

    /// Like [`Backup::read`], from any source.
    ///
    /// # Errors
    /// A one-line description of the problem.
    pub fn read_from(mut input: impl Read) -> Result<Self, String> {
        let mut bytes = Vec::new();
        // Read only the header first, because input that is not a backup may be endless.
        input.by_ref().take(LONGEST_HEAD as u64).read_to_end(&mut bytes).map_err(|error| error.to_string())?;
        let (_, whole) = head(&bytes)?;
        input.take(whole.saturating_add(1)).read_to_end(&mut bytes).map_err(|error| error.to_string())?;
        let mut check = Check::default();
        bytes.chunks(PIECE).for_each(|piece| check.feed(piece));
        let head = check.end()?;
        // The checksum check has already verified this length.
        bytes.truncate(bytes.len() - SUM);
        let state = bytes.split_off(bytes.len() - head.bytes as usize).into();
        Ok(Backup { head, state })
    }

    /// Converts the backup to a snapshot record.
    pub fn record(self) -> SnapshotRecord {
        let Head { index, term, .. } = self.head;
        // Raft terms start at 1.
        SnapshotRecord { index, term: term.max(1), data: self.state, ..SnapshotRecord::default() }
    }

    /// Computes the checksum. Takes time linear in the state's size.
    pub fn seal(self) -> Sealed {
        let head = serde_json::to_string(&self.head).expect("the header is always serializable");
        let head = format!("{MARK}{FORMAT}\n{head}\n").into_bytes();
        let sum = Sha256::new().chain_update(&head).chain_update(&self.state).finalize().into();
        Sealed { head, state: self.state, sum }
    }
}

/// A backup with its checksum, ready to be written.
#[derive(Debug)]
pub struct Sealed {
    head: Vec<u8>,
    state: Bytes,
    sum: [u8; SUM],
}

impl Sealed {
    /// The file's bytes in order.
    pub fn pieces(&self) -> impl Iterator<Item = &[u8]> {
        std::iter::once(&self.head[..]).chain(self.state.chunks(PIECE)).chain([&self.sum[..]])
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn backup() -> Backup {
        let members = vec![Member { node: "n1".into(), address: "a:1".into() }];
        let head = Head {
            cluster: "c".into(),
            identity: Some("c-5".into()),
            index: 7,
            term: 2,
            level: 1,
            lease_clock_ms: 99,
            fence_offset: 5,
            members,
            runs: 1,
            shards: 2,
            bytes: 1_300_000,
            build: "b".into(),
        };
        let state = (0..head.bytes).map(|n| ((n * n) >> 7) as u8).collect();
        Backup { head, state }
    }

    fn file() -> Vec<u8> {
        backup().seal().pieces().flatten().copied().collect()
    }

    fn problem(bytes: &[u8]) -> String {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("b");
        fs::write(&path, bytes).unwrap();
        let problem = Backup::read(&path).unwrap_err();
        assert!(!problem.contains('\n'), "{problem}");
        problem
            .strip_prefix(&format!("{}: the backup is ", path.display()))
            .or(problem.strip_prefix(&format!("{}: the file is ", path.display())))
            .or(problem.split_once(": ").map(|(_, p)| p))
            .unwrap()
            .to_owned()
    }

    #[test]
    fn a_backup_round_trips_in_chunks_of_any_size() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("b");
        let bytes = file();
        fs::write(&path, &bytes).unwrap();
        assert_eq!(Backup::read(&path), Ok(backup()));
        for size in [1_000, 33, 32, 31, 1] {
            let mut check = Check::default();
            // The state is large enough for a few hundred thousand one-byte chunks.
            bytes.chunks(size).for_each(|piece| check.feed(piece));
            assert_eq!(check.end(), Ok(backup().head), "{size}");
        }
    }

    #[test]
    fn a_truncated_modified_or_foreign_file_is_rejected_in_one_line() {
        let good = file();
        for length in [5, 20, 60, 500, good.len() / 2, good.len() - 1] {
            assert!(problem(&good[..length]).starts_with("truncated"), "{length}");
        }
        for at in [400, good.len() / 2, good.len() - 40, good.len() - 1] {
            let mut torn = good.clone();
            torn[at] ^= 4;
            assert_eq!(problem(&torn), "damaged: its checksum does not match", "{at}");
        }
        assert!(problem(&[&good[..], b"\n"].concat()).starts_with("too long"));
        assert_eq!(problem(b""), "empty");
        assert!(problem(b"gossip-rs backup 1\r\n{}\r\n").contains("a terminal"));
        assert!(problem(b"gossip-rs backup \x11\n{}\n").contains("its first line"));
        assert!(problem(b"\xff\xfeg\0o\0").contains("UTF-16"));
        assert!(problem(&[b"a warning\n", &good[..]].concat()).contains("other data before the backup"));
        assert_eq!(problem(b"PK\x03\x04"), "not a gossip-rs backup");
        assert_eq!(problem(&[0x1f, 0x8b, 8, 0]), "compressed with gzip: decompress it first");
        let newer = [b"gossip-rs backup 2\n{}\n", &good[..]].concat();
        assert_eq!(problem(&newer), "the backup has format 2, this build reads format 1: use the build that wrote it");
        assert!(Backup::read(Path::new("/dev/zero")).unwrap_err().ends_with("the file is not a gossip-rs backup"));
        assert!(Backup::read(Path::new("/nowhere/b")).unwrap_err().starts_with("/nowhere/b: "));
    }
}
