//! Draws single values: mostly ordinary ones, and sometimes one at, just below or just above a boundary.

use gossip_check::model::{Bytes, Cursor, Id, Item, Range, Root, Run, Shard};
use siphasher::sip128::SipHasher13;

use crate::rng::Stream;

/// The limits in `docs/reference/limits.md`.
pub(super) const NAME: usize = 128;
pub(super) const WORKER: usize = 253;
pub(super) const PER_REQUEST: u64 = 10_000;
pub(super) const PAGE: u64 = 1_000;
pub(super) const RETENTION_MS: u64 = 1_000;
const KEY: usize = 4_096;
const TOKEN: usize = 65_536;
const METADATA: usize = 16_384;
const REASON: usize = 1_024;
const CUTS: u64 = 255;
const LEASE_MS: [u64; 2] = [100, 86_400_000];

pub(super) const LOCKS: &str = "@locks";

pub(super) fn near(rng: &mut Stream, value: u64) -> u64 {
    (value + rng.below(3)).saturating_sub(1)
}

pub(super) fn any<T>(rng: &mut Stream, items: impl Iterator<Item = T>) -> Option<T> {
    let mut items: Vec<T> = items.collect();
    (!items.is_empty()).then(|| items.swap_remove(rng.below(items.len() as u64) as usize))
}

/// A length near the limit in `percent` of the cases, and otherwise `usual`.
fn length(rng: &mut Stream, percent: u64, limit: usize, usual: usize) -> usize {
    if rng.chance(percent) { near(rng, limit as u64) as usize } else { usual }
}

/// Large values are rare, because every backup and snapshot has them until their run is deleted.
fn bytes(rng: &mut Stream, percent: u64, limit: usize) -> Bytes {
    let usual = *rng.pick(&[0, 0, 1, 5]);
    vec![rng.below(256) as u8; length(rng, percent, limit, usual)].into()
}

pub(super) fn metadata(rng: &mut Stream) -> Bytes {
    bytes(rng, 4, METADATA)
}

pub(super) fn reason(rng: &mut Stream) -> Id {
    let usual = rng.below(4) as usize;
    "r".repeat(length(rng, 20, REASON, usual)).into()
}

/// This name, or sometimes a long one that starts with it.
pub(super) fn name(rng: &mut Stream, name: &str, limit: usize) -> Id {
    format!("{name:x<0$}", length(rng, 4, limit, 0)).into()
}

pub(super) fn worker(rng: &mut Stream) -> Id {
    let worker = *rng.pick(&["w1", "w2", "host:7/w@3"]);
    name(rng, worker, WORKER)
}

/// Many leases are so short that they expire between two calls on their shard.
pub(super) fn lease_ms(rng: &mut Stream) -> u64 {
    let limit = *rng.pick(&LEASE_MS);
    if rng.chance(25) { near(rng, limit) } else { rng.between(100, 1_200) }
}

/// The key itself, the next key, or one shortly before it.
fn near_key(rng: &mut Stream, key: &[u8]) -> Bytes {
    match (rng.below(4), key.split_last()) {
        (0, _) => [key, &[0]].concat().into(),
        (1, Some((0, rest))) => rest.into(),
        (1, Some((last, rest))) => [rest, &[last - 1, 0xff]].concat().into(),
        _ => key.into(),
    }
}

fn processed(shard: &Shard) -> &[u8] {
    shard.cursor.as_ref().map_or(&shard.range.start, |cursor| &cursor.key)
}

/// A key near the shard's cursor or bounds in `percent` of the cases.
/// Otherwise it continues the cursor with a byte from `next`.
fn key(rng: &mut Stream, shard: &Shard, percent: u64, next: [u64; 2]) -> Bytes {
    if rng.chance(percent) {
        let landmark = *rng.pick(&[processed(shard), processed(shard), &shard.range.start, &shard.range.end]);
        return near_key(rng, landmark);
    }
    let mut key = [processed(shard), &[rng.between(next[0], next[1]) as u8]].concat();
    key.resize(length(rng, 3, KEY, key.len()), 0);
    key.into()
}

pub(super) fn cursor(rng: &mut Stream, shard: &Shard) -> Cursor {
    Cursor { key: key(rng, shard, 35, [1, 63]), token: bytes(rng, 2, TOKEN) }
}

pub(super) fn cut(rng: &mut Stream, shard: &Shard) -> Bytes {
    key(rng, shard, 55, [64, 127])
}

pub(super) fn cuts(rng: &mut Stream, shard: &Shard) -> Vec<Bytes> {
    let first = cut(rng, shard);
    match rng.below(24) {
        0 => Vec::new(),
        // That many copies of large values would make a large state.
        1 | 2 if first.len() + shard.metadata.len() < 64 => {
            (0..near(rng, CUTS)).map(|last| [&first[..], &[last as u8]].concat().into()).collect()
        }
        3..=9 => vec![first.clone(), near_key(rng, &first)],
        _ => vec![first],
    }
}

/// Mostly the next shards of a run. Some overlap, are empty, or repeat a name.
pub(super) fn roots(rng: &mut Stream, run: Option<&Run>) -> Vec<Root> {
    let shards = || run.into_iter().flat_map(|run| run.shards.values());
    let mut end: Bytes = shards().map(|shard| shard.range.end.clone()).max().unwrap_or_default();
    let first = shards().count() as u64;
    let count = *rng.pick(&[0, 1, 1, 2, 2, 2, 3, 3, 3, 3]);
    let root = |number: u64| {
        let start = if rng.chance(15) { near_key(rng, &end) } else { end.clone() };
        end = match rng.below(30) {
            0 => Bytes::default(),
            1 => near_key(rng, &start),
            2 => [&start[..], &[0xff; KEY + 1]].concat()[..near(rng, KEY as u64) as usize].into(),
            _ => [start.first().map_or(8, |byte| byte.saturating_add(8))].into(),
        };
        let number = if rng.chance(8) { number.saturating_sub(1) } else { number };
        let shard = name(rng, &format!("s{number}"), NAME);
        Root { shard, range: Range { start, end: end.clone() }, metadata: metadata(rng) }
    };
    (first..first + count).map(root).collect()
}

/// Names an item's shard. The load's items have only letters and digits, so only long ones are hashed.
pub(super) fn item_of(text: &str) -> Item {
    let hashed = || format!("{}:{:032x}", &text[text.len() - 40..], SipHasher13::new().hash(text.as_bytes()).as_u128());
    Item { shard: if text.len() <= NAME { text.into() } else { hashed().into() }, bytes: text.as_bytes().into() }
}

pub(super) fn item(rng: &mut Stream) -> Item {
    let text = format!("i{}", rng.below(5));
    match rng.below(40) {
        0 => item_of(""),
        1 => item_of(&"i".repeat(near(rng, METADATA as u64) as usize)),
        2 => item_of(&"i".repeat(near(rng, NAME as u64) as usize)),
        _ => item_of(&text),
    }
}

pub(super) fn items(rng: &mut Stream) -> Vec<Item> {
    (0..*rng.pick(&[0, 1, 1, 1, 1, 1, 2, 2])).map(|_| item(rng)).collect()
}
