//! `run create --pool`, `run add` and `run remove`. Each is one request, so it changes all of its items or none.

use std::collections::BTreeSet;
use std::os::unix::ffi::OsStringExt;
use std::path::Path;

use encoding_rs::Encoding;
use gossip_client::{Client, OpId};
use gossip_common::format::{count, number};
use gossip_ctl::failure::Failure;
use gossip_ctl::outcome::mutate;
use gossip_ctl::show::{self, Report};
use serde_json::json;

use crate::args::PoolItems;
use crate::job::list;

/// The service's limit for one request.
const MAX_ITEMS: usize = 10_000;

pub(crate) async fn create(
    client: &Client,
    op: OpId,
    run: &str,
    metadata: String,
    lines: Option<&Path>,
    encoding: Option<&'static Encoding>,
) -> Result<Report, Failure> {
    let items = read(Vec::new(), lines, encoding)?;
    let total = items.len() as u64;
    let json = json!({ "run": run, "status": "active", "pool": true, "items": total });
    mutate(op, async {
        client.create_pool(op, run, metadata.into_bytes(), items).await?;
        Ok(show::done(format!("{run}: a pool of {}", count(total, "item")), json))
    })
    .await
}

pub(crate) async fn add(client: &Client, op: OpId, args: PoolItems) -> Result<Report, Failure> {
    let (run, items) = resolve(args)?;
    let report = changed(&run, &items, "added");
    mutate(op, async { client.add_items(op, &run, items).await.map(|()| report) }).await
}

pub(crate) async fn remove(client: &Client, op: OpId, args: PoolItems) -> Result<Report, Failure> {
    let (run, items) = resolve(args)?;
    let report = changed(&run, &items, "removed");
    mutate(op, async { client.remove_items(op, &run, items).await.map(|()| report) }).await
}

fn changed(run: &str, items: &[Vec<u8>], how: &str) -> Report {
    show::done(format!("{run}: {} {how}", count(items.len() as u64, "item")), json!({ "run": run, how: items.len() }))
}

fn resolve(PoolItems { run, items, lines, encoding }: PoolItems) -> Result<(String, Vec<Vec<u8>>), Failure> {
    Ok((run, read(items.into_iter().map(OsStringExt::into_vec).collect(), lines.as_deref(), encoding)?))
}

/// Appends the file's lines to `items`, and checks them all.
fn read(
    mut items: Vec<Vec<u8>>,
    lines: Option<&Path>,
    encoding: Option<&'static Encoding>,
) -> Result<Vec<Vec<u8>>, Failure> {
    if let Some(path) = lines {
        let list = list::read(path, encoding).map_err(Failure::Usage)?;
        items.extend(
            list.split(|byte| *byte == 0).filter(|item| !item.is_empty()).take(MAX_ITEMS + 1).map(<[u8]>::to_vec),
        );
    }
    if items.len() > MAX_ITEMS {
        return Err(Failure::Usage(format!(
            "one command takes at most {} items of a pool; split the list, and repeat `run add` or `run remove`",
            number(MAX_ITEMS as u64)
        )));
    }
    let mut seen = BTreeSet::new();
    match items.iter().find(|item| !seen.insert(*item)) {
        Some(item) => Err(Failure::Usage(format!("the item {:?} occurs twice", String::from_utf8_lossy(item)))),
        None => Ok(items),
    }
}
