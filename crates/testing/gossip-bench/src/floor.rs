//! Measures the cost of one durable write on this machine, without any service.

use std::io::{Read, Result, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::FileExt;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::thread::spawn;
use std::time::{Duration, Instant};

const WRITES: usize = 2_000;

/// The disk's share of the cost: two threads each overwrite a few bytes of a file and sync it.
pub(crate) fn parallel_syncs() -> Result<Duration> {
    let other = spawn(|| median_time(syncer()?));
    Ok(median_time(syncer()?)?.max(other.join().expect("syncing does not panic")?))
}

/// A write to a majority of three nodes. A client sends one byte over TCP.
/// The leader forwards it to one follower, both sync, and the responses travel back.
pub(crate) fn replicated_write() -> Result<Duration> {
    let mut follower = serve(syncer()?)?;
    let mut sync = syncer()?;
    let mut leader = serve(move || {
        follower.write_all(&[0])?;
        sync()?;
        follower.read_exact(&mut [0])
    })?;
    median_time(|| leader.write_all(&[0]).and_then(|()| leader.read_exact(&mut [0])))
}

/// Syncs a file periodically while `task` runs, and returns the slowest sync.
/// While the disk stalls, no durable call can be faster than that.
pub(crate) async fn slowest_sync<T>(task: impl Future<Output = T>) -> Result<(T, Duration)> {
    let (running, ended) = channel::<()>();
    let mut sync = syncer()?;
    let probe = spawn(move || {
        let mut slowest = Duration::ZERO;
        while ended.recv_timeout(Duration::from_millis(20)) == Err(RecvTimeoutError::Timeout) {
            let started = Instant::now();
            sync()?;
            slowest = slowest.max(started.elapsed());
        }
        Ok(slowest)
    });
    let outcome = task.await;
    drop(running);
    probe.join().expect("syncing does not panic").map(|slowest| (outcome, slowest))
}

/// Connects to a thread that responds to each byte after calling `work`. The thread exits when the connection closes.
fn serve(mut work: impl FnMut() -> Result<()> + Send + 'static) -> Result<TcpStream> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let caller = TcpStream::connect(listener.local_addr()?)?;
    let (mut server, _) = listener.accept()?;
    caller.set_nodelay(true)?;
    server.set_nodelay(true)?;
    spawn(move || -> Result<()> {
        loop {
            server.read_exact(&mut [0])?;
            work()?;
            server.write_all(&[0])?;
        }
    });
    Ok(caller)
}

fn syncer() -> Result<impl FnMut() -> Result<()>> {
    let file = tempfile::tempfile()?;
    file.write_all_at(&[0; 4096], 0)?;
    Ok(move || file.write_all_at(&[1; 128], 0).and_then(|()| file.sync_data()))
}

fn median_time(mut write: impl FnMut() -> Result<()>) -> Result<Duration> {
    let mut took = Vec::new();
    for _ in 0..WRITES {
        let started = Instant::now();
        write()?;
        took.push(started.elapsed());
    }
    Ok(crate::statistics::median(&took))
}
