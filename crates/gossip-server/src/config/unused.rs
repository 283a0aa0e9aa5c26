//! Finds the environment variables that a node does not use, although they were probably meant for it.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};

use clap::parser::ValueSource;
use clap::{Arg, ArgAction, Command};
use gossip_common::data_folder::is_same_path;

use super::{items, near_miss};
use crate::network::address::plain_form;

/// The variables that have no effect.
#[derive(Debug, Default)]
pub struct UnusedVariables {
    /// One for each variable. They contain no values, because a value may be a secret.
    warnings: Vec<String>,
    /// The folder in `GOSSIP_DATA`, if `--data` names another.
    pub data: Option<PathBuf>,
}

impl UnusedVariables {
    /// Compares the environment with the flags of `command`, and with its valid command `line`.
    pub fn find(command: &Command, line: &[OsString], environment: impl Iterator<Item = (OsString, OsString)>) -> Self {
        let flags: BTreeMap<&str, &Arg> =
            command.get_arguments().filter_map(|flag| Some((flag.get_env()?.to_str()?, flag))).collect();
        let variables: Vec<&str> = flags.keys().copied().collect();
        let typed = typed_values(command, line);

        let mut unused = UnusedVariables::default();
        // An empty variable counts as unset.
        for (name, value) in environment.filter(|(_, value)| !value.to_string_lossy().trim().is_empty()) {
            let name = name.to_string_lossy();
            if let Some(flag) = flags.get(name.as_ref()) {
                if typed.get(flag.get_id().as_str()).is_some_and(|typed| !is_same_value(flag, typed, &value)) {
                    unused.add_overridden(&name, flag, value);
                }
            } else if let Some(intended) = near_miss::intended(&name, &value.to_string_lossy(), &variables) {
                let name = name.escape_debug();
                unused.warnings.push(format!("ignoring {name}, which is not a setting: did you mean {intended}?"));
            }
        }
        unused.warnings.sort();
        unused
    }

    /// Logs a warning for each variable.
    pub fn warn(&self) {
        self.warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
    }

    fn add_overridden(&mut self, name: &str, flag: &Arg, value: OsString) {
        let long = flag.get_long().unwrap_or_default();
        self.warnings.push(format!("ignoring {name}, because --{long} overrides it with another value"));
        if long == "data" {
            self.data = Some(value.into());
        }
    }
}

/// The values on the command line, by the id of their flag.
fn typed_values(command: &Command, line: &[OsString]) -> BTreeMap<String, OsString> {
    let without_variables = command.clone().mut_args(|flag| flag.env(None::<&'static str>));
    let Ok(matches) = without_variables.try_get_matches_from(line) else { return BTreeMap::new() };
    let ids = command.get_arguments().map(|flag| flag.get_id().as_str());
    ids.filter(|id| matches.value_source(id) == Some(ValueSource::CommandLine))
        .filter_map(|id| Some((id.to_owned(), matches.get_raw(id)?.next()?.to_owned())))
        .collect()
}

/// Whether the variable means the same as the flag. The placeholder in the flag's help tells the kind of value.
fn is_same_value(flag: &Arg, typed: &OsStr, variable: &OsStr) -> bool {
    if typed == variable {
        return true;
    }

    let placeholder = flag.get_value_names().and_then(<[_]>::first).map_or("", |name| name.as_str());
    if matches!(placeholder, "DIR" | "FILE" | "FILE|URL") {
        return is_same_path(Path::new(typed), Path::new(variable));
    }

    let Some(typed) = typed.to_str() else { return false };
    let Some(variable) = variable.to_str() else { return false };

    let has_same_items = |normalize: fn(&str) -> String| {
        let set = |list| items(list).map(normalize).collect::<BTreeSet<_>>();
        set(typed) == set(variable)
    };
    match placeholder {
        _ if matches!(flag.get_action(), ArgAction::SetTrue) => variable == "1",
        _ if placeholder.contains(":PORT") => has_same_items(plain_named_address),
        "FILTER" => has_same_items(str::to_ascii_lowercase),
        "NAME=NUMBER,…" => has_same_items(str::to_owned),
        "NAME" => false,
        _ => typed.parse::<u64>().is_ok_and(|number| variable.trim().parse() == Ok(number)),
    }
}

/// Normalizes `HOST:PORT` or `NAME=HOST:PORT`. Case matters in a node's name.
fn plain_named_address(item: &str) -> String {
    let (name, address) = item.split_once('=').unwrap_or(("", item));
    format!("{name}={}", plain_form(address))
}

#[cfg(test)]
mod tests;
