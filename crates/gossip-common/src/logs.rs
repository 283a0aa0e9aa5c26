//! Non-blocking logging to stderr, through a bounded queue and a writer thread.
//!
//! stderr may be a file on a full disk, or a closed or blocked pipe. A message that cannot be queued or written is
//! dropped and counted.
//!
//! `tracing-appender` cannot do this job. It counts no failed writes, limits lines instead of bytes, and prints to
//! stdout if its queue is full at exit, which blocks the process when both streams share a pipe.

use std::io::{self, Write};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use crate::memory::{MemoryBudget, Reserved};
use crate::write::write_all;

/// The queue's size in bytes.
const QUEUE_BYTES: u64 = 8 << 20;

/// How long an exiting process waits for queued log messages to be written.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// How often the number of dropped messages is logged.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

static STDERR: LazyLock<Log> = LazyLock::new(|| Log::to(io::stderr()));

/// The writer for `tracing` events.
#[derive(Clone, Copy, Debug)]
pub struct Line;

impl Write for Line {
    fn write(&mut self, text: &[u8]) -> io::Result<usize> {
        STDERR.push(text);
        Ok(text.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Queues a plain-text log message.
pub fn say(text: &str) {
    STDERR.push(format!("{text}\n").as_bytes());
}

/// Flushes the queue, with a timeout. Call it before exiting.
pub fn finish() {
    STDERR.flush(FLUSH_TIMEOUT);
}

/// The number of log messages dropped so far.
pub fn lost() -> u64 {
    STDERR.lost.load(Ordering::Relaxed)
}

#[derive(Debug)]
struct Log {
    queue: Sender<Item>,
    budget: MemoryBudget,
    lost: Arc<AtomicU64>,
}

#[derive(Debug)]
enum Item {
    Text(Vec<u8>, #[expect(dead_code, reason = "released when dropped")] Reserved),
    /// A flush marker, acknowledged once all earlier messages are written or dropped.
    Flush(Sender<()>),
}

impl Log {
    fn to(stderr: impl Write + Send + 'static) -> Self {
        let (queue, items) = channel();
        let lost = Arc::new(AtomicU64::new(0));
        let counted = Arc::clone(&lost);
        // If the thread cannot start, the receiver is dropped and every message counts as dropped.
        let _ = std::thread::Builder::new().name("log".into()).spawn(move || run(stderr, &items, &counted));
        Log { queue, budget: MemoryBudget::new(QUEUE_BYTES), lost }
    }

    fn push(&self, text: &[u8]) {
        let reserved = self.budget.try_take(text.len() + size_of::<Item>());
        if reserved.is_none_or(|reserved| self.queue.send(Item::Text(text.into(), reserved)).is_err()) {
            count_lost(&self.lost);
        }
    }

    fn flush(&self, timeout: Duration) {
        let (written, all_written) = channel();
        if self.queue.send(Item::Flush(written)).is_ok() {
            let _ = all_written.recv_timeout(timeout);
        }
    }
}

fn count_lost(lost: &AtomicU64) {
    let lines = lost.fetch_add(1, Ordering::Relaxed) + 1;
    metrics::counter!("gossip_log_lines_lost_total").absolute(lines);
}

fn run(mut stderr: impl Write, items: &Receiver<Item>, lost: &AtomicU64) {
    let mut torn = false;
    let mut reported = 0;
    let mut last_report = None::<Instant>;
    for item in items {
        let text = match item {
            Item::Text(text, _) => text,
            Item::Flush(written) => {
                // The flush may have timed out.
                let _ = written.send(());
                continue;
            }
        };
        let begun = if torn { write_all(&mut stderr, &mut &b"\n"[..]) } else { Ok(()) };
        let mut unwritten = &text[..];
        if begun.and_then(|()| write_all(&mut stderr, &mut unwritten)).is_err() {
            torn |= unwritten.len() < text.len();
            count_lost(lost);
            continue;
        }
        torn = false;
        let lines = lost.load(Ordering::Relaxed);
        if lines > reported && last_report.is_none_or(|at| at.elapsed() >= LOG_INTERVAL) {
            tracing::warn!(lines = lines - reported, "log lines were lost: stderr was blocked or failed");
            (reported, last_report) = (lines, Some(Instant::now()));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::ErrorKind;
    use std::sync::{Mutex, PoisonError};

    use super::*;

    /// The disk's contents and its free space.
    #[derive(Clone, Default)]
    struct Disk(Arc<Mutex<(Vec<u8>, usize)>>);

    impl Disk {
        fn set_free_space(&self, bytes: usize) {
            self.0.lock().unwrap_or_else(PoisonError::into_inner).1 = bytes;
        }

        fn text(&self) -> String {
            String::from_utf8(self.0.lock().unwrap_or_else(PoisonError::into_inner).0.clone()).unwrap()
        }
    }

    impl Write for Disk {
        fn write(&mut self, text: &[u8]) -> io::Result<usize> {
            let mut disk = self.0.lock().unwrap_or_else(PoisonError::into_inner);
            let fits = text.len().min(disk.1);
            if fits == 0 {
                return Err(ErrorKind::StorageFull.into());
            }
            disk.0.extend_from_slice(&text[..fits]);
            disk.1 -= fits;
            Ok(fits)
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn lines_lost_to_a_full_disk_are_counted_and_later_lines_are_intact() {
        let disk = Disk::default();
        let log = Log::to(disk.clone());
        disk.set_free_space(9);
        for line in ["one\n", "two, torn\n", "three\n"] {
            log.push(line.as_bytes());
        }
        log.flush(FLUSH_TIMEOUT);
        assert_eq!(log.lost.load(Ordering::Relaxed), 2);
        disk.set_free_space(1_000);
        log.push(b"four\n");
        log.flush(FLUSH_TIMEOUT);
        assert_eq!(disk.text(), "one\ntwo, \nfour\n");
    }

    /// A writer that blocks until its channel is closed.
    struct Hung(Receiver<()>);

    impl Write for Hung {
        fn write(&mut self, text: &[u8]) -> io::Result<usize> {
            let _ = self.0.recv();
            Ok(text.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn blocked_stderr_does_not_block_logging_or_exceed_the_budget() {
        let (unblock, hangs) = channel();
        let log = Log::to(Hung(hangs));
        let line = vec![b'x'; 1 << 20];
        for _ in 0..20 {
            log.push(&line);
        }
        log.flush(Duration::from_millis(1));
        assert!(log.budget.used() <= QUEUE_BYTES);
        let lost = log.lost.load(Ordering::Relaxed);
        assert!((12..20).contains(&lost), "{lost} of 20 were lost");
        drop(unblock);
        log.flush(Duration::from_secs(60));
        assert_eq!(log.lost.load(Ordering::Relaxed), lost, "the queued lines were written");
    }
}
