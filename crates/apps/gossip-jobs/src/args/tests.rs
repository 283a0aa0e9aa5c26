//! The layout of `--help`.

use clap::CommandFactory;

use super::Cli;

/// `gossipctl` and its subcommands at every depth, with the global flags added to each.
fn commands() -> Vec<clap::Command> {
    let mut program = Cli::command().disable_help_subcommand(true);
    program.build();
    let mut pending = vec![program];
    let mut all = Vec::new();
    while let Some(command) = pending.pop() {
        pending.extend(command.get_subcommands().cloned());
        all.push(command);
    }
    assert!(all.iter().any(|command| command.get_bin_name() == Some("gossipctl run create")));
    all
}

/// Whether `help` has an entry for the flag. A mention in another flag's description does not count.
fn lists(help: &str, long: &str) -> bool {
    let flag = format!("--{long}");
    let entries = help.lines().filter(|line| line.starts_with("  -") || line.starts_with("      --"));
    entries.filter_map(|line| line.split_whitespace().find(|word| word.starts_with("--"))).any(|word| {
        // An optional value follows without a space, as in `--uuids[=<N>]`.
        word.split('[').next() == Some(&flag)
    })
}

#[test]
fn own_flags_come_first_and_global_flags_have_their_own_heading() {
    for mut command in commands() {
        let help = command.render_long_help().to_string();
        let (own, global) = help.split_once("\nGlobal options:\n").unwrap_or_else(|| panic!("no heading in:\n{help}"));
        for arg in command.get_arguments() {
            let Some(long) = arg.get_long() else { continue };
            let expected = (!arg.is_global_set(), arg.is_global_set());
            assert_eq!((lists(own, long), lists(global, long)), expected, "--{long} in:\n{help}");
        }
    }
}

#[test]
fn the_text_after_the_flags_is_wrapped_only_once() {
    let texts: Vec<String> =
        commands().iter().filter_map(|command| Some(command.get_after_help()?.to_string())).collect();
    assert!(!texts.is_empty());
    for text in texts {
        let lines: Vec<&str> = text.lines().collect();
        let is_prose = |line: &str| !line.is_empty() && !line.starts_with(' ');
        for pair in lines.windows(2) {
            assert!(!pair.iter().all(|line| is_prose(line)), "a paragraph has a line break: {pair:?}");
        }
        for line in lines {
            assert!(is_prose(line) || line.chars().count() <= 80, "a terminal of 80 columns would wrap: {line}");
        }
    }
}
