//! Faults that delay messages without losing them: held links, and the backlog of a paused process.
//! Also starts triggered faults.

use std::collections::{BTreeMap, VecDeque};

use gossip_core::consensus::{Input, NodeId};
use gossip_testkit::rng::Stream;
use raft::eraftpb::Message;

use super::queue::{MILLI, Nanos};
use super::{Event, World};
use crate::faults::Fault;
use crate::faults::options::Options;
use crate::faults::schedule::Action;
use crate::faults::triggered::Trigger;
use crate::invariants::CheckedStateMachine;
use crate::reach::Event as Rare;
use crate::subject::Subject;

/// The time before a paused node resumes during which workers prefer to send it their reads.
const BEFORE_RESUME: Nanos = 150 * MILLI;

/// The number of recent messages whose duplicates may arrive when a node resumes.
const LATE_DUPLICATES: usize = 128;

/// Sender and receiver.
type Link = (usize, usize);

#[derive(Debug, Default)]
struct HeldLink {
    /// The number of active faults that hold back this link's messages.
    faults: u32,
    messages: VecDeque<Box<Message>>,
}

/// The state of held links, triggers and pauses.
#[derive(Debug)]
pub(super) struct Delays {
    held: BTreeMap<Link, HeldLink>,
    /// The faults that wait for a trigger, by their number in the schedule.
    armed: Vec<(Trigger, usize)>,
    /// Each trigger that was ever armed, once. Many faults may wait, but they share a few triggers.
    triggers: Vec<Trigger>,
    /// When each paused node will resume.
    resumes: BTreeMap<usize, Nanos>,
    rng: Stream,
}

impl Delays {
    pub(super) fn new(options: &Options) -> Self {
        let rng = Subject::Delays.stream(options.seed);
        Delays { held: BTreeMap::new(), armed: Vec::new(), triggers: Vec::new(), resumes: BTreeMap::new(), rng }
    }

    pub(super) fn hold(&mut self, links: &[Link]) {
        links.iter().for_each(|link| self.held.entry(*link).or_default().faults += 1);
    }

    pub(super) fn is_held(&self, link: Link) -> bool {
        self.held.contains_key(&link)
    }

    pub(super) fn held_links(&self) -> impl Iterator<Item = Link> {
        self.held.keys().copied()
    }

    pub(super) fn arm(&mut self, trigger: Trigger, number: usize) {
        if !self.triggers.contains(&trigger) {
            self.triggers.push(trigger);
        }
        self.armed.push((trigger, number));
    }

    pub(super) fn expect_resume(&mut self, node: usize, at: Nanos) {
        self.resumes.insert(node, at);
    }
}

/// Where an input comes from. Inputs from one source keep their order.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Source {
    Peer(NodeId),
    Clients,
    Local,
}

impl Source {
    fn of(input: &Input<CheckedStateMachine>) -> Self {
        match input {
            Input::Message(message) => Source::Peer(message.from),
            Input::Submit { .. } | Input::Query { .. } | Input::Change { .. } | Input::Cancel(_) => Source::Clients,
            _ => Source::Local,
        }
    }
}

impl World {
    /// Handles a message that has reached the end of its link.
    pub(super) fn arrive(&mut self, from: usize, to: usize, message: Box<Message>) {
        if let Some(link) = self.delays.held.get_mut(&(from, to)) {
            self.reach.fault(Fault::HoldLink);
            return link.messages.push_back(message);
        }
        self.fire(&message, from, to);
        self.deliver(from, to, message);
    }

    /// Starts the oldest group of faults that waits for such a message.
    fn fire(&mut self, message: &Message, from: usize, to: usize) {
        if !self.delays.triggers.iter().any(|trigger| trigger.matches(message)) {
            return;
        }
        let now = self.queue.now();
        let Some(&(trigger, oldest)) = self.delays.armed.iter().find(|(trigger, _)| trigger.matches(message)) else {
            return;
        };
        if now >= self.options.fault_phase && !self.liveness.is_active() {
            return self.delays.armed.clear();
        }
        let armed_at = self.schedule[oldest].at;
        let group = self.delays.armed.extract_if(.., |(_, number)| self.schedule[*number].at == armed_at);
        for (_, number) in group.collect::<Vec<_>>() {
            let planned = &mut self.schedule[number];
            let Action::Triggered(triggered) = planned.action else { unreachable!("only triggered faults are armed") };
            planned.action = triggered.action(from, to, self.machines.len());
            self.faults_end_at = self.faults_end_at.max(now + triggered.delay + planned.lasts);
            self.queue.after(triggered.delay, Event::FaultStart(number));
        }
        self.reach.fault(Fault::Triggered);
        self.count_event(Rare::fault_at(trigger));
        self.trace.line(now, || format!("TRIGGER {trigger:?} from n{} to n{}", from + 1, to + 1));
    }

    /// Delivers a burst of the messages that fault `number` holds back.
    /// Returns whether the fault has ended; otherwise another burst follows.
    pub(super) fn release_burst(&mut self, number: usize, links: &[Link]) -> bool {
        let last = self.delays.rng.chance_ppm(500_000);
        for &(from, to) in links {
            let Some(link) = self.delays.held.get_mut(&(from, to)) else { continue };
            link.faults -= u32::from(last);
            let burst = if link.faults == 0 {
                self.delays.held.remove(&(from, to)).unwrap_or_default().messages
            } else {
                let count = self.delays.rng.index(link.messages.len() + 1);
                link.messages.drain(..count).collect()
            };
            burst.into_iter().for_each(|message| self.deliver(from, to, message));
        }
        if !last {
            self.queue.after(self.delays.rng.between(1, 50) * MILLI, Event::FaultEnd(number));
        }
        last
    }

    /// Releases all held links, and cancels the faults that still wait for a trigger.
    pub(super) fn release_all(&mut self) {
        self.delays.armed.clear();
        for ((from, to), link) in std::mem::take(&mut self.delays.held) {
            link.messages.into_iter().for_each(|message| self.deliver(from, to, message));
        }
    }

    /// Remembers a message that a running node is about to handle.
    pub(super) fn keep_copy(&mut self, node: usize, message: &Message) {
        let duplicates = self.options.faults.has(Fault::Duplicate) && self.options.faults.has(Fault::ResumeBacklog);
        if let Some(process) =
            self.machines[node].process.as_mut().filter(|process| duplicates && process.stopped.is_none())
        {
            if process.received.len() == LATE_DUPLICATES {
                process.received.pop_front();
            }
            process.received.push_back(message.clone());
        }
    }

    /// Splits the backlog of a paused process into the batches in which it is handled.
    /// A real process reads its connections in any order.
    /// One more batch may hold late duplicates of the messages from before the pause.
    pub(super) fn backlog_batches(
        &mut self,
        node: usize,
        backlog: Vec<Input<CheckedStateMachine>>,
    ) -> Vec<Vec<Input<CheckedStateMachine>>> {
        if !self.options.faults.has(Fault::ResumeBacklog) || self.delays.rng.chance_ppm(250_000) {
            return vec![backlog];
        }
        let mut by_source: BTreeMap<Source, Vec<_>> = BTreeMap::new();
        backlog.into_iter().for_each(|input| by_source.entry(Source::of(&input)).or_default().push(input));
        let requests = by_source.remove(&Source::Clients);
        let mut batches: Vec<_> = by_source.into_values().collect();
        if let Some(process) = &mut self.machines[node].process
            && self.delays.rng.chance_ppm(700_000)
        {
            batches.push(process.received.drain(..).map(|message| Input::Message(Box::new(message))).collect());
        }
        self.delays.rng.shuffle(&mut batches);
        // Prefer handling client requests first: bugs are most likely before the node has caught up on peer messages.
        let position = if self.delays.rng.chance_ppm(700_000) { 0 } else { self.delays.rng.index(batches.len() + 1) };
        batches.splice(position..position, requests);
        if batches.len() > 1 {
            self.reach.fault(Fault::ResumeBacklog);
        }
        batches
    }

    /// A paused node that will resume soon. Reads sent to it now will still be in its backlog when it resumes.
    pub(super) fn about_to_resume(&self) -> Option<usize> {
        let now = self.queue.now();
        let soon = self.delays.resumes.iter().find(|(_, at)| (now..now + BEFORE_RESUME).contains(at));
        soon.map(|(node, _)| *node).filter(|_| self.options.faults.has(Fault::ResumeBacklog))
    }
}
