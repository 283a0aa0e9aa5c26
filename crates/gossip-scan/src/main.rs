//! `gossip-scan`: the command line.

mod cli;
mod watch;

use std::process::ExitCode;

fn main() -> ExitCode {
    gossip_flags::record_commit!();
    let cli = gossip_flags::parse::<cli::Cli>(std::env::args_os()).unwrap_or_else(|error| error.exit());
    let result = match cli.command {
        None => cli::scan::run(&cli.scan),
        Some(cli::Command::Rules(args)) => cli::rules::run(&args),
        Some(cli::Command::Start(args)) => cli::cluster::start(&args),
        Some(cli::Command::Work(args)) => cli::cluster::work(&args),
        Some(cli::Command::Report(args)) => cli::cluster::report(&args),
    };
    match result {
        Ok(code) => code,
        Err(error) => {
            // A closed pipe, as after `| head`, needs no message.
            let closed = |cause: &(dyn std::error::Error + 'static)| {
                cause.downcast_ref::<std::io::Error>().is_some_and(|io| io.kind() == std::io::ErrorKind::BrokenPipe)
            };
            if !error.chain().any(closed) {
                eprintln!("gossip-scan: {}", gossip_scan::report::display::plain(&format!("{error:#}")));
            }
            ExitCode::from(2)
        }
    }
}
