//! Real `gossipctl lock` processes compete for one lock. Each holder reads a shared set,
//! and writes it back with one more element. Its script also pauses or kills some holders.

use std::process::Output;
use std::sync::atomic::{AtomicI64, Ordering};

use anyhow::{Context, Result};
use futures::future::join_all;
use gossip_check::history::Value;
use gossip_testkit::mutants::IGNORES_FENCE;
use gossip_testkit::record::finding::Finding;
use gossip_testkit::rng::Stream;
use tokio::sync::watch;

use crate::load::gossipctl::{self, Script, Settings, failure};

const SCRIPT: &str = include_str!("../../../../../jepsen/gossip-rs/resources/gossip-holder");

const SET: &str = "set.txt";

const CONTENDERS: i64 = 3;
/// The usual lease and the shortest one. With the default, one killed holder would block the lock for most of a run.
const LEASES: [&str; 2] = ["2s", "1s"];
/// The default of `--timeout`, and one that is shorter than an election.
const TIMEOUTS: [&str; 2] = ["10s", "200ms"];

/// An element for which the script injects no fault, and which no other update has.
const FINAL_ELEMENT: i64 = 0;

/// Updates the set until `load_ended` becomes true, and then reads it. Returns the panics of `gossipctl`.
///
/// # Errors
/// A file could not be written or read.
pub async fn run(settings: Settings, load_ended: watch::Receiver<bool>) -> Result<Vec<Finding>> {
    let set = Set { script: settings.install("gossip-holder", SCRIPT)?, file: settings.write(SET, "0\n")?, settings };
    let next = AtomicI64::new(FINAL_ELEMENT + 1);
    let contend = async |contender: i64| {
        let mut process = set.settings.process + contender * set.settings.step;
        let mut panics = Vec::new();
        while !*load_ended.borrow() {
            if !set.update(process, next.fetch_add(1, Ordering::Relaxed), &mut panics).await {
                process += CONTENDERS * set.settings.step;
            }
        }
        (process, panics)
    };
    let (processes, panics): (Vec<_>, Vec<_>) = join_all((0..CONTENDERS).map(contend)).await.into_iter().unzip();
    let mut panics = panics.concat();
    set.update(processes[0], FINAL_ELEMENT, &mut panics).await;
    set.read(processes[1])?;
    Ok(panics)
}

struct Set {
    settings: Settings,
    script: Script,
    file: String,
}

impl Set {
    /// Returns whether the outcome is known.
    async fn update(&self, process: i64, element: i64, panics: &mut Vec<Finding>) -> bool {
        let is_final = element == FINAL_ELEMENT;
        let request = Value::map([("element", element)]).with("final?", is_final);
        let call = self.settings.recorder.invoke(process, "update-set", request);

        let mode = if self.settings.mutant.as_deref() == Some(IGNORES_FENCE) { "ignore-fence" } else { "check-fence" };
        let wait = if is_final { "20s" } else { "5s" };
        let environment = self.settings.environment_of(usize::try_from(element).unwrap_or_default());
        let element = element.to_string();
        let mut rng = Stream::new(self.settings.seed, &format!("lock-{element}"));
        let lease = if is_final { LEASES[0] } else { *rng.pick(&LEASES) };
        let timeout = if is_final { TIMEOUTS[0] } else { *rng.pick(&TIMEOUTS) };
        let flags = ["--timeout", timeout, "lock", "set", "--lease", lease, "--wait", wait];
        let command = [&flags[..], &self.script.command(&[&self.file, &element, mode])].concat();

        let Output { status, stdout, stderr } = match self.settings.run_in(environment, &command).await {
            Ok(output) => output,
            Err(error) => return call.failed(&failure("NO_OUTCOME", false, format!("{error:#}"))),
        };
        let (stdout, message) = (String::from_utf8_lossy(&stdout), String::from_utf8_lossy(&stderr).trim().to_owned());
        panics.extend(gossipctl::panic(status.code(), &message));

        let printed = stdout.trim().split_once(' ').and_then(|(word, fence)| Some((word, fence.parse::<i64>().ok()?)));
        let (reason, definite) = match (printed, status.code()) {
            (Some(("written", fence)), code) => {
                call.ok(|value| value.with("fence", fence).with("exit-code", code.map(i64::from)));
                return true;
            }
            (Some(("rejected", _)), Some(0)) => ("OVERTAKEN", true),
            (Some(("rejected", _)), _) => ("STALE_FENCE", true),
            (_, Some(251 | 252)) => ("NOT_LOCKED", true),
            (_, Some(0)) => ("UNFINISHED", false),
            _ => ("NO_OUTCOME", false),
        };
        call.failed(&failure(reason, definite, message))
    }

    fn read(&self, process: i64) -> Result<()> {
        let call = self.settings.recorder.invoke(process, "read-set", Value::map([("final?", true)]));
        let text = self.settings.read(SET)?;
        let elements = text.split_whitespace().skip(1).map(str::parse).collect::<Result<Vec<i64>, _>>();
        let elements = elements.with_context(|| format!("parsing {}", self.file))?;
        call.ok(|value| value.with("elements", elements));
        Ok(())
    }
}
