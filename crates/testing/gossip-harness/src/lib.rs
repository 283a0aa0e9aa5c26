//! `gossip-verify`: runs real `gossip-worker` processes on this machine under load and faults, and checks the history.
//! The Jepsen suite also calls it, to plan its faults and to judge its runs.

pub mod cli;
pub mod cluster;
mod exit;
pub mod faults;
mod jepsen;
pub mod load;
pub mod run;
