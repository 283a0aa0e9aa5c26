//! The judge on whole histories, and the search for a linearization beside slower ways to the same answer.
#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod files;
mod generated;
mod histories;
mod model_made;
mod released;
mod wgl;
