//! The way to a node.

use std::error::Error;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tokio_rustls::TlsConnector;
use tonic::codegen::http::Uri;
use tonic::transport::{Channel, Endpoint};
use tower::Service;

use crate::rules::explain;
use crate::{Credentials, MaybeTlsStream, NODE};

/// Connects to nodes: in TLS where it was given certificates. The addresses stay `http://…`.
#[derive(Clone, Debug, Default)]
pub struct Dialer(Option<Secure>);

#[derive(Clone, Debug)]
struct Secure {
    credentials: Credentials,
    /// Where a node does not speak TLS, do without.
    plain: bool,
    /// Whose thread shakes hands, if not the caller's.
    hands: Option<Handle>,
}

impl Dialer {
    /// In TLS.
    pub fn new(credentials: Credentials) -> Self {
        Dialer(Some(Secure { credentials, plain: false, hands: None }))
    }

    /// In TLS, or `plain` where a node does not speak it. Hands are shaken on the thread of `hands`.
    pub fn on(hands: Handle, credentials: Credentials, plain: bool) -> Self {
        Dialer(Some(Secure { credentials, plain, hands: Some(hands) }))
    }

    /// Connects.
    ///
    /// # Errors
    /// The node cannot be reached, or is none of the cluster.
    pub async fn connect(&self, endpoint: &Endpoint) -> Result<Channel, tonic::transport::Error> {
        match &self.0 {
            Some(secure) => patient(endpoint).connect_with_connector(Connector::new(secure)).await,
            None => endpoint.connect().await,
        }
    }

    /// Connects with the first call.
    pub fn connect_lazy(&self, endpoint: &Endpoint) -> Channel {
        match &self.0 {
            Some(secure) => patient(endpoint).connect_with_connector_lazy(Connector::new(secure)),
            None => endpoint.connect_lazy(),
        }
    }
}

/// How long a node may take to be reached, and then to shake hands.
const REACH: Duration = Duration::from_secs(1);
const SHAKE: Duration = Duration::from_secs(5);

/// A handshake takes several turns of two busy machines, so it has more time than the endpoint gives a connection: who begins anew each time
/// would never come to its end.
fn patient(endpoint: &Endpoint) -> Endpoint {
    endpoint.clone().connect_timeout(REACH + SHAKE)
}

type Failure = Box<dyn Error + Send + Sync>;

#[derive(Clone, Debug)]
struct Connector {
    tcp: HttpConnector,
    secure: Secure,
}

impl Connector {
    fn new(secure: &Secure) -> Self {
        let mut tcp = HttpConnector::new();
        tcp.set_nodelay(true);
        tcp.set_connect_timeout(Some(REACH));
        Connector { tcp, secure: secure.clone() }
    }

    async fn dial(mut self, to: Uri) -> Result<MaybeTlsStream, Failure> {
        let tcp = self.tcp.call(to.clone()).await?.into_inner();
        let node = ServerName::try_from(NODE)?;
        match TlsConnector::from(Arc::clone(&self.secure.credentials.fresh().client)).connect(node, tcp).await {
            Ok(tls) => Ok(MaybeTlsStream::Tls(Box::new(tls.into()))),
            // It takes the first bytes for no HTTP/2 and hangs up.
            Err(error) if is_hung_up(&error) => {
                if !self.secure.plain {
                    let text = "it hung up on the TLS handshake: does the node run without certificates?";
                    return Err(io::Error::new(error.kind(), text).into());
                }
                Ok(MaybeTlsStream::Plain(self.tcp.call(to).await?.into_inner()))
            }
            Err(error) => Err(in_words(error).into()),
        }
    }
}

fn is_hung_up(error: &io::Error) -> bool {
    use io::ErrorKind::{BrokenPipe, ConnectionAborted, ConnectionReset, UnexpectedEof};
    matches!(error.kind(), BrokenPipe | ConnectionAborted | ConnectionReset | UnexpectedEof)
}

fn in_words(error: io::Error) -> io::Error {
    match error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>()) {
        Some(problem) => io::Error::new(error.kind(), format!("TLS: {}", explain(problem))),
        None => error,
    }
}

impl Service<Uri> for Connector {
    type Response = TokioIo<MaybeTlsStream>;
    type Error = Failure;
    type Future = Pin<Box<dyn Future<Output = Result<TokioIo<MaybeTlsStream>, Failure>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Failure>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, to: Uri) -> Self::Future {
        let this = self.clone();
        Box::pin(async move {
            let way = match this.secure.hands.clone() {
                Some(hands) => {
                    // The set ends its task when nobody waits for it any more.
                    let mut dialling = JoinSet::new();
                    dialling.spawn_on(this.dial(to), &hands);
                    let Some(dialled) = dialling.join_next().await else { return Err("nobody dialled".into()) };
                    let mut way = dialled??;
                    way.move_here()?;
                    way
                }
                None => this.dial(to).await?,
            };
            Ok(TokioIo::new(way))
        })
    }
}
