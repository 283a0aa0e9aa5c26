//! Logs and metrics.

use std::io::IsTerminal;
use std::time::Duration;

use gossip_common::logs;
use gossip_core::coordination::Invalid;
use metrics::{describe_counter, describe_gauge, describe_histogram};
use metrics_exporter_prometheus::{BuildError, Matcher, PrometheusBuilder, PrometheusHandle};
use tracing_subscriber::EnvFilter;

use crate::config::{LogFormat, Settings};

/// Rejects a bare word that is neither a level nor a module. A typo such as `inof` would be read as a module name, and
/// nothing would be logged.
fn check_filter(filter: &str) -> Result<(), Invalid> {
    const LEVELS: [&str; 6] = ["off", "error", "warn", "info", "debug", "trace"];
    let is_level = |word: &str| {
        LEVELS.iter().any(|level| level.eq_ignore_ascii_case(word)) || word.parse::<u8>().is_ok_and(|level| level <= 5)
    };
    // Module names have a path or an underscore, except for these libraries.
    let is_module = |word: &str| {
        word.contains([':', '_', '[']) || ["raft", "sled", "tonic", "h2", "hyper", "tower"].contains(&word)
    };
    let words = filter.split(',').map(str::trim).filter(|word| !word.is_empty() && !word.contains('='));
    match words.into_iter().find(|word| !is_level(word) && !is_module(word)) {
        None if filter.trim().is_empty() => {
            Err(Invalid::new("--log", "is empty: use off, error, warn, info, debug or trace"))
        }
        None => Ok(()),
        Some(word) => Err(Invalid::new("--log", format!("{word:?} must be off, error, warn, info, debug or trace"))),
    }
}

/// Starts logging to stderr through [`logs`].
///
/// # Errors
/// `filter` is invalid.
pub fn start_logs(filter: &str, format: LogFormat) -> Result<(), Invalid> {
    check_filter(filter)?;
    let filter = EnvFilter::try_new(filter).map_err(|e| Invalid::new("--log", e.to_string()))?;
    let builder =
        tracing_subscriber::fmt().with_env_filter(filter).with_writer(|| logs::Line).log_internal_errors(false);
    match format {
        LogFormat::Text => builder.with_target(false).with_ansi(std::io::stderr().is_terminal()).init(),
        LogFormat::Json => builder.json().flatten_event(true).init(),
    }
    Ok(())
}

/// Starts recording metrics if any listener serves them. Must be called inside the runtime.
///
/// # Errors
/// The process already has a recorder.
pub fn start_metrics(settings: &Settings) -> Result<Option<PrometheusHandle>, BuildError> {
    if settings.metrics_listen.is_none() && settings.http.is_none() {
        return Ok(None);
    }
    let handle = record()?;
    describe();
    // A node that waits for its data reports nothing else.
    metrics::gauge!("gossip_ready").set(0.0);
    metrics::counter!("gossip_log_lines_lost_total").absolute(logs::lost());
    Ok(Some(handle))
}

/// Installs the recorder.
fn record() -> Result<PrometheusHandle, BuildError> {
    let handle = builder()?.install_recorder()?;
    let upkeep = handle.clone();
    tokio::spawn(async move {
        loop {
            tokio::time::sleep(UPKEEP_INTERVAL).await;
            upkeep.run_upkeep();
        }
    });
    Ok(handle)
}

fn builder() -> Result<PrometheusBuilder, BuildError> {
    PrometheusBuilder::new()
        .set_buckets_for_metric(Matcher::Suffix("_seconds".into()), &SECONDS)?
        .set_buckets_for_metric(Matcher::Full("gossip_store_group_writes".into()), &COUNTS)?
        .set_buckets_for_metric(Matcher::Full("gossip_core_batch_inputs".into()), &COUNTS)
}

/// How often histogram samples are moved into their buckets. Without this they would pile up between scrapes.
const UPKEEP_INTERVAL: Duration = Duration::from_secs(5);

/// Histogram buckets for durations.
const SECONDS: [f64; 15] =
    [0.000_1, 0.000_25, 0.000_5, 0.001, 0.002_5, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 5.0, 60.0];
/// Histogram buckets for batch sizes.
const COUNTS: [f64; 10] = [1.0, 2.0, 4.0, 8.0, 16.0, 32.0, 64.0, 128.0, 256.0, 512.0];

/// Sets the help text of each metric.
fn describe() {
    describe_counters();
    describe_histograms();
    describe_gauges();
}

fn describe_counters() {
    for (name, help) in [
        ("gossip_operations_total", "Completed requests, by operation and outcome (OK or the error reason)."),
        ("gossip_peer_dropped_messages_total", "Raft messages dropped for a slow or unreachable peer."),
        ("gossip_peer_dropped_packets_total", "Outgoing gossip packets that were dropped."),
        ("gossip_peer_late_packets_total", "Incoming gossip packets that were dropped."),
        ("gossip_leader_changes_total", "Elections that this node has won, by their cause."),
        ("gossip_state_digests_total", "Digests that this node has computed for automatic comparisons."),
        ("gossip_forwarded_requests_total", "Requests forwarded to the leader."),
        ("gossip_pipelined_calls_total", "Requests received over a Pipeline stream."),
        ("gossip_peer_refused_messages_total", "Invalid messages from peers."),
        ("gossip_log_lines_lost_total", "Log lines dropped because stderr was blocked or failed."),
        ("gossip_refused_callers_total", "Requests denied as UNAUTHENTICATED or FORBIDDEN."),
    ] {
        describe_counter!(name, help);
    }
}

fn describe_histograms() {
    for (name, help) in [
        ("gossip_operation_seconds", "Request latency, including queueing."),
        ("gossip_store_write_seconds", "Latency of a disk write, including the sync."),
        ("gossip_store_group_writes", "Writes per disk sync."),
        ("gossip_core_batch_inputs", "Requests and messages per consensus batch."),
    ] {
        describe_histogram!(name, help);
    }
}

fn describe_gauges() {
    for (name, help) in [
        ("gossip_ready", "1 while the node can serve."),
        ("gossip_raft_is_leader", "1 while the node is the leader."),
        ("gossip_voters", "The members that vote."),
        ("gossip_healthy_voters", "On the leader, the voters that respond and keep up. 0 on other nodes."),
        ("gossip_raft_term", "The current Raft term."),
        ("gossip_raft_commit_index", "The index of the last committed log entry."),
        ("gossip_raft_applied_index", "The index of the last applied log entry."),
        ("gossip_raft_snapshot_index", "The log index of the newest snapshot."),
        ("gossip_raft_log_entries", "Log entries in memory."),
        ("gossip_raft_log_bytes", "The size of the log entries in memory."),
        ("gossip_requests_in_flight", "Requests in flight on this node."),
        (
            "gossip_requests_bytes",
            "Memory reserved for requests, by kind: arriving (still being received), mutations or reads.",
        ),
        ("gossip_waiters", "Requests queued for a lease."),
        ("gossip_runs", "Existing runs, including ended ones."),
        ("gossip_shards", "Shards, by status."),
        ("gossip_state_differs", "1 while the node's state differs from the majority's."),
        ("gossip_state_disputed", "1 while the node's state differs from another node's, and no majority agrees."),
        ("gossip_state_bytes", "The size of all runs, as quotas count it."),
        ("gossip_state_quota_bytes", "The cluster's byte quota."),
        ("gossip_tenant_quota_ratio", "The largest part of its byte quota that any tenant uses."),
        ("gossip_quota_ratio", "The used part of each quota. For a tenant's quota, the largest of any tenant."),
        ("gossip_unowned_items", "Items of pools without a live lease."),
        ("gossip_paused_items", "Unowned items of paused pools."),
        ("gossip_failing_items", "Items of pools whose owner reports that the work fails, or is no longer a member."),
        ("gossip_leases", "Unexpired leases, as of the last applied log entry."),
        ("gossip_oldest_cursor_seconds", "The longest time since a leased shard's cursor moved."),
        ("gossip_level", "The cluster's level: the version of its stored formats and rules."),
        ("gossip_connections", "Open connections, with and without TLS."),
        ("gossip_certificate_expires_seconds", "Time until the node's certificate or its CA expires."),
        (
            "gossip_caller_certificate_expires_seconds",
            "Time until the first certificate of a connected or recent caller expires. At most a year.",
        ),
        ("gossip_reload_failed", "1 while this source has an error, or cannot be fetched."),
        ("gossip_op_log_entries", "Responses stored so that retried requests are idempotent."),
        ("gossip_disk_free_bytes", "The free space on the data folder's file system."),
        ("gossip_disk_needed_bytes", "With less free space than this, the node is low on disk space."),
        ("gossip_store_bytes", "The size of the data folder."),
    ] {
        describe_gauge!(name, help);
    }
}
