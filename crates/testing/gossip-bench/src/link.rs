//! One direction of a relay, with a latency and a byte rate that its connections share.

use std::io;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::sync::{Mutex, mpsc, watch};
use tokio::time::{Instant, sleep_until};

/// Connections take turns after this many bytes.
const CHUNK: usize = 16 << 10;
/// A real link delivers packets. So a chunk that would take longer than this is delivered in parts.
const LONGEST_CHUNK: Duration = Duration::from_millis(250);
const PACKET: usize = 1_448;

/// The default is unlimited.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Speed {
    pub(crate) latency: Duration,
    pub(crate) time_per_byte: Duration,
}

#[derive(Debug)]
pub(crate) struct Link {
    speed: watch::Receiver<Speed>,
    free_at: Mutex<Instant>,
}

impl Link {
    pub(crate) fn new(speed: watch::Receiver<Speed>) -> Self {
        Link { speed, free_at: Mutex::new(Instant::now()) }
    }

    /// Copies bytes until the sender closes its side.
    pub(crate) async fn carry(&self, mut from: ReadHalf<'_>, mut to: WriteHalf<'_>) -> io::Result<()> {
        let (sent, mut in_transit) = mpsc::channel::<(Instant, Vec<u8>)>(4096);
        let send = async move {
            let mut buffer = vec![0; CHUNK];
            while let length @ 1.. = from.read(&mut buffer).await? {
                let is_long = self.speed.borrow().time_per_byte * length as u32 > LONGEST_CHUNK;
                for part in buffer[..length].chunks(if is_long { PACKET } else { CHUNK }) {
                    let arrival = self.transmit(part.len()).await;
                    sent.send((arrival, part.to_vec())).await.map_err(io::Error::other)?;
                }
            }
            Ok(())
        };
        let deliver = async {
            while let Some((arrival, chunk)) = in_transit.recv().await {
                wait_until(arrival).await;
                to.write_all(&chunk).await?;
            }
            to.shutdown().await
        };
        tokio::try_join!(send, deliver).map(drop)
    }

    /// Waits for the link, and returns when this many bytes will arrive.
    async fn transmit(&self, bytes: usize) -> Instant {
        let speed = *self.speed.borrow();
        let mut free_at = self.free_at.lock().await;
        let start = Instant::now().max(*free_at);
        *free_at = start + speed.time_per_byte * bytes as u32;
        wait_until(start).await;
        *free_at + speed.latency
    }
}

/// A timer takes up to a millisecond even if its time has passed.
async fn wait_until(time: Instant) {
    if time > Instant::now() {
        sleep_until(time).await;
    }
}
