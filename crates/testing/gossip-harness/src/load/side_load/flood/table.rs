//! The rows for the flood. They change a real tenant, so that the node responds as a faulty one would.

use gossip_check::table::Table;
use gossip_testkit::record::finding::LoadAllowance;

use super::growth::{check_large_cursor, check_size};
use super::*;
use crate::load::side_load::table::{add, failed};

pub(in crate::load::side_load) async fn rows(table: &mut Table, client: &Client) {
    let violations = Violations::default();
    let tenant =
        |name| Tenant { client: client.for_tenant(name), violations: violations.clone(), counts: Arc::default() };
    let mut row = |check, control: &[LoadCheck]| add(table, check, [control, &failed(violations.take())]);
    let set_quota = async |name, bytes| {
        let quota = Amounts { bytes: Some(bytes), shards: None, runs: None };
        client.set_quotas(client.op_id(), Some(name), quota, None).await.unwrap();
    };

    // The control takes each step of a flood once.
    let flooder = tenant(TENANT);
    flooder.fill().await.unwrap();
    let growing = flooder.grow_another().await.unwrap().unwrap();
    for turn in 0..4 {
        flooder.send(turn).await;
    }
    flooder.clone().hold(Duration::ZERO).await.unwrap();
    growing.clone().finish_run(Duration::ZERO, || true).await;
    flooder.make_room().await.unwrap();
    let control = failed(violations.take());

    // The claim, the run and the shards are accepted. Then the run is rejected because it exists.
    set_quota(TENANT, 1 << 20).await;
    flooder.client.set_run_limit(client.op_id(), PAUSED, None).await.unwrap();
    for turn in [0, 1, 3, 1] {
        flooder.send(turn).await;
        row(LoadCheck::FloodRejected, &control);
    }

    flooder.make_room().await.unwrap();
    row(LoadCheck::QuotaStays, &control);

    // These runs have ended.
    flooder.hold(Duration::ZERO).await.unwrap();
    row(LoadCheck::HolderAtQuota, &control);
    growing.check_growth().await;
    row(LoadCheck::GrowthAllowed, &control);
    growing.finish_run(Duration::ZERO, || true).await;
    row(LoadCheck::FinishesAtCeiling, &control);

    let without_quota = tenant("without-quota");
    without_quota.create(HELD).await.unwrap();
    without_quota.add_empty_runs().await.unwrap();
    row(LoadCheck::QuotaFills, &control);

    let without_room = tenant("without-room");
    without_room.create(HELD).await.unwrap();
    set_quota("without-room", 1).await;
    without_room.make_room().await.unwrap();
    row(LoadCheck::DeletionMakesRoom, &control);

    let with_size = |used| failed(check_size(used));
    table.limit("below the ceiling", LoadCheck::GrowthStops, [622_592, 622_591], with_size);
    table.limit(LoadAllowance::GrantBytes, LoadCheck::GrowthStops, [635_591, 635_592], with_size);
    add(table, LoadCheck::CursorAtCeiling, [&control, &failed(check_large_cursor(None))]);
}
