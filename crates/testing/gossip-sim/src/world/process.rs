//! The process lifecycle: start, kill, pause and resume.

use gossip_check::history::Value;
use gossip_core::consensus::{Group, Input};
use gossip_core::mutants::Mutant;
use gossip_core::time::Time;
use gossip_storage::StoreError;

use super::excuses::Excuse;
use super::node::{Process, empty_state};
use super::queue::{MILLI, Nanos};
use super::request::Reply;
use super::{Event, World};
use crate::faults::Fault;
use crate::invariants::{Rule, Violation};
use crate::reach::Event as Rare;

/// The delay before a supervisor restarts a process that exited.
const SUPERVISOR: Nanos = 150 * MILLI;

impl World {
    /// Starts a machine's process from the contents of its disk.
    pub(super) fn start(&mut self, place: usize) {
        let now = self.queue.now();
        let machine = &mut self.machines[place];
        if machine.process.is_some() || machine.retired || machine.disk.is_full() || self.liveness.has_crashed(place) {
            return;
        }

        let (recovered, checked) = match machine.disk.recover() {
            Ok(recovered) => recovered,
            Err(why) if !self.is_excused(Excuse::DamagedDisk, place) => {
                let problem = format!("n{} fails to start although its disk is healthy: {why}", place + 1);
                return self.fail(Violation::new(Rule::Stopped, problem));
            }
            Err(why) => {
                self.reach.fault(Fault::FlippedBit);
                self.trace.line(now, || format!("n{} does not start: {why}", place + 1));
                return self.replace(place);
            }
        };

        let machine = &mut self.machines[place];
        let damaged = machine.disk.is_damaged();
        machine.generation += 1;
        self.note_start(place);

        let machine = &mut self.machines[place];
        let id = machine.id;
        let config = machine.config();
        let time = machine.clock.read(now);
        let state = empty_state(self.planted.on_node(id), &self.ledger);
        let group = match Group::new(id, config, recovered, state, self.planted, time) {
            Ok(group) => group,
            Err(problem) => return self.fail(Violation::new(Rule::Stopped, format!("n{}: {problem}", place + 1))),
        };

        let generation = machine.generation;
        machine.process = Some(Process {
            group,
            outbox: Default::default(),
            installing: None,
            last_contact: Default::default(),
            calls: Default::default(),
            stopped: None,
            received: Default::default(),
            outputs_until_crash: None,
            wake: Nanos::MAX,
            planned: Time::ZERO,
            gossip: None,
            peer_builds: Default::default(),
        });

        self.trace.mark(now, 0x100 | place as u64);
        self.trace.line(now, || format!("n{} starts, generation {generation}, raft id {id}", place + 1));
        if generation > 1 {
            self.count_event(Rare::Restart);
            self.nemesis("start", place);
        }

        if damaged && !self.blind {
            let what = format!("n{} started normally although its disk is corrupt", place + 1);
            return self.fail(Violation::new(Rule::Disk, what));
        }

        self.check_node(place, checked);
        self.drain(place);
        self.start_gossip(place);
    }

    /// Ends the process at once, as SIGKILL does.
    pub(super) fn kill(&mut self, place: usize) {
        let now = self.queue.now();
        let Some(process) = self.machines[place].process.take() else { return };
        self.trace.mark(now, 0x200 | place as u64);
        self.trace.line(now, || format!("n{} is killed", place + 1));
        self.nemesis("kill", place);
        self.machines[place].disk.crash(&mut self.reach);
        for caller in process.calls.into_values() {
            self.reply(caller, Reply::Reset);
        }
    }

    /// Exits the process after a storage error, and schedules its restart.
    pub(super) fn give_up(&mut self, place: usize, why: &StoreError) {
        if matches!(why, StoreError::Damaged(_)) && !self.is_excused(Excuse::DamagedDisk, place) {
            let problem = format!("n{} reports corruption on a healthy disk: {why}", place + 1);
            return self.fail(Violation::new(Rule::Stopped, problem));
        }
        self.trace.line(self.queue.now(), || format!("n{} stops: {why}", place + 1));
        self.kill(place);
        self.queue.after(SUPERVISOR, Event::Start { place });
    }

    /// Handles a fatal error from the core. That is a violation, unless the disk returned wrong data.
    pub(super) fn fatal(&mut self, place: usize, line: &str) {
        if self.is_excused(Excuse::RolledBackDisk, place) {
            // A leader that stayed up tracks which entries this node had acknowledged, so the node detects its
            // rollback.
            return self.notice_set_back(place);
        }
        let excused = self.machines[place].disk.is_damaged() && self.planted.is(Mutant::ChecksumUnchecked);
        let rule = if excused { Rule::Disk } else { Rule::Stopped };
        self.fail(Violation::new(rule, format!("n{} stops: {line}", place + 1)));
    }

    /// Stops the process, as SIGSTOP does.
    pub(super) fn pause(&mut self, place: usize, fault: Fault) -> bool {
        let Some(process) = &mut self.machines[place].process else { return false };
        process.stopped.get_or_insert_default();
        self.pauses[place] = Some((fault, self.ledger.borrow().model().live_leases()));
        self.trace.line(self.queue.now(), || format!("n{} is paused", place + 1));
        self.nemesis("pause", place);
        true
    }

    /// Resumes the process, and delivers the inputs that arrived during the pause.
    pub(super) fn resume(&mut self, place: usize) {
        let now = self.queue.now();
        let machine = &mut self.machines[place];
        let Some(process) = &mut machine.process else { return };
        let Some(mut inputs) = process.stopped.take() else { return };
        if let Some((fault, leases)) = self.pauses[place].take()
            && self.ledger.borrow().model().any_ran_out(&leases)
        {
            self.reach.fault(fault);
        }
        self.trace.line(now, || format!("n{} resumes", place + 1));
        self.history.nemesis(now, "resume", Value::Vec(vec![machine.name.as_str().into()]));
        inputs.push(Input::Wake);
        process.wake = Nanos::MAX;
        #[cfg(feature = "mutants")]
        process.group.set_wall_clock(machine.clock.wall(now) / MILLI);
        let time = machine.clock.read(now);
        for batch in self.backlog_batches(place, inputs) {
            let Some(process) = &mut self.machines[place].process else { return };
            batch.iter().for_each(|input| process.record_contact(input, time));
            process.group.handle_all(time, batch);
            self.release_held(place);
            self.drain(place);
        }
        self.resume_gossip(place);
    }
}
