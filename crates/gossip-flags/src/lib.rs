//! Command-line parsing, with environment variables as fallbacks, and the version of the programs.

#[cfg(feature = "manual")]
mod manual;
pub mod version;

use std::ffi::OsString;

use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::error::{ContextKind, ContextValue};
use clap::{Arg, ArgAction, Command, Parser};

/// Parses a command line that starts with the program name. An empty variable counts as unset, because Compose files
/// often contain `GOSSIP_JOIN=${GOSSIP_JOIN:-}`. If a variable has an invalid value, the error includes the variable's
/// name.
///
/// # Errors
/// As [`Parser::try_parse_from`].
pub fn parse<P: Parser>(line: impl IntoIterator<Item = OsString>) -> Result<P, clap::Error> {
    let line: Vec<OsString> = line.into_iter().collect();
    let command = forget_empty(P::command()).version(version::text());
    #[cfg(feature = "manual")]
    manual::write_if_requested(&command);
    let parsed = accept_numeric_booleans(command)
        .try_get_matches_from(&line)
        .and_then(|mut matches| P::from_arg_matches_mut(&mut matches).map_err(|error| error.format(&mut P::command())));
    parsed.map_err(|error| with_variables(error, &P::command(), &line))
}

/// Parses a command line without reading the environment, as a test needs it.
///
/// # Errors
/// As [`Parser::try_parse_from`].
pub fn parse_without_variables<'a, P: Parser>(line: impl IntoIterator<Item = &'a str>) -> Result<P, clap::Error> {
    let command = P::command().mut_args(|arg| arg.env(None::<&'static str>));
    P::from_arg_matches(&command.try_get_matches_from(line)?)
}

/// The first word of a printed command: this program as it was invoked, quoted for a shell. It may not be on `PATH`.
/// In a test process, the word is `name`.
pub fn invocation(name: &str) -> String {
    let invoked = std::env::args_os().next().filter(|_| version::is_recorded());
    let quoted = invoked.as_ref().and_then(|path| shlex::try_quote(path.to_str()?).ok());
    quoted.unwrap_or(name.into()).into_owned()
}

/// Makes each flag ignore its environment variable if the variable is empty.
pub fn forget_empty(command: Command) -> Command {
    command
        .mut_args(|arg| if is_empty(&arg) { arg.env(None::<&'static str>) } else { arg })
        .mut_subcommands(forget_empty)
}

/// Lets the variable of each switch be `1` or `0`, besides `true` or `false`.
fn accept_numeric_booleans(command: Command) -> Command {
    let parser = PossibleValuesParser::new(["true", "false", "1", "0"]).map(|value| value == "true" || value == "1");
    let is_switch = |arg: &Arg| matches!(arg.get_action(), ArgAction::SetTrue) && arg.get_env().is_some();
    command
        .mut_args(|arg| if is_switch(&arg) { arg.value_parser(parser.clone()) } else { arg })
        .mut_subcommands(accept_numeric_booleans)
}

fn is_empty(arg: &Arg) -> bool {
    let value = arg.get_env().and_then(std::env::var_os);
    value.is_some_and(|value| value.to_str().is_some_and(|text| text.trim().is_empty()))
}

/// The environment variable that set `flag`: `None` if the flag is on the command line or has its default.
pub fn variable(command: &Command, line: &[OsString], flag: &str) -> Option<String> {
    let typed = |word: &OsString| {
        word.to_str()
            .and_then(|word| word.strip_prefix(flag))
            .is_some_and(|rest| rest.is_empty() || rest.starts_with('='))
    };
    if line.iter().any(typed) {
        return None;
    }
    let long = flag.strip_prefix("--")?;
    let own = command.get_arguments().find(|arg| arg.get_long() == Some(long) && !is_empty(arg));
    let set = own.and_then(Arg::get_env).filter(|name| std::env::var_os(name).is_some());
    let below = || command.get_subcommands().find_map(|command| variable(command, line, flag));
    set.map(|name| name.to_string_lossy().into_owned()).or_else(below)
}

/// Adds a tip for each offending value that came from a variable.
fn with_variables(mut error: clap::Error, command: &Command, line: &[OsString]) -> clap::Error {
    let mut tips = Vec::new();
    for kind in [ContextKind::InvalidArg, ContextKind::PriorArg] {
        let shown = match error.get(kind) {
            Some(ContextValue::String(shown)) => vec![shown.clone()],
            Some(ContextValue::Strings(shown)) => shown.clone(),
            _ => continue,
        };
        for flag in shown.iter().filter_map(|shown| shown.split([' ', '=']).next()) {
            if let Some(name) = variable(command, line, flag) {
                tips.push(format!("{flag} was set by {name}").into());
            }
        }
    }
    if !tips.is_empty() {
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(tips));
    }
    error
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `PATH` is set wherever tests run.
    #[derive(Debug, Parser)]
    struct Cli {
        #[arg(long, env = "PATH")]
        number: Option<u8>,
        #[arg(long, env = "GOSSIP_NOT_SET_ANYWHERE")]
        other: Option<u8>,
    }

    fn error(line: &[&str]) -> String {
        parse::<Cli>(line.iter().map(OsString::from)).unwrap_err().to_string()
    }

    #[test]
    fn an_error_names_the_variable_with_the_invalid_value() {
        assert!(error(&["x"]).contains("--number was set by PATH"), "{}", error(&["x"]));
        assert!(!error(&["x", "--number", "many"]).contains("PATH"));
        assert!(!error(&["x", "--number=7", "--other=many"]).contains("was set by"));
    }
}
