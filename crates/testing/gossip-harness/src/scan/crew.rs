//! The scanners: real processes that are killed, stopped for longer than their leases, and cut off from the nodes.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Result;
use gossip_check::history::Value;

use crate::cluster::{Environment, Process, Watchdog};
use crate::power_loss::Disk;
use crate::proxy::{Link, Rule, Way};
use crate::recorder::Recorder;
use crate::rng::Stream;

/// The lease of a part.
pub(super) const LEASE: Duration = Duration::from_secs(2);
/// As many as a small fleet: enough that one waits while another one is struck.
const MEMBERS: usize = 3;
/// The delay before a scanner that exited is restarted.
const RESTART: Duration = Duration::from_millis(500);
/// A panic's exit code.
const PANIC: i32 = 101;

#[derive(Debug)]
struct Member {
    name: String,
    process: Process,
    /// When it is started again, or resumed.
    back: Option<Instant>,
}

/// All scanners of a run.
#[derive(Debug)]
pub(super) struct Crew {
    members: Vec<Member>,
    /// The way of all clients to the nodes; empty where the nemesis has it.
    links: Vec<Arc<Link>>,
    /// Holds their results, if these can lose power.
    pub(super) disk: Option<Disk>,
    /// The scanners are cut off from the nodes until this time.
    cut: Option<Instant>,
    next: Instant,
    /// No fault has hit a scanner since the scan began.
    is_fresh: bool,
    dice: Stream,
    recorder: Recorder,
    /// What a scanner said when it ended by itself last.
    last_error: Option<String>,
    /// What no sound scanner does.
    pub(super) panics: Vec<String>,
}

impl Crew {
    pub(super) fn new(
        binary: &std::path::Path,
        logs: &std::path::Path,
        links: Vec<Arc<Link>>,
        recorder: Recorder,
        seed: u64,
        dog: &Arc<Watchdog>,
    ) -> Self {
        let member = |number: usize| {
            let name = format!("s{}", number + 1);
            let log: PathBuf = logs.join(format!("{name}.log"));
            let process = Process::new(name.clone(), binary.to_owned(), Vec::new(), log, Arc::clone(dog));
            Member { name, process, back: None }
        };
        let (members, dice) = ((0..MEMBERS).map(member).collect(), Stream::new(seed, "strikes"));
        let (next, is_fresh) = (Instant::now(), true);
        Self {
            members,
            links,
            disk: None,
            cut: None,
            next,
            is_fresh,
            dice,
            recorder,
            last_error: None,
            panics: Vec::new(),
        }
    }

    /// Puts all to another scan.
    pub(super) async fn begin(&mut self, arguments: &[String], environment: &Environment) -> Result<()> {
        self.end().await;
        self.last_error = None;
        for member in &mut self.members {
            member.process.set_arguments(arguments.to_vec());
            member.process.set_environment(environment.clone());
            member.process.start()?;
        }
        (self.next, self.is_fresh) = (Instant::now() + self.pause(), true);
        Ok(())
    }

    /// Between two strikes.
    fn pause(&mut self) -> Duration {
        Duration::from_millis(self.dice.between(500, 2_000))
    }

    /// Longer than a lease.
    fn past_a_lease(&mut self) -> Duration {
        LEASE.mul_f64(self.dice.between(125, 200) as f64 / 100.0)
    }

    /// Supervises all scanners. Returns whether the scan has ended.
    pub(super) async fn tend(&mut self) -> Result<bool> {
        let now = Instant::now();
        let mut has_ended = false;
        for member in &mut self.members {
            if let Some((code, words)) = member.process.ended(Duration::from_millis(1)).await {
                has_ended |= code == Some(0);
                let words = format!("{} ended with {code:?}: {words}", member.name);
                if code == Some(PANIC) {
                    self.panics.push(words.clone());
                }
                self.last_error = Some(words);
                member.back = Some(now + RESTART);
            }
            if member.back.is_none_or(|back| now < back) || has_ended {
                continue;
            }
            member.back = None;
            let f = if member.process.is_paused() {
                member.process.resume()?;
                "resume-scanner"
            } else {
                member.process.start()?;
                "start-scanner"
            };
            self.recorder.nemesis(f, vec![member.name.clone()].into(), None);
        }
        if self.cut.is_some_and(|until| until <= now) {
            self.mend();
        }
        Ok(has_ended)
    }

    /// Injects a fault if one is due and the last one is over.
    pub(super) async fn strike(&mut self) -> Result<()> {
        let now = Instant::now();
        if now < self.next || self.cut.is_some() || self.members.iter().any(|member| member.back.is_some()) {
            return Ok(());
        }
        if !self.is_fresh && self.disk.is_some() && self.dice.chance(50) {
            return self.lose_power().await;
        }
        let victim = self.dice.below(MEMBERS as u64) as usize;
        // Each scan's first fault pauses a holder past its lease. That leaves a page behind that must not count.
        let is_first = std::mem::take(&mut self.is_fresh);
        let all = is_first || self.dice.chance(30);
        let kind = if is_first { 2 } else { self.dice.below(if self.links.is_empty() { 4 } else { 5 }) };
        let lasts = if kind < 2 {
            Duration::from_millis(self.dice.below(LEASE.as_millis() as u64))
        } else {
            self.past_a_lease()
        };
        if kind == 4 {
            self.links.iter().for_each(|link| link.set(Rule::both(Way::Drop)));
            self.recorder.nemesis("cut-scanners", Value::Nil, None);
            self.cut = Some(now + lasts);
        } else {
            for (number, member) in self.members.iter_mut().enumerate().filter(|(n, _)| all || *n == victim) {
                let (f, struck) = match kind {
                    0 | 1 => ("kill-scanner", member.process.kill().await.is_ok()),
                    _ => ("pause-scanner", member.process.pause().is_ok()),
                };
                if struck {
                    self.recorder.nemesis(f, vec![member.name.clone()].into(), None);
                    // One after the other, so that who comes first finds all parts held by those who are gone.
                    member.back = Some(now + lasts + Duration::from_millis(100) * number as u32);
                }
            }
        }
        self.next = now + lasts + self.pause();
        Ok(())
    }

    /// Kills all scanners, and discards the results that they have not synced.
    async fn lose_power(&mut self) -> Result<()> {
        self.end().await;
        self.members.iter_mut().for_each(|member| member.back = Some(Instant::now()));
        let names: Vec<String> = self.members.iter().map(|member| member.name.clone()).collect();
        self.recorder.nemesis("kill-scanner", names.into(), None);
        if let Some(disk) = self.disk.clone() {
            tokio::task::spawn_blocking(move || disk.lose_power()).await??;
            self.recorder.nemesis("power-loss-scanners", Value::Nil, None);
        }
        self.next = Instant::now() + LEASE + self.pause();
        Ok(())
    }

    fn mend(&mut self) {
        if self.cut.take().is_some() {
            self.links.iter().for_each(|link| link.set(Rule::default()));
            self.recorder.nemesis("mend-scanners", Value::Nil, None);
        }
    }

    /// Ends what was done to them: from now on they work undisturbed.
    pub(super) async fn calm(&mut self) -> Result<()> {
        self.mend();
        for member in &mut self.members {
            member.back = member.back.map(|_| Instant::now());
        }
        self.tend().await.map(drop)
    }

    /// What a scanner said that ended by itself, where one did.
    pub(super) fn last_error(&self) -> Option<&str> {
        self.last_error.as_deref()
    }

    /// Ends all of them.
    pub(super) async fn end(&mut self) {
        for member in &mut self.members {
            member.back = None;
            // It may have ended by itself.
            let _ = member.process.kill().await;
            let _ = member.process.take_death();
        }
    }
}
