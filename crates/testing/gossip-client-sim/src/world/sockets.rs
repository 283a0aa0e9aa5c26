//! turmoil's sockets, with a list of the open connections, so that they can be counted and have faults of their own.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::task::{Context, Poll, Waker, ready};

use futures::task::AtomicWaker;
use gossip_testkit::schedule::LinkFault;
use gossip_tls::tcp::{Pending, Socket, TcpStream};
use gossip_worker::Listener;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use turmoil::net;

use super::hosts::Host;
use super::incidents::Incident;
use super::network::LINK_FAULTS;
use super::random::index;
use super::stress::Stress;
use super::time::{Millis, now};

const SMALL_BUFFER: usize = 256;
const SEGMENT: usize = 536;

thread_local! {
    static OPEN: RefCell<Vec<Weak<Control>>> = RefCell::default();
    /// The tasks that try their socket again in the next step.
    static BLOCKED: RefCell<Vec<Waker>> = RefCell::default();
    pub(crate) static ACTIVITY: RefCell<BTreeMap<Host, Activity>> = RefCell::default();
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Activity {
    pub(crate) connections: usize,
    pub(crate) writes: usize,
}

/// The state of one end of a connection. That end is open for as long as this exists.
#[derive(Debug)]
pub(crate) struct Control {
    local: Host,
    peer: Host,
    /// The address of the end that connected. It identifies the connection.
    origin: SocketAddr,
    is_accepted: bool,
    state: Mutex<State>,
    reader: AtomicWaker,
}

#[derive(Clone, Copy, Debug)]
enum State {
    Open,
    /// It receives nothing until this time.
    Stalled(Millis),
    /// It receives nothing, not even a close, and its writes are lost.
    Dead {
        since: Millis,
        was_used: bool,
    },
    Reset,
}

impl State {
    /// The state of the other end, if that has not written yet.
    fn unused(self) -> State {
        match self {
            State::Dead { since, .. } => State::Dead { since, was_used: false },
            other => other,
        }
    }
}

impl Control {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("a run ends with its first panic")
    }

    fn is_between(&self, a: Host, b: Host) -> bool {
        [(a, b), (b, a)].contains(&(self.local, self.peer))
    }

    fn works(&self) -> bool {
        matches!(*self.state(), State::Open | State::Stalled(_))
    }

    fn reset(&self) {
        *self.state() = State::Reset;
        self.reader.wake();
    }
}

/// One end of a connection.
#[derive(Debug)]
struct Connection {
    stream: Mutex<net::TcpStream>,
    control: Arc<Control>,
    /// The bytes that were written since the link was cut.
    unsent: usize,
}

fn open_ends(is_wanted: impl Fn(&Control) -> bool) -> Vec<Arc<Control>> {
    OPEN.with_borrow_mut(|open| {
        open.retain(|control| control.strong_count() > 0);
        open.iter().filter_map(Weak::upgrade).filter(|control| is_wanted(control)).collect()
    })
}

pub(crate) fn ends_at(host: Host) -> Vec<Arc<Control>> {
    open_ends(|end| end.local == host)
}

pub(crate) fn step() {
    BLOCKED.take().into_iter().for_each(Waker::wake);
}

/// Resets the connections between two hosts. Their data that is under way is lost.
pub(crate) fn reset(a: Host, b: Host) {
    open_ends(|end| end.is_between(a, b)).iter().for_each(|end| end.reset());
}

/// The open connections between two hosts deliver nothing more. New ones work.
pub(crate) fn silence(a: Host, b: Host) {
    for end in open_ends(|end| end.is_between(a, b) && end.works()) {
        *end.state() = State::Dead { since: now(), was_used: false };
        Incident::DeadConnection(a, b).record();
        Stress::DeadConnections.count(1);
    }
}

/// The dead connection that a node has accepted and kept for longest: since when, and that node.
pub(crate) fn oldest_dead() -> Option<(Millis, Host)> {
    let dead_since = |end: Arc<Control>| match *end.state() {
        State::Dead { since, .. } => Some((since, end.local)),
        _ => None,
    };
    open_ends(|end| end.is_accepted).into_iter().filter_map(dead_since).min()
}

pub(crate) fn reset_dead() {
    open_ends(|end| !end.works()).iter().for_each(|end| end.reset());
}

/// Delays one direction of a random connection, as a lost packet does.
pub(crate) fn stall_one(length: Millis) {
    let ends = open_ends(Control::works);
    if !ends.is_empty() {
        let end = &ends[index(ends.len())];
        *end.state() = State::Stalled(now() + length);
        Incident::Stall(end.local, end.peer, length).record();
        Stress::StalledConnections.count(1);
    }
}

pub(crate) async fn connect(host: String, port: u16) -> io::Result<TcpStream> {
    register(net::TcpStream::connect((host.as_str(), port)).await?, false)
}

pub(super) async fn listen(address: SocketAddr) -> io::Result<Box<dyn Listener>> {
    Ok(Box::new(Port(net::TcpListener::bind(address).await?)))
}

fn register(stream: net::TcpStream, is_accepted: bool) -> io::Result<TcpStream> {
    let origin = if is_accepted { stream.peer_addr()? } else { stream.local_addr()? };
    // A caller may poll its `connect` long after the node has accepted. The connection may have died meanwhile.
    let dead_end = open_ends(|end| end.origin == origin && !end.works()).pop();
    let state = dead_end.map_or(State::Open, |end| end.state().unused());

    let control = Arc::new(Control {
        local: Host::at(stream.local_addr()?.ip()),
        peer: Host::at(stream.peer_addr()?.ip()),
        origin,
        is_accepted,
        state: Mutex::new(state),
        reader: AtomicWaker::new(),
    });
    OPEN.with_borrow_mut(|open| open.push(Arc::downgrade(&control)));
    ACTIVITY.with_borrow_mut(|all| all.entry(control.local).or_default().connections += usize::from(!is_accepted));
    Ok(Box::new(Connection { stream: Mutex::new(stream), control, unsent: 0 }))
}

fn retry_in_next_step<T>(cx: &Context<'_>) -> Poll<T> {
    BLOCKED.with_borrow_mut(|blocked| blocked.push(cx.waker().clone()));
    Poll::Pending
}

struct Port(net::TcpListener);

impl Listener for Port {
    fn accept(&self) -> Pending<'_, (TcpStream, SocketAddr)> {
        Box::pin(async {
            let (stream, from) = self.0.accept().await?;
            Ok((register(stream, true)?, from))
        })
    }
}

impl Connection {
    fn poll<T>(&self, operation: impl FnOnce(Pin<&mut net::TcpStream>) -> Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        if matches!(*self.control.state(), State::Reset) {
            return Poll::Ready(Err(ErrorKind::ConnectionReset.into()));
        }
        operation(Pin::new(&mut self.stream.lock().expect("a run ends with its first panic")))
    }

    fn poll_readable(&self, cx: &Context<'_>) -> Poll<()> {
        self.control.reader.register(cx.waker());
        match *self.control.state() {
            State::Stalled(until) if now() < until => retry_in_next_step(cx),
            State::Dead { .. } => Poll::Pending,
            _ => Poll::Ready(()),
        }
    }

    /// Returns whether the socket's buffer takes these bytes.
    fn reserve(&mut self, bytes: usize) -> bool {
        let fault = || LINK_FAULTS.with_borrow(|faults| faults.between(self.control.local, self.control.peer));
        if !(Stress::SmallSocketBuffers.is_on() && self.control.works() && fault() == Some(LinkFault::Drop)) {
            self.unsent = 0;
            return true;
        }

        let has_room = self.unsent < SMALL_BUFFER;
        if has_room {
            self.unsent += bytes;
            Stress::SmallSocketBuffers.count((self.unsent >= SMALL_BUFFER).into());
        }
        has_room
    }
}

impl Socket for Connection {
    fn peek<'a>(&'a self, buffer: &'a mut [u8]) -> Pending<'a, usize> {
        Box::pin(poll_fn(move |cx| {
            ready!(self.poll_readable(cx));
            self.poll(|mut stream| stream.poll_peek(cx, &mut ReadBuf::new(buffer)))
        }))
    }

    fn set_nodelay(&self, _: bool) -> io::Result<()> {
        Ok(())
    }
}

impl AsyncRead for Connection {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_readable(cx));
        self.poll(|stream| stream.poll_read(cx, buffer))
    }
}

impl AsyncWrite for Connection {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        if !self.reserve(bytes.len()) {
            return retry_in_next_step(cx);
        }

        let Control { local, peer, is_accepted, .. } = *self.control;
        ACTIVITY.with_borrow_mut(|all| all.entry(local).or_default().writes += 1);
        if let State::Dead { was_used, .. } = &mut *self.control.state() {
            // A caller cannot know that an idle connection is dead before it uses it.
            if !std::mem::replace(was_used, true) && !is_accepted {
                tracing::info!("writes to a dead connection to {}", peer.name());
                Incident::DeadConnection(local, peer).record();
            }
            return Poll::Ready(Ok(bytes.len()));
        }

        // A write arrives as one packet, which would take seconds on the operator's narrow link.
        let is_narrow = LINK_FAULTS.with_borrow(|faults| faults.operator_bandwidth.is_some());
        let length = if is_narrow { bytes.len().min(SEGMENT) } else { bytes.len() };
        self.poll(|stream| stream.poll_write(cx, &bytes[..length]))
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll(|stream| stream.poll_flush(cx))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll(|stream| stream.poll_shutdown(cx))
    }
}
