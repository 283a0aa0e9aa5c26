//! What a command finds in its environment.

use std::fmt::Write as _;

use gossip_client::LeaseGuard;

/// The names for keys; each has a second one for the key as text.
pub(super) const START: &str = "GOSSIP_START";
pub(super) const END: &str = "GOSSIP_END";
pub(super) const CURSOR: &str = "GOSSIP_CURSOR";

/// Name and value; without a value the name must not be there.
pub(super) fn of(guard: &LeaseGuard) -> Vec<(String, Option<String>)> {
    let (lease, range) = (guard.lease(), guard.range());
    let cursor = guard.grant().cursor.as_ref().map(|cursor| &cursor.key[..]).unwrap_or_default();
    let names = [
        ("GOSSIP_RUN", guard.run().to_string()),
        ("GOSSIP_SHARD", lease.shard.clone()),
        ("GOSSIP_WORKER", lease.worker.clone()),
        ("GOSSIP_FENCE", lease.fence.to_string()),
    ];
    let names = names.into_iter().map(|(name, value)| (name.to_string(), Some(value)));
    let keys = [(START, &range.start[..]), (END, &range.end[..]), (CURSOR, cursor)];
    let keys = keys.into_iter().flat_map(|(name, key)| {
        [(name.to_string(), Some(hexadecimal(key))), (format!("{name}_TEXT"), text(key).map(str::to_string))]
    });
    names.chain(keys).collect()
}

fn hexadecimal(key: &[u8]) -> String {
    key.iter().fold(String::new(), |mut digits, byte| {
        let _ = write!(digits, "{byte:02x}");
        digits
    })
}

/// A key that a script can handle as text.
fn text(key: &[u8]) -> Option<&str> {
    std::str::from_utf8(key).ok().filter(|text| !text.contains(char::is_control))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_digits_and_where_they_can_be_text() {
        assert_eq!((&hexadecimal(b"m\x00")[..], text(b"m\x00")), ("6d00", None));
        assert_eq!((&hexadecimal("ä b".as_bytes())[..], text("ä b".as_bytes())), ("c3a42062", Some("ä b")));
        assert_eq!((&hexadecimal(b"")[..], text(b""), text(b"\xff")), ("", Some(""), None));
    }
}
