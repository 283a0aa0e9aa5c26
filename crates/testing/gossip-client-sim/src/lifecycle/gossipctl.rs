//! Runs the real `gossipctl`, with the current members as its endpoints.

use std::process::ExitCode;

use anyhow::Result;
use gossip_client::{Client, Options};

use crate::nemesis::members::{await_voters, retry};
use crate::scenario::parse;
use crate::world::findings::{Checked, ensure};
use crate::world::nodes;
use crate::world::time::Millis;

/// A step must finish within this time, which includes its fault.
pub(super) const STEP_LIMIT: Millis = 30_000;

pub(super) fn client() -> Result<Client> {
    Ok(Client::lazy(nodes::addresses(&nodes::cluster()), Options::default())?)
}

/// Returns whether the command succeeded, and its standard output.
pub(super) async fn run(command: &str) -> (bool, String) {
    let endpoints = nodes::addresses(&nodes::cluster()).join(",");
    let line = format!("gossipctl --endpoints {endpoints} --timeout 2s {command}");
    let mut out = Vec::new();
    let mut err = Vec::new();

    tracing::info!("runs {line}");
    let code = gossip_ctl::run_parsed(parse(line.split(' ').map(str::to_owned).collect()), &mut out, &mut err).await;
    let out = String::from_utf8_lossy(&out).into_owned();
    tracing::info!("gossipctl prints {}{}", out.trim(), String::from_utf8_lossy(&err).trim());
    (code == ExitCode::SUCCESS, out)
}

/// Repeats a command until it succeeds, as the manual advises.
pub(super) async fn repeat(command: &str) -> Checked {
    let has_succeeded = retry(STEP_LIMIT, async || run(command).await.0.then_some(())).await;
    ensure(has_succeeded, "lifecycle", || format!("`gossipctl {command}` keeps failing"))
}

/// Waits until the leader lists every member as a voter.
pub(super) async fn await_promotions() -> Result<()> {
    let are_voters = await_voters(&client()?, STEP_LIMIT).await;
    Ok(ensure(are_voters, "lifecycle", || "the cluster has no leader, or a member does not vote".into())?)
}

/// Waits until every member is ready, and votes.
pub(super) async fn await_members() -> Result<()> {
    await_promotions().await?;
    let are_ready = retry(STEP_LIMIT, async || nodes::cluster().into_iter().all(nodes::is_ready).then_some(())).await;
    Ok(ensure(are_ready, "lifecycle", || "a member is not ready".into())?)
}
