//! turmoil's sockets, with a list of the open connections, so that they can be counted and reset.

use std::cell::RefCell;
use std::future::poll_fn;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::task::{Context, Poll};

use futures::task::AtomicWaker;
use gossip_tls::tcp::{Pending, Socket, TcpStream};
use gossip_worker::Listener;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use turmoil::net;

use super::hosts::Host;

thread_local! {
    static OPEN: RefCell<Vec<Weak<Control>>> = RefCell::default();
}

#[derive(Debug)]
struct Control {
    local: IpAddr,
    peer: IpAddr,
    is_reset: AtomicBool,
    reader: AtomicWaker,
}

/// One end of a connection.
#[derive(Debug)]
struct Connection {
    stream: Mutex<net::TcpStream>,
    control: Arc<Control>,
}

fn open_connections(host: Host) -> Vec<Arc<Control>> {
    let address = turmoil::lookup(host.name());
    OPEN.with_borrow_mut(|open| {
        open.retain(|control| control.strong_count() > 0);
        open.iter().filter_map(Weak::upgrade).filter(|control| control.local == address).collect()
    })
}

pub(crate) fn open_count(host: Host) -> usize {
    open_connections(host).len()
}

/// Resets the connections between two hosts. Their data that is under way is lost.
pub(crate) fn reset(a: Host, b: Host) {
    for (host, other) in [(a, b), (b, a)] {
        let peer = turmoil::lookup(other.name());
        for control in open_connections(host).iter().filter(|control| control.peer == peer) {
            control.is_reset.store(true, Ordering::Relaxed);
            control.reader.wake();
        }
    }
}

pub(crate) async fn connect(host: String, port: u16) -> io::Result<TcpStream> {
    register(net::TcpStream::connect((host.as_str(), port)).await?)
}

pub(super) async fn listen(address: SocketAddr) -> io::Result<Box<dyn Listener>> {
    Ok(Box::new(Port(net::TcpListener::bind(address).await?)))
}

fn register(stream: net::TcpStream) -> io::Result<TcpStream> {
    let control = Arc::new(Control {
        local: stream.local_addr()?.ip(),
        peer: stream.peer_addr()?.ip(),
        is_reset: AtomicBool::new(false),
        reader: AtomicWaker::new(),
    });
    OPEN.with_borrow_mut(|open| open.push(Arc::downgrade(&control)));
    Ok(Box::new(Connection { stream: Mutex::new(stream), control }))
}

struct Port(net::TcpListener);

impl Listener for Port {
    fn accept(&self) -> Pending<'_, (TcpStream, SocketAddr)> {
        Box::pin(async {
            let (stream, from) = self.0.accept().await?;
            Ok((register(stream)?, from))
        })
    }
}

impl Connection {
    fn poll<T>(&self, operation: impl FnOnce(Pin<&mut net::TcpStream>) -> Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        if self.control.is_reset.load(Ordering::Relaxed) {
            return Poll::Ready(Err(ErrorKind::ConnectionReset.into()));
        }
        operation(Pin::new(&mut self.stream.lock().expect("a run ends with its first panic")))
    }
}

impl Socket for Connection {
    fn peek<'a>(&'a self, buffer: &'a mut [u8]) -> Pending<'a, usize> {
        Box::pin(poll_fn(move |cx| self.poll(|mut stream| stream.poll_peek(cx, &mut ReadBuf::new(buffer)))))
    }

    fn set_nodelay(&self, _: bool) -> io::Result<()> {
        Ok(())
    }
}

impl AsyncRead for Connection {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.control.reader.register(cx.waker());
        self.poll(|stream| stream.poll_read(cx, buffer))
    }
}

impl AsyncWrite for Connection {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll(|stream| stream.poll_write(cx, bytes))
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll(|stream| stream.poll_flush(cx))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll(|stream| stream.poll_shutdown(cx))
    }
}
