//! The cache of visited configurations. A configuration is a set of linearized operations and the resulting state.

use std::hash::{BuildHasher, Hash, Hasher};

use foldhash::fast::FixedState;
use hashbrown::HashTable;

/// The id of an interned state.
pub(super) type StateId = u32;

/// The set of linearized operations. Completed operations are numbered in invocation order,
/// so the bit set is all ones or all zeros outside a short window.
/// Unanswered (open) operations are stored separately, because they would keep that window from advancing.
#[derive(Debug)]
pub(super) struct Linearized {
    answered: Vec<u64>,
    open: Vec<bool>,
    /// The linearized unanswered operations that can still change the state ([`super::Model::is_spent`]), ascending.
    live: Vec<usize>,
    /// The first word of `answered` that is not full.
    base: usize,
    /// The number of linearized completed operations.
    count: u32,
}

impl Linearized {
    pub(super) fn new(answered: usize, open: usize) -> Self {
        Self {
            answered: vec![0; answered.div_ceil(64) + 1],
            open: vec![false; open],
            live: Vec::new(),
            base: 0,
            count: 0,
        }
    }

    pub(super) fn set_answered(&mut self, bit: usize) {
        self.answered[bit / 64] |= 1 << (bit % 64);
        self.count += 1;
        while self.answered[self.base] == u64::MAX {
            self.base += 1;
        }
    }

    pub(super) fn clear_answered(&mut self, bit: usize) {
        self.answered[bit / 64] &= !(1 << (bit % 64));
        self.count -= 1;
        self.base = self.base.min(bit / 64);
    }

    pub(super) fn set_open(&mut self, bit: usize, is_linearized: bool) {
        self.open[bit] = is_linearized;
        self.set_live(bit, is_linearized);
    }

    pub(super) fn has_open(&self, bit: usize) -> bool {
        self.open[bit]
    }

    pub(super) fn set_live(&mut self, bit: usize, is_live: bool) {
        match (self.live.binary_search(&bit), is_live) {
            (Err(at), true) => self.live.insert(at, bit),
            (Ok(at), false) => _ = self.live.remove(at),
            _ => {}
        }
    }

    /// The bits of the linearized unanswered operations that can still change the state.
    pub(super) fn live(&self) -> &[usize] {
        &self.live
    }

    /// Writes a compact key for this set. Unanswered operations that can no longer change the state are left out.
    fn words(&self, out: &mut Vec<u64>) {
        out.push((self.base as u64) << 32 | u64::from(self.count));
        let mut left = self.count - 64 * self.base as u32;
        for word in &self.answered[self.base..] {
            if left == 0 {
                break;
            }
            out.push(*word);
            left -= word.count_ones();
        }
        // One word for each used group of 32 bits: the group's number, then its bits.
        for group in self.live.chunk_by(|a, b| a / 32 == b / 32) {
            out.push(group.iter().fold((group[0] as u64 / 32) << 32, |word, bit| word | 1 << (bit % 32)));
        }
    }
}

#[derive(Debug)]
struct Config {
    hash: u64,
    start: usize,
    words: u32,
    state: StateId,
}

/// Stores whole configurations, not hashes: a collision would make a valid history fail.
#[derive(Debug)]
pub(super) struct Memo<S> {
    hasher: FixedState,
    states: Vec<S>,
    state_ids: HashTable<StateId>,
    configs: HashTable<Config>,
    words: Vec<u64>,
    scratch: Vec<u64>,
}

impl<S: Eq + Hash> Memo<S> {
    pub(super) fn new() -> Self {
        Self {
            hasher: FixedState::default(),
            states: Vec::new(),
            state_ids: HashTable::new(),
            configs: HashTable::new(),
            words: Vec::new(),
            scratch: Vec::new(),
        }
    }

    /// Interns a state. Equal states get the same id.
    pub(super) fn state_id(&mut self, state: S) -> StateId {
        let hash = self.hasher.hash_one(&state);
        let states = &self.states;
        if let Some(id) = self.state_ids.find(hash, |id| states[*id as usize] == state) {
            return *id;
        }
        let id = states.len() as StateId;
        self.states.push(state);
        let states = &self.states;
        let hasher = &self.hasher;
        self.state_ids.insert_unique(hash, id, |id| hasher.hash_one(&states[*id as usize]));
        id
    }

    pub(super) fn state(&self, id: StateId) -> &S {
        &self.states[id as usize]
    }

    /// Records a configuration. Returns whether it is new.
    pub(super) fn insert(&mut self, linearized: &Linearized, state: StateId) -> bool {
        self.scratch.clear();
        linearized.words(&mut self.scratch);
        let mut hasher = self.hasher.build_hasher();
        hasher.write_u32(state);
        for word in &self.scratch {
            hasher.write_u64(*word);
        }
        let hash = hasher.finish();
        let words = &self.words;
        let scratch = &self.scratch;
        let same = |c: &Config| {
            c.hash == hash && c.state == state && words[c.start..c.start + c.words as usize] == scratch[..]
        };
        if self.configs.find(hash, same).is_some() {
            return false;
        }
        let config = Config { hash, start: words.len(), words: scratch.len() as u32, state };
        self.words.extend_from_slice(&self.scratch);
        self.configs.insert_unique(hash, config, |c| c.hash);
        true
    }

    /// Memory use in bytes, excluding the states' own heap allocations.
    pub(super) fn bytes(&self) -> usize {
        self.configs.capacity() * (size_of::<Config>() + 1)
            + self.words.capacity() * size_of::<u64>()
            + self.states.capacity() * (size_of::<S>() + size_of::<StateId>())
    }
}
