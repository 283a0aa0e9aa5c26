//! The environment variables of a command.

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;
use std::process::Command;

use gossip_client::LeaseGuard;

/// Keys in hexadecimal. Each has a second variable, ending in `_TEXT`, with the key as text.
pub(super) const START: &str = "GOSSIP_START";
pub(super) const END: &str = "GOSSIP_END";
pub(super) const CURSOR: &str = "GOSSIP_CURSOR";

pub(super) const SLOT: &str = "GOSSIP_SLOT";

/// A variable without a value must be unset.
pub(super) type Variables = Vec<(String, Option<OsString>)>;

pub(super) fn apply(variables: &Variables, command: &mut Command) {
    for (name, value) in variables {
        match value {
            Some(value) => command.env(name, value),
            None => command.env_remove(name),
        };
    }
}

/// `slot` numbers a worker's parallel commands, from 1.
pub(super) fn of_slot(slot: u16) -> (String, Option<OsString>) {
    (SLOT.into(), Some(slot.to_string().into()))
}

pub(super) fn of_lease(guard: &LeaseGuard, fence: u64) -> Variables {
    let lease = guard.lease();
    let variables = [
        ("GOSSIP_RUN", guard.run().to_string()),
        ("GOSSIP_SHARD", lease.shard.clone()),
        ("GOSSIP_WORKER", lease.worker.clone()),
        ("GOSSIP_FENCE", fence.to_string()),
    ];
    variables.into_iter().map(|(name, value)| (name.to_string(), Some(value.into()))).collect()
}

/// `cursor` is empty if the command must start at the beginning of the range.
pub(super) fn of_shard(guard: &LeaseGuard, cursor: &[u8]) -> Variables {
    let range = guard.range();
    let mut variables = of_lease(guard, guard.fence());
    variables.extend([of_bound(START, &range.start), of_bound(END, &range.end), of_cursor(cursor)].concat());
    variables
}

/// The variables for an item of a pool. `cursor` is empty if none was saved.
pub(super) fn of_item(guard: &LeaseGuard, cursor: &[u8]) -> Variables {
    [of_lease(guard, guard.fence()), of_cursor(cursor)].concat()
}

fn of_bound(name: &str, key: &[u8]) -> Variables {
    of_key(name, key, text(key).map(OsString::from))
}

/// A command has written the cursor, so it gets any bytes back that a variable can hold.
fn of_cursor(cursor: &[u8]) -> Variables {
    of_key(CURSOR, cursor, (!cursor.contains(&0)).then(|| OsString::from_vec(cursor.to_vec())))
}

fn of_key(name: &str, key: &[u8], text: Option<OsString>) -> Variables {
    vec![(name.to_string(), Some(hex::encode(key).into())), (format!("{name}_TEXT"), text)]
}

/// The key as text, if a script can handle it.
fn text(key: &[u8]) -> Option<&str> {
    std::str::from_utf8(key).ok().filter(|text| !text.contains(char::is_control))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_hexadecimal_and_also_text_if_possible() {
        assert_eq!((&hex::encode(b"m\x00")[..], text(b"m\x00")), ("6d00", None));
        assert_eq!((&hex::encode("ä b")[..], text("ä b".as_bytes())), ("c3a42062", Some("ä b")));
        assert_eq!((&hex::encode(b"")[..], text(b""), text(b"\xff")), ("", Some(""), None));
    }
}
