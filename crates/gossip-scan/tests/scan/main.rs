//! Black-box tests of the scanner: its engine, its sources, its reports, and its work in a cluster.

mod accepting;
mod action;
mod assignments;
mod bucket;
mod builtin;
mod cli;
mod cluster;
mod completeness;
mod confidence;
mod credentials;
mod edits;
mod encodings;
mod engine;
mod export;
mod git;
mod gitleaks;
mod history;
mod history_model;
mod images;
mod pages;
mod predictability;
mod reports;
mod results;
mod sandbox;
mod store;
mod tables;
