//! The encoding of log entries and snapshots: a format byte, then `postcard`.

use serde::{Deserialize, Serialize};

use super::api::{Members, SnapshotData};
use super::change_history::ChangeHistory;
use crate::encoding::{append, read, take};
use crate::ids::Stamp;
use crate::level::Level;

/// The format of a command, a membership change, or a snapshot at cluster level 0.
const PLAIN: u8 = 1;
/// The format of snapshots from cluster level 1 on, and of the entry that raises the level. The level is encoded first,
/// so that an older build can report it in its error.
const LEVELLED: u8 = 2;
/// The format of the entry that raises the fence offset, from cluster level 5 on.
const OFFSET: u8 = 3;

/// A command in the log, after the format byte.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct LogCommand<C> {
    pub(super) stamp: Stamp,
    pub(super) command: C,
}

/// The contents of a normal, non-empty log entry.
#[derive(Debug)]
pub(super) enum Logged<C> {
    Command(LogCommand<C>),
    Raise(Level),
    /// A new leader's clock.
    RaiseOffset(u64),
}

fn with_format(format: u8, value: &impl Serialize) -> Vec<u8> {
    append(vec![format], value)
}

pub(super) fn encode<T: Serialize>(value: &T) -> Vec<u8> {
    with_format(PLAIN, value)
}

/// The bytes of the command in an entry, without its stamp.
pub(super) fn command_bytes(entry: &[u8]) -> Option<&[u8]> {
    decode::<Stamp>(entry).ok().map(|(_, command)| command)
}

pub(super) fn encode_raise(level: Level) -> Vec<u8> {
    with_format(LEVELLED, &level)
}

pub(super) fn encode_offset_raise(clock: u64) -> Vec<u8> {
    with_format(OFFSET, &clock)
}

/// Whether this is the data of an entry that raises the cluster level.
pub fn raises_level(entry: &[u8]) -> bool {
    entry.first() == Some(&LEVELLED)
}

/// Encodes the fields of [`SnapshotData`] that precede the state machine's `size` bytes.
pub(super) fn snapshot_head(level: Level, members: &Members, stamp: u64, size: usize) -> Vec<u8> {
    let head = (members, stamp, size);
    if level.is_named() { with_format(LEVELLED, &(level, head)) } else { encode(&head) }
}

/// Encodes the fields that follow the state machine's bytes.
pub(super) fn snapshot_tail(level: Level, history: &ChangeHistory) -> Vec<u8> {
    if level.is_named() { append(Vec::new(), history) } else { Vec::new() }
}

fn split_format(bytes: &[u8]) -> Result<(u8, &[u8]), String> {
    match bytes.split_first() {
        Some((&format @ (PLAIN | LEVELLED), rest)) => Ok((format, rest)),
        Some((format, _)) => Err(format!("it has format {format}, this build reads formats up to {LEVELLED}")),
        None => Err("it is empty".into()),
    }
}

/// Splits off the leading cluster level. Fails if it is higher than `knows`.
fn split_level(bytes: &[u8], knows: Level) -> Result<(Level, &[u8]), String> {
    let (level, rest) = take(bytes)?;
    if level > knows {
        return Err(format!("it has level {level}, and this build supports levels up to {knows}: start a newer build"));
    }
    Ok((level, rest))
}

/// Decodes the start of `bytes`, and returns the rest.
pub(super) fn decode<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<(T, &'a [u8]), String> {
    match split_format(bytes)? {
        (PLAIN, rest) => Ok(take(rest)?),
        _ => Err("it has an unexpected cluster level".into()),
    }
}

pub(super) fn decode_entry<'a, C: Deserialize<'a>>(bytes: &'a [u8], knows: Level) -> Result<Logged<C>, String> {
    if let Some(clock) = bytes.strip_prefix(&[OFFSET]) {
        return Ok(Logged::RaiseOffset(read(clock)?));
    }
    match split_format(bytes)? {
        (PLAIN, rest) => Ok(Logged::Command(read(rest)?)),
        (_, rest) => split_level(rest, knows).map(|(level, _)| Logged::Raise(level)),
    }
}

pub(super) fn decode_snapshot(bytes: &[u8], knows: Level) -> Result<(Level, SnapshotData<&[u8]>), String> {
    match split_format(bytes)? {
        (PLAIN, rest) => Ok((Level::default(), read(rest)?)),
        (_, rest) => {
            let (level, rest) = split_level(rest, knows)?;
            let (data, history) = read(rest)?;
            Ok((level, SnapshotData { history, ..data }))
        }
    }
}
