//! Reads every page of a listing.

use gossip_client::{Error, Page, Read};

/// The largest page that the service returns.
pub const SIZE: u32 = 1_000;

/// Each page is a separate read, so a concurrent change may show in one page and not in another.
pub async fn all<T>(page: impl AsyncFn(Option<String>) -> Result<Read<Page<T>>, Error>) -> Result<Read<Vec<T>>, Error> {
    let mut all = Vec::new();
    let mut after: Option<String> = None;
    loop {
        let Read { value, applied, lease_clock_ms, stale } = page(after).await?;
        all.extend(value.items);
        after = value.next;
        if after.is_none() {
            return Ok(Read { value: all, applied, lease_clock_ms, stale });
        }
    }
}
