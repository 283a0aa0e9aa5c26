//! Draws operations. Most can succeed. Values are often at, just below or just above a documented limit,
//! or a value of the current state.

use gossip_core::coordination::limits::{
    MAX_CHILDREN, MAX_CURSOR_TOKEN, MAX_KEY, MAX_LEASE_MS, MAX_METADATA, MAX_REASON, MAX_ROOTS, MIN_LEASE_MS,
    MIN_RETENTION_MS, SMALL_CURSOR,
};
use gossip_core::coordination::{
    Cursor, Fence, Item, Key, LeaseRef, Op, QuotaChange, Range, RunStatus, ShardId, ShardSpec, ShardStatus, ShardView,
    Totals, WorkerId,
};
use gossip_testkit::rng::Stream;

use super::details::Records;

pub(super) const LONG_RETENTION_MS: u64 = 2_500;

/// The kind of run that an operation is meant for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Plain,
    Pool,
    Locks,
}

pub(super) fn percent(rng: &mut Stream, percent: u32) -> bool {
    rng.chance_ppm(percent * 10_000)
}

/// The value, or one of its two neighbors.
pub(super) fn near(rng: &mut Stream, value: u64) -> u64 {
    (value + rng.below(3)).saturating_sub(1)
}

fn shard_id(name: &str) -> ShardId {
    ShardId::parse("shard", name).expect("a valid name")
}

pub(super) struct Draw<'a> {
    pub(super) rng: &'a mut Stream,
    pub(super) now: u64,
    /// Whether sizes are often at their limits.
    pub(super) is_large: bool,
    pub(super) run: Option<&'a Records>,
}

impl<'a> Draw<'a> {
    pub(super) fn op(&mut self, kind: Kind) -> Op {
        let shards = self.shards();
        let is_guided = self.percent(85);
        let is_finished = shards.iter().all(|shard| shard.status.is_terminal());
        match (kind, self.run.map(|run| run.summary.status)) {
            (Kind::Locks, _) => self.on_locks(),
            (Kind::Pool, None) if is_guided => self.create_pool(),
            (_, None) if is_guided => Op::CreateRun { metadata: self.bytes(MAX_METADATA) },
            (_, Some(RunStatus::Open)) if is_guided && (shards.is_empty() || self.percent(40)) => self.register(),
            (_, Some(RunStatus::Open)) if is_guided => Op::StartRun,
            (_, Some(status)) if status.is_terminal() && self.percent(40) => Op::DeleteRun,
            (Kind::Plain, Some(RunStatus::Active)) if is_guided && is_finished => Op::CompleteRun,
            _ if self.percent(10) => self.on_run(kind),
            (Kind::Pool, _) if self.percent(45) => self.on_pool(),
            _ if is_guided && !shards.iter().any(|shard| self.is_held(shard)) && self.percent(70) => self.take_lease(),
            (Kind::Plain, _) if self.percent(40) => self.change_shard(),
            _ => self.on_lease(),
        }
    }

    pub(super) fn retention(&mut self) -> Op {
        let retention_ms = [None, Some(near(self.rng, MIN_RETENTION_MS)), Some(LONG_RETENTION_MS), Some(u64::MAX)];
        Op::SetRunRetention { retention_ms: retention_ms[self.rng.weighted(&[2, 9, 3, 1])] }
    }

    pub(super) fn quota_change(&mut self, used: &Totals) -> Op {
        let is_for_tenant = self.percent(50);
        let mut amount = |used, more| {
            let value = used + self.rng.below(2) * more;
            [None, Some(0), Some(0), Some(near(self.rng, value))][self.rng.index(4)]
        };
        Op::SetQuotas(QuotaChange {
            is_for_tenant,
            cluster_bytes: amount(used.bytes, 20_000),
            bytes: amount(used.bytes, 20_000),
            shards: amount(used.shards, 2),
            runs: amount(used.runs, 1),
        })
    }

    fn on_run(&mut self, kind: Kind) -> Op {
        match self.rng.weighted(&[1, 1, 2, 2, 4, 1, 1, 1]) {
            0 => Op::CancelRun { reason: self.reason() },
            1 => Op::FailRun { reason: self.reason() },
            2 => Op::CompleteRun,
            3 => Op::DeleteRun,
            4 => {
                let leased = self.run.and_then(|run| run.summary.leased).unwrap_or(0);
                Op::SetRunLimit { limit: self.percent(50).then(|| near(self.rng, leased) as u32) }
            }
            5 if kind == Kind::Pool => self.create_pool(),
            5 => Op::CreateRun { metadata: self.bytes(MAX_METADATA) },
            6 => self.register(),
            _ => Op::StartRun,
        }
    }

    fn create_pool(&mut self) -> Op {
        Op::CreatePool { metadata: self.bytes(MAX_METADATA), items: self.items() }
    }

    fn register(&mut self) -> Op {
        let shards = match self.long_list(MAX_ROOTS) {
            Some(count) => {
                let spec = |n: usize| ShardSpec {
                    shard: shard_id(&format!("n{n}")),
                    range: Range::new(n.to_be_bytes(), (n + 1).to_be_bytes()),
                    metadata: Vec::new(),
                };
                (0..count).map(spec).collect()
            }
            None => {
                let (first, count) = (self.rng.index(4), self.rng.weighted(&[1, 8, 8, 4]));
                (first..first + count).map(|number| self.root(number % 4)).collect()
            }
        };
        Op::RegisterShards { shards, start: self.percent(60) }
    }

    /// One of four adjacent roots. A bound may be moved, so that it leaves a gap or overlaps its neighbor.
    fn root(&mut self, number: usize) -> ShardSpec {
        const BOUNDS: [&[u8]; 5] = [b"", b"f", b"m", b"t", b""];
        let [start, end] = [BOUNDS[number], BOUNDS[number + 1]]
            .map(|key| if self.percent(10) { self.beside(key) } else { key.into() });
        let (start, end) = (self.padded(start), self.padded(end));
        let name = ["s0", "s1", "s2", "s3"][if self.percent(10) { self.rng.index(4) } else { number }];
        ShardSpec { shard: shard_id(name), range: Range { start, end }, metadata: self.bytes(MAX_METADATA) }
    }

    fn on_locks(&mut self) -> Op {
        let (lease, view) = self.lease();
        match self.rng.weighted(&[6, 1, 3]) {
            0 => Op::Lock { name: self.item(), worker: self.worker(), lease_ms: self.lease_ms(None), waited_ms: 0 },
            1 => Op::Renew { lease, lease_ms: self.lease_ms(view) },
            _ => Op::Release { lease },
        }
    }

    fn on_pool(&mut self) -> Op {
        match self.rng.weighted(&[6, 5, 3, 1, 2]) {
            0 => Op::AddItems { items: self.items() },
            1 => Op::RemoveItems { items: self.items() },
            2 => {
                let capacity = self.percent(50).then(|| self.rng.below(3) as u32);
                Op::JoinPool { worker: self.worker(), lease_ms: self.lease_ms(None), capacity }
            }
            3 => Op::LeavePool { worker: self.worker() },
            _ => Op::ReportItem { lease: self.lease().0, reason: self.reason() },
        }
    }

    fn take_lease(&mut self) -> Op {
        let (worker, lease_ms) = (self.worker(), self.lease_ms(None));
        if self.percent(50) {
            return Op::Claim { worker, lease_ms };
        }
        Op::Acquire { shard: self.shard(|shard| shard.status == ShardStatus::Active).0, worker, lease_ms }
    }

    fn on_lease(&mut self) -> Op {
        if self.percent(35) {
            return self.take_lease();
        }
        let (lease, view) = self.lease();
        match self.rng.weighted(&[2, 5, 2]) {
            0 => Op::Renew { lease, lease_ms: self.lease_ms(view) },
            1 => Op::Checkpoint { lease, cursor: self.cursor(view) },
            _ => Op::Release { lease },
        }
    }

    fn change_shard(&mut self) -> Op {
        let (lease, view) = self.lease();
        let is_parked = |shard: &ShardView| shard.status == ShardStatus::Parked;
        match self.rng.weighted(&[3, 2, 2, 1, 3, 3]) {
            0 => Op::Complete { lease, cursor: self.percent(60).then(|| self.cursor(view)) },
            1 => Op::Park { lease, reason: self.reason() },
            2 => Op::Unpark { shard: self.shard(is_parked).0 },
            3 => Op::Skip { shard: self.shard(is_parked).0 },
            4 => Op::SplitResidual { lease, at: self.key(view) },
            _ => {
                let mut cuts: Vec<Key> = match self.long_list(MAX_CHILDREN - 1) {
                    Some(count) => (0..count).map(|n| [progress(view), &n.to_be_bytes()].concat().into()).collect(),
                    None => (0..self.rng.weighted(&[1, 12, 6, 2])).map(|_| self.key(view)).collect(),
                };
                if self.percent(80) {
                    cuts.sort();
                }
                Op::SplitReplace { lease, cuts }
            }
        }
    }

    fn percent(&mut self, share: u32) -> bool {
        percent(self.rng, share)
    }

    fn shards(&self) -> &'a [ShardView] {
        self.run.map_or(&[], |run| &run.shards)
    }

    fn is_held(&self, shard: &ShardView) -> bool {
        shard.lease.as_ref().is_some_and(|lease| lease.deadline.0 >= self.now)
    }

    /// Usually a suitable shard, and otherwise any.
    fn shard(&mut self, is_suitable: impl Fn(&ShardView) -> bool) -> (ShardId, Option<&'a ShardView>) {
        let mut suitable = self.shards().iter().filter(|shard| is_suitable(shard));
        let number = self.rng.index(suitable.clone().count());
        let all = self.shards();
        let view = suitable.nth(number).filter(|_| percent(self.rng, 85)).or_else(|| self.rng.try_pick(all));
        (view.map_or_else(|| shard_id("none"), |view| view.shard.clone()), view)
    }

    /// Usually the lease of a shard that is held or has just expired, with that shard.
    fn lease(&mut self) -> (LeaseRef, Option<&'a ShardView>) {
        let now = self.now;
        let (shard, view) = self.shard(|shard| shard.lease.as_ref().is_some_and(|lease| lease.deadline.0 + 1 >= now));
        let holder = view.and_then(|view| Some(view.lease.as_ref()?.worker.clone())).filter(|_| self.percent(92));
        let fence = view.map_or(0, |view| view.fence.0);
        let fence = Fence(if self.percent(12) { near(self.rng, fence) } else { fence });
        (LeaseRef { shard, worker: holder.unwrap_or_else(|| self.worker()), fence }, view)
    }

    fn worker(&mut self) -> WorkerId {
        WorkerId::parse("worker", ["w1", "w2", "w3"][self.rng.index(3)]).expect("a valid name")
    }

    /// A renewal of `renewed` may ask for about the time that is left.
    fn lease_ms(&mut self, renewed: Option<&ShardView>) -> u64 {
        let left =
            renewed.and_then(|shard| shard.lease.as_ref()).map(|lease| lease.deadline.0.saturating_sub(self.now));
        match (self.rng.below(100), left) {
            (0..8, _) => near(self.rng, MIN_LEASE_MS),
            (8..10, _) => near(self.rng, MAX_LEASE_MS),
            (10..40, Some(left)) => near(self.rng, left),
            _ => self.rng.between(MIN_LEASE_MS, 1_000),
        }
    }

    /// A size at or beside the limit, in some draws of a history with large values.
    fn large(&mut self, limit: usize) -> Option<usize> {
        (self.is_large && self.percent(10)).then(|| near(self.rng, limit as u64) as usize)
    }

    /// As [`Self::large`], but less often for longer lists.
    fn long_list(&mut self, limit: usize) -> Option<usize> {
        self.large(limit).filter(|_| self.rng.index(limit) < 200)
    }

    fn bytes(&mut self, limit: usize) -> Vec<u8> {
        vec![b'x'; self.large(limit).unwrap_or_else(|| self.rng.index(6))]
    }

    fn reason(&mut self) -> String {
        "x".repeat(self.large(MAX_REASON).unwrap_or_else(|| self.rng.index(4)))
    }

    fn item(&mut self) -> Item {
        if let Some(size) = self.large(MAX_METADATA) {
            return Item(vec![b'x'; size]);
        }
        // Texts, bytes that are no valid name, an item that is too long for a name, and an empty one.
        let items = [&b"a"[..], b"b", b"orders-7", b"a~0", b"a b/\0\xff", &[b'x'; 300], b""];
        Item(items[self.rng.weighted(&[8, 8, 8, 4, 4, 2, 1])].to_vec())
    }

    fn items(&mut self) -> Vec<Item> {
        match self.long_list(MAX_ROOTS) {
            Some(count) => (0..count).map(|n| Item(n.to_string().into())).collect(),
            None => (0..self.rng.weighted(&[1, 10, 3, 2])).map(|_| self.item()).collect(),
        }
    }

    /// The key itself, the next one, or one just before it.
    fn beside(&mut self, key: &[u8]) -> Key {
        match (self.rng.below(3), key) {
            (0, _) => [key, &[0]].concat().into(),
            (1, [rest @ .., 0]) => rest.into(),
            (1, [rest @ .., last]) => [rest, &[last - 1, u8::MAX]].concat().into(),
            _ => key.into(),
        }
    }

    /// Sometimes extends a key to about the longest size.
    fn padded(&mut self, key: Key) -> Key {
        let Some(size) = self.large(MAX_KEY) else { return key };
        let mut key = key.into_vec();
        key.resize(size, 0);
        key.into()
    }

    /// A key that is inside the shard and after its cursor, or beside its cursor or one of its bounds.
    fn key(&mut self, view: Option<&ShardView>) -> Key {
        let key = match (self.rng.below(10), view) {
            (0, Some(view)) => self.beside(&view.range.start),
            (1, Some(view)) => self.beside(&view.range.end),
            (2 | 3, _) => self.beside(progress(view)),
            _ => [progress(view), &[self.rng.between(1, 6) as u8]].concat().into(),
        };
        self.padded(key)
    }

    /// A cursor that is small, or close to the size that the ceiling allows.
    fn cursor(&mut self, view: Option<&ShardView>) -> Cursor {
        let key = self.key(view);
        if !self.percent(10) {
            return Cursor { key, token: self.bytes(MAX_CURSOR_TOKEN) };
        }
        Cursor { token: vec![7; (near(self.rng, SMALL_CURSOR) as usize).saturating_sub(key.len())], key }
    }
}

/// The shard's cursor, or else its first key.
fn progress(view: Option<&ShardView>) -> &[u8] {
    view.map_or(&[], |view| view.cursor.as_ref().map_or(&view.range.start, |cursor| &cursor.key))
}
