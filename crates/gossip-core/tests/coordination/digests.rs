//! The encoding by which nodes compare their states.

use gossip_core::consensus::{Encoder, StateMachine};
use gossip_core::coordination::limits::Quotas;
use gossip_core::coordination::*;
use gossip_core::level::Level;
use gossip_core::mutants::Planted;

use crate::kit::*;

fn bytes(encoder: Encoder) -> Vec<u8> {
    let mut bytes = Vec::new();
    encoder(&mut |piece| bytes.extend_from_slice(piece));
    bytes
}

fn restored(state: &State, planted: Planted) -> State {
    let mut restored = State::new(Quotas::default(), planted);
    restored.set_level(state.level());
    restored.restore(&state.snapshot()).unwrap();
    restored
}

#[test]
fn every_change_alters_the_encoding_and_a_restore_does_not() {
    let mut world = World::empty(Quotas::default(), Planted::NONE);
    world.state.set_level(Level::NEWEST);
    let items = |name: &str| vec![Item(name.into())];
    let ops = [
        ("r", Op::CreateRun { metadata: Vec::new() }),
        ("r", register(vec![spec("s", "", "m"), spec("t", "m", "")], true)),
        ("r", Op::SetRunLimit { limit: Some(2) }),
        ("r", acquire("s", "w")),
        ("r", checkpoint("s", "w", 1, "b")),
        ("r", residual("s", "w", 1, "d")),
        ("r", park("s", "w", 1)),
        ("r", Op::Skip { shard: shard_id("s") }),
        ("r", claim("w")),
        ("r", Op::CancelRun { reason: "enough".into() }),
        ("p", Op::CreatePool { metadata: Vec::new(), items: items("a") }),
        ("p", Op::JoinPool { worker: worker_id("w"), lease_ms: LEASE, capacity: None }),
        ("p", acquire("a", "w")),
        ("p", Op::RemoveItems { items: items("a") }),
        ("p", release("a", "w", 1)),
        ("p", Op::AddItems { items: items("b") }),
        ("p", Op::SetRunRetention { retention_ms: Some(1_000) }),
        ("p", Op::FailRun { reason: String::new() }),
        ("r", Op::DeleteRun),
    ];
    for (op_id, (run, op)) in (1..).zip(ops) {
        let (before, copy) = (bytes(world.state.freeze_for_digest()), world.state.freeze_for_digest());
        // Falling op ids, so that their order differs from their age.
        world.apply(run, 100 - op_id, op.clone()).unwrap();
        let after = bytes(world.state.freeze_for_digest());
        assert!(bytes(copy) == before, "{op:?} changed an earlier copy");
        assert!(after != before, "{op:?}");
        assert!(after == bytes(restored(&world.state, Planted::NONE).freeze_for_digest()), "{op:?}");
    }
}

#[cfg(feature = "mutants")]
mod mutants {
    use super::*;

    #[test]
    fn the_order_of_the_op_log_counts_although_the_snapshot_is_the_same() {
        let mut world = World::one_shard();
        world.apply("r", 2, acquire("s", "w")).unwrap();
        world.apply("r", 1, release("s", "w", 1)).unwrap();
        let reordered = restored(&world.state, gossip_core::mutants::Mutant::OpLogOrderLost.into());
        assert!(reordered.snapshot() == world.state.snapshot());
        assert!(bytes(reordered.freeze_for_digest()) != bytes(world.state.freeze_for_digest()));
    }
}
