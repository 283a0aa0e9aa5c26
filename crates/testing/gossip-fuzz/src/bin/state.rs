//! The replicated state at the newest cluster level. An input is a snapshot, or an empty part and then a log. Each
//! entry of the log is a part: the time since the previous entry, and a command.

#![no_main]

use gossip_core::consensus::StateMachine;
use gossip_core::coordination::{
    Command, Fence, Item, LeaseRef, Op, OpId, QuotaChange, RunId, ShardId, Stamp, State, WorkerId,
};
use gossip_core::level::Level;
use gossip_fuzz::{join, parts, samples};

gossip_fuzz::target!();

fn new_state() -> State {
    let mut state = samples::empty_state();
    state.set_level(Level::NEWEST);
    state
}

fn run(input: &[u8]) -> bool {
    let mut parts = parts(input);
    let mut state = new_state();
    match parts.next().unwrap_or_default() {
        [] => {}
        snapshot => return state.restore(snapshot).is_ok() && restored(&state).snapshot() == state.snapshot(),
    }
    let mut have_all_succeeded = true;
    for (index, entry) in (1..).zip(parts) {
        let Ok((elapsed, command)) = postcard::from_bytes::<(u32, Command)>(entry) else { return false };
        let stamp = Stamp(state.clock().0 + u64::from(elapsed));
        // A node that has just loaded a snapshot must act like one that has applied the whole log.
        let mut restarted = restored(&state);
        let outcome = state.apply(index, stamp, &command);
        assert_eq!(restarted.apply(index, stamp, &command), outcome, "{command:?}");
        assert!(restarted.snapshot() == state.snapshot(), "the states differ after {command:?}");
        assert_eq!(state.check_invariants(), Ok(()), "{command:?}");
        have_all_succeeded &= outcome.is_ok();
    }
    have_all_succeeded
}

fn restored(state: &State) -> State {
    let mut copy = new_state();
    copy.restore(&state.snapshot()).expect("a node can read its own snapshot");
    copy
}

/// Continues the sample run, and adds quotas, a pool and a lock.
fn commands() -> Vec<Command> {
    let worker = || WorkerId::parse("worker", "w").expect("a valid name");
    let item = |name: &str| Item(name.as_bytes().to_vec());
    let shard = ShardId::parse_root("shard", "a").expect("a valid name");
    let lease = LeaseRef { shard: shard.clone(), worker: worker(), fence: Fence(1) };
    let quotas = QuotaChange { is_for_tenant: true, bytes: Some(1 << 20), ..QuotaChange::default() };
    let ops = [
        ("r", Op::SetQuotas(quotas)),
        ("r", Op::SetRunLimit { limit: Some(2) }),
        ("r", Op::SetRunRetention { retention_ms: Some(60_000) }),
        ("r", Op::Park { lease, reason: "failed".into() }),
        ("r", Op::Skip { shard }),
        ("p", Op::CreatePool { metadata: Vec::new(), items: vec![item("x"), item("y")] }),
        ("p", Op::JoinPool { worker: worker(), lease_ms: 10_000, capacity: Some(2) }),
        ("p", Op::RemoveItems { items: vec![item("x")] }),
        (RunId::LOCKS, Op::Lock { name: item("x"), worker: worker(), lease_ms: 10_000, waited_ms: 0 }),
        ("r", Op::LowDiskTick { default_quota: 1 << 30 }),
        ("r", Op::CancelRun { reason: "cancelled".into() }),
        ("r", Op::Tick { default_quota: 1 << 30 }),
    ];
    let mut commands = samples::commands();
    for ((run, op), id) in ops.into_iter().zip(100..) {
        let run = RunId::parse("run", run).expect("a valid name");
        commands.push(Command { tenant: commands[0].tenant.clone(), run, op_id: OpId(id), op });
    }
    commands
}

fn seeds() -> Vec<Vec<u8>> {
    let mut state = new_state();
    let mut log = vec![Vec::new()];
    let mut seeds = Vec::new();
    for (index, command) in (1..).zip(commands()) {
        state.apply(index, Stamp(index), &command).expect("the commands succeed");
        log.push(postcard::to_vec(&(1_u32, command)).expect("a command is serializable"));
        seeds.extend([state.snapshot(), join(&log)]);
    }
    seeds
}
