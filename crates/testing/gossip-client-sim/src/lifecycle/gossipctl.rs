//! Runs the real `gossipctl`, with the current members as its endpoints.

use std::cell::Cell;
use std::process::ExitCode;

use anyhow::Result;
use gossip_client::{Client, Options};

use crate::nemesis::members::{self, retry};
use crate::scenario::parse;
use crate::world::findings::{Checked, ensure};
use crate::world::nodes;
use crate::world::rules::{Excuse, Rule};

pub(crate) fn client() -> Result<Client> {
    Ok(Client::lazy(nodes::addresses(&nodes::cluster()), Options::default())?)
}

/// Returns whether the command succeeded, and its standard output.
pub(super) async fn run(command: &str) -> (bool, String) {
    let endpoints = nodes::addresses(&nodes::cluster()).join(",");
    let line = format!("gossipctl --endpoints {endpoints} --timeout 2s {command}");
    let mut out = Vec::new();
    let mut err = Vec::new();

    tracing::info!("runs {line}");
    let code = gossip_jobs::run_parsed(parse(line.split(' ').map(str::to_owned).collect()), &mut out, &mut err).await;
    let out = String::from_utf8_lossy(&out).into_owned();
    tracing::info!("gossipctl prints {}{}", out.trim(), String::from_utf8_lossy(&err).trim());
    if code != ExitCode::SUCCESS {
        members::record_failed_request();
    }
    (code == ExitCode::SUCCESS, out)
}

/// Repeats a command until it succeeds, as the manual advises.
pub(crate) async fn repeat(command: &str) -> Checked {
    repeat_after(command, || {}).await
}

/// The same for a command that needs `prepare` before each further attempt.
pub(super) async fn repeat_after(command: &str, prepare: impl Fn()) -> Checked {
    let is_repeated = Cell::new(false);
    let attempt = async || {
        if is_repeated.replace(true) {
            prepare();
        }
        run(command).await.0.then_some(())
    };
    let has_succeeded = retry(Excuse::Step.amount(), attempt).await;
    ensure(has_succeeded, Rule::CommandKeepsFailing, || format!("`gossipctl {command}` keeps failing"))
}

/// Waits until the leader lists every member as a voter.
pub(super) async fn await_promotions() -> Result<()> {
    Ok(members::await_promotions(&client()?, Excuse::Step.amount()).await?)
}

/// Waits until every member is ready, and votes.
pub(crate) async fn await_members() -> Result<()> {
    Ok(members::await_service(&client()?, Excuse::Step.amount()).await?)
}
