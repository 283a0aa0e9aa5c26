//! The page `/`: problems, runs and members.

use std::time::Duration;

use gossip_core::coordination::{RunStatus, TenantId};
use gossip_core::gossip::membership::Status as Health;
use maud::{Html, html};

use super::layout::Layout;
use super::{format, progress};
use crate::status::cluster::{ClusterView, MemberRow};
use crate::status::phase::Phase;
use crate::status::report::RunReport;

const RUNS_PER_PAGE: usize = 50;
const MAX_PROBLEMS: usize = 12;

/// A certificate that expires sooner than this is listed as a problem.
const EXPIRY_WARNING: Duration = Duration::from_secs(30 * 24 * 60 * 60);

/// Which runs the request selects.
#[derive(Debug)]
pub(in crate::status) struct RunFilter<'a> {
    pub(in crate::status) tenant: Option<&'a TenantId>,
    /// The page number, counted from 1.
    pub(in crate::status) page: usize,
}

/// Renders the overview. `runs` must hold only runs that the caller may see, in display order.
pub(in crate::status) fn overview(
    layout: &Layout<'_>,
    cluster: &ClusterView,
    runs: &[&RunReport],
    filter: &RunFilter<'_>,
) -> String {
    let content = html! {
        @if let Some(tenant) = filter.tenant {
            nav { a href=(layout.overview_link()) { "All runs" } " / " (tenant) }
        }
        (problems(layout, cluster, runs))
        (run_list(layout, runs, filter.page))
        (members(cluster))
    };
    layout.page(&cluster.name, cluster, content)
}

fn problems(layout: &Layout<'_>, cluster: &ClusterView, runs: &[&RunReport]) -> Html {
    let absent: Vec<_> = cluster.members.iter().filter(|row| row.health != Some(Health::Alive)).collect();
    let expiry = cluster.certificate.filter(|left| *left < EXPIRY_WARNING);
    let mut of_runs: Vec<_> = runs.iter().flat_map(|run| run.problems().map(move |problem| (*run, problem))).collect();
    of_runs.sort_by_key(|(_, problem)| problem.rank());

    let has_warnings = cluster.members.iter().any(|row| !row.warnings.is_empty());
    if absent.is_empty() && !has_warnings && expiry.is_none() && of_runs.is_empty() {
        return html! { @if cluster.status.ready { p.healthy { "All members are up, and no work is stuck or failed." } } };
    }

    html! {
        section #problems {
            h2 { "Needs attention" }
            ul.card.problems {
                @for row in absent {
                    li { (health(row)) span { "Member " strong { (row.member.name) } " at " (row.member.address) } }
                }
                @for row in &cluster.members {
                    @for warning in &row.warnings {
                        li {
                            span.badge.parked { (warning.label) }
                            span { "Member " strong { (row.member.name) } " " (warning.text) }
                        }
                    }
                }
                @if let Some(left) = expiry {
                    li {
                        span.badge.stuck { "certificate" }
                        span {
                            "This node's certificate "
                            @if left.is_zero() { "has expired" } @else { "expires in " (format::duration(left)) }
                        }
                    }
                }
                @for (run, problem) in of_runs.iter().take(MAX_PROBLEMS) {
                    (progress::problem(run, *problem, html! {
                        a href=(layout.run_link(&run.tenant, &run.name)) { (run.tenant) "/" strong { (run.name) } } ": "
                    }))
                }
                @if of_runs.len() > MAX_PROBLEMS {
                    li.muted { "and " (format::number((of_runs.len() - MAX_PROBLEMS) as u64)) " more" }
                }
            }
        }
    }
}

fn run_list(layout: &Layout<'_>, runs: &[&RunReport], page: usize) -> Html {
    let pages = runs.len().div_ceil(RUNS_PER_PAGE).max(1);
    let page = page.min(pages);
    let active = runs.iter().filter(|run| run.status == RunStatus::Active).count();
    html! {
        section #runs {
            h2 { "Runs " small { (format::number(active as u64)) " active of " (format::number(runs.len() as u64)) } }
            @if runs.is_empty() {
                p.card.padded.muted { "No runs. Create one with " code { "gossipctl run create" } "." }
            } @else {
                ul.card.runs {
                    @for run in runs.iter().skip((page - 1) * RUNS_PER_PAGE).take(RUNS_PER_PAGE) { (run_row(layout, run)) }
                }
            }
            @if pages > 1 {
                nav.pages {
                    @if page > 1 { a href=(layout.link_with("page", &(page - 1).to_string())) { "Previous" } }
                    span.muted { "Page " (page) " of " (pages) }
                    @if page < pages { a href=(layout.link_with("page", &(page + 1).to_string())) { "Next" } }
                }
            }
        }
    }
}

fn run_row(layout: &Layout<'_>, run: &RunReport) -> Html {
    let parked = run.progress[Phase::Parked];
    let not_run = run.progress[Phase::NotRun];
    let skipped = run.progress[Phase::Skipped];
    html! {
        li {
            div.name {
                a href=(layout.run_link(&run.tenant, &run.name)) { strong { (run.name) } } " " (progress::badge(run))
                a.tenant.muted href=(layout.tenant_link(&run.tenant)) title="Show only this tenant" { (run.tenant) }
            }
            div {
                (progress::bar(run))
                div.facts {
                    span { (progress::fraction(run)) }
                    @if parked > 0 { span.bad { (format::number(parked)) " " (progress::label(run, Phase::Parked)) } }
                    @if not_run > 0 { span.bad { (format::number(not_run)) " not run" } }
                    @if skipped > 0 { span { (format::number(skipped)) " skipped" } }
                    @if run.workers > 0 { span { (format::count(run.workers, "worker")) } }
                    @if let Some(rate) = run.rate { span { (format::rate(rate)) } }
                }
            }
            div.outlook {
                strong { (progress::percent(run)) }
                @if let Some(left) = run.time_left() { span.muted { (format::duration(left)) " left" } }
            }
        }
    }
}

fn health(row: &MemberRow) -> Html {
    let (colour, text) = match row.health {
        Some(Health::Alive) => ("done", "alive"),
        Some(Health::Suspect) => ("stuck", "suspect"),
        Some(Health::Dead) => ("parked", "unreachable"),
        Some(Health::Left) => ("parked", "stopped"),
        None => ("stuck", "not seen"),
    };
    html! { span.badge.(colour) { (text) } }
}

fn members(cluster: &ClusterView) -> Html {
    let optional = |value: Option<u64>| value.map_or_else(|| "–".into(), format::number);
    html! {
        section #members {
            h2 { "Members " small { "term " (cluster.status.term) ", level " (cluster.status.level.0) } }
            table.card {
                thead { tr {
                    th { "Node" } th { "Health" } th { "Role" }
                    th.number { "Lag (entries)" } th.number { "Applied index" } th { "Address" } th { "Build" }
                } }
                tbody {
                    @for row in &cluster.members {
                        tr {
                            th scope="row" {
                                (row.member.name)
                                @if row.member.id == cluster.status.id { " " small { "this node" } }
                            }
                            td data-label="Health" { (health(row)) }
                            td data-label="Role" { (row.role.as_deref().unwrap_or("–")) }
                            td.number data-label="Lag (entries)" { (optional(row.lag)) }
                            td.number data-label="Applied index" { (optional(row.applied)) }
                            td.double data-label="Address" { (row.member.address) }
                            td.build.muted data-label="Build" { (row.build.as_deref().unwrap_or("–")) }
                        }
                    }
                }
            }

            p.note {
                "This node stores " (format::bytes(cluster.store_bytes)) ". "
                @match cluster.certificate {
                    Some(left) if left.is_zero() => "Its certificate has expired.",
                    Some(left) => { "Its certificate expires in " (format::duration(left)) "." }
                    None => "TLS is off.",
                }
            }
        }
    }
}
