//! What the test tiers share. It starts no node: each tier runs the service in its own way.
//!
//! * A seed selects a run: [`rng`], the faults of a [`schedule`], a [`workload`] and the nodes' [`tuning`].
//! * Clients make [`calls`] and test the [`contract`], and the tier keeps a [`record`] of them.
//! * The simulators share a [`sweep`], a [`disk`], the check of what is [`durable`], and the way to [`convert`] the
//!   core's types.
//! * The planted bugs, or [`mutants`], show that the tiers can fail.

pub mod calls;
pub mod contract;
pub mod convert;
pub mod disk;
pub mod durable;
pub mod exit;
pub mod mutants;
pub mod quiet;
pub mod record;
pub mod rng;
pub mod schedule;
pub mod shell;
pub mod sweep;
pub mod tuning;
pub mod workload;
