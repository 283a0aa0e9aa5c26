//! A job's inputs and its command line: tables, placeholders, dry runs, resets and deadlines.

mod commands;
mod reset;
mod tables;
