//! Finds leaked secrets in files, buckets and git history.
//!
//! [`Rules`](rules::Rules) describe secrets, an [`Engine`](engine::Engine) finds them in text, and a
//! [`Scan`](scan::Scan) runs the engine over a [`Source`](source::Source). [`Results`](results::Results) stores the
//! findings in pages.

mod archive;
mod assignment;
pub mod bucket;
pub mod cli;
pub mod cluster;
pub mod confidence;
mod decode;
mod edits;
pub mod engine;
#[cfg(fuzzing)]
pub mod fuzz;
pub mod git;
mod image;
pub mod item;
mod keywords;
pub mod model;
pub mod mutants;
mod order;
pub mod page;
mod private;
pub mod report;
pub mod results;
pub mod rules;
pub mod scan;
pub mod source;
pub mod store;
pub mod text;
