//! Tests of the client against scripted nodes.

#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod availability;
mod calls;
mod cancellation;
mod guard;
mod guard_retries;
mod late_answers;
mod owner;
mod support;
mod work;
