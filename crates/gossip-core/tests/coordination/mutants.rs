//! Planted bugs must produce wrong responses instead of crashing.
//! The tests of `gossip-sim` check that each one is caught.

use gossip_core::consensus::StateMachine;
use gossip_core::coordination::*;
use gossip_core::mutants::Mutant;

use crate::kit::*;

#[test]
fn no_planted_bug_makes_apply_panic() {
    for mutant in Mutant::ALL.iter().copied() {
        let mut world = World::with_bug_unchecked(mutant.into(), vec![spec("s", "", "m"), spec("t", "m", "")]);
        for round in 0..400u64 {
            let shard = ["s", "t", "s~0", "t~1", "s~2", "t~3"][(round % 6) as usize];
            let fence = round / 7 % 5;
            let ops = [
                acquire(shard, "w1"),
                claim("w2"),
                checkpoint(shard, "w1", fence, ["a", "n", "z"][(round % 3) as usize]),
                renew(shard, "w2", fence, LEASE),
                release(shard, "w1", fence),
                residual(shard, "w1", fence, ["c", "d\0", "q"][(round % 3) as usize]),
                replace(shard, "w2", fence, &["e", "e\0", "f", "r"]),
                park(shard, "w1", fence),
                unpark(shard),
                complete(shard, "w2", fence),
            ];
            world.now += 70;
            let op = ops[(round * round % 10) as usize].clone();
            let _ = world.apply("r", u128::from(round % 90) + 1, op);
        }
        let _ = world.apply("r", 999, Op::DeleteRun);
        let _ = world.apply("r", 1_000, Op::CancelRun { reason: String::new() });
        let bytes = world.state.snapshot();
        world.state.restore(&bytes).unwrap();
    }
}
