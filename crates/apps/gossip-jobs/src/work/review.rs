//! Checks a command against its run, before a worker takes a lease.

use std::ffi::OsStr;
use std::path::Path;

use gossip_client::{Client, LOCKS, RunLoad};
use gossip_common::job::Kind;
use gossip_ctl::failure::Failure;
use gossip_ctl::invoked::GOSSIPCTL;
use gossip_ctl::show::{self, Report, printable};
use serde_json::json;

use super::job::template::mistakes;
use crate::args::Work;
use crate::job;

/// Returns the warnings.
pub(super) async fn review(client: &Client, load: &RunLoad, args: &Work) -> Result<Vec<Report>, Failure> {
    if load.run.run == LOCKS {
        return Err(Failure::rejected("WRONG_RUN_KIND", format!("{LOCKS} holds the locks; use `{GOSSIPCTL} lock`")));
    }
    if args.children.is_some() && !load.pool {
        return Err(Failure::Usage(format!("--children needs a pool, but {} is not one", load.run.run)));
    }
    let command = &args.command;
    if let Some(line) = command.first().and_then(|program| shell_line(program)) {
        return Err(Failure::Usage(format!(
            "cannot start {line:?}: it is one argument, and no shell is involved. Remove the quotes, or for pipes and \
             redirections run a shell: -- sh -c 'SCRIPT'"
        )));
    }
    let found = if args.persistent {
        Ok(Vec::new())
    } else if load.pool {
        mistakes::check_pool(command).and_then(|()| mistakes::find(command, Kind::Lines, None))
    } else if let Some(job) = job::of(&load.run)? {
        mistakes::find(command, job.kind, job::layout(client, &load.run.run, &job).await?.as_ref())
    } else {
        Ok(Vec::new())
    };
    let operator = command.iter().find(|word| ["|", ">", ">>", "&&"].iter().any(|operator| word == operator));
    let operator =
        operator.map(|word| format!("{} is passed on as an argument, because no shell is involved", word.display()));
    Ok(found.map_err(|error| Failure::Usage(printable(&error)))?.into_iter().chain(operator).map(warning).collect())
}

pub(super) fn warning(text: String) -> Report {
    show::done(printable(&text), json!({ "warning": text }))
}

/// Returns the program name if it is a whole command line, and not a path with spaces.
fn shell_line(program: &OsStr) -> Option<&str> {
    let line = program.to_str()?;
    let fixed = line.split('{').next()?;
    let (first, _) = fixed.split_once(char::is_whitespace)?;
    let path = std::env::var_os("PATH").unwrap_or_default();
    let exists = Path::new(line).exists() || std::env::split_paths(&path).any(|folder| folder.join(line).exists());
    // The rest of the path may depend on the item.
    let may_exist = fixed != line
        && (fixed.rsplit_once('/').is_some_and(|(folder, _)| folder.len() > first.len() && Path::new(folder).is_dir())
            || (first.contains('/') && !Path::new(first).is_file()));
    (!exists && !may_exist).then_some(line)
}
