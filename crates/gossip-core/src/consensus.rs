//! A Raft group around any [`StateMachine`], sans-IO.
//!
//! `raft` 0.7 implements the protocol. This module adds time, randomness, storage, lease timestamps, request queues and
//! limits. See `docs/internals/architecture.md`.

mod adapter;
pub mod api;
mod batch;
mod change_history;
mod clock;
mod codec;
mod commit_request;
mod committed;
mod config;
mod contacts;
mod digest;
mod drive;
mod entries;
mod frozen;
mod group;
mod guards;
mod health;
mod ids;
mod image;
mod incoming;
mod lead;
mod leadership;
mod levels;
mod log;
pub mod machine;
mod members;
mod moves;
mod offset;
mod quarantine;
mod read_index;
mod readiness;
mod reads;
mod requests;
mod resends;
mod resumption;
mod rules;
mod settings;
mod snapshots;
mod ticks;
mod transfers;
mod waiters;
mod wire;

pub use api::{
    Change, Config, Consistency, Decided, Input, Member, Members, NodeId, Output, Persist, Recovered, Refusal, Role,
    SnapshotData, SnapshotRecord, Status, Stored, Ticket, Token,
};
pub use codec::raises_level;
pub use digest::{ComparedState, DigestInput};
pub use frozen::Frozen;
pub use group::Group;
pub use health::Unhealthy;
pub use incoming::BadMessage;
pub use leadership::Cause;
pub use log::StartError;
pub use machine::{Encoder, Garbage, RestoreError, Sink, StateMachine, Turn};
pub use wire::Lane;
