//! The backup file format. A backup is the state of a cluster at one log entry.
//!
//! ```text
//! gossip-rs backup 1                the format version
//! {"cluster":"…","index":…}         the header, on one line
//! …                                 the state, encoded like a snapshot
//! 32 bytes                          SHA-256 of everything before
//! ```

use std::fmt;
use std::fs::{File, Permissions};
use std::io::{self, IsTerminal};
use std::os::fd::AsFd;
use std::os::unix::fs::PermissionsExt;

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

/// The start of every backup.
pub const MARK: &str = "gossip-rs backup ";

/// The only format version so far.
pub const FORMAT: &str = "1";

/// The length of the checksum.
pub const SUM: usize = 32;

/// The size limit for the first two lines.
pub const LONGEST_HEAD: usize = 1 << 20;

/// The header of a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Head {
    /// The id of the cluster that the backup was taken from.
    pub cluster: String,
    /// That cluster's identity. Before 0.8, only its id and its fence offset were recorded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub identity: Option<String>,
    /// The last log index that the backup includes.
    pub index: u64,
    /// The Raft term of the last included entry.
    pub term: u64,
    /// The cluster level (format version).
    pub level: u32,
    /// The lease clock at the last included entry, in milliseconds.
    pub lease_clock_ms: u64,
    /// The cluster's fence offset. The fences of a restored cluster must exceed it.
    #[serde(default)]
    pub fence_offset: u64,
    /// The cluster's members.
    pub members: Vec<Member>,
    /// The number of runs, including ended ones.
    pub runs: u64,
    /// The number of shards, including finished ones.
    pub shards: u64,
    /// The size of the state, in bytes.
    pub bytes: u64,
    /// The build that wrote the backup.
    pub build: String,
}

impl fmt::Display for Head {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Head { index, term, runs, shards, .. } = self;
        let cluster = self.identity.as_ref().unwrap_or(&self.cluster);
        write!(f, "{runs} runs with {shards} shards, as of entry {index} in term {term} of cluster {cluster}")
    }
}

/// A member at the time of the backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// The node's name.
    pub node: String,
    /// The node's address.
    pub address: String,
}

/// Prepares stdout for a backup. If it is a file that all users can access, it is closed to all but its owner.
///
/// # Errors
/// Stdout is a terminal, which would change the backup's bytes.
pub fn prepare_stdout() -> Result<(), String> {
    if io::stdout().is_terminal() {
        return Err("stdout is a terminal, which would damage the backup: redirect it to a file. \
                    Omit -t for docker exec, kubectl exec and ssh, or pass -T to docker compose exec"
            .into());
    }
    if let Ok(file) = io::stdout().as_fd().try_clone_to_owned().map(File::from)
        && file.metadata().is_ok_and(|found| found.is_file() && found.permissions().mode() & 0o007 != 0)
    {
        // This fails for another user's file, and on a file system without permissions.
        let _ = file.set_permissions(Permissions::from_mode(0o600));
    }
    Ok(())
}

/// Verifies a backup's length and checksum while it is streamed.
#[derive(Debug, Default)]
pub struct Check {
    /// The first bytes, which contain the header.
    head: Vec<u8>,
    length: u64,
    sum: Sha256,
    /// The last bytes, which may be the checksum.
    last: Vec<u8>,
}

impl Check {
    /// Processes the next chunk of the backup.
    pub fn feed(&mut self, piece: &[u8]) {
        let room = LONGEST_HEAD.saturating_sub(self.head.len()).min(piece.len());
        self.head.extend_from_slice(&piece[..room]);
        self.length += piece.len() as u64;
        self.last.extend_from_slice(piece);
        let summed = self.last.len().saturating_sub(SUM);
        self.sum.update(&self.last[..summed]);
        self.last.drain(..summed);
    }

    /// Returns the header if the backup is complete and intact.
    ///
    /// # Errors
    /// A description of the corruption.
    pub fn end(self) -> Result<Head, String> {
        let (head, expected_length) = head(&self.head)?;
        if self.length != expected_length {
            let how = if self.length < expected_length { "truncated" } else { "too long" };
            return Err(format!("the backup is {how}: {} bytes of {expected_length}", self.length));
        }
        if self.sum.finalize()[..] != self.last[..] {
            return Err("the backup is damaged: its checksum does not match".into());
        }
        Ok(head)
    }
}

/// Parses the header from the first bytes of a file. Also returns the file's expected length.
///
/// # Errors
/// The bytes are not the start of a backup that this build can read.
pub fn head(start: &[u8]) -> Result<(Head, u64), String> {
    let Some(rest) = start.strip_prefix(MARK.as_bytes()) else { return Err(describe_other_start(start).into()) };
    let mut lines = rest.splitn(3, |byte| *byte == b'\n');
    let (Some(format), Some(head), Some(_)) = (lines.next(), lines.next(), lines.next()) else {
        return Err("the backup is truncated".into());
    };
    if format.ends_with(b"\r") {
        return Err("the backup is damaged: a terminal or a transfer as text has changed its line endings".into());
    }
    let Some(number) = str::from_utf8(format).ok().and_then(|format| format.parse::<u32>().ok()) else {
        return Err("the backup is damaged: its first line cannot be read".into());
    };
    if format != FORMAT.as_bytes() {
        return Err(format!(
            "the backup has format {number}, this build reads format {FORMAT}: use the build that wrote it"
        ));
    }
    let before = (MARK.len() + format.len() + head.len() + 2 + SUM) as u64;
    let head: Head = serde_json::from_slice(head).map_err(|_| "the backup is damaged: its header cannot be read")?;
    let expected_length = before.saturating_add(head.bytes);
    Ok((head, expected_length))
}

/// Describes the defect of a file that does not start with [`MARK`].
fn describe_other_start(start: &[u8]) -> &'static str {
    let has_mark = || start.windows(MARK.len()).any(|window| window == MARK.as_bytes());
    match start {
        [] => "the file is empty",
        [0x1f, 0x8b, ..] => "the file is compressed with gzip: decompress it first",
        [0xff, 0xfe, b'g', 0, ..] => "the backup is damaged: it was converted to UTF-16, as by > in Windows PowerShell",
        _ if MARK.as_bytes().starts_with(start) => "the backup is truncated",
        _ if has_mark() => "the file has other data before the backup, such as messages or an archive's header",
        _ => "the file is not a gossip-rs backup",
    }
}
