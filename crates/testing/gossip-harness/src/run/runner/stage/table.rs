//! The rows for the checks of the nodes' processes. A signal or a wrapper makes a real node misbehave.
//!
//! A run reports only the messages of these checks, so each row names a part of its message.

use std::time::SystemTime;

use gossip_check::table::Table;
use gossip_testkit::record::finding::Exemption;
use gossip_testkit::record::store::Folder;
use gossip_testkit::schedule::Damage;
use nix::sys::signal::Signal;
use strum::VariantArray;

use super::*;
use crate::cluster::fixtures;
use crate::cluster::machine::Machine;
use crate::run::runner::results;
use crate::run::spec::Spec;
use crate::run::starvation::Measured;

const LOGS_DATABASE_ERROR: &str = r#"echo '{"level":"ERROR","target":"sled::pagecache"}'"#;
const LOGS_OTHER_ERROR: &str = r#"echo '{"level":"ERROR","target":"other"}'"#;

/// The node failures that a run reports after these steps. Its node starts behind a wrapper with these commands.
async fn failures(commands: &str, steps: impl AsyncFnOnce(&mut Stage<'_>)) -> Vec<String> {
    let store = tempfile::tempdir().unwrap();
    let store = store.path();
    let run = results::tests::run(store);
    let cluster = fixtures::start(1, store, commands).await;
    let progress = Progress::quiet();
    let mut stage = Stage::new(&run, cluster, Recorder::start(), store, watch::channel(false).1, &progress);

    steps(&mut stage).await;
    stage.stop_cluster().await;
    run.collect_diagnostics(&mut stage, &Folder::open(store).unwrap(), &Measured::default(), SystemTime::now());
    stage.diagnostics.system
}

async fn recover(stage: &mut Stage<'_>, timeout: Duration) {
    let nemesis = stage.nemesis(&stage.shared_state().unwrap());
    stage.await_recovery(&nemesis, timeout).await;
}

async fn damage(stage: &mut Stage<'_>, is_live: bool) {
    // The database is the first entry of a data folder.
    stage.cluster.damage_disk(0, Damage::Flip { at: 0 }, is_live).await.unwrap();
}

async fn work_correctly(stage: &mut Stage<'_>) {
    recover(stage, LIVENESS).await;
    stage.restore().await;
    damage(stage, true).await;
}

/// Reports the node's failure to serve as that of a restored cluster.
async fn fail_restore(stage: &mut Stage<'_>) {
    loop {
        if let Err(error) = stage.cluster.serving(Duration::ZERO).await {
            return stage.report_restore_error(&error);
        }
    }
}

async fn hang(stage: &mut Stage<'_>) {
    fixtures::signal(&stage.folder, Signal::SIGSTOP);
    fail_restore(stage).await;
    recover(stage, Duration::ZERO).await;
}

async fn crash(stage: &mut Stage<'_>) {
    fixtures::crash(&mut stage.cluster, &stage.folder);
    fail_restore(stage).await;
}

async fn crash_without_disk_space(stage: &mut Stage<'_>) {
    stage.cluster.machine = Machine::now(vec![stage.folder.join("absent")]);
    crash(stage).await;
}

/// After the damage, the wrapper runs `commands`, and founds a cluster in an empty folder. So the node serves.
/// It then crashes while it is being removed. The command `export` replaces the node's own.
async fn with_damage(is_live: bool, commands: &str, export: &str) -> Vec<String> {
    let gossipctl = gossip_programs::path("gossipctl");
    let init = format!(r#"'{}' init --endpoints "$4" --timeout 60s >/dev/null"#, gossipctl.display());
    let commands = format!(
        r#"if [ "$1" = export ]; then {export}; exit; fi
        if grep -q "damaged this node" "${{0%/*}}/n1.log"; then {commands}; rm -r "$6"; {init} & fi"#
    );
    let steps = async |stage: &mut Stage<'_>| {
        damage(stage, is_live).await;
        if stage.cluster.is_up(0) {
            fixtures::crash(&mut stage.cluster, &stage.folder);
        }
    };
    failures(&commands, steps).await
}

async fn exit_at_start() -> Vec<String> {
    let store = tempfile::tempdir().unwrap();
    let worker = Some(fixtures::wrapper(store.path(), r#"if [ "$3" = --listen ]; then exit 1; fi"#));
    let run = Run::new(Spec { worker, ..results::tests::run(store.path()).spec });

    let (_stop, stopped) = watch::channel(false);
    run.execute(stopped, &Progress::quiet()).await.unwrap().result.reasons
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn each_check_of_a_process_can_fail() {
    let correct = failures("", work_correctly).await;
    let hung = failures("", hang).await;
    let crashed = failures(LOGS_DATABASE_ERROR, crash).await;
    let without_space = failures("", crash_without_disk_space).await;

    let wrong_code = with_damage(true, "exit 1", "true").await;
    let live_damage = with_damage(true, LOGS_OTHER_ERROR, "true").await;
    let harmless_damage = with_damage(false, LOGS_DATABASE_ERROR, "true").await;
    let changed_state = with_damage(false, "true", r#"echo "$3""#).await;

    let failed = |check, message: &str, failures: &[String]| {
        Vec::from_iter(failures.iter().any(|failure| failure.contains(message)).then_some(check))
    };
    let mut table = Table::new(NodeCheck::VARIANTS).requiring(Exemption::VARIANTS);

    for (check, message, defect) in [
        (NodeCheck::Starts, "starting the cluster: n1 ended by itself", &exit_at_start().await),
        (NodeCheck::Recovers, "after healing the faults: not serving", &hung),
        (NodeCheck::Stops, "n1 did not exit within 10s", &hung),
        (NodeCheck::RestoreServes, "restoring a backup: not serving", &hung),
        (NodeCheck::Restores, "restoring a backup: n1 ended by itself", &crashed),
        (NodeCheck::DamageExitCode, "instead of 3", &wrong_code),
    ] {
        table.rule(check, |has_defect| failed(check, message, if has_defect { defect } else { &correct }));
    }

    use Exemption::{DamagedDatabase, RemovedNode, ResourceShortage, UnusedData};
    for (exemption, check, message, outcomes) in [
        (ResourceShortage, NodeCheck::KeepsRunning, "n1 ended by itself", [&without_space, &crashed]),
        (RemovedNode, NodeCheck::KeepsRunning, "n1 ended by itself", [&harmless_damage, &crashed]),
        (DamagedDatabase, NodeCheck::CleanLog, "sled::pagecache", [&harmless_damage, &crashed]),
        (DamagedDatabase, NodeCheck::CleanLog, "ERROR", [&harmless_damage, &live_damage]),
        (UnusedData, NodeCheck::RefusesDamage, "started normally", [&harmless_damage, &live_damage]),
        (UnusedData, NodeCheck::RefusesChangedState, "changed its stored state", [&harmless_damage, &changed_state]),
    ] {
        table.limit(exemption, check, [0, 1], |outcome| failed(check, message, outcomes[outcome as usize]));
    }

    let transfer = |leader, term| {
        let failure = Cluster::check_transfer("n2", leader, [7, term]).err();
        Vec::from_iter(failure.map(|failure| failure.check))
    };
    table.rule(NodeCheck::Transfers, |has_defect| transfer(if has_defect { "n1" } else { "n2" }, 8));
    table.limit("the new term", NodeCheck::Transfers, [8, 7], |term| transfer("n2", term));

    table.finish().unwrap();
}
