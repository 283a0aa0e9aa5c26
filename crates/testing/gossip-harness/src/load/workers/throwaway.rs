//! Throwaway runs: a session creates a private run, tries to delete it while it is active, ends it and deletes it.
//!
//! Names are never reused. The session continues only if the run was created exactly once,
//! because a late copy of that request could recreate the run after its deletion.

use std::time::Duration;

use gossip_testkit::calls::{Outcome, root_name};
use gossip_testkit::rng::Stream;

use super::rotation::roots;
use super::worker::Worker;
use crate::load::rate_limiter::RateLimiter;

impl Worker {
    /// Runs the whole sequence. It stops early if the creation fails.
    pub(super) async fn throwaway_run(&mut self, session: u64, dice: &mut Stream, pace: &RateLimiter) -> Outcome<()> {
        let run = format!("brief-{}-{session}", self.number);
        self.rotation.creating(&run);
        self.caller.create_once(&run, &self.nodes).await?;
        self.caller.start(&run, roots(&run, 1)).await?;
        self.turn(pace).await;
        // The run is active, so the history checker expects a rejection.
        let _ = self.caller.delete_run(&run).await;
        self.turn(pace).await;
        // If the response is lost, the deletion shows whether the run has ended.
        let _ = self.end_throwaway_run(&run, dice).await;
        self.turn(pace).await;
        self.caller.delete_run(&run).await?;
        self.rotation.deleted(&run);
        // The history checker expects that the run no longer exists.
        let op = self.caller.op_id();
        self.caller.acquire(op, &root_name(&run, 0), Duration::ZERO).await.map(drop)
    }

    async fn end_throwaway_run(&mut self, run: &str, dice: &mut Stream) -> Outcome<()> {
        let how = *dice.pick(&["complete-run", "fail-run", "cancel-run"]);
        if how != "cancel-run" {
            let op = self.caller.op_id();
            let grant = self.caller.acquire(op, &root_name(run, 0), Duration::ZERO).await?;
            if how == "complete-run" {
                let op = self.caller.op_id();
                self.caller.complete(op, &grant.lease).await?;
            }
        }
        self.caller.end_run(how, run).await
    }
}
