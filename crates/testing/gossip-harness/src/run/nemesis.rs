//! Executes the fault schedule, and records each step and whether it took effect.

mod links;
mod transfers;

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result};
use gossip_check::faults::{Effect, Fault, HEAL, starts};
use gossip_check::history::Value;
use gossip_testkit::calls::Duplicates;
use gossip_testkit::record::coverage::Coverage;
use gossip_testkit::record::finding::NodeFailure;
use gossip_testkit::record::recorder::Recorder;
use gossip_testkit::schedule::{Action, FaultTarget, Schedule, Skew, SlowNodes, node_name};
use tokio::time::{Instant, sleep_until};

use self::links::OnLinks;
use crate::cluster::Cluster;
use crate::load::gate::PauseBarrier;
use crate::run::verdict::Steps;

/// How long a step waits for the cluster while no other fault is active.
const STEP_TIMEOUT: Duration = Duration::from_secs(30);
/// The step timeout while another fault is active. Waiting delays the step that would end that fault.
const STEP_TIMEOUT_UNDER_FAULTS: Duration = Duration::from_secs(2);

/// The state of the fault injector.
#[derive(Debug)]
pub struct Nemesis {
    recorder: Recorder,
    gate: PauseBarrier,
    duplicates: Duplicates,
    partition: Option<OnLinks>,
    narrow_links: Option<OnLinks>,
    client_fault: Option<OnLinks>,
    /// Counts the correct transfers of the leadership.
    coverage: Coverage,
    wrong_transfers: Vec<NodeFailure>,
    has_slow_disk: bool,
    has_damaged: bool,
    /// The workers to pause, as recorded in the history.
    stalled: Option<Value>,
    /// The node that was leader at the last power loss.
    last_leader: Option<usize>,
    steps: Steps,
    /// The schedule, with the leader resolved in each step that was carried out.
    executed: Schedule,
    /// Whether the current step has recorded its start.
    has_begun: bool,
}

/// Why a step was skipped, or had no effect.
struct StepFailure(&'static str, String);

impl From<anyhow::Error> for StepFailure {
    fn from(error: anyhow::Error) -> Self {
        StepFailure("failed", format!("{error:#}"))
    }
}

fn names(nodes: &[usize]) -> Value {
    Value::from(nodes.iter().map(|&node| node_name(node)).collect::<Vec<_>>())
}

fn edn(text: &str) -> Value {
    text.parse().expect("the harness generates valid EDN")
}

fn nodes_of(who: &[FaultTarget]) -> Vec<usize> {
    who.iter().map(|who| who.node()).collect::<BTreeSet<_>>().into_iter().collect()
}

/// The targets whose process exists, paused or not. An overlapping fault may have stopped the others.
fn running(who: &[FaultTarget], cluster: &mut Cluster) -> Result<Vec<usize>, StepFailure> {
    let mut nodes = nodes_of(who);
    nodes.retain(|&node| cluster.is_up(node));
    if nodes.is_empty() {
        return Err(StepFailure("no-effect", "its targets were down".into()));
    }
    Ok(nodes)
}

/// For each node, whether its process exists and whether it runs.
fn process_states(cluster: &mut Cluster) -> Vec<(bool, bool)> {
    (0..cluster.nodes.len()).map(|node| (cluster.is_up(node), cluster.is_running(node))).collect()
}

/// The `:value` of a resolved step that failed. It names the nodes that the step may have hit.
fn possibly_hit(action: &Action, before: &[(bool, bool)], after: &[(bool, bool)]) -> Value {
    use Action as A;
    match action {
        A::Kill(_) | A::PowerLoss(_) | A::Pause(_) | A::Start | A::StartFollowers | A::Resume | A::Grow => {
            names(&(0..before.len()).filter(|&node| before[node] != after[node]).collect::<Vec<_>>())
        }
        _ => edn(&action.value()),
    }
}

impl Nemesis {
    /// A nemesis for this schedule. It pauses workers at `gate`, and turns `duplicates` on and off.
    pub fn new(
        schedule: &Schedule,
        recorder: Recorder,
        coverage: Coverage,
        gate: PauseBarrier,
        duplicates: Duplicates,
    ) -> Self {
        let steps = Steps { planned: schedule.steps.len(), ..Steps::default() };
        Nemesis {
            recorder,
            gate,
            duplicates,
            partition: None,
            narrow_links: None,
            client_fault: None,
            coverage,
            wrong_transfers: Vec::new(),
            has_slow_disk: false,
            has_damaged: false,
            stalled: None,
            last_leader: None,
            steps,
            executed: schedule.clone(),
            has_begun: false,
        }
    }

    /// Executes the steps, each at its offset from `begun`, and stops at `deadline`. A fault that began late still
    /// lasts as long as planned.
    pub async fn run(&mut self, cluster: &mut Cluster, begun: Instant, deadline: Instant) {
        let mut delays: Vec<Duration> = Vec::new();
        for (number, beginning) in self.executed.beginnings().into_iter().enumerate() {
            let planned = begun + Duration::from_millis(self.executed.steps[number].at_ms);
            sleep_until(deadline.min(planned + beginning.map_or(Duration::ZERO, |index| delays[index]))).await;
            if Instant::now() >= deadline {
                return;
            }
            self.step(number, cluster).await;
            self.steps.executed += 1;
            delays.push(planned.elapsed());
        }
    }

    /// How much of the schedule was executed.
    pub fn steps(&self) -> Steps {
        self.steps
    }

    /// The schedule with the nodes that were really hit in place of the leader.
    pub fn executed(&self) -> &Schedule {
        &self.executed
    }

    async fn step(&mut self, number: usize, cluster: &mut Cluster) {
        let mut action = self.executed.steps[number].action.clone();
        let f = action.f();
        self.has_begun = false;
        // An upgrade waits too: without the last node on the old build,
        // the cluster level would rise and prevent the rollback.
        if starts(f, &[Effect::RemovesNode, Effect::RestartsNode])
            && let Err(failure) = self.await_all_members(cluster).await
        {
            return self.fail(f, names(&[]), failure);
        }
        if starts(f, &Effect::DISCONNECTING) {
            cluster.points.await_exchange().await;
        }
        action.resolve(cluster.leader()).await;
        self.executed.steps[number].action = action.clone();
        let before = process_states(cluster);
        match self.act(&action, cluster).await {
            Ok(value) => {
                self.recorder.nemesis(f, value, None);
                if matches!(action, Action::Skew(_)) {
                    self.transfer_leadership(cluster).await;
                }
            }
            Err(failure) => self.fail(f, possibly_hit(&action, &before, &process_states(cluster)), failure),
        }
    }

    /// The checker expects a record of the step's start, followed by the error.
    fn fail(&mut self, f: &str, value: Value, StepFailure(reason, detail): StepFailure) {
        if !self.has_begun {
            self.recorder.nemesis(f, value.clone(), None);
        }
        self.miss(f, value, reason, &detail);
    }

    fn miss(&mut self, f: &str, value: Value, reason: &str, detail: &str) {
        self.steps.ineffective += 1;
        self.recorder.nemesis(f, value, Some((reason, detail)));
    }

    /// Records the start of a slow step, because it affects the node before it completes.
    fn begin(&mut self, action: &Action, nodes: &[usize]) {
        self.has_begun = true;
        self.recorder.nemesis(action.f(), names(nodes), None);
    }

    fn is_disturbed(&self, cluster: &mut Cluster) -> bool {
        self.partition.is_some() || self.has_slow_disk || cluster.lacks_a_member()
    }

    fn timeout(&self, cluster: &mut Cluster) -> Duration {
        if self.is_disturbed(cluster) { STEP_TIMEOUT_UNDER_FAULTS } else { STEP_TIMEOUT }
    }

    /// Finishes an earlier replacement and waits until every node is a voter.
    /// Otherwise the next fault could destroy the majority.
    async fn await_all_members(&self, cluster: &mut Cluster) -> Result<(), StepFailure> {
        let skipped = |error: anyhow::Error| StepFailure("skipped", format!("{error:#}"));
        let timeout = self.timeout(cluster);
        let grown = cluster.grow(timeout).await.map_err(skipped)?;
        if !grown.is_empty() {
            self.recorder.nemesis(Fault::Shrink.stop(), names(&grown), None);
        }
        cluster.await_voters(timeout).await.map_err(skipped)
    }

    async fn act(&mut self, action: &Action, cluster: &mut Cluster) -> Result<Value, StepFailure> {
        match action {
            Action::StartPartition(cut, how) => Ok(self.start_partition(cut, *how, cluster)),
            Action::Custom(_) | Action::Reconfigure(_) => unreachable!("a local run refuses these before it starts"),
            Action::StopPartition => {
                cluster.wiring.repair();
                let partition = self.partition.take();
                self.check_effect(Fault::Partition.start(), partition, cluster);
                Ok(Value::Nil)
            }
            Action::NarrowLinks(rate) => Ok(self.narrow_links(*rate, cluster)),
            Action::WidenLinks => {
                cluster.wiring.set_bandwidth(None);
                let narrow_links = self.narrow_links.take();
                self.check_effect(Fault::NarrowLinks.start(), narrow_links, cluster);
                Ok(Value::Nil)
            }
            Action::ArmPoint(point) => {
                cluster.points.arm(*point)?;
                Ok(edn(&action.value()))
            }
            Action::ReleasePoint => match cluster.points.release()? {
                Some(point) => Ok(Value::map([("point", Value::keyword(point.name()))])),
                None => Err(StepFailure("no-effect", "no exchange reached the point before a fault".into())),
            },
            Action::Kill(who) => {
                let nodes = running(who, cluster)?;
                for &node in &nodes {
                    cluster.kill(node).await?;
                }
                Ok(names(&nodes))
            }
            Action::Start => Ok(names(&cluster.start_all(None)?)),
            Action::StartFollowers => Ok(names(&cluster.start_all(self.last_leader)?)),
            Action::PowerLoss(who) => {
                self.last_leader = cluster.leader().await;
                let nodes = running(who, cluster)?;
                self.begin(action, &nodes);
                cluster.lose_power(&nodes).await?;
                Ok(names(&nodes))
            }
            Action::SlowSync(slow, millis) => delay_syncs(*slow, *millis, cluster).await,
            Action::SlowDisk(slow, millis) => {
                self.has_slow_disk = true;
                delay_syncs(*slow, *millis, cluster).await
            }
            Action::ResetDisk => {
                self.has_slow_disk = false;
                match cluster.delay_syncs(0..cluster.nodes.len(), 0)? {
                    0 => Err(StepFailure("no-effect", "no sync was delayed".into())),
                    _ => Ok(Value::Nil),
                }
            }
            Action::ResetSync => {
                cluster.delay_syncs(0..cluster.nodes.len(), 0)?;
                Ok(Value::Nil)
            }
            Action::Pause(who) => {
                let nodes = running(who, cluster)?;
                for &node in &nodes {
                    if !cluster.pause(node).await? {
                        return Err(StepFailure(
                            "no-effect",
                            format!("{} was never observed as paused", node_name(node)),
                        ));
                    }
                }
                Ok(names(&nodes))
            }
            Action::Resume => Ok(names(&cluster.resume_all()?)),
            Action::PauseWorkers(workers) => {
                self.gate.stop(workers);
                let value = edn(&action.value());
                self.stalled = Some(value.clone());
                Ok(value)
            }
            Action::ResumeWorkers => {
                self.resume_workers();
                Ok(edn(&action.value()))
            }
            Action::Skew(skews) => self.skew(skews, cluster).await,
            Action::ResetClock => {
                reset_clocks(cluster)?;
                Ok(Value::Nil)
            }
            Action::Shrink(who) => {
                let node = who.node();
                let timeout = self.timeout(cluster);
                self.begin(action, &[node]);
                cluster.shrink(node, timeout).await?;
                Ok(names(&[node]))
            }
            Action::Upgrade(who) | Action::Downgrade(who) => {
                let newer = matches!(action, Action::Upgrade(_));
                let nodes = nodes_of(who);
                self.begin(action, &nodes);
                for &node in &nodes {
                    cluster.change_build(node, newer).await?;
                    if !self.is_disturbed(cluster) {
                        cluster.serving(STEP_TIMEOUT).await?;
                    }
                }
                Ok(names(&nodes))
            }
            Action::DamageDisk(who, damage) => {
                let node = who.node();
                self.recorder.nemesis(Fault::Shrink.start(), names(&[node]), None);
                // Some seeds would otherwise hit only harmless files, and never get a verdict.
                let is_first = !std::mem::replace(&mut self.has_damaged, true);
                let (what, refused) = cluster.damage_disk(node, *damage, is_first).await?;
                let timeout = self.timeout(cluster);
                cluster.shrink(node, timeout).await?;
                if !refused {
                    return Err(StepFailure("no-effect", format!("{what}, and {} kept running", node_name(node))));
                }
                Ok(Value::map([("node", node_name(node)), ("what", what)]))
            }
            Action::Grow => {
                let timeout = self.timeout(cluster);
                Ok(names(&cluster.grow(timeout).await?))
            }
            Action::StartClientFault(who, fault) => Ok(self.start_client_fault(who.node(), *fault, cluster)),
            Action::StopClientFault => {
                self.duplicates.set(false);
                cluster.wiring.repair_clients();
                let fault = self.client_fault.take();
                self.check_effect(Fault::Client.start(), fault, cluster);
                Ok(Value::Nil)
            }
        }
    }

    /// Resumes the workers. Workers that never reached the pause barrier do not count as paused.
    fn resume_workers(&mut self) {
        let stood = self.gate.open();
        if let Some(value) = self.stalled.take()
            && stood.is_empty()
        {
            self.miss(Fault::Pause.start(), value, "no-effect", "no worker made a request during the pause");
        }
    }

    /// Skews the clocks of the targets that are running. Returns the skews that they confirmed.
    async fn skew(&self, skews: &[(FaultTarget, Skew)], cluster: &mut Cluster) -> Result<Value, StepFailure> {
        let mut skewed = Vec::new();
        for &(who, skew) in skews {
            let node = who.node();
            if cluster.is_running(node) {
                let before = cluster.log_length(node);
                cluster.skew(node, skew)?;
                skewed.push((node, skew, before));
            }
        }
        let mut value = Value::map(Vec::<(String, Value)>::new());
        let mut took = 0;
        for (node, skew, before) in skewed {
            if cluster.skew_is_seen(node, skew, before).await? {
                value = value.with(&node_name(node), edn(&skew.edn()));
                took += 1;
            } else {
                // Reset the skew, so that the node cannot apply an unrecorded skew later.
                cluster.skew(node, TRUE_CLOCK)?;
            }
        }
        if took == 0 {
            return Err(StepFailure("no-effect", "no node applied the clock skew".into()));
        }
        Ok(value)
    }

    /// Heals all faults, and starts the nodes that are not running.
    ///
    /// # Errors
    /// The steps that failed. This is a harness problem, and some faults may still be active.
    pub fn end_faults(&mut self, cluster: &mut Cluster) -> Result<()> {
        self.resume_workers();
        self.duplicates.set(false);
        cluster.wiring.repair();
        cluster.wiring.set_bandwidth(None);
        cluster.wiring.repair_clients();
        reset_clocks(cluster)?;
        cluster.points.release()?;
        cluster.resume_all()?;
        cluster.delay_syncs(0..cluster.nodes.len(), 0)?;
        cluster.start_all(None).context("starting nodes after the load")?;
        Ok(())
    }

    /// Waits until the group has all its members again and every node serves, up to `limit` for each condition.
    /// Then upgrades all nodes, if they began with an older build.
    ///
    /// # Errors
    /// The step that the service did not complete in time.
    pub async fn recovery(&self, cluster: &mut Cluster, limit: Duration) -> Result<()> {
        cluster.grow(limit).await.context("restoring the membership")?;
        cluster.serving(limit).await?;
        cluster.await_voters(limit).await?;
        if cluster.has_older_build() {
            for node in 0..cluster.nodes.len() {
                self.recorder.nemesis(Fault::Upgrade.start(), names(&[node]), None);
                cluster.change_build(node, true).await.with_context(|| format!("upgrading {}", node_name(node)))?;
                cluster.serving(limit).await.with_context(|| format!("upgrading {}", node_name(node)))?;
                self.recorder.nemesis(Fault::Upgrade.start(), names(&[node]), None);
            }
        }
        Ok(())
    }

    /// Records the end of the load and of all faults.
    /// From here on, liveness is required, unless `remaining_fault` explains why a fault remains.
    pub fn healed(&self, remaining_fault: Option<&str>) {
        self.recorder.nemesis(HEAL, Value::Nil, remaining_fault.map(|why| ("heal-failed", why)));
    }
}

async fn delay_syncs(slow: SlowNodes, millis: u64, cluster: &Cluster) -> Result<Value, StepFailure> {
    let all = 0..cluster.nodes.len();
    let nodes: Vec<usize> = match slow {
        SlowNodes::All => all.collect(),
        SlowNodes::Followers => {
            let leader = cluster.leader().await;
            all.filter(|node| Some(*node) != leader).collect()
        }
        SlowNodes::One(who) => vec![who.node()],
    };
    cluster.delay_syncs(nodes.iter().copied(), millis)?;
    Ok(Value::map([("nodes", names(&nodes))]).with("ms", i64::try_from(millis).unwrap_or(i64::MAX)))
}

const TRUE_CLOCK: Skew = Skew { wall_ms: 0, rate_ppm: 1_000_000 };

fn reset_clocks(cluster: &Cluster) -> Result<()> {
    (0..cluster.nodes.len()).try_for_each(|node| cluster.skew(node, TRUE_CLOCK))
}

#[cfg(test)]
mod tests;
