//! Histories, models, checkers and reports. This crate shares no code with the system under test.
//!
//! [`history`] reads and writes histories in Jepsen's format. [`judge`] replays the log through a [`model`] of the
//! service. If a history has no log indexes, [`search`] looks for a linearization using the same model.
//! [`guarantees`] lists what is checked, and [`faults`] defines the faults. [`report`] formats the verdict.
//!
//! ```
//! use gossip_check::history::read_str;
//! use gossip_check::guarantees::Invariant;
//! use gossip_check::judge::{Options, Validity, judge};
//!
//! let ops = read_str(
//!     r#"{:process 0, :type :invoke, :f :acquire, :value {:shard "s", :worker "a", :op-id "1"}, :time 0}
//!        {:process 0, :type :ok, :f :acquire, :value {:shard "s", :worker "a", :op-id "1", :fence 2}, :time 1}
//!        {:process 0, :type :invoke, :f :acquire, :value {:shard "s", :worker "b", :op-id "2"}, :time 2}
//!        {:process 0, :type :ok, :f :acquire, :value {:shard "s", :worker "b", :op-id "2", :fence 1}, :time 3}"#,
//! )?;
//! let verdict = judge(&ops, &Options::default())?;
//! assert_eq!(verdict.validity, Validity::False);
//! assert_eq!(verdict.check(Invariant::S2).map(|c| &c.violations[0].ops[..]), Some(&[1, 3][..]));
//! # Ok::<(), gossip_check::history::HistoryError>(())
//! ```

pub mod allowances;
pub mod availability;
pub mod bounds;
mod evidence;
mod facts;
pub mod faults;
mod findings;
pub mod guarantees;
pub mod history;
mod injected;
mod invariants;
pub mod judge;
pub mod model;
pub mod operations;
mod periods;
mod progress;
pub mod quorum;
pub mod replay;
pub mod report;
pub mod rules;
pub mod search;
pub mod table;
pub mod wgl;

pub use allowances::DRIFT_MARGIN_PPM;
