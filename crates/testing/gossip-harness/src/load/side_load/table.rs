//! The rows for the checks that the loads make. They interfere with a real node, or edit its responses.

use futures::FutureExt;
use gossip_check::history::Value;
use gossip_check::table::Table;
use gossip_client::{Lost, ShardStatus};
use gossip_testkit::calls::Watcher;
use gossip_testkit::record::finding::LoadAllowance;
use gossip_tls::Dialer;
use strum::VariantArray;

use super::*;
use crate::cluster::{Cluster, fixtures};
use crate::load::{gossipctl, pool, scan};

/// Replaces `gossip-worker restore --data FOLDER` by a copy of the original node's data.
const RESTORES_BY_COPY: &str = r#"
    if [ "$1" = restore ]; then exec cp -r "$(cat "$0.data")" "$3"; fi
    if [ "$5" = --data ]; then echo "$6" >"$0.data"; fi"#;

/// Replaces the backup, which is the ninth argument, by one from before the first run was created.
const RESTORES_EMPTY: &str = r#"if [ "$1" = restore ]; then cp "$0.empty" "$9"; fi"#;

pub(super) fn failed(findings: impl IntoIterator<Item = Finding>) -> Vec<LoadCheck> {
    findings.into_iter().map(|finding| finding.check).collect()
}

/// Adds a row whose control and defect have already run.
pub(super) fn add(table: &mut Table, check: LoadCheck, [control, defect]: [&[LoadCheck]; 2]) {
    table.rule(check, |has_defect| if has_defect { defect.to_vec() } else { control.to_vec() });
}

/// Adds a row for a check of one observation.
fn add_observed<T>(table: &mut Table, check: LoadCheck, observations: [T; 2], judge: impl Fn(T) -> Option<Finding>) {
    let [control, defect] = observations.map(|observation| failed(judge(observation)));
    add(table, check, [&control, &defect]);
}

fn context(cluster: &Cluster) -> Context {
    let node = &cluster.nodes[0];
    let recorder = Recorder::start();
    Context {
        client: cluster.client().unwrap(),
        nodes: vec![NodeAddress { name: node.name.clone(), address: node.address.to_string() }],
        tls: None,
        certs: None,
        coverage: Coverage::new(recorder.clone()),
        recorder,
        events: Events::default(),
        seed: 1,
        link_rate: None,
        forwards: true,
        load_ended: watch::channel(false).1,
    }
}

async fn backup_rows(table: &mut Table, client: &Client) {
    let backup = backups::download(client.clone()).await.unwrap();
    let index = gossip_common::backup::head(&backup).unwrap().0.index;
    let failed =
        |backup: &[u8], committed| Vec::from_iter(backups::check(backup, committed).err().map(|error| error.0));

    table.rule(LoadCheck::BackupCurrent, |is_behind| failed(&backup, index + u64::from(is_behind)));

    // A backup that lacks its last byte is exempt.
    let mut corrupt = backup.clone();
    *corrupt.last_mut().unwrap() ^= 1;
    table.limit("missing bytes", LoadCheck::BackupValid, [1, 0], |missing| {
        failed(&corrupt[..corrupt.len() - missing as usize], index)
    });
    assert_eq!(backups::check(&backup, index), Ok(true));
}

async fn page_rows(table: &mut Table, client: &Client) {
    let (shards, listed) = pages::list(client).await.unwrap();
    let with_copies_of_first = |copies| {
        let edited = [&vec![listed[0].clone(); copies as usize], &listed[1..]].concat();
        let violations = Violations::default();
        pages::compare(&shards, &edited, &violations);
        failed(violations.take())
    };
    table.limit("omitted", LoadCheck::Pages, [1, 0], with_copies_of_first);
    table.limit("repeated", LoadCheck::Pages, [1, 2], with_copies_of_first);
}

async fn forwarding_rows(table: &mut Table, context: &Context) {
    let violations = Violations::default();
    let create = async || loop {
        let response = forwarded::create_through(context, &Dialer::default(), &context.nodes[0], "created").await;
        if let Some(outcome) = response.unwrap() {
            break outcome;
        }
    };
    let check = async |run, outcome| {
        forwarded::check_outcome(&context.client, "n1", run, outcome, &violations).await;
        failed(violations.take())
    };

    let _first = create().await;
    let rejection = create().await.unwrap_err();
    let indefinite = gossip_proto::errors::ErrorDetail { definite: false, ..rejection.clone() };
    add(table, LoadCheck::ForwardedSuccess, [&check("created", Ok(())).await, &check("absent", Ok(())).await]);
    let outcomes = [check("created", Err(indefinite)).await, check("created", Err(rejection)).await];
    add(table, LoadCheck::ForwardedFailure, [&outcomes[0], &outcomes[1]]);
}

async fn forwarding_after_faults(rejects_writes: bool) -> Vec<LoadCheck> {
    let folder = tempfile::tempdir().unwrap();
    let cluster = fixtures::start(1, folder.path(), "").await;
    let context = context(&cluster);
    if rejects_writes {
        fixtures::forbid_runs(&context.client, forwarded::TENANT).await;
    }

    let violations = Violations::default();
    forwarded::check_recovery(&context, &violations).await.unwrap();
    failed(violations.take())
}

async fn restored_with(commands: &str) -> Vec<LoadCheck> {
    let folder = tempfile::tempdir().unwrap();
    let cluster = fixtures::start(1, folder.path(), commands).await;
    let client = cluster.client().unwrap();
    std::fs::write(folder.path().join("wrapper.empty"), backups::download(client).await.unwrap()).unwrap();
    failed(restore::check(&cluster, folder.path()).await.unwrap())
}

async fn restore_rows(table: &mut Table) {
    let control = restored_with("").await;
    add(table, LoadCheck::RestoredLeases, [&control, &restored_with(RESTORES_BY_COPY).await]);
    add(table, LoadCheck::RestoredContents, [&control, &restored_with(RESTORES_EMPTY).await]);

    // A restored cluster takes its first numbers from the wall clock, so no real one comes near the limit.
    for check in [LoadCheck::RestoredFences, LoadCheck::RestoredIndexes] {
        table.limit(check, check, [18, 17], |restored| failed(restore::not_above(check, "number", restored, 17)));
    }
}

async fn guard_rows(table: &mut Table) {
    let work = || guards::check_work_stops("shard", Err(Lost::Unconfirmed));
    let dropped_at_next_poll = work().now_or_never().flatten();
    add(table, LoadCheck::WorkStops, [&failed(dropped_at_next_poll), &failed(work().await)]);

    let statuses = [RunStatus::Done, RunStatus::Active];
    add_observed(table, LoadCheck::WorkContinues, statuses, |status| guards::check_work_continues("run", status));
    table.limit(LoadAllowance::Notice, LoadCheck::GuardPersists, [100, 101], |millis_left| {
        failed(guards::check_loss(Duration::from_secs(1), Duration::from_millis(millis_left)))
    });

    let check_shard = |(status, missing)| guards::check_shard("shard", status, missing);
    let done = (ShardStatus::Done, None);
    add_observed(table, LoadCheck::KeysProcessed, [done, (ShardStatus::Done, Some([0, 7]))], check_shard);
    add_observed(table, LoadCheck::NotParked, [done, (ShardStatus::Parked, None)], check_shard);
}

fn program_rows(table: &mut Table) {
    let codes = [Some(1), Some(101)];
    add_observed(table, LoadCheck::NoProgramPanic, codes, |code| gossipctl::panic(code, ""));
    add_observed(table, LoadCheck::NoScannerPanic, codes, |code| scan::workers::panic(code, ""));
    add_observed(table, LoadCheck::WorkerStays, [None, Some(0)], |code| pool::check_exit("w1", code));
    table.limit(LoadAllowance::OrphanTime, LoadCheck::CommandStops, [20_000, 20_001], |millis| {
        failed(pool::check_orphan("feed-0", "w1", Duration::from_millis(millis)))
    });
}

async fn response_rows(table: &mut Table, context: &Context) {
    let client = &context.client;
    let slow = release_nothing(client, "absent").await.map_err(|error| error.kind());
    let fast = release_nothing(client, "").await.map_err(|error| error.kind());
    for wrong in [fast, Ok(())] {
        add_observed(table, LoadCheck::OvertakenResponse, [slow, wrong], |slow| overtaking::check(slow, fast));
    }
    for wrong in [slow, Ok(())] {
        add_observed(table, LoadCheck::OvertakingResponse, [fast, wrong], |fast| overtaking::check(slow, fast));
    }

    for wrong in [17, 16] {
        add_observed(table, LoadCheck::WatchOrder, [18, wrong], |change| waits::check_order(17, change));
    }

    let view = client.members().await.unwrap();
    let doubled = [&view[..], &view[..1]].concat();
    add_observed(table, LoadCheck::UniqueMembers, [view, doubled], |view| Watcher::check_members("n1", &view));

    let client = client.for_tenant("large");
    let write = async || {
        let call = context.recorder.invoke(0, "write", Value::Nil);
        failed(large_writes::write(&client, vec![large_writes::shard(0)], call).await)
    };
    let control = write().await;
    client.create_run(client.op_id(), "absent", Vec::new()).await.unwrap();
    add(table, LoadCheck::LargeWriteRejected, [&control, &write().await]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn each_check_of_a_load_can_fail() {
    let mut table = Table::new(LoadCheck::VARIANTS).requiring(LoadAllowance::VARIANTS);
    guard_rows(&mut table).await;
    program_rows(&mut table);

    let folder = tempfile::tempdir().unwrap();
    let mut cluster = fixtures::start(1, folder.path(), "").await;
    let context = context(&cluster);
    backup_rows(&mut table, &context.client).await;
    page_rows(&mut table, &context.client).await;
    forwarding_rows(&mut table, &context).await;
    response_rows(&mut table, &context).await;
    flood::table::rows(&mut table, &context.client).await;

    let control = failed(restore::exits(&mut cluster));
    fixtures::crash(&mut cluster, folder.path());
    add(&mut table, LoadCheck::RestoredNodesRun, [&control, &failed(restore::exits(&mut cluster))]);

    let (control, defect) = tokio::join!(forwarding_after_faults(false), forwarding_after_faults(true));
    add(&mut table, LoadCheck::ForwardingRecovers, [&control, &defect]);
    restore_rows(&mut table).await;

    table.finish().unwrap();
}
