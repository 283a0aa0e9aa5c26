//! Measures the size of the data folder.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The interval between measurements.
const INTERVAL: Duration = Duration::from_secs(5);

/// Measures periodically on a separate thread, so that a hanging disk does not block status requests.
pub fn watch_size(folder: PathBuf) -> Arc<dyn Fn() -> u64 + Send + Sync> {
    let size = Arc::new(AtomicU64::new(bytes(&folder)));
    let latest = Arc::clone(&size);
    // If the thread cannot be started, the size is never updated.
    let _ = std::thread::Builder::new().name("size".into()).spawn(move || {
        loop {
            std::thread::sleep(INTERVAL);
            size.store(bytes(&folder), Ordering::Relaxed);
        }
    });
    Arc::new(move || latest.load(Ordering::Relaxed))
}

/// The total size of the readable files in `folder`.
fn bytes(folder: &Path) -> u64 {
    let Ok(entries) = std::fs::read_dir(folder) else { return 0 };
    let sizes = entries.flatten().map(|entry| match entry.metadata() {
        Ok(metadata) if metadata.is_dir() => bytes(&entry.path()),
        Ok(metadata) => metadata.len(),
        Err(_) => 0,
    });
    sizes.sum()
}
