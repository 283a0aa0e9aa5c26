//! Tests of the checker on whole histories, and of the linearizability search against brute force.
#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod edited;
mod files;
mod findings;
mod generated;
mod histories;
mod model_made;
mod released;
mod synthetic;
mod table;
mod unanswered;
mod unplaced;
mod wgl;
