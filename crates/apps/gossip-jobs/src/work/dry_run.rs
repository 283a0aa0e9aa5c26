//! `work --dry-run`: prints the commands that are left to run. It only reads from the cluster.

use std::io::{self, IsTerminal, Write};

use gossip_client::{Client, Consistency, RunLoad, RunStatus, ShardInfo, ShardStatus};
use gossip_common::format::count;
use gossip_common::job::{Job, Kind};
use gossip_common::logs;
use gossip_ctl::failure::Failure;
use gossip_ctl::invoked::GOSSIPCTL;
use gossip_ctl::pages;
use gossip_ctl::show::{Report, printable};
use serde_json::{Map, Value, json};

use super::environment;
use super::job::template::{Items, Template};
use super::messages::Invocation;
use super::review;
use crate::args::Work;
use crate::job::blocks::Block;
use crate::job::sequence::Sequence;
use crate::job::unsplit::Unsplit;
use crate::job::{self, progress};

pub(crate) async fn dry_run(client: &Client, json: bool, args: &Work, out: &mut dyn Write) -> Result<(), Failure> {
    if args.persistent {
        return Err(Failure::Usage(
            "--dry-run prints a command for each item, so it cannot be used with --persistent".into(),
        ));
    }

    let run = &args.run;
    let load = client.run_load(run, Consistency::Linearizable).await?.value;
    match load.run.status {
        RunStatus::Open => return Err(Failure::Incomplete(format!("{run} has not started"))),
        RunStatus::Failed | RunStatus::Cancelled => return Err(progress::aborted(&load.run)),
        _ => {}
    }

    let mut printer = Printer { out, json, is_terminal: io::stdout().is_terminal(), printed: 0, refused: 0 };
    for warning in review::review(client, &load, args).await? {
        printer.warn(&warning);
    }

    let page = async |after: Option<String>| {
        client
            .list_shards(run, Some(ShardStatus::Active), after.as_deref(), pages::SIZE, Consistency::Linearizable)
            .await
    };
    let mut shards = pages::all(page).await?.value;
    shards.sort_by(|a, b| a.range.cmp(&b.range));

    match job::of(&load.run)?.filter(|_| !load.pool) {
        Some(job) => print_job(&mut printer, &job, &shards, args)?,
        None => print_shards(&mut printer, &load, &shards, args)?,
    }

    if printer.refused > 0 {
        return Err(Failure::Usage(format!("{} could not be started", count(printer.refused, "command"))));
    }
    if printer.printed == 0 {
        printer.warn(&review::warning(format!("{run} has nothing left to run; see `{GOSSIPCTL} run progress {run}`")));
    }
    Ok(())
}

fn print_job(printer: &mut Printer<'_>, job: &Job, shards: &[ShardInfo], args: &Work) -> Result<(), Failure> {
    let batch = args.batch.unwrap_or(1);
    let template = Template::new(&args.command, job.kind, batch).map_err(Failure::Usage)?;
    let sequence = Sequence::of(job).map_err(Failure::Internal)?;
    for shard in shards {
        let foreign = || Failure::Internal(format!("the shard {} does not match this job", shard.shard));
        let remaining = job::remaining(job, shard).ok_or_else(foreign)?;
        let items = match sequence {
            Some(sequence) => Items::Sequence(sequence),
            None => Items::Lines(Block::unpack(&shard.metadata, &remaining).ok_or_else(foreign)?),
        };
        let mut unfinished = Unsplit::of(shard.cursor.as_ref(), remaining);
        if unfinished.todo.is_empty() {
            // `run retry` has unparked the shard.
            unfinished.retry();
        }
        for todo in &unfinished.todo {
            for start in todo.clone().step_by(usize::try_from(batch).unwrap_or(usize::MAX)) {
                let positions = start..start.saturating_add(batch).min(todo.end);
                let slot = printer.printed % u64::from(args.slots()) + 1;
                let variables = vec![environment::of_slot(slot as u16)];
                let fields = printer.json.then(|| positions.clone().map(|at| items.fields(at)).collect()).flatten();
                printer.print(&items.name(&positions), fields, template.expand(&items, &positions, variables))?;
            }
        }
    }
    Ok(())
}

/// One command for each item of a pool, or for each shard of any other run.
fn print_shards(printer: &mut Printer<'_>, load: &RunLoad, shards: &[ShardInfo], args: &Work) -> Result<(), Failure> {
    let template =
        load.pool.then(|| Template::new(&args.command, Kind::Lines, 1)).transpose().map_err(Failure::Usage)?;
    for shard in shards {
        match &template {
            Some(template) => {
                let item = &shard.metadata;
                printer.print(&String::from_utf8_lossy(item), None, template.expand_item(item, Vec::new()))?;
            }
            None => {
                let variables = vec![(SHARD.into(), Some(shard.shard.clone().into()))];
                printer.print(&shard.shard, None, Ok(Invocation { command: args.command.clone(), variables }))?;
            }
        }
    }
    Ok(())
}

/// Always printed, because the commands of different shards are otherwise equal.
const SHARD: &str = "GOSSIP_SHARD";

struct Printer<'a> {
    out: &'a mut dyn Write,
    json: bool,
    is_terminal: bool,
    printed: u64,
    refused: u64,
}

impl Printer<'_> {
    fn warn(&self, report: &Report) {
        logs::say(&if self.json { report.json.to_string() } else { format!("gossipctl: {}", report.text) });
    }

    /// Prints a line that a shell can run. It sets the variables that the command mentions.
    fn print(
        &mut self,
        item: &str,
        fields: Option<Vec<Value>>,
        invocation: Result<Invocation, String>,
    ) -> io::Result<()> {
        let Invocation { command, variables } = match invocation {
            Ok(invocation) => invocation,
            Err(message) => {
                self.refused += 1;
                self.warn(&review::warning(format!("{item}: {message}")));
                return Ok(());
            }
        };
        self.printed += 1;

        let texts: Vec<_> = command.iter().map(|word| word.to_string_lossy()).collect();
        let variables = variables.iter().filter_map(|(name, value)| Some((name, value.as_ref()?)));
        if self.json {
            let variables: Map<_, _> =
                variables.map(|(name, value)| (name.clone(), Value::from(value.to_string_lossy()))).collect();
            let json = json!({ "item": item, "fields": fields, "command": texts, "variables": variables });
            return writeln!(self.out, "{json}");
        }

        let quoter = shlex::bytes::Quoter::new().allow_nul(true);
        let quote =
            |word: &std::ffi::OsStr| quoter.quote(word.as_encoded_bytes()).map(Vec::from).map_err(io::Error::other);
        let mut words = Vec::new();
        for (name, value) in variables {
            if name == SHARD || texts.iter().any(|text| text.contains(name.as_str())) {
                words.push([name.as_bytes(), b"=", &quote(value)?].concat());
            }
        }
        for word in &command {
            words.push(quote(word)?);
        }

        let mut line = words.join(&b' ');
        if self.is_terminal {
            line = printable(&String::from_utf8_lossy(&line)).into_bytes();
        }
        line.push(b'\n');
        self.out.write_all(&line)
    }
}
