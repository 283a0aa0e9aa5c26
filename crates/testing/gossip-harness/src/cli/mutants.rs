//! The command `mutants`.

use std::path::PathBuf;
use std::time::Instant;

use clap::Args;
use futures::{StreamExt, stream};
use gossip_check::judge::Validity;
use gossip_check::report::stdout;
use gossip_testkit::mutants::search::{Attempt, HEADER, Search, Searches};
use gossip_testkit::mutants::{self, Planted};
use gossip_testkit::rng::Stream;
use tokio::runtime::Handle;
use tokio::sync::watch;

use super::machine::Machine;
use super::many::{reasons, warn_if_not_stored, write_result};
use super::options::{CommonArgs, Spec};
use super::signals::stop_signal;
use super::{one, refuse};
use crate::run::progress::Progress;

/// The options of `mutants`.
#[derive(Args, Clone, Debug)]
pub struct MutantArgs {
    /// Only these bugs
    #[arg(long, value_delimiter = ',')]
    only: Vec<String>,
    /// Only the bugs that `make test-all` looks for
    #[arg(long)]
    quick: bool,
    /// Seeds tried before a bug counts as missed
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u32).range(1..))]
    tries: u32,
    /// The number of bugs that are tested at once
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..))]
    jobs: u16,
    /// Also write the table to this file, as JSON
    #[arg(long, value_name = "FILE")]
    result_file: Option<PathBuf>,
    #[command(flatten)]
    common: CommonArgs,
}

/// Checks that each planted bug is caught.
pub(super) async fn planted(args: &MutantArgs) -> anyhow::Result<u8> {
    if let Some(name) = args.only.iter().find(|name| mutants::ALL.iter().all(|row| row.name != **name)) {
        let known: Vec<&str> = mutants::ALL.iter().map(|row| row.name).collect();
        return Ok(refuse(&format!("--only {name}: no such bug\n  valid: {}", known.join(", "))));
    }

    let wanted = |row: &&Planted| {
        (args.only.is_empty() || args.only.iter().any(|name| name == row.name)) && (!args.quick || row.always)
    };
    let bugs: Vec<&Planted> = mutants::ALL.iter().filter(wanted).collect();
    if bugs.is_empty() {
        return Ok(refuse("--quick excludes every bug that --only selects"));
    }

    let mut searches = Searches { planned: bugs.len(), mutants: Vec::new() };
    let write = |searches: &Searches| write_result(args.result_file.as_deref(), &serde_json::json!(searches));
    let probed = bugs.iter().map(|&bug| {
        let spec = spec(bug, args)?;
        spec.probe().map(|()| (bug, spec))
    });
    let specs = match probed.collect::<Result<Vec<_>, _>>().and_then(|specs| write(&searches).map(|()| specs)) {
        Ok(specs) => specs,
        Err(line) => return Ok(refuse(&line)),
    };

    let stop = stop_signal()?;
    let machine = Machine::default();
    let tries = args.tries as usize;
    let start = |(bug, spec): (&'static Planted, Spec)| {
        let machine = machine.clone();
        let stop = stop.clone();
        async move {
            let _reservation = machine.reserve(bug.nemesis).await;
            tokio::task::spawn_blocking(move || search(bug, &spec, tries, &stop)).await
        }
    };

    stdout::text(HEADER);
    let mut running = stream::iter(specs).map(start).buffer_unordered(args.jobs.into());
    while let Some(finished) = running.next().await {
        let search = finished?;
        stdout::text(search.table_row());
        searches.mutants.push(search);
        warn_if_not_stored(write(&searches));
    }
    Ok(Validity::merge(searches.mutants.iter().map(|search| search.verdict)).exit_code())
}

/// The run that must catch a bug, without its seed.
fn spec(bug: &Planted, args: &MutantArgs) -> Result<Spec, String> {
    let spec = args.common.spec(bug.workload, bug.nemesis, 0)?;
    let planner = bug.planner(spec.planner);
    Ok(Spec { mutant: Some(bug.name.into()), planner, time_limit: spec.time_limit.max(bug.min_time_limit), ..spec })
}

/// Blocks until the search has ended.
fn search(bug: &Planted, spec: &Spec, tries: usize, stop: &watch::Receiver<bool>) -> Search {
    let with_seed = |seed| Spec { seed, ..spec.clone() };
    let mut stream = Stream::new(1, bug.name);
    let candidates = bug.failing_seed.into_iter().chain(std::iter::repeat_with(|| stream.below(1 << 31)));
    let seeds: Vec<u64> = bug.useful_seeds(candidates, |seed| with_seed(seed).schedule()).take(tries).collect();

    let search = Search::new(bug.name, bug, spec.nodes);
    if seeds.is_empty() {
        return Search { reason: mutants::NO_USEFUL_SEED.into(), ..search };
    }
    let is_interrupted = || *stop.borrow();
    let seeds = seeds.into_iter().take_while(|_| !is_interrupted());
    let attempts = seeds.map(|seed| Handle::current().block_on(attempt(with_seed(seed), stop.clone())));
    // The local tier runs none of the checkers in Clojure.
    search.run(bug, &[], attempts, is_interrupted)
}

async fn attempt(spec: Spec, stop: watch::Receiver<bool>) -> Attempt {
    let seed = spec.seed;
    let begun = Instant::now();
    let (reason, result) = match one(spec, stop, &Progress::quiet()).await {
        Ok(outcome) => (reasons(&outcome).join("; "), Some(outcome.result)),
        // A cluster that cannot start does not count as catching the bug, because the cause is unknown.
        Err(error) => (format!("harness: {error:#}"), None),
    };
    let verdict = result.as_ref().map_or(Validity::Unknown, |result| result.verdict);
    let unknown_runs = Vec::from_iter((verdict == Validity::Unknown).then(|| reason.clone()));
    Attempt { seed, seconds: begun.elapsed().as_secs_f64(), verdict, result, reason, unknown_runs, ends_search: false }
}
