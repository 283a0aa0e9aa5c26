//! Tests the Maelstrom node on a simulated network: its responses, and regression bounds on messages and latency.
//! `tools/maelstrom` checks whole histories, with Maelstrom's own checkers.

mod eventual;
mod logs;
mod net;
mod process;
mod protocol;
mod replicated;
mod report;
