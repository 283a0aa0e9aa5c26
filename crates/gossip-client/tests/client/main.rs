//! Tests of the client against scripted nodes.

#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod calls;
mod guard;
mod late_answers;
mod released;
mod support;
mod work;
