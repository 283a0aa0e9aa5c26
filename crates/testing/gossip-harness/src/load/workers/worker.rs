//! A worker runs one session after another until the load ends.

use std::time::Duration;

use gossip_client::clock::Moment;
use gossip_client::{Child, Grant, LeaseRef, OpId};
use gossip_testkit::calls::values::millis;
use gossip_testkit::calls::{Caller, NodeAddress, Outcome, root_name};
use gossip_testkit::rng::Stream;
use gossip_testkit::workload::{Extra, Finish, Mix, Session};
use tokio::sync::watch;
use tokio::time::sleep;

use super::keys::RemainingKeys;
use super::rotation::{Rotate, Rotation, roots};
use crate::load::gate::PauseBarrier;
use crate::load::rate_limiter::RateLimiter;

/// One worker of the load.
#[derive(Debug)]
pub struct Worker {
    /// The worker's number, which differs from its process number in the history.
    pub number: usize,
    /// The nodes.
    pub nodes: Vec<NodeAddress>,
    /// The worker's client.
    pub caller: Caller,
    /// The distribution of the worker's sessions.
    pub mix: Mix,
    /// The run's seed.
    pub seed: u64,
    /// The current runs, shared with the other workers.
    pub rotation: Rotation,
    /// Blocks the worker while it is paused.
    pub gate: PauseBarrier,
    /// Turns true when the load is over.
    pub load_ended: watch::Receiver<bool>,
    /// The worker's longest lease duration.
    pub lease: Duration,
}

/// Creates the initial runs.
///
/// # Errors
/// The reason for the rejection.
pub async fn register(caller: &mut Caller, rotation: &Rotation) -> Outcome<()> {
    for (run, count) in rotation.first() {
        caller.register(&run, roots(&run, count)).await?;
    }
    Ok(())
}

/// A lease that the worker holds.
struct HeldLease {
    lease: LeaseRef,
    believed_until: Moment,
    rest: RemainingKeys,
    /// The op id of the newest checkpoint, or of the grant if there is no checkpoint yet.
    op: OpId,
}

impl HeldLease {
    fn of(op: OpId, grant: &Grant) -> Self {
        let rest = RemainingKeys::of(&grant.range, grant.cursor.as_ref().map(|cursor| &cursor.key[..]));
        HeldLease { lease: grant.lease.clone(), believed_until: grant.believed_until, rest, op }
    }

    /// How much longer the holder may rely on its lease.
    fn left(&self) -> Duration {
        self.believed_until.since(Moment::now())
    }
}

impl Worker {
    /// Works until the load is over.
    pub async fn run(mut self, pace: &RateLimiter) {
        for (number, session) in (0u64..).zip(self.mix.sessions(self.seed, self.number)) {
            if *self.load_ended.borrow() {
                return;
            }
            self.caller.begin_session(self.number, number);
            self.caller.lease = self.lease_length(&format!("grant-{number}"));
            let (run, rotate) = self.rotation.begin(session.side);
            if let Some(rotate) = rotate {
                self.move_on(&rotate).await;
            }
            // An error ends the session, and is already in the history.
            let _ = self.session(session, number, &run, pace).await;
        }
    }

    /// Half of all grants and renewals request the full length, and the others at least a quarter of it.
    fn lease_length(&self, request: &str) -> Duration {
        let mut rng = Stream::new(self.seed, &format!("lease-{}-{request}", self.number));
        let percent = if rng.chance(50) { 100 } else { rng.between(25, 100) };
        Duration::from_millis(millis(self.lease) * percent / 100)
    }

    /// Ends the old run if the rotation requires that, and creates the next one.
    async fn move_on(&mut self, rotate: &Rotate) {
        if let Some((run, how)) = &rotate.end {
            // If this fails, the other workers continue in the old run.
            let _ = self.caller.end_run(how, run).await;
        }
        let (run, count) = &rotate.open;
        let opened = self.caller.register(run, roots(run, *count)).await.is_ok();
        self.rotation.moved(rotate, opened);
    }

    /// Waits while this worker is paused, and then for the rate limiter. The end of the load interrupts the second
    /// wait.
    pub(super) async fn turn(&self, pace: &RateLimiter) {
        self.gate.pass(self.number).await;
        let mut load_ended = self.load_ended.clone();
        tokio::select! {
            () = pace.turn() => {}
            _ = load_ended.wait_for(|ended| *ended) => {}
        }
    }

    async fn session(&mut self, mut session: Session, number: u64, run: &str, pace: &RateLimiter) -> Outcome<()> {
        self.turn(pace).await;
        if *self.load_ended.borrow() {
            return Ok(());
        }

        if session.extra == Extra::Throwaway {
            // The session continues even if this fails.
            let _ = self.throwaway_run(number, &mut session.dice, pace).await;
        }
        let named = session.root.map(|root| root_name(run, root));
        self.aside(&mut session, run).await;

        let op = self.caller.op_id();
        let wait = if session.wait { self.lease / 2 } else { Duration::ZERO };
        let grant = match &named {
            Some(shard) => self.caller.acquire(op, shard, wait).await,
            None => self.caller.claim(op, run, wait).await,
        };
        let grant = match grant {
            Ok(grant) => grant,
            Err(reason) => {
                // Back off, so that other workers get their turn.
                sleep(self.lease / 20).await;
                return Err(reason);
            }
        };

        self.rotation.saw(&grant.lease.shard);
        let mut holding = HeldLease::of(op, &grant);
        let worked = self.work(&mut session, &mut holding, pace).await;
        let finished = match worked {
            Ok(()) => self.finish(&mut session, &mut holding, pace).await,
            Err(reason) => Err(reason),
        };

        match session.extra {
            Extra::Replay => {
                self.turn(pace).await;
                match &named {
                    Some(shard) => drop(self.caller.acquire(op, shard, wait).await?),
                    None => drop(self.caller.claim(op, run, wait).await?),
                }
            }
            Extra::Reuse => {
                self.turn(pace).await;
                let next = holding.rest.key(1);
                // Reuses an answered op id with a different payload.
                self.caller.checkpoint(holding.op, &holding.lease, &next).await?;
            }
            _ => {}
        }
        finished
    }

    /// Performs the session's additional operation before it acquires a lease.
    async fn aside(&mut self, session: &mut Session, run: &str) {
        let dice = &mut session.dice;
        // A shard that a worker has seen, or else the first root.
        let known =
            |dice: &mut Stream, rotation: &Rotation| rotation.any(run, dice).unwrap_or_else(|| root_name(run, 0));
        match session.extra {
            Extra::Unpark => {
                let parked = self.rotation.unpark(run, dice);
                let shard = parked.unwrap_or_else(|| known(dice, &self.rotation));
                let _ = self.caller.unpark(&shard).await;
            }
            Extra::Read => {
                let shard = known(dice, &self.rotation);
                let node = dice.pick(&self.nodes).clone();
                let _ = self.caller.read_shard(&shard, &node).await;
            }
            Extra::ReadRun => {
                let node = dice.pick(&self.nodes).clone();
                let shards = self.caller.read_run(run, &node, false).await;
                for shard in shards.unwrap_or_default() {
                    self.rotation.saw(&shard.shard);
                }
            }
            Extra::CompleteEarly => drop(self.caller.end_run("complete-run", run).await),
            Extra::None | Extra::Replay | Extra::Reuse | Extra::Throwaway => {}
        }
    }

    async fn work(&mut self, session: &mut Session, holding: &mut HeldLease, pace: &RateLimiter) -> Outcome<()> {
        for step in 0..session.checkpoints {
            if session.section {
                self.section(holding).await;
            }
            // Renews halfway through the session, and whenever half of the lease has passed.
            if session.renew && (step == session.checkpoints / 2 || holding.left() < self.lease / 2) {
                self.turn(pace).await;
                let length = self.lease_length(&format!("renewal-{}-{step}", holding.op));
                // A renewal never shortens a lease.
                holding.believed_until = holding.believed_until.max(self.caller.renew(&holding.lease, length).await?);
            }
            if holding.rest.left() < 2 {
                return Ok(());
            }
            // The cursor is chosen before the pause point, so a paused worker may send it long after losing the lease.
            let by = 1 + session.dice.below(holding.rest.left().min(1000));
            let at = holding.rest.key(by);
            self.turn(pace).await;
            let op = self.caller.op_id();
            self.caller.checkpoint(op, &holding.lease, &at).await?;
            holding.rest.done += by;
            holding.op = op;
            self.wrong_cursor(&mut session.dice, holding).await;
        }
        Ok(())
    }

    /// Occasionally sends a cursor that moves back or is out of range.
    async fn wrong_cursor(&mut self, dice: &mut Stream, holding: &HeldLease) {
        let at = match dice.below(16) {
            0 => holding.rest.behind(),
            1 => holding.rest.outside(),
            _ => None,
        };
        if let Some(at) = at {
            let op = self.caller.op_id();
            // The history checker verifies that this checkpoint is rejected.
            let _ = self.caller.checkpoint(op, &holding.lease, &at).await;
        }
    }

    /// Works in steps, and checks the local lease deadline after each step and before leaving.
    /// The worker can be paused inside the section. The section's true times are recorded,
    /// and it must not overlap another. A section that runs past the deadline is recorded as failed,
    /// because work after the last check is at the holder's risk.
    async fn section(&mut self, holding: &HeldLease) {
        const STEPS: u32 = 4;
        let left = holding.left();
        if left < self.lease / 10 {
            return;
        }

        let call = self.caller.enter(&holding.lease);
        let clock = self.caller.clock();
        let entered = clock.now().cast_signed();
        for _ in 0..STEPS {
            sleep(left / 8 / STEPS).await;
            self.gate.pass(self.number).await;
            if holding.left().is_zero() {
                break;
            }
        }

        // Checks again if the worker stalled between the check and the timestamp.
        let mut believed = !holding.left().is_zero();
        let mut out = clock.now().cast_signed();
        while believed {
            let looked = clock.now().cast_signed();
            believed = !holding.left().is_zero();
            out = clock.now().cast_signed();
            if out - looked < FRESH_NS {
                break;
            }
        }

        if believed {
            call.ok(|sent| sent.with("entered", entered).with("left", out));
        } else {
            call.overstayed(|sent| sent.with("entered", entered).with("left", out));
        }
    }

    async fn finish(&mut self, session: &mut Session, holding: &mut HeldLease, pace: &RateLimiter) -> Outcome<()> {
        let rest = holding.rest.left();
        let dice = &mut session.dice;
        if session.finish == Finish::Zombie {
            // Outlast the lease, so that the service must reject the write below.
            sleep(holding.left() + self.lease / 4).await;
        }

        self.turn(pace).await;
        let op = self.caller.op_id();
        let lease = &holding.lease;
        match session.finish {
            Finish::Zombie if rest > 0 => self.caller.checkpoint(op, lease, &holding.rest.key(1)).await,
            Finish::Complete => self.caller.complete(op, lease).await,
            Finish::Park => {
                self.caller.park(lease).await?;
                self.rotation.parked(&lease.shard);
                Ok(())
            }
            Finish::SplitReplace if rest > 4 => {
                let first = 1 + dice.below(rest / 2);
                let mut cuts = vec![holding.rest.key(first)];
                if dice.chance(50) {
                    cuts.push(holding.rest.key(first + 1 + dice.below(rest - first)));
                }
                let children = self.caller.split_replace(op, lease, cuts).await?;
                self.learn(&children);
                Ok(())
            }
            Finish::SplitResidual if rest > 4 => {
                let at = holding.rest.key(1 + dice.below(rest));
                let residual = self.caller.split_residual(op, lease, at).await?;
                self.learn(&[residual]);
                self.caller.release(lease).await
            }
            _ => self.caller.release(lease).await,
        }
    }

    fn learn(&self, children: &[Child]) {
        for child in children {
            self.rotation.saw(&child.shard);
        }
    }
}

/// The longest accepted stall after a check, in nanoseconds. It is far below the drift margin of any lease here.
const FRESH_NS: i64 = 10_000_000;

#[cfg(test)]
mod tests;
