//! `gossipctl backup`.

use std::io::Write;
use std::path::Path;

use gossip_client::{Client, Consistency};
use gossip_common::atomic_file::AtomicFile;
use gossip_common::backup::{Check, prepare_stdout};
use gossip_common::data_folder::{check_not_node_file, is_same_file};
use serde_json::json;

use super::failure::Failure;
use super::global::Global;
use super::show;

/// Writes a backup to `file`, or to `out` if `file` is `-`.
pub(super) async fn backup(client: &Client, global: &Global, file: &Path, out: &mut dyn Write) -> Result<(), Failure> {
    let unwritable = |e: std::io::Error| Failure::Internal(format!("cannot write {}: {e}", file.display()));
    check_target(global, file).map_err(Failure::Usage)?;
    // Create the file first, so that an invalid path fails before the cluster does any work.
    let mut target = if file == Path::new("-") { None } else { Some(AtomicFile::create(file).map_err(unwritable)?) };
    let consistency = if global.stale { Consistency::Stale } else { Consistency::Linearizable };
    let mut stream = client.backup(consistency).await?;
    let mut check = Check::default();
    let mut size = 0;
    while let Some(piece) = stream.next().await? {
        check.feed(&piece);
        size += piece.len();
        match &mut target {
            Some(target) => target.write_all(&piece).map_err(unwritable)?,
            None => out.write_all(&piece)?,
        }
    }
    let head = check.end().map_err(|problem| Failure::Internal(format!("the backup is incomplete: {problem}")))?;
    let Some(target) = target else { return Ok(out.flush()?) };
    target.keep().map_err(unwritable)?;
    let text = format!("{}: {head}", file.display());
    let json = json!({
        "file": file.display().to_string(), "bytes": size, "cluster_id": head.cluster, "identity": head.identity,
        "index": head.index, "level": head.level, "lease_clock_ms": head.lease_clock_ms, "runs": head.runs, "shards": head.shards,
    });
    Ok(global.print(out, &show::done(text, json))?)
}

/// A backup must replace neither a node's data nor this command's credentials, and must not go to a terminal.
fn check_target(global: &Global, file: &Path) -> Result<(), String> {
    if file == Path::new("-") {
        return prepare_stdout();
    }
    let Global { tls_ca, tls_cert, tls_key, token_file, .. } = global;
    if [tls_ca, tls_cert, tls_key, token_file].into_iter().flatten().any(|own| is_same_file(own, file)) {
        return Err(format!("{} holds this command's credentials: write the backup elsewhere", file.display()));
    }
    check_not_node_file(file)
}
