//! The rotation of runs under load: which runs exist, and which of their shards the workers have seen.
//!
//! Once all shards are finished, further load exercises nothing. So the load moves on to a fresh run after a number of
//! sessions, and the liveness phase finishes the old one. Side runs are instead cancelled or failed while workers still
//! use them. The sessions come from the seed, but which run a session uses depends on timing.

use std::collections::{BTreeSet, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use gossip_client::{Range, ShardSpec};
use gossip_testkit::calls::{root_name, run_of};
use gossip_testkit::rng::Stream;
use gossip_testkit::workload::Mix;

use super::keys::root_range;

/// The name prefix of the runs that most sessions use.
const MAIN: &str = "main";
/// The name prefix of the runs that are cancelled or failed under load.
const SIDE: &str = "side";

/// The root shards with which a run begins.
pub(super) fn roots(run: &str, count: usize) -> Vec<ShardSpec> {
    let spec = |root| {
        let Range { start, end } = root_range(root, count);
        ShardSpec::new(root_name(run, root as u64), start, end)
    };
    (0..count).map(spec).collect()
}

/// A rotation that one session performs before its own work.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Rotate {
    /// The run that must end, and how.
    pub(super) end: Option<(String, &'static str)>,
    /// The next run, and its number of roots.
    pub(super) open: (String, usize),
    side: bool,
}

/// A sequence of runs that replace each other.
#[derive(Debug)]
struct RunSequence {
    name: &'static str,
    roots: usize,
    /// The number of sessions after which a run is replaced, or 0 for never.
    sessions: u64,
    /// The number of the current run.
    current: u64,
    /// The number of the newest run that a worker tried to create.
    newest: u64,
    begun: u64,
    /// A worker is about to start the next run.
    moving: bool,
}

impl RunSequence {
    fn new(name: &'static str, roots: usize, sessions: u64) -> Self {
        RunSequence { name, roots, sessions, current: 0, newest: 0, begun: 0, moving: false }
    }

    fn run(&self, number: u64) -> String {
        format!("{}-{number}", self.name)
    }

    /// Counts one session. Returns a rotation if that session must perform one.
    fn begin(&mut self) -> Option<Rotate> {
        self.begun += 1;
        if self.sessions == 0 || self.begun <= self.sessions || self.moving {
            return None;
        }
        self.moving = true;
        self.newest += 1;
        let how = if self.newest.is_multiple_of(2) { "fail-run" } else { "cancel-run" };
        let side = self.name == SIDE;
        let end = side.then(|| (self.run(self.current), how));
        Some(Rotate { end, open: (self.run(self.newest), self.roots), side })
    }

    fn moved(&mut self, opened: bool) {
        self.moving = false;
        if opened {
            (self.current, self.begun) = (self.newest, 0);
        }
    }
}

#[derive(Debug)]
struct State {
    main: RunSequence,
    side: Option<RunSequence>,
    /// Every shard that has appeared in a response.
    shards: BTreeSet<String>,
    parked: BTreeSet<String>,
    /// The throwaway runs that are not known to be deleted.
    throwaway: BTreeSet<String>,
    /// The most recently deleted throwaway runs.
    deleted: VecDeque<String>,
}

/// The number of deleted runs that the final reads check on each node.
const ASKED: usize = 32;

/// The state of the run rotation, shared by all workers.
#[derive(Clone, Debug)]
pub struct Rotation(Arc<Mutex<State>>);

impl Rotation {
    /// The state before any run exists.
    pub fn new(mix: &Mix) -> Self {
        let side = (mix.side_roots > 0).then(|| RunSequence::new(SIDE, mix.side_roots, mix.side_sessions));
        let main = RunSequence::new(MAIN, mix.roots, mix.sessions);
        let shards = BTreeSet::new();
        let parked = BTreeSet::new();
        let throwaway = BTreeSet::new();
        Rotation(Arc::new(Mutex::new(State { main, side, shards, parked, throwaway, deleted: VecDeque::new() })))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The runs with which the load begins, with their numbers of roots.
    pub(super) fn first(&self) -> Vec<(String, usize)> {
        let state = self.state();
        [Some(&state.main), state.side.as_ref()].into_iter().flatten().map(|line| (line.run(0), line.roots)).collect()
    }

    /// The run that a session uses, and any rotation that it must perform first.
    pub(super) fn begin(&self, side: bool) -> (String, Option<Rotate>) {
        let mut state = self.state();
        let State { main, side: second, .. } = &mut *state;
        let line = if side { second.as_mut().unwrap_or(main) } else { main };
        let rotate = line.begin();
        (line.run(line.current), rotate)
    }

    /// Records the result of a rotation. After a failure, another session tries with a new run name.
    pub(super) fn moved(&self, rotate: &Rotate, opened: bool) {
        let mut state = self.state();
        let State { main, side, .. } = &mut *state;
        if rotate.side { side.as_mut().unwrap_or(main) } else { main }.moved(opened);
    }

    /// Records that a worker is about to create a run outside the rotation.
    pub(super) fn creating(&self, run: &str) {
        self.state().throwaway.insert(run.to_owned());
    }

    /// Records that this run was deleted.
    pub(super) fn deleted(&self, run: &str) {
        let mut state = self.state();
        state.throwaway.remove(run);
        state.deleted.push_back(run.to_owned());
        if state.deleted.len() > ASKED {
            state.deleted.pop_front();
        }
    }

    /// Every run that may exist, and the most recently deleted ones.
    pub fn runs(&self) -> Vec<String> {
        let state = self.state();
        let lines = [Some(&state.main), state.side.as_ref()].into_iter().flatten();
        let lasting = lines.flat_map(|line| (0..=line.newest).map(|number| line.run(number)));
        lasting.chain(state.throwaway.iter().cloned()).chain(state.deleted.iter().cloned()).collect()
    }

    /// Records a shard that appeared in a response.
    pub(super) fn saw(&self, shard: &str) {
        let mut state = self.state();
        if !state.shards.contains(shard) {
            state.shards.insert(shard.to_owned());
        }
    }

    /// Records that this shard was parked.
    pub(super) fn parked(&self, shard: &str) {
        self.state().parked.insert(shard.to_owned());
    }

    /// Picks a shard of the run that was granted or split off.
    /// If there are children, it picks one of them half of the time.
    pub(super) fn any(&self, run: &str, dice: &mut Stream) -> Option<String> {
        let state = self.state();
        let own: Vec<&String> = state.shards.iter().filter(|shard| run_of(shard) == run).collect();
        let children: Vec<&String> = own.iter().filter(|shard| shard.contains('~')).copied().collect();
        let pool = if !children.is_empty() && dice.chance(50) { children } else { own };
        (!pool.is_empty()).then(|| (*dice.pick(&pool)).clone())
    }

    /// Removes and returns one of the run's parked shards.
    pub(super) fn unpark(&self, run: &str, dice: &mut Stream) -> Option<String> {
        let mut state = self.state();
        let own: Vec<String> = state.parked.iter().filter(|shard| run_of(shard) == run).cloned().collect();
        let shard = (!own.is_empty()).then(|| dice.pick(&own).clone())?;
        state.parked.remove(&shard);
        Some(shard)
    }
}

#[cfg(test)]
mod tests {
    use gossip_testkit::workload::Kind;

    use super::*;

    #[test]
    fn one_session_rotates_the_run_and_a_failure_is_retried_under_a_new_name() {
        let mix = Mix { sessions: 3, side_sessions: 2, side_roots: 2, roots: 5, ..Kind::FullLifecycle.mix() };
        let rotation = Rotation::new(&mix);
        for _ in 0..3 {
            assert_eq!(rotation.begin(false), ("main-0".into(), None));
        }
        let (run, rotate) = rotation.begin(false);
        let rotate = rotate.expect("the fourth session rotates the run");
        assert_eq!((run.as_str(), &rotate.end, &rotate.open), ("main-0", &None, &("main-1".into(), 5)));
        assert_eq!(rotation.begin(false), ("main-0".into(), None), "other sessions do not wait");
        rotation.moved(&rotate, false);
        let (run, again) = rotation.begin(false);
        assert_eq!((run.as_str(), &again.as_ref().unwrap().open.0[..]), ("main-0", "main-2"));
        rotation.moved(&again.unwrap(), true);
        assert_eq!(rotation.begin(false), ("main-2".into(), None));
        assert_eq!(rotation.runs(), ["main-0", "main-1", "main-2", "side-0"], "a run that may exist must be read");
    }

    #[test]
    fn the_final_reads_cover_the_most_recently_deleted_runs() {
        let rotation = Rotation::new(&Kind::FullLifecycle.mix());
        let lasting = rotation.runs();
        (0..ASKED + 2).for_each(|number| rotation.creating(&format!("brief-0-{number}")));
        (0..=ASKED).for_each(|number| rotation.deleted(&format!("brief-0-{number}")));
        let runs = rotation.runs();
        assert_eq!(runs.len(), lasting.len() + ASKED + 1);
        assert!(runs.contains(&format!("brief-0-{}", ASKED + 1)), "it was never deleted");
        assert!(!runs.contains(&"brief-0-0".to_owned()) && runs.contains(&"brief-0-1".to_owned()));
    }

    #[test]
    fn side_runs_are_alternately_cancelled_and_failed() {
        let rotation = Rotation::new(&Mix { side_sessions: 1, side_roots: 2, ..Kind::FullLifecycle.mix() });
        let mut ends = Vec::new();
        for _ in 0..6 {
            if let (_, Some(rotate)) = rotation.begin(true) {
                ends.push(rotate.end.clone().unwrap());
                rotation.moved(&rotate, true);
            }
        }
        let seen: Vec<(&str, &str)> = ends.iter().map(|(run, how)| (run.as_str(), *how)).collect();
        assert_eq!(seen, [("side-0", "cancel-run"), ("side-1", "fail-run"), ("side-2", "cancel-run")]);
    }

    #[test]
    fn reads_find_children_and_a_parked_shard_is_returned_once() {
        let rotation = Rotation::new(&Kind::SplitCorrectness.mix());
        let mut dice = Stream::new(1, "dice");
        assert_eq!(rotation.any("main-0", &mut dice), None);
        for shard in ["main-0-1", "main-0-1~1", "main-1-1"] {
            rotation.saw(shard);
        }
        let seen: BTreeSet<String> = (0..50).filter_map(|_| rotation.any("main-0", &mut dice)).collect();
        assert_eq!(seen, ["main-0-1", "main-0-1~1"].map(str::to_owned).into());
        rotation.parked("main-0-1");
        assert_eq!(rotation.unpark("main-1", &mut dice), None);
        assert_eq!(rotation.unpark("main-0", &mut dice).as_deref(), Some("main-0-1"));
        assert_eq!(rotation.unpark("main-0", &mut dice), None);
    }
}
