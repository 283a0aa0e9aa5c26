//! The commands `analyze` and `serve`.

use std::cmp::Reverse;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use axum::Router;
use axum::extract::{Path as UrlPath, Request, State};
use axum::http::{StatusCode, header};
use axum::middleware::{Next, from_fn};
use axum::response::{Html, IntoResponse, Response};
use axum::routing::get;
use clap::Args;
use gossip_check::report::{stdout, url_path};
use maud::html;

use super::signals::stop_signal;
use super::{print_outcome, refuse};
use crate::jepsen;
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
    if folder.join(jepsen::NOTE).exists() {
        return Ok(jepsen::judge(folder).unwrap_or_else(|error| refuse(&format!("{error:#}"))));
    }
    let outcome = match runner::analyze(folder) {
        Ok(outcome) => outcome,
        Err(error) => return Ok(refuse(&format!("{error:#}"))),
    };
    print_outcome(&outcome);
    Ok(outcome.result.verdict.exit_code())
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
    let router = router.layer(from_fn(refuse_foreign_host));
    let stopped = async move {
        // Also ends when the sender is dropped.
        let _ = stop.wait_for(|stop| *stop).await;
    };
    axum::serve(listener, router).with_graceful_shutdown(stopped).await.context("serving")?;
    Ok(0)
}

async fn refuse_foreign_host(request: Request, next: Next) -> Response {
    if gossip_tls::host::is_foreign(request.uri(), request.headers(), &[]) {
        return (StatusCode::FORBIDDEN, "use localhost or an IP address instead of this host name\n").into_response();
    }
    next.run(request).await
}

async fn index(State(store): State<PathBuf>) -> Html<String> {
    let mut rows: Vec<(String, String)> = Vec::new();
    for test in folders(&store) {
        for run in folders(&test) {
            let path = run.strip_prefix(&store).unwrap_or(&run).display().to_string();
            rows.extend(row(&run, &path).map(|row| (path, row)));
        }
    }
    // Newest first. A run's folder is named after its start time, which only Jepsen writes with separators.
    rows.sort_by_cached_key(|(path, _)| Reverse(path.rsplit('/').next().map(|time| time.replace(['-', ':'], ""))));
    let rows: String = rows.into_iter().map(|(_, row)| row).collect();
    Html(format!(
        "<!doctype html><meta charset=\"utf-8\"><meta name=\"viewport\" content=\"width=device-width\">\
         <title>store</title><style>body{{font:15px sans-serif;margin:2em}}\
         td{{padding:.2em 1em .2em 0}}</style><h1>Runs</h1><table>{rows}</table>"
    ))
}

/// The entry for a run, with links to its files, unless the run recorded nothing.
/// A run without a report is in progress or was interrupted.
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

fn link(path: &str, text: &str) -> maud::Html {
    html! { a href={ "/" (url_path(path)) } { (text) } }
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

/// The summary line of `test-all`, such as `118 PASS, 0 FAIL, 3 UNKNOWN`.
fn summary(run: &Path) -> String {
    let text = std::fs::read_to_string(run.join("summary.md")).unwrap_or_default();
    text.lines().find(|line| line.starts_with(|first: char| first.is_ascii_digit())).unwrap_or("not judged").to_owned()
}

async fn file(State(store): State<PathBuf>, UrlPath(path): UrlPath<String>) -> Response {
    let found = store.join(path).canonicalize().ok().filter(|found| found.starts_with(&store) && found.is_file());
    let Some(found) = found else { return (StatusCode::NOT_FOUND, "no such file").into_response() };
    let kind = match found.extension().and_then(|ending| ending.to_str()) {
        Some("html") => "text/html; charset=utf-8",
        Some("json") => "application/json",
        Some("svg") => "image/svg+xml",
        Some("png") => "image/png",
        Some("gz") => "application/gzip",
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

    #[tokio::test]
    async fn pictures_are_served_as_pictures() {
        let store = tempfile::tempdir().unwrap();
        for (name, kind) in [("a.svg", "image/svg+xml"), ("rate.png", "image/png")] {
            std::fs::write(store.path().join(name), "").unwrap();
            let response = file(State(store.path().canonicalize().unwrap()), UrlPath(name.to_owned())).await;
            assert_eq!(response.headers()[header::CONTENT_TYPE], kind);
        }
    }
}
