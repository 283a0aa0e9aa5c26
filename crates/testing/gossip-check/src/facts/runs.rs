//! Finds the shards that a call refers to, and each shard's run. Older histories omit the run from calls on a shard.

use std::collections::HashMap;
use std::slice;

use super::kinds::is_of_service;
use crate::history::{Call, Name, Value, name};

fn named(shards: &[Value]) -> impl Iterator<Item = (Name<'_>, &Value)> {
    shards.iter().filter_map(|shard| Some((name(shard.some("shard")?), shard)))
}

/// The shards that a call creates, each with its recorded fields.
pub(crate) fn made<'a>(call: &Call<'a>) -> impl Iterator<Item = (Name<'a>, &'a Value)> + use<'a> {
    let shards = match call.f() {
        "register" => call.input("shards").and_then(Value::items),
        "split-replace" => call.output("children").and_then(Value::items),
        "split-residual" => call.output("residual").map(slice::from_ref),
        _ => None,
    };
    named(shards.unwrap_or_default())
}

/// The shards that a read returned, each with its record.
pub(crate) fn records<'a>(call: &Call<'a>) -> impl Iterator<Item = (Name<'a>, &'a Value)> + use<'a> {
    let answer = |f| call.completion.filter(|_| call.ok() && call.f() == f).map(|op| &op.value);
    let listed = answer("read-run").and_then(|run| run.get("shards")?.items());
    named(listed.unwrap_or_default()).chain(answer("read-shard").and_then(|record| Some((call.shard()?, record))))
}

/// The run of each shard. An unknown run has an empty name.
#[derive(Debug, Default)]
pub(crate) struct Runs<'a>(HashMap<Name<'a>, Name<'a>>);

impl<'a> Runs<'a> {
    /// A shard belongs to the run in which it was registered, or to its parent's run. If neither is known, the run
    /// in a response is used.
    pub(super) fn new(calls: &[Call<'a>]) -> Self {
        let mut runs = Self::default();
        let makers: Vec<&Call<'a>> =
            calls.iter().filter(|call| !call.failed() && made(call).next().is_some()).collect();
        for call in &makers {
            runs.add(&runs.of_call(call), made(call).map(|(shard, _)| shard));
        }
        for call in calls.iter().filter(|call| call.ok() && is_of_service(call.f())) {
            if let Some(run) = call.output("run") {
                runs.add(&name(run), records(call).map(|(shard, _)| shard).chain(call.shard()));
            }
        }
        for call in makers {
            let family = || made(call).map(|(shard, _)| shard).chain(call.shard());
            runs.add(&family().map(|shard| runs.of(&shard)).max().unwrap_or_default(), family());
        }
        runs
    }

    fn add(&mut self, run: &Name<'a>, shards: impl Iterator<Item = Name<'a>>) {
        for shard in shards.filter(|_| !run.is_empty()) {
            self.0.entry(shard).or_insert_with(|| run.clone());
        }
    }

    pub(crate) fn of(&self, shard: &str) -> Name<'a> {
        // A child shard's name starts with the name of its root shard.
        self.0.get(shard).or_else(|| self.0.get(shard.split_once('~')?.0)).cloned().unwrap_or_default()
    }

    pub(super) fn of_call(&self, call: &Call<'a>) -> Name<'a> {
        call.input("run").map(name).or_else(|| Some(self.of(&call.shard()?))).unwrap_or_default()
    }
}
