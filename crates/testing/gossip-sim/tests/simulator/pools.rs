//! The state machine and the checker's model agree at the limits that are too large for random histories.

use gossip_check::model;
use gossip_core::consensus::StateMachine;
use gossip_core::coordination::limits::Quotas;
use gossip_core::coordination::*;
use gossip_core::level::Level;
use gossip_core::mutants::Planted;
use gossip_sim::invariants::model::Model;

use crate::model::worker;

#[test]
#[ignore = "slow"]
fn the_model_agrees_at_the_limits_on_members_items_tenants_and_op_ids() {
    let mut state = State::new(Quotas::default(), Planted::NONE);
    let mut model = Model::new(model::Quotas { runs: 10_000, shards: 1_000_000 });
    state.set_level(Level::NEWEST);
    model.set_level(Level::NEWEST.0);
    let mut index = 0;
    let mut call = |tenant: &str, op_id: u64, op| {
        let (tenant, run) = (TenantId::parse("tenant", tenant).unwrap(), RunId::parse("run", "pool").unwrap());
        let command = Command { tenant, run, op_id: OpId(op_id.into()), op };
        index += 1;
        let outcome = state.apply(index, Stamp(0), &command);
        assert_eq!(model.applied(index, Stamp(0), &command, &outcome, state.effect(index)), Ok(()));
        outcome.err().map_or("OK", |why| why.reason())
    };
    let shards =
        |shards| Op::SetQuotas(QuotaChange { is_for_tenant: true, shards: Some(shards), ..QuotaChange::default() });
    let add =
        |numbers: std::ops::Range<u64>| Op::AddItems { items: numbers.map(|n| Item(n.to_string().into())).collect() };
    let join = |n: u64| Op::JoinPool { worker: worker(&format!("w{n}")), lease_ms: 100, capacity: None };

    (0..10_000).for_each(|n| assert_eq!(call(&format!("t{n}"), n, shards(200_000)), "OK"));
    assert_eq!(call("other", 10_000, shards(1)), "LIMIT_EXCEEDED");
    assert_eq!(call("t1", 10_000 - 1_024, shards(1)), "OP_ID_CONFLICT");
    assert_eq!(call("t1", 10_000 - 1_025, shards(1)), "OK");

    assert_eq!(call("t0", 9_999, Op::CreatePool { metadata: Vec::new(), items: Vec::new() }), "OK");
    (0..1_024).for_each(|n| assert_eq!(call("t0", 0, join(n)), "OK"));
    assert_eq!([call("t0", 0, join(1_024)), call("t0", 0, join(0))], ["LIMIT_EXCEEDED", "OK"]);

    (0..1_025).for_each(|n| assert_eq!(call("t0", n, add(n..n + 1)), "OK"));
    assert_eq!([call("t0", 1, add(1..2)), call("t0", 0, add(0..1))], ["OK", "SHARD_EXISTS"]);
    for first in (1_025..100_000).step_by(10_000) {
        assert_eq!(call("t0", first, add(first..100_000.min(first + 10_000))), "OK");
    }
    assert_eq!(call("t0", 100_000, add(100_000..100_001)), "LIMIT_EXCEEDED");
    assert_eq!(model.compare_all(&state), Ok(()));
}
