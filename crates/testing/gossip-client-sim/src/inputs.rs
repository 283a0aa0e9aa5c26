//! The options that decide what a seed does, and the stored runs that they refer to.

use std::fs;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, anyhow, ensure};
use clap::Args;
use gossip_check::history::{self, Value};
use gossip_core::mutants::Planted;
use gossip_testkit::record::result::{self, RunResult};
use gossip_testkit::record::store::Folder;
use gossip_testkit::schedule::{Action, Schedule, node_name};

/// The largest concurrency of a stored run.
const MAX_WORKERS: usize = 1_000;
/// Options of a stored run that have no effect here.
const IGNORED_OPTIONS: [&str; 5] = ["--tls", "--node-flags", "--hold-level", "--old-bin", "--flood"];
/// Begins the first line of a seed's schedule, so that a copy of the file still gives the same run.
pub(crate) const NODES_COMMENT: &str = ";; nodes: ";

#[derive(Args, Debug)]
pub(crate) struct InputArgs {
    /// Inject the faults of a Jepsen or local run: its folder, or a schedule file
    #[arg(long, global = true, value_name = "PATH")]
    schedule: Option<PathBuf>,
    /// The number of nodes [default: that of the run, 3 for a file alone, or chosen by the seed]
    #[arg(long, global = true)]
    nodes: Option<usize>,
    /// Let every seed grow, shrink, restore and replace its cluster [default: a quarter of the seeds]
    #[arg(long, global = true, conflicts_with_all = ["schedule", "nodes"])]
    lifecycle: bool,
    /// Plant this bug in the nodes [default: that of the run]
    #[arg(long, global = true, value_name = "NAME")]
    mutant: Option<String>,
}

#[derive(Debug, Default)]
pub(crate) struct Inputs {
    pub(crate) schedule: Option<Schedule>,
    pub(crate) nodes: Option<usize>,
    pub(crate) lifecycle: bool,
    pub(crate) mutant: Option<String>,
    /// The planted bug, and how the simulation differs from the stored run.
    pub(crate) notes: Vec<String>,
    /// The arguments that select these inputs.
    pub(crate) arguments: Vec<String>,
}

impl InputArgs {
    pub(crate) fn read(self) -> Result<Inputs> {
        let mut inputs =
            Inputs { nodes: self.nodes, lifecycle: self.lifecycle, mutant: self.mutant, ..Inputs::default() };
        inputs.arguments.extend(self.lifecycle.then(|| "--lifecycle".into()));
        if let Some(nodes) = self.nodes {
            ensure!(matches!(nodes, 1 | 3 | 5), "--nodes {nodes}: a cluster has 1, 3 or 5 nodes");
            inputs.arguments.extend(["--nodes".into(), nodes.to_string()]);
        }
        if let Some(path) = &self.schedule {
            inputs.read_schedule(path).with_context(|| format!("--schedule {}", path.display()))?;
        }
        if let Some(mutant) = &inputs.mutant {
            ensure!(!mutant.starts_with("scan-"), "--mutant {mutant}: no scanner runs here; use `make sim`");
            ensure!(
                Planted::named(mutant).is_some(),
                "--mutant {mutant}: the nodes have no such planted bug; see crates/gossip-core/src/mutants.rs"
            );
            inputs.arguments.extend(["--mutant".into(), mutant.clone()]);
            inputs.notes.push(format!("planted bug: {mutant}"));
        }
        Ok(inputs)
    }
}

impl Inputs {
    fn read_schedule(&mut self, path: &Path) -> Result<()> {
        // A link such as `store/latest` may point elsewhere when the seed is repeated.
        let file = if path.is_dir() { Folder::open(path)?.file("schedule.edn") } else { path.canonicalize()? };
        ensure!(file.is_file(), "{} is missing, or is not a regular file", file.display());
        self.arguments.extend(["--schedule".into(), file.to_str().context("the path is not UTF-8")?.into()]);
        let result_file = file.with_file_name(result::FILE);
        if result_file.exists() {
            self.read_options(&result_file).with_context(|| format!("reading {}", result_file.display()))?;
        }
        let mut names = jepsen_node_names(&file.with_file_name("run.edn"))?;
        let nodes = *self.nodes.get_or_insert(if names.is_empty() {
            nodes_in_comment(&file).unwrap_or(3)
        } else {
            names.len()
        });
        ensure!(matches!(nodes, 1 | 3 | 5), "the run has {nodes} nodes, but a cluster has 1, 3 or 5");
        names.extend((names.len()..nodes).map(node_name));
        let mut schedule = Schedule::read(&file, &names[..nodes], MAX_WORKERS)
            .context("expected a run's folder, or a file like its schedule.edn")?;
        let had_faults = schedule.faults() > 0;
        schedule.steps.retain(|step| {
            let Some(reason) = why_unplayable(&step.action) else { return true };
            self.notes.push(format!("not played: :{} at {} ms, because {reason}", step.action.f(), step.at_ms));
            false
        });
        ensure!(schedule.faults() > 0 || !had_faults, "no fault can be played:\n{}", self.notes.join("\n"));
        self.schedule = Some(schedule);
        Ok(())
    }

    fn read_options(&mut self, result_file: &Path) -> Result<()> {
        let result: RunResult = serde_json::from_slice(&fs::read(result_file)?)?;
        let words = shlex::split(&result.reproduction).context("its command cannot be parsed")?;
        self.nodes.get_or_insert(result.nodes);
        if let Some(mutant) = words.iter().skip_while(|word| *word != "--mutant").nth(1) {
            self.mutant.get_or_insert_with(|| mutant.clone());
        }
        let ignored = words.iter().filter(|word| IGNORED_OPTIONS.contains(&word.as_str()));
        self.notes.extend(ignored.map(|option| format!("not applied: the run's {option}")));
        Ok(())
    }

    /// The command that repeats a seed.
    pub(crate) fn command(&self, seed: u64) -> String {
        let program = std::env::args().next().unwrap_or_else(|| env!("CARGO_PKG_NAME").into());
        let seed = seed.to_string();
        let words = [&program, "replay", "--seed", &seed].into_iter().chain(self.arguments.iter().map(String::as_str));
        shlex::try_join(words).expect("no argument contains a NUL byte")
    }
}

fn nodes_in_comment(file: &Path) -> Option<usize> {
    let text = history::text(BufReader::new(fs::File::open(file).ok()?)).ok()?;
    let first_line = text.lines().next()?.ok()?;
    first_line.split_once(NODES_COMMENT)?.1.trim().parse().ok()
}

/// Empty unless the file exists.
fn jepsen_node_names(file: &Path) -> Result<Vec<String>> {
    if !file.exists() {
        return Ok(Vec::new());
    }
    let run: Value = fs::read_to_string(file)?.parse().map_err(|error| anyhow!("{}: {error}", file.display()))?;
    let nodes = run.get("nodes").and_then(Value::items).unwrap_or_default();
    Ok(nodes.iter().filter_map(Value::as_str).map(str::to_owned).collect())
}

fn why_unplayable(action: &Action) -> Option<&'static str> {
    match action {
        Action::Upgrade(_) | Action::Downgrade(_) => Some("the simulation has only one build"),
        Action::Custom(_) => Some("it is written in Clojure"),
        Action::Reconfigure(_) => Some("the simulation draws its own changes of the members with --lifecycle"),
        _ => None,
    }
}
