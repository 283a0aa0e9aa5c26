//! Tests the Maelstrom node on a simulated network: the properties that Maelstrom checks, and regression bounds on
//! messages.

mod eventual;
mod load;
mod logs;
mod net;
mod process;
mod protocol;
mod registers;
mod replicated;
mod report;
mod txns;
