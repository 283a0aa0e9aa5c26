//! Man pages and shell completions. `make dist` gets them from a separate build, so published programs lack this code.

use std::path::Path;
use std::{fs, io, process};

use clap::Command;
use clap_complete::Shell;
use clap_mangen::Man;

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// If `GOSSIP_WRITE_MANUAL` is set to a folder, writes the files into it and exits.
pub(crate) fn write_if_requested(command: &Command) {
    let Some(folder) = std::env::var_os("GOSSIP_WRITE_MANUAL") else { return };
    if let Err(error) = write(command, Path::new(&folder)) {
        eprintln!("writing to {}: {error}", folder.display());
        process::exit(1);
    }
    process::exit(0);
}

/// Uses the layout of `/usr/local/share`.
fn write(command: &Command, share: &Path) -> io::Result<()> {
    let name = command.get_name().to_owned();
    let pages = share.join("man/man1");
    fs::create_dir_all(&pages)?;
    let mut program = command.clone().version(VERSION).disable_help_subcommand(true);
    program.build();
    write_pages(program, &format!("{name} {VERSION}"), &pages)?;
    for (shell, folder, file) in [
        (Shell::Bash, "bash-completion/completions", name.clone()),
        (Shell::Zsh, "zsh/site-functions", format!("_{name}")),
        (Shell::Fish, "fish/vendor_completions.d", format!("{name}.fish")),
    ] {
        fs::create_dir_all(share.join(folder))?;
        fs::write(share.join(folder).join(file), completions(command, shell))?;
    }
    Ok(())
}

/// Writes a page for the command, and one for each subcommand.
fn write_pages(mut command: Command, footer: &str, folder: &Path) -> io::Result<()> {
    for subcommand in command.get_subcommands().filter(|subcommand| !subcommand.is_hide_set()) {
        write_pages(subcommand.clone(), footer, folder)?;
    }
    // The synopsis of clap_mangen omits the values of flags, so use the one from `--help`.
    let usage = command.render_usage().to_string().replacen("Usage:", "", 1);
    // clap_mangen omits an empty date, which would move the footer into the date's place.
    Man::new(command.override_usage(usage)).date(" ").source(footer).generate_to(folder)?;
    Ok(())
}

fn completions(command: &Command, shell: Shell) -> String {
    let name = command.get_name();
    // clap_complete's bash script does not recognize the subcommands of a program with a hyphen in its name.
    let alias = if shell == Shell::Bash { name.replace('-', "_") } else { name.to_owned() };
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut command.clone(), &alias, &mut script);
    String::from_utf8_lossy(&script).replace(&format!("-o default {alias}\n"), &format!("-o default {name}\n"))
}

#[cfg(test)]
mod tests {
    use clap::Arg;

    use super::*;

    #[test]
    fn a_nested_subcommand_has_the_full_synopsis_and_the_footer_of_its_program() {
        let create = Command::new("create").arg(Arg::new("data").long("data").value_name("DIR").required(true));
        let program = Command::new("tool").subcommand(Command::new("run").subcommand(create));
        let share = std::env::temp_dir().join(format!("gossip-manual-{}", process::id()));
        write(&program, &share).unwrap();
        let page = fs::read_to_string(share.join("man/man1/tool-run-create.1")).unwrap();
        fs::remove_dir_all(share).unwrap();
        assert!(page.contains(&format!(".TH tool-run-create 1 \" \" \"tool {VERSION}\"")), "{page}");
        assert!(page.contains(r"\fBtool run create\fR \-\-data <DIR>"), "{page}");
    }
}
