//! Faults that the checks are not told about. To a check, each looks like a bug of the service, with an exact size.

use std::ops::Range;

use gossip_core::consensus::{Input, Status, Token};
use gossip_core::coordination::{Item, Op, Rejection, RunId};
use gossip_core::starts::Starts;
use raft::eraftpb::{Message, MessageType};

use super::queue::Nanos;
use super::request::Reply;
use super::{Event, World};

/// What goes wrong. Nodes are identified by their index.
#[derive(Clone, Copy, Debug)]
pub enum Defect {
    /// The checks of A1 to A5 see each node's status with this change.
    Misreports(fn(&mut Status)),
    /// Each Raft message arrives with this change.
    AltersMessages(fn(&mut Message)),
    /// These events wait for the end of the defect.
    Postpones(Events),
    /// The leader keeps a caller queued, although it could grant the request.
    WithholdsGrant { wait: Nanos },
    /// A follower rejects a caller that has asked for this wait at the end of the defect.
    EndsWait { wait: Nanos },
    /// Every follower gets forged votes for the next term.
    ElectsAll,
    /// A follower acknowledges an entry whose index and term are this far beyond its own.
    Acknowledges { entries: u64, terms: u64 },
    /// The checks take the last message from each peer to be older by this time.
    AgesContacts(Nanos),
    /// The checks take every disk to be hung.
    ReportsHungDisks,
    /// No further write of this node's process reaches its disk.
    LosesWrites(usize),
    /// This node's disk is corrupt. The checks may be told.
    CorruptsDisk { place: usize, is_known: bool },
    /// The files that this node's process has open are corrupt.
    CorruptsOpenFiles(usize),
    /// This node restarts without the record of its starts. The checks may be told that its disk was rolled back.
    ForgetsStarts { place: usize, is_known: bool },
    /// The backup has no data.
    EmptiesBackup,
    /// A link is busy with this many bytes, which no message waits for.
    OccupiesLink(u64),
    /// The run ends, without its final phase.
    EndsRun,
}

/// A kind of event that can be postponed.
#[derive(Clone, Copy, Debug)]
pub enum Events {
    WorkerSteps,
    Probes,
    Requests,
    Replacement,
    FinalPhase,
    Gossip,
}

impl Events {
    fn includes(self, event: &Event) -> bool {
        match self {
            Events::WorkerSteps => matches!(event, Event::Step { .. }),
            Events::Probes => matches!(event, Event::Probe),
            Events::Requests => matches!(event, Event::Request { .. }),
            Events::Replacement => matches!(event, Event::Operator),
            Events::FinalPhase => matches!(event, Event::Finish),
            Events::Gossip => matches!(event, Event::Packet { .. }),
        }
    }
}

/// The token of the caller that a defect queues.
const CALLER: Token = Token(u64::MAX);

impl World {
    /// Schedules a defect for this period.
    pub fn add_defect(&mut self, defect: Defect, period: Range<Nanos>) {
        self.queue.at(period.start, Event::DefectStart(defect));
        self.queue.at(period.end, Event::DefectEnd(defect));
        self.defects.push((defect, period));
    }

    pub(super) fn start_defect(&mut self, defect: Defect) {
        match defect {
            Defect::WithholdsGrant { wait } => {
                let leader = self.leader().expect("there is a leader");
                self.queue_caller(leader, RunId::LOCKS, wait);
            }
            Defect::EndsWait { wait } => self.queue_caller(self.followers()[0], "absent", wait),
            Defect::ElectsAll => self.followers().into_iter().for_each(|place| self.elect(place)),
            Defect::Acknowledges { entries, terms } => self.acknowledge(self.followers()[0], entries, terms),
            Defect::CorruptsOpenFiles(place) => self.machines[place].disk.corrupt_open_files(),
            Defect::LosesWrites(place) => self.machines[place].disk.lose_writes(),
            Defect::CorruptsDisk { place, is_known } => self.machines[place].disk.make_unreadable(is_known),
            Defect::ForgetsStarts { place, is_known } => {
                self.kill(place);
                self.machines[place].starts = Starts::default();
                self.machines[place].set_back = is_known;
                self.start(place);
            }
            Defect::OccupiesLink(bytes) => {
                self.net.capacity.transmit(&mut 0, bytes, self.queue.now(), &mut self.reach);
            }
            Defect::AgesContacts(age) => self.pretended.contact_age = age,
            Defect::ReportsHungDisks => self.pretended.disks_hang = true,
            Defect::EndsRun => self.done = true,
            _ => {}
        }
    }

    pub(super) fn end_defect(&mut self, defect: Defect) {
        if !matches!(defect, Defect::WithholdsGrant { .. } | Defect::EndsWait { .. }) {
            return;
        }

        // A wait may be late by less than the interval of the checks.
        self.availability.next_check = 0;
        self.check_availability();

        let is_granted = matches!(defect, Defect::WithholdsGrant { .. });
        let rejected = Reply::Applied(Err(Rejection::NoShardFree { remaining_ms: None }), None);
        self.end_wait(CALLER, if is_granted { &Reply::Changed } else { &rejected });
    }

    /// Applies the current defects to an event. Returns it, unless it is postponed.
    pub(super) fn intercept(&mut self, mut event: Event) -> Option<Event> {
        let now = self.queue.now();

        for (defect, period) in self.defects.iter().filter(|(_, period)| period.contains(&now)) {
            if matches!(defect, Defect::Postpones(events) if events.includes(&event)) {
                self.queue.at(period.end, event);
                return None;
            }

            match (defect, &mut event) {
                (Defect::AltersMessages(alter), Event::Deliver { message, .. }) => alter(message),
                (Defect::EmptiesBackup, _) => self.backup.iter_mut().for_each(|backup| backup.data.clear()),
                _ => {}
            }
        }
        Some(event)
    }

    /// Applies the current defects to a node's status.
    pub(super) fn misreport(&self, mut status: Status) -> Status {
        for (defect, period) in &self.defects {
            if let Defect::Misreports(change) = defect
                && period.contains(&self.queue.now())
            {
                change(&mut status);
            }
        }
        status
    }

    fn followers(&self) -> Vec<usize> {
        let leader = self.leader().expect("there is a leader");
        (0..self.machines.len()).filter(|place| *place != leader).collect()
    }

    /// Records the arrival of a request for a lock in this run. The node's core never sees it.
    fn queue_caller(&mut self, place: usize, run: &str, wait: Nanos) {
        let caller = self.next_attempt(self.options.workers);
        let operator = &mut self.workers[self.options.workers];
        let op = Op::Lock { name: Item("lock".into()), worker: operator.name.clone(), lease_ms: 1_000, waited_ms: 0 };
        let command = operator.command(&RunId::parse("run", run).expect("a valid name"), op);

        self.begin_wait(place, CALLER, &command, wait);
        self.machines[place].process.as_mut().expect("the node is up").calls.insert(CALLER, caller);
    }

    fn acknowledge(&mut self, place: usize, entries: u64, terms: u64) {
        let status = self.status(place).expect("the node is up");
        let message = Message {
            msg_type: MessageType::MsgAppendResponse,
            from: status.id,
            to: status.leader.expect("the node has a leader"),
            index: status.last_index + entries,
            term: status.term + terms,
            ..Message::default()
        };

        self.transmit(place, Box::new(message));
    }

    /// Forges a leadership transfer to this follower, and its leader's vote.
    fn elect(&mut self, place: usize) {
        let status = self.status(place).expect("the node is up");
        let from = status.leader.expect("the node has a leader");
        let messages =
            [(MessageType::MsgTimeoutNow, status.term), (MessageType::MsgRequestVoteResponse, status.term + 1)];

        for (msg_type, term) in messages {
            let message = Message { msg_type, from, to: status.id, term, ..Message::default() };
            self.input(place, Input::Message(Box::new(message)));
        }
    }
}
