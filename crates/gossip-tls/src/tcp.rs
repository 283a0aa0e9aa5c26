//! The operating system's TCP connections. `simulated_tcp.rs` replaces this file in the simulation.

use std::error::Error;
use std::io;
use std::os::fd::AsFd;
use std::time::Duration;

use hyper_util::client::legacy::connect::HttpConnector;
pub use tokio::net::TcpStream;
use tonic::codegen::http::Uri;
use tonic::transport::{Channel, Endpoint};
use tower::Service;

/// The timeout does not include the name lookup.
pub(crate) async fn connect(to: Uri, timeout: Duration) -> Result<TcpStream, Box<dyn Error + Send + Sync>> {
    let mut connector = HttpConnector::new();
    connector.set_nodelay(true);
    connector.set_connect_timeout(Some(timeout));
    Ok(connector.call(to).await?.into_inner())
}

pub(crate) async fn plain_channel(endpoint: &Endpoint) -> Result<Channel, tonic::transport::Error> {
    endpoint.connect().await
}

pub(crate) fn lazy_plain_channel(endpoint: &Endpoint) -> Channel {
    endpoint.connect_lazy()
}

/// Like [`crate::MaybeTlsStream::move_to_current_runtime`].
///
/// # Errors
/// No file descriptor is available.
pub fn move_to_current_runtime(tcp: &mut TcpStream) -> io::Result<()> {
    let duplicate = std::net::TcpStream::from(tcp.as_fd().try_clone_to_owned()?);
    *tcp = TcpStream::from_std(duplicate)?;
    Ok(())
}
