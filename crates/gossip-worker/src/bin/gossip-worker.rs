//! The server's entry point.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::panic::PanicHookInfo;
use std::process::ExitCode;

use clap::CommandFactory;
use clap::error::ErrorKind;
use gossip_worker::config::{Cli, Command, NodeArgs, UnusedVariables};
use gossip_worker::node::{self, Exit};
use gossip_worker::store::is_opening;
use gossip_worker::{dev, export, logs, restore, telemetry};

/// When another thread frees a large value, glibc's allocator stalls the consensus thread for up to 100 ms.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    gossip_flags::record_commit!();
    let cli = match gossip_flags::parse::<Cli>(std::env::args_os()) {
        Ok(cli) => cli,
        Err(error) if matches!(error.kind(), ErrorKind::DisplayHelp | ErrorKind::DisplayVersion) => {
            // The reader may have closed the pipe.
            let _ = error.print();
            return ExitCode::SUCCESS;
        }
        Err(error) => return fail(&Exit::Config(in_one_line(&error.to_string()))),
    };

    std::panic::set_hook(Box::new(|panic| exit_on_panic(panic)));
    let outcome = match cli.command {
        Some(Command::Dev { listen, http_listen, data, insecure }) => {
            dev::run(listen, http_listen, data.as_deref(), insecure)
        }
        Some(Command::Export { data, file, .. }) => export::export(&data, &file),
        Some(Command::Restore(args)) => restore::restore(args),
        None => start(cli.node),
    };

    match outcome {
        Ok(()) => {
            logs::finish();
            ExitCode::SUCCESS
        }
        Err(exit) => fail(&exit),
    }
}

/// A panic in any thread terminates the process. The store is crash-safe.
fn exit_on_panic(panic: &PanicHookInfo<'_>) -> ! {
    // sled panics when it cannot read its files.
    if is_opening() || panic.location().is_some_and(|at| at.file().contains("/sled-")) {
        let payload = panic.payload();
        let text = payload.downcast_ref::<String>().map(String::as_str).or_else(|| payload.downcast_ref().copied());
        let words: Vec<&str> = text.unwrap_or("the database panicked").split_whitespace().collect();
        let exit =
            Exit::Fatal(format!("the store is damaged: the database in db/ cannot be read: {}", words.join(" ")));
        report(&exit);
        std::process::exit(exit.code().into());
    }

    let thread = std::thread::current();
    // Empty unless RUST_BACKTRACE is set.
    let trace = match Backtrace::capture() {
        trace if trace.status() == BacktraceStatus::Captured => format!("\n{trace}"),
        _ => String::new(),
    };
    logs::say(&format!("thread '{}' {panic}{trace}", thread.name().unwrap_or("?")));
    logs::finish();
    std::process::abort()
}

fn start(args: NodeArgs) -> Result<(), Exit> {
    telemetry::start_logs(&args.log, args.log_format).map_err(|e| Exit::Config(e.to_string()))?;

    // These warnings come first, because a misspelled variable may be why the settings are invalid.
    let line: Vec<_> = std::env::args_os().collect();
    let unused = UnusedVariables::find(&Cli::command(), &line, std::env::vars_os());
    unused.warn();

    let mut settings = args.settings().map_err(|problem| {
        let variable = gossip_flags::variable(&Cli::command(), &line, &problem.field);
        let source = variable.map(|name| format!(" ({} was set by {name})", problem.field));
        Exit::Config(format!("{problem}{}", source.unwrap_or_default()))
    })?;
    settings.overridden_data = unused.data;

    if let Some(folder) = &settings.fault_points {
        gossip_worker::fault_points::enable(folder);
    }
    node::run_to_end(settings, &mut |_| {})
}

/// clap's message on one line, without the usage text.
fn in_one_line(text: &str) -> String {
    let lines = text.lines().take_while(|line| !line.starts_with("Usage") && !line.starts_with("For more"));
    let words: Vec<_> = lines.map(str::trim).filter(|line| !line.is_empty()).collect();
    words.join(" ").trim_start_matches("error: ").to_owned()
}

fn fail(exit: &Exit) -> ExitCode {
    report(exit);
    ExitCode::from(exit.code())
}

fn report(exit: &Exit) {
    logs::say(&format!("gossip-worker: {exit}"));
    logs::finish();
}
