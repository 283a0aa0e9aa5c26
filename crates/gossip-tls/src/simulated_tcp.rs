//! The interface of `tcp.rs`, with connections that the simulation supplies.

use std::error::Error;
use std::fmt::Debug;
use std::io;
use std::pin::Pin;
use std::sync::OnceLock;
use std::time::Duration;

use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tonic::codegen::http::Uri;
use tonic::transport::{Channel, Endpoint};
use tower::service_fn;

/// An operation on a socket.
pub type Pending<'a, T> = Pin<Box<dyn Future<Output = io::Result<T>> + Send + 'a>>;

/// The methods of tokio's `TcpStream` that nodes use.
pub trait Socket: AsyncRead + AsyncWrite + Debug + Send + Sync + Unpin {
    fn peek<'a>(&'a self, buffer: &'a mut [u8]) -> Pending<'a, usize>;
    fn set_nodelay(&self, is_enabled: bool) -> io::Result<()>;
}

pub type TcpStream = Box<dyn Socket>;

/// Opens every connection of this process.
pub static CONNECT: OnceLock<fn(Uri) -> Pending<'static, TcpStream>> = OnceLock::new();

async fn open(to: Uri) -> io::Result<TokioIo<TcpStream>> {
    let connect = CONNECT.get().expect("the simulation has installed its network");
    connect(to).await.map(TokioIo::new)
}

pub(crate) async fn connect(to: Uri, timeout: Duration) -> Result<TcpStream, Box<dyn Error + Send + Sync>> {
    Ok(tokio::time::timeout(timeout, open(to)).await??.into_inner())
}

pub(crate) async fn plain_channel(endpoint: &Endpoint) -> Result<Channel, tonic::transport::Error> {
    endpoint.connect_with_connector(service_fn(open)).await
}

pub(crate) fn lazy_plain_channel(endpoint: &Endpoint) -> Channel {
    endpoint.connect_with_connector_lazy(service_fn(open))
}

/// A simulated machine has only one runtime.
pub fn move_to_current_runtime(_: &mut TcpStream) -> io::Result<()> {
    Ok(())
}
