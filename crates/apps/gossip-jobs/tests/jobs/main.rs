//! Jobs, pools, shard commands and locks, as scripts use them: `gossipctl` against a real node.

#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod fixture;
mod job_commands;
mod job_failures;
mod job_inputs;
mod job_reports;
mod jobs;
mod locks;
#[path = "../../../../gossip-ctl/tests/gossipctl/node.rs"]
mod node;
mod pools;
mod process_trees;
mod quotas;
mod work;

use node::Node;
