//! How connections come in, in TLS or not. One is handed on only when its first bytes are those of HTTP/2: hyper waits for them without
//! end, and whoever opens connections and says nothing would take a file descriptor each, for good.
//!
//! Some descriptors are kept for the other nodes: callers with many connections must not keep a node from coming back. Once the rest
//! is taken a connection may stay only if it is a node's.

use std::collections::VecDeque;
use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use gossip_tls::MaybeTlsStream;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::time::{sleep, timeout};
use tonic::transport::server::Connected;

use crate::auth::{Accepted, Auth, Caller, HANDSHAKE, PREFACE};

/// For the first bytes. A connection that goes silent later is found by its pings.
const PATIENCE: Duration = Duration::from_secs(10);

/// The same where only nodes may stay, which speak at once; and for their first call.
const SHORT_PATIENCE: Duration = Duration::from_secs(1);

/// Connections that have not shown yet whether they are a node's, where only nodes may stay. The next one takes the place of the
/// first, which has had at least [`CHANCE`] to speak.
const CROWD: usize = 16;
const CHANCE: Duration = Duration::from_millis(50);

/// Between two lines that say that there is no room for callers.
const SAY_AGAIN: Duration = Duration::from_secs(60);

/// Before the second look at a preface that has begun to come; it doubles. It is one packet but for odd networks, and for whoever
/// wants to keep this node looking.
const LOOK: Duration = Duration::from_millis(10);

/// The connections that are open.
#[derive(Debug, Default)]
struct Room(AtomicUsize);

/// A connection's part in it. Clones are of the same connection.
#[derive(Clone, Debug)]
pub(crate) struct Seat(Arc<Taken>);

#[derive(Debug)]
struct Taken {
    room: Arc<Room>,
    /// It was there when there was room for callers, or a node has called through it.
    stays: AtomicBool,
    /// Somebody else needs its place.
    leave: Notify,
}

impl Drop for Taken {
    fn drop(&mut self) {
        self.room.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Seat {
    fn take(room: &Arc<Room>, callers: usize) -> Self {
        let open = room.0.fetch_add(1, Ordering::Relaxed);
        Seat(Arc::new(Taken { room: Arc::clone(room), stays: AtomicBool::new(open < callers), leave: Notify::new() }))
    }

    fn stays(&self) -> bool {
        self.0.stays.load(Ordering::Relaxed)
    }

    /// Returns when a connection that may not stay has to go.
    async fn leaves(self) {
        // In time, or when it is asked to: both are the same.
        let _ = timeout(SHORT_PATIENCE, self.0.leave.notified()).await;
    }

    /// Whether a call of this path is let in.
    pub(crate) fn admits(&self, path: &str) -> bool {
        if path.starts_with("/gossip.v1.PeerService/") {
            self.0.stays.store(true, Ordering::Relaxed);
        }
        self.stays()
    }
}

/// Whose call it is: comes with each request of a connection.
#[derive(Clone, Debug)]
pub(crate) struct Guest {
    pub(crate) seat: Seat,
    pub(crate) caller: Caller,
    pub(crate) bytes_read: BytesRead,
}

/// The number of bytes that a connection has received. Clones share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct BytesRead(Arc<AtomicU64>);

impl BytesRead {
    pub(crate) fn total(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// Counts a connection as long as it is open.
struct Counted(&'static str);

impl Counted {
    fn new(stream: &MaybeTlsStream) -> Self {
        let tls = if matches!(stream, MaybeTlsStream::Tls(_)) { "yes" } else { "no" };
        metrics::gauge!("gossip_connections", "tls" => tls).increment(1.0);
        Counted(tls)
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        metrics::gauge!("gossip_connections", "tls" => self.0).decrement(1.0);
    }
}

/// A connection that ends by itself if it may not stay.
pub(crate) struct Connection {
    stream: MaybeTlsStream,
    /// What was read of it already and is still to be handed on.
    first: &'static [u8],
    guest: Guest,
    leaves: Option<Pin<Box<dyn Future<Output = ()> + Send>>>,
    /// Resolves when the client's certificate is no longer valid.
    invalidated: Option<oneshot::Receiver<()>>,
    has_left: bool,
    _counted: Counted,
}

impl Connected for Connection {
    type ConnectInfo = Guest;

    fn connect_info(&self) -> Guest {
        self.guest.clone()
    }
}

impl AsyncRead for Connection {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if self.guest.seat.stays() {
            self.leaves = None;
        } else if self.leaves.as_mut().is_some_and(|leaves| leaves.as_mut().poll(cx).is_ready()) {
            (self.leaves, self.has_left) = (None, true);
        }
        if self.invalidated.as_mut().is_some_and(|invalidated| Pin::new(invalidated).poll(cx).is_ready()) {
            self.invalidated = None;
            self.has_left = true;
        }
        if self.has_left {
            // As if the other side had closed it.
            return Poll::Ready(Ok(()));
        }
        if !self.first.is_empty() {
            let (now, later) = self.first.split_at(self.first.len().min(buf.remaining()));
            buf.put_slice(now);
            self.first = later;
            return Poll::Ready(Ok(()));
        }
        let before = buf.filled().len();
        let result = Pin::new(&mut self.stream).poll_read(cx, buf);
        self.guest.bytes_read.0.fetch_add((buf.filled().len() - before) as u64, Ordering::Relaxed);
        result
    }
}

impl AsyncWrite for Connection {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

/// Of this many file descriptors those that callers may take. The store and the links to the other nodes need some too.
fn for_callers(files: usize) -> usize {
    files.saturating_sub((files / 4).clamp(64, 512))
}

/// Connections that have said what they are, of which `files` may be open. Ends when nobody takes them any more.
pub(crate) fn connections(listener: TcpListener, files: usize, auth: Auth) -> mpsc::Receiver<io::Result<Connection>> {
    let (connections, incoming) = mpsc::channel(64);
    let (room, callers) = (Arc::new(Room::default()), for_callers(files));
    let (mut said, mut crowd) = (None::<Instant>, VecDeque::new());
    for tls in ["no", "yes"] {
        // So that it can be seen to be none.
        metrics::gauge!("gossip_connections", "tls" => tls).set(0.0);
    }
    tokio::spawn(async move {
        while !connections.is_closed() {
            match listener.accept().await {
                Ok((connection, from)) => {
                    let seat = Seat::take(&room, callers);
                    if !seat.stays() {
                        make_way(&mut crowd, &seat).await;
                        if said.is_none_or(|at| at.elapsed() >= SAY_AGAIN) {
                            said = Some(Instant::now());
                            tracing::warn!(open = callers, "too many connections: only other nodes are let in");
                        }
                    }
                    tokio::spawn(welcome((connection, from), seat, auth.clone(), connections.clone()));
                }
                // Out of file descriptors, most likely: others close theirs in time.
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a connection");
                    sleep(Duration::from_millis(100)).await;
                }
            }
        }
    });
    incoming
}

/// Lets `seat` into the crowd, in which there is room for a few. Those that come meanwhile wait in the system's queue.
async fn make_way(crowd: &mut VecDeque<(Instant, Weak<Taken>)>, seat: &Seat) {
    crowd.retain(|(_, other)| other.upgrade().is_some_and(|other| !other.stays.load(Ordering::Relaxed)));
    if crowd.len() >= CROWD
        && let Some((since, first)) = crowd.pop_front()
    {
        sleep(CHANCE.saturating_sub(since.elapsed())).await;
        if let Some(first) = first.upgrade() {
            first.leave.notify_one();
        }
    }
    crowd.push_back((Instant::now(), Arc::downgrade(&seat.0)));
}

async fn welcome(
    (connection, from): (TcpStream, SocketAddr),
    seat: Seat,
    auth: Auth,
    connections: mpsc::Sender<io::Result<Connection>>,
) {
    // Latency counts for more than packets.
    let _ = connection.set_nodelay(true);
    let comes_in = come_in(connection, from, &auth);
    let came = if seat.stays() {
        timeout(PATIENCE, comes_in).await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
    } else {
        tokio::select! {
            came = comes_in => came,
            () = seat.clone().leaves() => Err(io::ErrorKind::TimedOut.into()),
        }
    };
    match came {
        Ok(Accepted { stream, buffered, caller, invalidated }) => {
            let leaves = (!seat.stays()).then(|| Box::pin(seat.clone().leaves()) as Pin<Box<_>>);
            let counted = Counted::new(&stream);
            let guest = Guest { seat, caller, bytes_read: BytesRead::default() };
            let connection =
                Connection { stream, first: buffered, guest, leaves, invalidated, has_left: false, _counted: counted };
            let _ = connections.send(Ok(connection)).await;
        }
        Err(problem) => tracing::debug!(%from, %problem, "a connection was closed before it spoke HTTP/2"),
    }
}

/// The connection once it speaks HTTP/2, what was read of it, and who it is.
async fn come_in(connection: TcpStream, from: SocketAddr, auth: &Auth) -> io::Result<Accepted> {
    if auth.has_tls() {
        let mut seen = [0];
        if connection.peek(&mut seen).await? == 1 && seen == [HANDSHAKE] {
            return auth.accept_tls(from, connection).await;
        }
    }
    if !speaks_http2(&connection).await {
        return Err(io::Error::other("these are other words"));
    }
    Ok(auth.accept_plaintext(from, connection))
}

/// Whether the preface came; what was read of it stays to be read.
async fn speaks_http2(connection: &TcpStream) -> bool {
    let mut seen = [0; PREFACE.len()];
    let mut look = LOOK;
    loop {
        match connection.peek(&mut seen).await {
            Ok(count) if count > 0 && PREFACE.starts_with(&seen[..count]) => {
                if count == PREFACE.len() {
                    return true;
                }
                // These bytes stay there, so that the next look would not wait for others.
                sleep(look).await;
                look *= 2;
            }
            Ok(_) | Err(_) => return false,
        }
    }
}
