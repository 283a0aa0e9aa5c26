//! The committed pages hold each key exactly once, even when workers lose leases, stall or die between any two steps, messages
//! are delayed or duplicated, and files change.
//!
//! The shards and the store are models; the pages use the production code. Planted bugs show that the test can detect a mistake.

use gossip_scan::item::{Item, Key};
use gossip_scan::page::{Cursor, Durable, Open, Page, PageName, Sealed, Stored, Written};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use std::collections::{BTreeMap, BTreeSet};

const KEYS: u32 = 24;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Bug {
    /// The checkpoint is sent before the page is durable.
    CheckpointFirst,
    /// The service accepts checkpoints with a stale lease.
    NoFence,
    /// The report reads every stored page.
    ReadOrphans,
    /// The next holder starts one key late.
    SkipOne,
    /// A page whose checkpoint was rejected is submitted again under the next lease.
    KeepRefused,
}

#[derive(Clone, Debug)]
struct Shard {
    from: u32,
    to: u32,
    fence: u64,
    cursor: Option<Cursor>,
    active: bool,
}

/// The payload of a checkpoint.
type Checkpoint = (usize, u64, Cursor);

enum Step {
    Scan,
    Store(Page<Sealed>),
    /// Includes the page's content if a planted bug has postponed storing it.
    Commit(Page<Stored>, Option<Vec<u8>>),
}

struct Worker {
    shard: usize,
    fence: u64,
    cursor: Option<Cursor>,
    step: Step,
}

struct World {
    random: ChaCha8Rng,
    bug: Option<Bug>,
    versions: Vec<u64>,
    pages: BTreeMap<PageName, Vec<u8>>,
    shards: Vec<Shard>,
    late: Vec<Checkpoint>,
    refused: Vec<Cursor>,
}

fn key(number: u32) -> Key {
    Key(format!("{number:03}").into_bytes())
}

fn number(key: &Key) -> u32 {
    String::from_utf8_lossy(&key.0).parse().expect("a number")
}

impl World {
    fn new(seed: u64, bug: Option<Bug>) -> Self {
        let all = Shard { from: 0, to: KEYS, fence: 0, cursor: None, active: true };
        Self {
            random: ChaCha8Rng::seed_from_u64(seed),
            bug,
            versions: vec![0; KEYS as usize],
            pages: BTreeMap::new(),
            shards: vec![all],
            late: Vec::new(),
            refused: Vec::new(),
        }
    }

    /// Applies a checkpoint as the coordinator does.
    fn checkpoint(&mut self, (shard, fence, cursor): Checkpoint) -> bool {
        let shard = &mut self.shards[shard];
        let at = number(&cursor.key);
        let fenced = fence == shard.fence || self.bug == Some(Bug::NoFence);
        let forward = shard.cursor.as_ref().is_none_or(|old| old.key <= cursor.key);
        if !shard.active || !fenced || !forward || !(shard.from..shard.to).contains(&at) {
            return false;
        }
        shard.cursor = Some(cursor);
        true
    }

    fn claim(&mut self) -> Option<Worker> {
        let free: Vec<usize> = (0..self.shards.len()).filter(|shard| self.shards[*shard].active).collect();
        let shard = *free.get(self.random.random_range(0..free.len().max(1)))?;
        let state = &mut self.shards[shard];
        state.fence += 1;
        Some(Worker { shard, fence: state.fence, cursor: state.cursor.clone(), step: Step::Scan })
    }

    fn scan(&mut self, mut worker: Worker) -> Option<Worker> {
        let shard = self.shards[worker.shard].clone();
        let holds = shard.active && shard.fence == worker.fence;
        let late = u32::from(self.bug == Some(Bug::SkipOne) && worker.cursor.is_some());
        let from = worker.cursor.as_ref().map_or(shard.from, |cursor| number(&cursor.key) + 1 + late);
        if from >= shard.to {
            if holds {
                self.shards[worker.shard].active = false;
            }
            return None;
        }
        if holds && shard.to - from > 1 && self.random.random_bool(0.15) {
            self.split(&worker, from);
            return Some(worker);
        }
        if let (Some(Bug::KeepRefused), Some(cursor)) = (self.bug, self.refused.pop()) {
            worker.cursor =
                self.checkpoint((worker.shard, worker.fence, cursor.clone())).then_some(cursor).or(worker.cursor);
            return Some(worker);
        }
        let to = (from + self.random.random_range(1..=5)).min(shard.to);
        let mut page = Page::<Open>::new();
        for number in from..to {
            let item = Item { bytes: self.versions[number as usize], ..Item::new(key(number)) };
            page.push(item).expect("in order");
        }
        let sealed = page.seal("run", worker.cursor.as_ref()).expect("after the last page")?;
        worker.step = Step::Store(sealed);
        Some(worker)
    }

    /// Moves the end of the range to a new shard.
    fn split(&mut self, worker: &Worker, from: u32) {
        let to = self.shards[worker.shard].to;
        let at = self.random.random_range(from + 1..to);
        self.shards[worker.shard].to = at;
        self.shards.push(Shard { from: at, to, fence: 0, cursor: None, active: true });
    }

    /// Runs one step of a worker. Returns `None` once the worker is idle or dead.
    fn step(&mut self, mut worker: Worker, faults: bool) -> Option<Worker> {
        match worker.step {
            Step::Scan => return self.scan(worker),
            Step::Store(page) => {
                let content = page.content().to_vec();
                let put = |name: &PageName, content: &[u8]| {
                    self.pages.insert(name.clone(), content.to_vec());
                    Ok::<_, !>(Durable)
                };
                worker.step = if self.bug == Some(Bug::CheckpointFirst) {
                    let Ok(page) = page.store(|_, _| Ok::<_, !>(Durable));
                    Step::Commit(page, Some(content))
                } else {
                    let Ok(page) = page.store(put);
                    Step::Commit(page, None)
                };
            }
            Step::Commit(page, unstored) => {
                let checkpoint = (worker.shard, worker.fence, page.cursor().clone());
                if faults && self.random.random_bool(0.2) {
                    // The worker stalls or dies with the request in flight.
                    self.late.push(checkpoint);
                    return None;
                }
                if faults && self.random.random_bool(0.1) {
                    self.late.push(checkpoint.clone());
                }
                if !self.checkpoint(checkpoint) {
                    self.refused.push(page.cursor().clone());
                    return None;
                }
                worker.cursor = Some(page.committed().into_cursor());
                worker.step = Step::Scan;
                if let (Some(content), false) = (unstored, faults && self.random.random_bool(0.1)) {
                    self.pages.insert(PageName::of(&content), content);
                }
            }
        }
        Some(worker)
    }

    /// Runs to completion. Returns whether the report has each key exactly once.
    fn run(mut self) -> bool {
        let mut workers: [Option<Worker>; 3] = [None, None, None];
        for turn in 0.. {
            if !self.shards.iter().any(|shard| shard.active) {
                break;
            }
            let faults = turn < 400;
            if faults && self.random.random_bool(0.1) {
                let changed = self.random.random_range(0..self.versions.len());
                self.versions[changed] += 1;
            }
            if !self.late.is_empty() && (!faults || self.random.random_bool(0.2)) {
                let which = self.random.random_range(0..self.late.len());
                let checkpoint = self.late.swap_remove(which);
                self.checkpoint(checkpoint);
            }
            let turn = if faults { self.random.random_range(0..workers.len()) } else { 0 };
            workers[turn] = match workers[turn].take() {
                Some(_) if faults && self.random.random_bool(0.08) => None,
                Some(worker) => self.step(worker, faults),
                None => self.claim(),
            };
        }
        self.report() == (0..KEYS).collect::<Vec<_>>()
    }

    fn report(&self) -> Vec<u32> {
        let mut reached = BTreeSet::new();
        if self.bug == Some(Bug::ReadOrphans) {
            reached.extend(self.pages.keys().cloned());
        }
        for shard in &self.shards {
            let mut next = shard.cursor.as_ref().map(|cursor| cursor.page.clone());
            while let Some(name) = next.take().filter(|name| reached.insert(name.clone())) {
                next = self
                    .pages
                    .get(&name)
                    .and_then(|content| Written::read(&name, content).expect("whole").header.before);
            }
        }
        let pages = reached.iter().filter_map(|name| Some(Written::read(name, self.pages.get(name)?).expect("whole")));
        let mut keys: Vec<u32> = pages.flat_map(|page| page.items).map(|item| number(&item.key)).collect();
        keys.sort_unstable();
        keys
    }
}

#[test]
#[ignore = "slow"]
fn each_key_is_reported_once_whatever_fails() {
    for seed in 0..3_000 {
        assert!(World::new(seed, None).run(), "seed {seed}");
    }
}

#[test]
#[ignore = "slow"]
fn planted_bugs_are_detected() {
    for bug in [Bug::CheckpointFirst, Bug::NoFence, Bug::ReadOrphans, Bug::SkipOne, Bug::KeepRefused] {
        let wrong = (0..300).filter(|seed| !World::new(*seed, Some(bug)).run()).count();
        assert!(wrong > 0, "{bug:?} was never seen");
    }
}

#[test]
fn a_page_requires_ordered_items_after_the_previous_page() {
    let mut page = Page::new();
    page.push(Item::new(key(2))).expect("the first");
    assert!(page.push(Item::new(key(1))).is_err() && page.push(Item::new(key(2))).is_err());
    let before = Cursor { key: key(2), page: PageName::of(b"before") };
    assert!(page.seal("run", Some(&before)).is_err());
}

#[test]
fn a_damaged_page_is_rejected() {
    let mut page = Page::new();
    page.push(Item::new(key(1))).expect("the first");
    let page = page.seal("run", None).expect("in order").expect("not empty");
    assert_eq!(Written::read(page.name(), page.content()).expect("whole").items.len(), 1);
    assert!(Written::read(page.name(), &page.content()[1..]).is_err());
}
