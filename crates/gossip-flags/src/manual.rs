//! Man pages and shell completions. `make dist` gets them from a separate build, so published programs lack this code.

use std::path::Path;
use std::{fs, io, process};

use clap::Command;
use clap_complete::Shell;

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
    clap_mangen::generate_to(command.clone().version(env!("CARGO_PKG_VERSION")), pages)?;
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

fn completions(command: &Command, shell: Shell) -> String {
    let name = command.get_name();
    // clap_complete's bash script does not recognize the subcommands of a program with a hyphen in its name.
    let alias = if shell == Shell::Bash { name.replace('-', "_") } else { name.to_owned() };
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut command.clone(), &alias, &mut script);
    String::from_utf8_lossy(&script).replace(&format!("-o default {alias}\n"), &format!("-o default {name}\n"))
}
