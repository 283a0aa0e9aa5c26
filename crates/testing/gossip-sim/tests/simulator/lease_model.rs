//! An abstract model of leases, fences and the lease clock. `stateright` explores every interleaving.
//!
//! Two workers share one shard. Messages can be delayed without limit, the leader can change at any time, and a
//! worker's clock may fall behind. The properties are:
//!
//! - *leases never overlap*: no two workers consider their lease valid at the same time (S1);
//! - *no write is lost*: each accepted write builds on the one accepted before it (what fencing is for);
//! - *stamps never decrease*.
//!
//! The correct design passes. Each of its mechanisms is then removed in turn, and the search must find a
//! counterexample. Without fencing, a lease alone protects nothing, as M. Kleppmann shows in "How to do distributed
//! locking" (2016).

use stateright::{Checker, Model, Property};

/// The lease length, in ticks of the lease clock.
const LEASE: u8 = 3;
/// How many ticks early a holder stops using its lease.
const MARGIN: u8 = 1;
/// The search ends at this tick of true time.
const HORIZON: u8 = 8;

/// The design, with a switch for each mechanism.
#[derive(Clone, Copy, Debug)]
struct Design {
    /// A write needs the current fence.
    fenced: bool,
    /// A holder times its lease from when it sent the request, not from the response.
    counts_from_request: bool,
    /// The total number of ticks by which a worker's clock may fall behind.
    drift: u8,
    /// How far a new leader's clock is ahead of the last timestamp. It is 0 unless the leader uses its wall clock.
    jump: i8,
    /// A new leader continues from the last timestamp, instead of from zero.
    continues_clock: bool,
}

const CORRECT: Design =
    Design { fenced: true, counts_from_request: true, drift: MARGIN, jump: 0, continues_clock: true };

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct State {
    /// True time.
    now: u8,
    shard: Shard,
    /// The offset of the leader's clock from true time.
    /// The clock continues from the timestamp at the start of the term.
    ahead: i8,
    workers: [Worker; 2],
    /// The number of accepted writes.
    accepted: u8,
    stamps_decreased: bool,
}

/// The replicated record.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Shard {
    fence: u8,
    deadline: u8,
    cursor: u8,
    /// The last timestamp applied.
    stamp: u8,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Worker {
    /// The number of ticks by which the worker's clock is behind.
    behind: u8,
    /// For a request in flight: the worker's clock when it was sent.
    requested_at: Option<u8>,
    /// For a response in flight: the request's send time, the fence and the cursor.
    response: Option<(u8, u8, u8)>,
    /// The lease's fence and cursor, and its expiry on the worker's clock.
    lease: Option<(u8, u8, u8)>,
    /// For a write in flight: its fence and cursor.
    write: Option<(u8, u8)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    /// A tick passes. One worker's clock may miss it.
    Tick {
        missed_by: Option<usize>,
    },
    /// Another leader takes over.
    FailOver,
    SendRequest(usize),
    /// The request arrives and is applied.
    ApplyRequest(usize),
    ReceiveResponse(usize),
    Write(usize),
    /// The write arrives and is accepted or rejected.
    ApplyWrite(usize),
}

impl State {
    fn own_clock(&self, worker: usize) -> u8 {
        self.now - self.workers[worker].behind
    }

    fn holds_lease(&self, worker: usize) -> bool {
        self.workers[worker].lease.is_some_and(|(_, _, until)| self.own_clock(worker) < until)
    }

    /// Timestamps a log entry with the leader's clock.
    fn apply(&mut self, design: Design) -> u8 {
        let clock = (self.now as i8 + self.ahead) as u8;
        let stamp = if design.continues_clock { clock.max(self.shard.stamp) } else { clock };
        self.stamps_decreased |= stamp < self.shard.stamp;
        self.shard.stamp = stamp;
        stamp
    }

    /// Starts a new leader's term.
    fn fail_over(&mut self, design: Design) {
        let start = if design.continues_clock { self.shard.stamp as i8 + design.jump } else { 0 };
        self.ahead = start - self.now as i8;
    }

    /// Drops expired leases, so that states that differ only in them are merged.
    fn drop_expired_leases(&mut self) {
        for worker in 0..2 {
            if !self.holds_lease(worker) {
                self.workers[worker].lease = None;
            }
        }
    }

    fn apply_request(&mut self, worker: usize, design: Design) {
        let Some(requested_at) = self.workers[worker].requested_at.take() else { return };
        let stamp = self.apply(design);
        if stamp >= self.shard.deadline {
            self.shard.fence += 1;
            self.shard.deadline = stamp + LEASE;
            self.workers[worker].response = Some((requested_at, self.shard.fence, self.shard.cursor));
        }
    }

    fn receive_response(&mut self, worker: usize, design: Design) {
        let own = self.own_clock(worker);
        let Some((requested_at, fence, cursor)) = self.workers[worker].response.take() else { return };
        let from = if design.counts_from_request { requested_at } else { own };
        self.workers[worker].lease = Some((fence, cursor, from + LEASE - MARGIN));
    }

    fn apply_write(&mut self, worker: usize, design: Design) {
        let Some((fence, cursor)) = self.workers[worker].write.take() else { return };
        self.apply(design);
        if fence == self.shard.fence || !design.fenced {
            self.shard.cursor = cursor;
            self.accepted += 1;
        }
    }
}

impl Model for Design {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let workers = [Worker::default(), Worker::default()];
        vec![State { now: 0, shard: Shard::default(), ahead: 0, workers, accepted: 0, stamps_decreased: false }]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        if state.now < HORIZON {
            actions.push(Action::Tick { missed_by: None });
            let late = (0..2).filter(|&worker| state.workers[worker].behind < self.drift);
            actions.extend(late.map(|worker| Action::Tick { missed_by: Some(worker) }));
        }
        actions.push(Action::FailOver);
        for (number, worker) in state.workers.iter().enumerate() {
            let free = worker.requested_at.is_none() && worker.response.is_none();
            if free && worker.write.is_none() && !state.holds_lease(number) {
                actions.push(Action::SendRequest(number));
            }
            if worker.requested_at.is_some() {
                actions.push(Action::ApplyRequest(number));
            }
            if worker.response.is_some() {
                actions.push(Action::ReceiveResponse(number));
            }
            if worker.write.is_none() && state.holds_lease(number) {
                actions.push(Action::Write(number));
            }
            if worker.write.is_some() {
                actions.push(Action::ApplyWrite(number));
            }
        }
    }

    fn next_state(&self, last: &State, action: Action) -> Option<State> {
        let mut state = last.clone();
        match action {
            Action::Tick { missed_by } => {
                state.now += 1;
                if let Some(worker) = missed_by {
                    state.workers[worker].behind += 1;
                }
            }
            Action::FailOver => state.fail_over(*self),
            Action::SendRequest(worker) => state.workers[worker].requested_at = Some(last.own_clock(worker)),
            Action::ApplyRequest(worker) => state.apply_request(worker, *self),
            Action::ReceiveResponse(worker) => state.receive_response(worker, *self),
            Action::Write(worker) => {
                let (fence, cursor, until) = state.workers[worker].lease?;
                state.workers[worker].lease = Some((fence, cursor + 1, until));
                state.workers[worker].write = Some((fence, cursor + 1));
            }
            Action::ApplyWrite(worker) => state.apply_write(worker, *self),
        }
        state.drop_expired_leases();
        Some(state)
    }

    fn within_boundary(&self, state: &State) -> bool {
        // Larger values only repeat the same situations.
        let few = state.shard.fence <= 3 && state.accepted <= 2 && state.ahead <= 3;
        few && state.workers.iter().all(|worker| worker.lease.is_none_or(|(_, cursor, _)| cursor <= 2))
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(LEASES, |_, state: &State| !(state.holds_lease(0) && state.holds_lease(1))),
            Property::always(WRITES, |_, state: &State| state.shard.cursor == state.accepted),
            Property::always(STAMPS, |_, state: &State| !state.stamps_decreased),
            Property::sometimes("a lease is taken over", |_, state: &State| {
                state.shard.fence >= 2 && state.workers.iter().any(|worker| worker.lease.is_some())
            }),
            Property::sometimes("a write is late", |_, state: &State| {
                state.workers.iter().any(|worker| worker.write.is_some_and(|(fence, _)| fence < state.shard.fence))
            }),
        ]
    }
}

const LEASES: &str = "leases never overlap";
const WRITES: &str = "no write is lost";
const STAMPS: &str = "stamps never decrease";

/// Explores every run of this design, and returns the violated properties.
fn violated(design: Design) -> Vec<&'static str> {
    let checker = design.checker().spawn_bfs().join();
    for reached in ["a lease is taken over", "a write is late"] {
        assert!(checker.discovery(reached).is_some(), "{design:?} never reached a state in which {reached}");
    }
    [LEASES, WRITES, STAMPS].into_iter().filter(|property| checker.discovery(property).is_some()).collect()
}

#[test]
#[ignore = "slow"]
fn the_correct_design_satisfies_all_properties() {
    let checker = CORRECT.checker().spawn_bfs().join();
    assert!(checker.is_done());
    assert!(checker.unique_state_count() > 100_000, "{} states are too few", checker.unique_state_count());
    checker.assert_properties();
}

#[test]
#[ignore = "slow"]
fn without_fencing_a_late_write_overwrites_a_newer_one() {
    let design = Design { fenced: false, ..CORRECT };
    assert_eq!(violated(design), [WRITES]);
    let path = design.checker().spawn_bfs().join().discovery(WRITES).expect("a run that loses a write");
    // The holder's write is in flight while its lease expires and another worker writes.
    let steps = path.into_vec();
    let lost = steps.iter().position(|(state, _)| state.shard.cursor != state.accepted).expect("a write is lost");
    let ticks = steps[..lost].iter().filter(|(_, action)| matches!(action, Some(Action::Tick { .. }))).count();
    assert!(ticks >= usize::from(LEASE), "{steps:?}");
    assert!(matches!(steps[lost - 1].1, Some(Action::ApplyWrite(_))), "{steps:?}");
}

#[test]
#[ignore = "slow"]
fn drift_beyond_the_margin_overlaps_leases_but_loses_no_write() {
    assert_eq!(violated(Design { drift: MARGIN + 1, ..CORRECT }), [LEASES]);
}

#[test]
#[ignore = "slow"]
fn wall_clock_stamps_overlap_leases_but_lose_no_write() {
    assert_eq!(violated(Design { jump: 3, ..CORRECT }), [LEASES]);
}

#[test]
#[ignore = "slow"]
fn timing_from_the_response_overlaps_leases_but_loses_no_write() {
    assert_eq!(violated(Design { counts_from_request: false, ..CORRECT }), [LEASES]);
}

#[test]
#[ignore = "slow"]
fn restarting_the_lease_clock_makes_stamps_decrease() {
    assert_eq!(violated(Design { continues_clock: false, ..CORRECT }), [STAMPS]);
}
