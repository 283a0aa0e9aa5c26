//! The test program of the [`table`], which needs the simulation's own modules.
//!
//! The library does not include the table. So if a seed no longer calls a check, that check is dead code there.

#![allow(dead_code, reason = "the table uses neither the command line nor the reports")]

mod checks;
mod inputs;
mod lifecycle;
mod load;
mod nemesis;
mod operator;
mod record;
mod run;
mod scenario;
mod table;
mod world;
