//! A connection, in TLS or not.

use std::io;
use std::os::fd::AsFd;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::TlsStream;

/// A connection that is ready for HTTP/2.
#[derive(Debug)]
pub enum MaybeTlsStream {
    /// As it is.
    Plain(TcpStream),
    /// In TLS.
    Tls(Box<TlsStream<TcpStream>>),
}

impl MaybeTlsStream {
    /// Hands the connection to the runtime of the caller, whose thread then waits for it.
    ///
    /// # Errors
    /// The system has no room for it.
    pub fn move_here(&mut self) -> io::Result<()> {
        match self {
            MaybeTlsStream::Plain(tcp) => move_here(tcp),
            MaybeTlsStream::Tls(tls) => move_here(tls.get_mut().0),
        }
    }
}

/// As [`MaybeTlsStream::move_here`].
///
/// # Errors
/// The system has no room for it.
pub fn move_here(tcp: &mut TcpStream) -> io::Result<()> {
    let twin = std::net::TcpStream::from(tcp.as_fd().try_clone_to_owned()?);
    *tcp = TcpStream::from_std(twin)?;
    Ok(())
}

macro_rules! each {
    ($way:expr, $inner:ident => $call:expr) => {
        match $way.get_mut() {
            MaybeTlsStream::Plain($inner) => {
                let $inner = Pin::new($inner);
                $call
            }
            MaybeTlsStream::Tls($inner) => {
                let $inner = Pin::new($inner.as_mut());
                $call
            }
        }
    };
}

impl AsyncRead for MaybeTlsStream {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        each!(self, way => way.poll_read(cx, buf))
    }
}

impl AsyncWrite for MaybeTlsStream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        each!(self, way => way.poll_write(cx, buf))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        each!(self, way => way.poll_write_vectored(cx, bufs))
    }

    fn is_write_vectored(&self) -> bool {
        match self {
            MaybeTlsStream::Plain(tcp) => tcp.is_write_vectored(),
            MaybeTlsStream::Tls(tls) => tls.is_write_vectored(),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        each!(self, way => way.poll_flush(cx))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        each!(self, way => way.poll_shutdown(cx))
    }
}
