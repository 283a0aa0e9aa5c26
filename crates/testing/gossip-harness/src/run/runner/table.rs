//! The rows for the checks of running nodes. They interfere with real nodes, or edit their responses.
//!
//! Each defect is in place before its check runs, or lasts until the check has failed. So no row depends on timing.

use std::fs::{self, File};
use std::io::Write;

use gossip_check::judge::Checker;
use gossip_check::table::Table;
use gossip_client::{Agreement, Consistency, ShardSpec};
use gossip_programs::{Port, TEST_TIMEOUT, until};
use gossip_testkit::contract::{self, Contract};
use gossip_testkit::record::coverage::Coverage;
use gossip_testkit::record::result::Check;
use nix::sys::signal::Signal;
use strum::VariantArray;
use tokio::time::{sleep, timeout};

use super::*;
use crate::cluster::fixtures;

const POLL_INTERVAL: Duration = Duration::from_millis(100);
const LONG: Duration = Duration::from_secs(300);

/// A check, and the checks that have failed in its control and with its defect.
type Row = (Check, [Vec<Check>; 2]);

fn failed(checkers: impl IntoIterator<Item = Checker>) -> Vec<Check> {
    let failed = checkers.into_iter().filter(|checker| checker.validity == Validity::False);
    failed.map(|checker| *Check::VARIANTS.iter().find(|check| check.id() == checker.name).unwrap()).collect()
}

/// A whole run with one node. Its load ends when `interfere` returns, which gets the run's store.
async fn run_with(interfere: impl AsyncFnOnce(&Path)) -> Outcome {
    let store = tempfile::tempdir().unwrap();
    let store = store.path();
    let worker = Some(fixtures::wrapper(store, ""));
    let run = Run::new(Spec { worker, time_limit: LONG.as_secs(), ..results::tests::run(store).spec });

    let (stop, stopped) = watch::channel(false);
    let interference = async {
        // The link appears when the node serves.
        while !store.join("latest").exists() {
            sleep(POLL_INTERVAL).await;
        }
        interfere(store).await;
        stop.send_replace(true);
    };
    let progress = Progress::quiet();
    let (outcome, _) = tokio::join!(run.execute(stopped, &progress), timeout(LONG, interference));
    outcome.unwrap()
}

fn client_of(store: &Path) -> Client {
    let address = fs::read_to_string(store.join("wrapper.address")).unwrap();
    Client::lazy_tls(vec![address], Options::default(), None).unwrap()
}

/// Logs an error, ends two shards in the tenant of the guards, and makes forwarded writes fail.
async fn intrude(store: &Path) {
    let mut log = File::options().append(true).open(store.join("latest/n1.log")).unwrap();
    log.write_all(b"{\"level\":\"ERROR\",\"message\":\"an added line\"}\n").unwrap();

    let client = client_of(store).for_tenant("guards");
    let shards = vec![ShardSpec::new("done", "", "m"), ShardSpec::new("parked", "m", "")];
    client.create_run(client.op_id(), "other", Vec::new()).await.unwrap();
    client.register_shards(client.op_id(), "other", shards, true).await.unwrap();
    let acquire = async |shard| client.acquire(client.op_id(), "other", shard, "w", LONG, LONG).await.unwrap().lease;
    client.complete(client.op_id(), "other", &acquire("done").await, None).await.unwrap();
    client.park(client.op_id(), "other", &acquire("parked").await, "no cause").await.unwrap();

    fixtures::forbid_runs(&client, "forwarded").await;
}

async fn kill_node(store: &Path) {
    // The run needs its shards before it can begin.
    let history = store.join("latest/history.edn");
    while !fs::read_to_string(&history).unwrap_or_default().contains(":f :checkpoint") {
        sleep(POLL_INTERVAL).await;
    }
    fixtures::signal(store, Signal::SIGKILL);
}

async fn rows_of_whole_runs() -> Vec<Row> {
    let control = run_with(async |_| {}).await;
    let intruded = run_with(intrude).await;
    let killed = run_with(kill_node).await;

    // The wait for the recovery also notices the exit, but a starved machine may excuse that.
    let reasons = &killed.result.reasons;
    assert!(reasons.iter().any(|reason| reason.starts_with("n1 ended by itself")), "{reasons:?}");

    // Several defects fail the same check, so each must also appear in the report.
    let row = |check: Check, defect: &Outcome, message: &str| {
        let fails = |outcome: &Outcome| outcome.result.violated.iter().any(|id| id == check.id());
        assert!(defect.report.contains(message), "no `{message}` in:\n{}", defect.report);
        (check, [&control, defect].map(|outcome| Vec::from_iter(fails(outcome).then_some(check))))
    };
    vec![
        row(Check::Load, &intruded, "n1 cannot forward a write"),
        row(Check::Node, &intruded, "an added line"),
        row(Check::Node, &intruded, "shard done was completed"),
        row(Check::Node, &intruded, "shard parked was parked"),
        row(Check::Node, &killed, "n1 ended by itself"),
    ]
}

/// Deletes the runs in the contract load's tenants, forever.
async fn change_contract_tenants(client: Client) {
    loop {
        let tenants = client.list_tenants(None, 0, Consistency::Linearizable).await.unwrap().value.items;
        for tenant in tenants.iter().filter(|tenant| tenant.tenant.starts_with(contract::TENANTS)) {
            let client = client.for_tenant(&tenant.tenant);
            let runs = client.list_runs(None, 0, Consistency::Linearizable).await.unwrap().value.items;
            for run in runs {
                let _ = client.cancel_run(client.op_id(), &run.run, "by another client").await;
                let _ = client.delete_run(client.op_id(), &run.run).await;
            }
        }
        sleep(POLL_INTERVAL).await;
    }
}

async fn contract_load(has_intruder: bool) -> Vec<Check> {
    let folder = tempfile::tempdir().unwrap();
    let cluster = fixtures::start(1, folder.path(), "").await;
    let nodes = vec![NodeAddress { name: "n1".into(), address: cluster.nodes[0].address.to_string() }];
    let coverage = Coverage::new(Recorder::start());
    let (end, over) = watch::channel(false);
    let load = Contract::start(contract::Settings { nodes, certs: None, seed: 1, coverage, over }).unwrap();

    let other_client = async {
        if has_intruder {
            let _ = timeout(LONG, change_contract_tenants(cluster.client().unwrap())).await;
        } else {
            sleep(Duration::from_secs(2)).await;
        }
        end.send_replace(true);
        std::future::pending().await
    };
    tokio::select! {
        result = load.finish() => failed(result),
        never = other_client => never,
    }
}

/// The defect is a client that stays connected, because it renews a lock.
async fn quiet_row() -> Row {
    let folder = tempfile::tempdir().unwrap();
    let cluster = fixtures::start(1, folder.path(), "").await;
    let control = at_rest::check(&cluster, 1).await;

    let client = cluster.client().unwrap();
    let _held = client.lock("lock").await.unwrap();
    let defect = at_rest::check(&cluster, 0).await;
    (Check::Quiet, [failed([control]), failed([defect])])
}

/// The defect is a value that another program has added to the stopped node's database.
async fn database_row() -> Row {
    let folder = tempfile::tempdir().unwrap();
    let mut cluster = fixtures::start(1, folder.path(), "").await;
    cluster.stop().await;

    // sled can keep its lock for a moment after the database was dropped, so each use is retried.
    let database = || sled::Config::default().path(cluster.temporary_folder().join("n1/db")).segment_size(2 << 20);
    let with_value = |bytes| {
        let add = |database: sled::Db| database.insert("added", vec![0; bytes]).and_then(|_| database.flush());
        until("adding a value", || database().open().and_then(add).is_ok());

        let mut checkers = Vec::new();
        until("checking the database", || {
            checkers = vec![Checker::new(Check::Quiet.id(), Validity::True, String::new())];
            at_rest::check_databases(&cluster.nodes, &[], &mut checkers);
            checkers[0].validity != Validity::Unknown
        });
        failed(checkers)
    };
    (Check::Quiet, [with_value(0), with_value(65_537)])
}

/// The defect is an edited response of one node.
async fn digest_row(cluster: &Cluster) -> Row {
    let client = cluster.client().unwrap();
    let mut comparison = client.compare_states().await.unwrap();
    while matches!(comparison.agreement(), Agreement::Unknown(_)) {
        comparison = client.compare_states().await.unwrap();
    }

    comparison.nodes[2].response.as_mut().unwrap().digest.pop();
    (Check::Digest, [failed(digest::compare(cluster).await), failed([digest::judge(Ok(comparison))])])
}

/// The defect is that the cluster has forgotten the run's changes, because another operator has made 64 more.
async fn membership_row(cluster: &mut Cluster) -> Row {
    // A new cluster remembers no change until it has raised its level.
    let operator = cluster.client().unwrap();
    for node in &cluster.nodes {
        while operator.pinned(&node.address.to_string()).status().await.unwrap().level == 0 {
            sleep(POLL_INTERVAL).await;
        }
    }
    cluster.shrink(2, TEST_TIMEOUT).await.unwrap();
    let control = cluster.repeat_changes().await;

    let port = Port::take().unwrap();
    for _ in 0..32 {
        operator.add_node("other", &format!("127.0.0.1:{}", port.number())).await.unwrap();
        operator.remove_node("other").await.unwrap();
    }
    (Check::Membership, [failed(control), failed(cluster.repeat_changes().await)])
}

async fn other_rows() -> Vec<Row> {
    let mut rows = rows_of_whole_runs().await;
    rows.push((Check::Contract, [contract_load(false).await, contract_load(true).await]));
    rows.push(database_row().await);

    let folder = tempfile::tempdir().unwrap();
    let mut cluster = fixtures::start(3, folder.path(), "").await;
    rows.push(digest_row(&cluster).await);
    rows.push(membership_row(&mut cluster).await);
    rows
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn each_check_of_running_nodes_can_fail() {
    // The quiet phase waits for most of a minute before it fails.
    let rows = async { tokio::join!(quiet_row(), other_rows()) };
    let (quiet, others) = timeout(3 * LONG, rows).await.unwrap();

    let mut table = Table::new(Check::VARIANTS);
    for (check, outcomes) in others.into_iter().chain([quiet]) {
        table.rule(check, |has_defect| outcomes[usize::from(has_defect)].clone());
    }
    table.finish().unwrap();
}
