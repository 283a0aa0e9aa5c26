//! The commands `analyze`, `shrink` and `serve`.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use axum::Router;
use axum::extract::{Path as UrlPath, State};
use axum::http::{StatusCode, header};
use axum::response::{Html, IntoResponse, Response};
use axum::routing::get;
use clap::Args;
use gossip_check::judge::Validity;
use gossip_check::report::{stderr, stdout};
use maud::{Markup, html};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use tokio::sync::watch;

use super::options::{RunArgs, Spec};
use super::signals::stop_signal;
use super::{one, print_outcome, refuse};
use crate::run::progress::Progress;
use crate::run::runner;

/// The options of `serve`.
#[derive(Args, Clone, Debug)]
pub struct ServeArgs {
    /// The folder of all results
    #[arg(long, env = "GOSSIP_STORE", default_value = "store")]
    store: PathBuf,
    /// The address to listen on
    #[arg(long, default_value = "127.0.0.1:8080")]
    listen: std::net::SocketAddr,
}

/// Checks a stored run again with this build, and rewrites its reports.
pub(super) fn analyze(folder: &Path) -> Result<u8> {
    let outcome = match runner::analyze(folder) {
        Ok(outcome) => outcome,
        Err(error) => return Ok(refuse(&format!("{error:#}"))),
    };
    print_outcome(&outcome);
    Ok(outcome.validity.exit_code())
}

/// Tries smaller runs as long as they still fail. Each candidate gets several attempts, because timing varies.
pub(super) async fn shrink(args: &RunArgs) -> Result<u8> {
    let mut spec = match args.spec().and_then(|spec| spec.probe().map(|()| spec)) {
        Ok(spec) => spec,
        Err(line) => return Ok(refuse(&line)),
    };
    let stop = stop_signal()?;
    let Some(wanted) = failure(&spec, None, &stop).await else {
        if *stop.borrow() {
            stdout::line("interrupted before any run failed");
            return Ok(Validity::Unknown.exit_code());
        }
        stdout::line(format_args!("nothing to shrink: the run did not fail in {TRIES} attempts\n  {}", spec.command()));
        return Ok(Validity::True.exit_code());
    };
    stdout::line(format_args!("violates {}: {}", wanted.join(" "), spec.command()));
    while let Some(smaller) = smaller_that_fails(&spec, &wanted, &stop).await {
        stdout::line(format_args!("still fails: {}", smaller.command()));
        spec = smaller;
    }
    let end = if *stop.borrow() { "Interrupted; the smallest failing run so far" } else { "The smallest failing run" };
    stdout::line(format_args!("\n{end}:\n  {}", spec.command()));
    Ok(Validity::False.exit_code())
}

/// The number of attempts for each candidate.
const TRIES: u32 = 3;

/// The guarantees that a failing run violates. With `wanted`, a failure counts only if it violates one of those.
async fn failure(spec: &Spec, wanted: Option<&[String]>, stop: &watch::Receiver<bool>) -> Option<Vec<String>> {
    for _ in 0..TRIES {
        if *stop.borrow() {
            return None;
        }
        match one(spec.clone(), stop.clone(), &Progress::quiet()).await {
            Ok(outcome) if outcome.validity == Validity::False => {
                let found = outcome.result.violated;
                if wanted.is_none_or(|wanted| wanted.iter().any(|id| found.contains(id))) {
                    return Some(found);
                }
            }
            Ok(_) => {}
            // A harness error does not show whether the smaller run still fails.
            Err(error) => stderr::line(format_args!("gossip-verify: {error:#}")),
        }
    }
    None
}

async fn smaller_that_fails(spec: &Spec, wanted: &[String], stop: &watch::Receiver<bool>) -> Option<Spec> {
    for candidate in smaller(spec) {
        if candidate.check().is_ok() && failure(&candidate, Some(wanted), stop).await.is_some() {
            return Some(candidate);
        }
    }
    None
}

/// Smaller runs, most promising first: less time, fewer workers, fewer faults, and then each single fault removed.
fn smaller(spec: &Spec) -> Vec<Spec> {
    let faults = spec.kept_faults(spec.schedule().faults());
    let mut candidates = vec![
        Spec { time_limit: spec.time_limit / 2, ..spec.clone() },
        Spec { time_limit: spec.time_limit * 3 / 4, ..spec.clone() },
        Spec { concurrency: spec.concurrency / 2, ..spec.clone() },
        Spec { concurrency: spec.concurrency.saturating_sub(1), ..spec.clone() },
    ];
    let without = |from: usize, to: usize| {
        let kept = faults[..from].iter().chain(&faults[to..]).copied().collect();
        Spec { faults: Some(kept), ..spec.clone() }
    };
    let mut stretch = faults.len().div_ceil(2);
    while stretch > 0 {
        candidates.extend((0..faults.len()).step_by(stretch).map(|at| without(at, (at + stretch).min(faults.len()))));
        stretch = if stretch == 1 { 0 } else { stretch.div_ceil(2) };
    }
    for candidate in &mut candidates {
        let planned = candidate.schedule().faults();
        candidate.faults.iter_mut().for_each(|faults| faults.retain(|fault| *fault < planned));
    }
    candidates.retain(|candidate| candidate != spec);
    candidates
}

/// Serves the stored runs over HTTP until a signal arrives.
pub(super) async fn serve(args: &ServeArgs) -> Result<u8> {
    let store = match args.store.canonicalize() {
        Ok(store) => store,
        Err(error) => return Ok(refuse(&format!("--store {}: {error}", args.store.display()))),
    };
    let listener = match tokio::net::TcpListener::bind(args.listen).await {
        Ok(listener) => listener,
        Err(error) => return Ok(refuse(&format!("--listen {}: {error}", args.listen))),
    };
    stdout::line(format_args!("serving {} at http://{}/", store.display(), listener.local_addr()?));
    let mut stop = stop_signal()?;
    let router = Router::new().route("/", get(index)).route("/{*path}", get(file)).with_state(store);
    let stopped = async move {
        // Also ends when the sender is dropped.
        let _ = stop.wait_for(|stop| *stop).await;
    };
    axum::serve(listener, router).with_graceful_shutdown(stopped).await.context("serving")?;
    Ok(0)
}

async fn index(State(store): State<PathBuf>) -> Html<String> {
    let mut rows: Vec<(String, String)> = Vec::new();
    for test in folders(&store) {
        for run in folders(&test) {
            let path = run.strip_prefix(&store).unwrap_or(&run).display().to_string();
            rows.extend(row(&run, &path).map(|row| (path, row)));
        }
    }
    // Newest first. A run's folder is named after its start time.
    rows.sort_by(|a, b| b.0.rsplit('/').next().cmp(&a.0.rsplit('/').next()));
    let rows: String = rows.into_iter().map(|(_, row)| row).collect();
    Html(format!(
        "<!doctype html><meta charset=\"utf-8\"><meta name=\"viewport\" content=\"width=device-width\">\
         <title>store</title><style>body{{font:15px sans-serif;margin:2em}}\
         td{{padding:.2em 1em .2em 0}}</style><h1>Runs</h1><table>{rows}</table>"
    ))
}

/// The entry for a run, with links to its files, unless the run recorded nothing. A run without a report is in progress or was
/// interrupted.
fn row(run: &Path, path: &str) -> Option<String> {
    let entries = std::fs::read_dir(run).into_iter().flatten().flatten();
    let mut files: Vec<String> =
        entries.filter(|e| e.path().is_file()).filter_map(|e| e.file_name().into_string().ok()).collect();
    files.sort();
    let main =
        ["report.html", "summary.md", "history.edn"].into_iter().find(|name| files.iter().any(|file| file == name))?;
    let row = html! {
        tr {
            td { (result(run)) }
            td { (link(&format!("{path}/{main}"), path)) }
            td { @for file in files.iter().filter(|file| *file != main) { (link(&format!("{path}/{file}"), file)) " " } }
        }
    };
    Some(row.into_string() + "\n")
}

/// Escapes a path for a URL: users may name a folder `100% #3?`.
fn link(path: &str, text: &str) -> Markup {
    const KEPT: &AsciiSet = &NON_ALPHANUMERIC.remove(b'/').remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    html! { a href={ "/" (utf8_percent_encode(path, KEPT)) } { (text) } }
}

fn folders(path: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(path).into_iter().flatten().flatten().map(|entry| entry.path());
    entries.filter(|path| path.is_dir() && !path.is_symlink()).collect()
}

fn result(run: &Path) -> String {
    let report = std::fs::read_to_string(run.join("report.txt")).unwrap_or_default();
    if report.is_empty() {
        return summary(run);
    }
    let line = report.lines().find_map(|line| line.strip_prefix("Result: ")).unwrap_or("-");
    line.split_whitespace().next().unwrap_or("-").to_owned()
}

/// The summary line of `test-all`, such as `118 valid, 0 invalid, 3 unknown`.
fn summary(run: &Path) -> String {
    let text = std::fs::read_to_string(run.join("summary.md")).unwrap_or_default();
    text.lines().find(|line| line.contains(" valid, ")).unwrap_or("not judged").to_owned()
}

async fn file(State(store): State<PathBuf>, UrlPath(path): UrlPath<String>) -> Response {
    let found = store.join(path).canonicalize().ok().filter(|found| found.starts_with(&store) && found.is_file());
    let Some(found) = found else { return (StatusCode::NOT_FOUND, "no such file").into_response() };
    let kind = match found.extension().and_then(|ending| ending.to_str()) {
        Some("html") => "text/html; charset=utf-8",
        Some("json") => "application/json",
        _ => "text/plain; charset=utf-8",
    };
    match tokio::fs::read(&found).await {
        Ok(bytes) => ([(header::CONTENT_TYPE, kind)], bytes).into_response(),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()).into_response(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_leads_to_its_file_whatever_the_name() {
        let html = link("100% #3?/a<b>.txt", "a<b>.txt").into_string();
        assert_eq!(html, "<a href=\"/100%25%20%233%3F/a%3Cb%3E.txt\">a&lt;b&gt;.txt</a>");
    }
}
