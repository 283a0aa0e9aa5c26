//! Handles and records the results of reads.
//!
//! A `read-run` op reads the run's status and then its shards, and is recorded as one operation.
//! In that order, an ended run's shards must have ended too.

use gossip_core::coordination::limits::MAX_PAGE;
use gossip_core::coordination::{Query, RunId, RunStatus, View};

use super::{Call, ask_of};
use crate::history;
use crate::reach::Event as Rare;
use crate::world::World;
use crate::world::request::Request;

impl World {
    /// Handles the result of a read.
    pub(super) fn handle_read(&mut self, place: usize, call: Call, applied: u64, view: &View) {
        let Request::Query { query, stale } = &call.ask else { return };
        let stale = *stale;
        if stale {
            self.workers[place].stale = Some((call.asked, applied));
        } else {
            self.seen_fresh(place, &call, applied, view);
        }
        if let (Query::Run { run }, View::Run(summary), Some(_)) = (&query.query, view, &call.value) {
            let run = run.clone();
            return self.read_run_shards(place, call, run, stale, (summary.status, applied));
        }
        self.record_read(place, call, applied, view);
        self.schedule_next(place);
    }

    fn seen_fresh(&mut self, place: usize, call: &Call, applied: u64, view: &View) {
        if self.machines[call.asked].leads().is_none() {
            self.reach.event(Rare::FollowerRead);
        }
        if self.workers[place].stale.take().is_some_and(|(at, then)| at == call.asked && then < applied) {
            self.reach.event(Rare::StaleBehind);
        }
        if let (Request::Query { query, .. }, View::Shards { shards, .. }) = (&call.ask, view)
            && let Query::Shards { run, .. } = &query.query
        {
            shards.iter().for_each(|shard| self.directory.add(run, &shard.shard));
        }
    }

    /// Reads a run's shards after its status.
    fn read_run_shards(&mut self, place: usize, call: Call, run: RunId, stale: bool, status: (RunStatus, u64)) {
        let query = ask_of(Query::Shards { run, after: None, status: None, omit_metadata: false, limit: MAX_PAGE });
        let ask = Request::Query { query, stale };
        self.workers[place].call = Some(Call { ask, status: Some(status), tries: 0, ..call });
        self.attempt(place, 0);
    }

    fn record_read(&mut self, place: usize, call: Call, applied: u64, view: &View) {
        let now = self.queue.now();
        let process = self.workers[place].process;
        let Some(sent) = call.value else { return };
        match (view, call.status) {
            (View::Shard(shard), _) => {
                let answer = history::shard_read(&sent, shard, applied);
                self.history.ok(now, process, call.f, answer);
                self.history.at(Some(history::log(history::Position::Read(applied))));
            }
            // Pages are read at different moments, so their shards together need not cover the range exactly.
            (View::Shards { more: true, .. }, Some(_)) => {
                self.history.failed(now, process, call.f, sent, "LIMIT_EXCEEDED", true);
            }
            (View::Shards { shards, .. }, Some((status, at))) => {
                self.reach.event(Rare::RunRead);
                self.history.ok(now, process, call.f, history::run_seen(sent, status, shards, applied));
                self.history.at(Some(history::run_log(at, applied)));
            }
            _ => {}
        }
    }
}
