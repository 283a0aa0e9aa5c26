//! This crate has no code. Its manifest enables the features of dependencies that only some builds would enable.
//!
//! Cargo rebuilds a dependency, and everything above it, for each set of features. With one set, programs, examples and tests
//! share a build. No crate depends on this one, so `cargo install`, `make dist` and users of the client do not get these features.
