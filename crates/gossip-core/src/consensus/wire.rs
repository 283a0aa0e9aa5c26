//! Extensions to Raft's messages.
//!
//! | message | field | meaning |
//! |---|---|---|
//! | heartbeat, append, their responses | `commit_term` | the sender's time, in milliseconds |
//! | heartbeat, its response, append | `reject_hint` | the echo: the receiver's latest time that the sender has seen |
//! | heartbeat, append | `reject` | the follower does not keep up |
//! | heartbeat | `index`, `log_term` | the leader's delay in milliseconds, and its cause |
//! | pre-vote request, its response | `reject_hint` | the time of the request, in milliseconds |
//! | `MsgTimeoutNow` | `log_term` | the cause of the transfer |
//! | a repeated `MsgAppend` | `context` | the terms of its omitted entries |
//! | `MsgCheckQuorum`, which Raft never sends | `context` | a ping or a pong |
//!
//! Raft does not read these fields in these messages.

use std::time::Duration;

use raft::eraftpb::{Message, MessageType};
use serde::{Deserialize, Serialize};

use super::ids::NodeId;
use super::leadership::{Cause, Delay, Observation, Pong};
use super::readiness::Report;
use super::rules;
use crate::mutants::Planted;
use crate::time::Time;

/// The two queues to a peer. Each keeps its messages in order, and neither waits for the other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lane {
    /// Heartbeats, votes and all other small messages.
    Control,
    /// Entries and snapshots.
    Data,
}

impl Lane {
    /// The queue for a message.
    pub fn of(message: &Message, planted: Planted) -> Lane {
        let is_data = matches!(message.get_msg_type(), MessageType::MsgAppend | MessageType::MsgSnapshot);
        if is_data || !rules::separates_heartbeats(planted) { Lane::Data } else { Lane::Control }
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Measurement {
    Ping(Time),
    Pong(Pong),
}

impl Measurement {
    pub(super) fn message(&self, from: NodeId, to: NodeId) -> Message {
        let context = postcard::to_vec(self).expect("serializing into memory cannot fail");
        Message { msg_type: MessageType::MsgCheckQuorum, from, to, context: context.into(), ..Message::default() }
    }
}

/// Whether this is a ping or a pong.
pub(super) fn is_measurement(message: &Message) -> bool {
    message.get_msg_type() == MessageType::MsgCheckQuorum && !message.context.is_empty()
}

/// Converts a message to an observation for a node in `term`.
pub(super) fn observation(message: &Message, term: u64) -> Option<Observation> {
    let from = message.from;
    Some(match message.get_msg_type() {
        MessageType::MsgCheckQuorum => match postcard::from_bytes(&message.context).ok()? {
            Measurement::Ping(sent) => Observation::Ping { from, sent },
            Measurement::Pong(pong) => Observation::Pong { from, pong },
        },
        MessageType::MsgRequestVote if message.term > term && message.context == raft::CAMPAIGN_TRANSFER => {
            Observation::ForcedElection
        }
        _ if message.term != term => return None,
        MessageType::MsgHeartbeat => {
            let delay = Delay { time: Duration::from_millis(message.index), cause: cause(message) };
            Observation::Heartbeat { from, echo: report(message).echo, delay }
        }
        MessageType::MsgHeartbeatResponse => Observation::HeartbeatResponse { from, echo: report(message).echo },
        MessageType::MsgAppendResponse if !message.reject => Observation::Acknowledged { from, index: message.index },
        MessageType::MsgTimeoutNow => Observation::Transfer(cause(message)),
        _ => return None,
    })
}

fn cause(message: &Message) -> Cause {
    Cause::ALL.into_iter().find(|cause| *cause as u64 == message.log_term).unwrap_or_default()
}

pub(super) fn set_cause(message: &mut Message, cause: Cause) {
    message.log_term = cause as u64;
}

pub(super) fn set_delay(heartbeat: &mut Message, delay: Delay) {
    heartbeat.index = delay.time.as_millis() as u64;
    set_cause(heartbeat, delay.cause);
}

pub(super) fn report(message: &Message) -> Report {
    let time = |millis| (millis > 0).then(|| Time::from_millis(millis));
    Report { sent: time(message.commit_term), echo: time(message.reject_hint), is_behind: message.reject }
}

pub(super) fn set_time(message: &mut Message, now: Time) {
    message.commit_term = now.as_millis();
}

pub(super) fn set_report(message: &mut Message, report: Report) {
    message.commit_term = report.sent.map_or(0, Time::as_millis);
    message.reject_hint = report.echo.map_or(0, Time::as_millis);
    message.reject = report.is_behind;
}

/// `None` if the other node's release does not send it.
pub(super) fn pre_vote_time(message: &Message) -> Option<Time> {
    (message.reject_hint > 0).then(|| Time::from_millis(message.reject_hint))
}

pub(super) fn set_pre_vote_time(message: &mut Message, time: Option<Time>) {
    message.reject_hint = time.map_or(0, Time::as_millis);
}

/// Replaces the entries of an append with their terms, from which the follower can still detect a diverged log.
pub(super) fn omit_entries(message: &mut Message) {
    let terms: Vec<u64> = message.take_entries().iter().map(|entry| entry.term).collect();
    message.context = postcard::to_vec(&terms).expect("numbers are serializable").into();
}

/// The index and the term of each entry that an append omits.
pub(super) fn omitted_entries(message: &Message) -> impl Iterator<Item = (u64, u64)> {
    let terms: Vec<u64> = postcard::from_bytes(&message.context).unwrap_or_default();
    (message.index.saturating_add(1)..u64::MAX).zip(terms)
}
