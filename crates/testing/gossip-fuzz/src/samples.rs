//! Valid cluster data for seeds.

use gossip_core::consensus::{Group, Member, Members, Persist, SnapshotRecord, StateMachine};
use gossip_core::coordination::{
    Command, Cursor, Fence, LeaseRef, Op, OpId, Range, RunId, ShardId, ShardSpec, Stamp, State, TenantId, WorkerId,
};
use gossip_core::level::Level;
use gossip_core::mutants::Planted;
use gossip_storage::{DataDir, Disk, Identity};
use raft::eraftpb::{Entry, HardState};

/// Three voters.
pub fn members() -> Members {
    let member = |id| Member { id, name: format!("n{id}"), address: format!("n{id}:7400"), voter: true };
    Members { nodes: (1..=3).map(member).collect(), next_id: 4 }
}

pub fn empty_state() -> State {
    State::new(Default::default(), Planted::NONE)
}

/// Creates a run, and leases, checkpoints and splits one of its shards.
pub fn commands() -> Vec<Command> {
    let shard = |name| ShardId::parse_root("shard", name).expect("a valid name");
    let spec =
        |name, start, end| ShardSpec { shard: shard(name), range: Range::new([start], [end]), metadata: vec![1] };
    let worker = WorkerId::parse("worker", "w").expect("a valid name");
    let lease = LeaseRef { shard: shard("a"), worker: worker.clone(), fence: Fence(1) };
    let ops = [
        Op::CreateRun { metadata: b"metadata".to_vec() },
        Op::RegisterShards { shards: vec![spec("a", 10_u8, 40_u8), spec("b", 40, 90)], start: true },
        Op::Claim { worker, lease_ms: 10_000 },
        Op::Checkpoint { lease: lease.clone(), cursor: Cursor { key: [15].into(), token: b"token".to_vec() } },
        Op::SplitResidual { lease, at: [30].into() },
    ];
    let command = |(op, id)| Command {
        tenant: TenantId::parse("tenant", "t").expect("a valid name"),
        run: RunId::parse("run", "r").expect("a valid name"),
        op_id: OpId(id),
        op,
    };
    ops.into_iter().zip(1..).map(command).collect()
}

/// A snapshot of the state after [`commands`].
pub fn snapshot(index: u64) -> SnapshotRecord {
    let mut state = empty_state();
    for (command, index) in commands().iter().zip(1..) {
        state.apply(index, Stamp(index), command).expect("the commands succeed");
    }
    SnapshotRecord { index, ..Group::bootstrap_record(&members(), &state) }
}

/// Creates a data folder with two snapshots, appended and overwritten entries, and a compaction.
pub fn write_data_folder(dir: DataDir, level: Level) {
    let identity = Identity::new("cluster".into(), "n1".into(), 1, String::new());
    let opened = Disk::open(dir, identity, Planted::NONE).expect("a new folder");
    opened.identity_file.set_level(level).expect("a writable folder");
    let append = |indexes: std::ops::Range<u64>, term| Persist {
        hard_state: Some(HardState { term, commit: indexes.start - 1, ..HardState::default() }),
        entries: indexes.map(|index| Entry { index, term, data: vec![7; 9].into(), ..Entry::default() }).collect(),
        ..Persist::default()
    };
    let compaction =
        Persist { snapshot: Some(snapshot(4)), keeps_log: true, compact_to: Some(4), ..Persist::default() };
    let mut disk = opened.disk;
    disk.found(&snapshot(1)).expect("a writable folder");
    for write in [append(2..5, 1), append(5..8, 1), compaction, append(7..9, 2)] {
        disk.write(&[write]).expect("a writable folder");
    }
}
