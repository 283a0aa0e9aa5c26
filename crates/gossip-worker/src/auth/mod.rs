//! The doors of a node: in what language it speaks with whom, who a caller is, and what each may do.
//!
//! Hands are shaken on a thread of their own. After a fail-over thousands of workers come at once, and the core's thread has to keep
//! its beat.

mod args;
pub mod audit;
mod grants;
mod look;
mod names;
mod rights;
mod tokens;

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use gossip_core::mutants::Planted;
use gossip_tls::{Credentials, Dialer, MaybeTlsStream, accept, move_here};
use names::Names;
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::runtime::{Builder, Handle};
use tokio::task::JoinSet;

pub use args::{AuthArgs, Plain};
pub use rights::{Caller, Pass, enter, explain};

/// What every client of HTTP/2 says first (RFC 9113, section 3.4).
pub const PREFACE: &[u8; 24] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// The first byte of every TLS connection: a handshake follows.
pub const HANDSHAKE: u8 = 0x16;

/// How a node lets callers in, and how it shows who it is. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct Auth {
    locks: Option<Locks>,
    /// The thread that shakes hands, once there is one.
    hands: Option<Handle>,
    /// Nobody needs to be warned of doors that are open to all.
    insecure: bool,
    planted: Planted,
}

#[derive(Clone, Debug)]
struct Locks {
    credentials: Credentials,
    names: Names,
    /// Callers and nodes without TLS are let in as well.
    plain: bool,
}

impl Auth {
    /// Starts the thread that shakes hands and looks after the certificates, if there are any.
    ///
    /// # Errors
    /// The system gives no thread.
    pub fn open(&mut self) -> io::Result<()> {
        let Some(locks) = &self.locks else { return Ok(()) };
        let runtime = Builder::new_current_thread().enable_all().build()?;
        self.hands = Some(runtime.handle().clone());
        let (credentials, names) = (locks.credentials.clone(), locks.names.clone());
        std::thread::Builder::new()
            .name("tls".into())
            .spawn(move || runtime.block_on(look::keep(credentials, names)))?;
        Ok(())
    }

    /// Warns where whoever reaches this node may do everything, and nobody has said that this is meant.
    pub fn warn_if_open(&self, listen: SocketAddr) {
        if self.locks.is_none() && !self.insecure && !listen.ip().is_loopback() {
            tracing::warn!(
                %listen,
                "whoever reaches this node may do everything: give it certificates (gossipctl certs), or say --insecure if the network \
                 keeps strangers out"
            );
        }
    }

    /// The way to other nodes.
    pub fn dialer(&self) -> Dialer {
        match (&self.locks, &self.hands) {
            (Some(locks), Some(hands)) => Dialer::on(hands.clone(), locks.credentials.clone(), locks.plain),
            (Some(locks), None) => Dialer::new(locks.credentials.clone()),
            (None, _) => Dialer::default(),
        }
    }

    /// Whether callers may speak TLS.
    pub fn have_locks(&self) -> bool {
        self.locks.is_some()
    }

    /// How long the first certificate to expire is still good, its CA's counted. `None`: there are none.
    pub fn expire_in(&self) -> Option<Duration> {
        self.locks.as_ref().and_then(|locks| look::good_for(&locks.credentials.papers()))
    }

    /// Who calls from there without TLS.
    pub fn plain_caller(&self, from: SocketAddr) -> Caller {
        Caller::plain(from, self.locks.as_ref().is_none_or(|locks| locks.plain), self.planted)
    }

    /// Shakes hands with a caller and waits for its first words, which are those of HTTP/2.
    ///
    /// # Errors
    /// They are others, or the caller does not get that far.
    pub async fn shake_hands(&self, from: SocketAddr, mut tcp: TcpStream) -> io::Result<(MaybeTlsStream, Caller)> {
        let (Some(locks), Some(hands)) = (&self.locks, &self.hands) else {
            return Err(io::Error::other("no TLS here"));
        };
        let papers = locks.credentials.papers();
        let shake = async move {
            move_here(&mut tcp)?;
            let mut tls = accept(&papers, tcp).await?;
            let mut words = [0; PREFACE.len()];
            tls.read_exact(&mut words).await?;
            if words != *PREFACE {
                return Err(io::Error::other("it does not speak HTTP/2"));
            }
            let uris = gossip_tls::names(&papers, &tls);
            Ok((tls, uris))
        };
        // The set ends its task when nobody waits for it any more.
        let mut shaking = JoinSet::new();
        shaking.spawn_on(shake, hands);
        let shaken = shaking.join_next().await.ok_or_else(|| io::Error::other("nobody shook hands"))?;
        let (tls, uris) = shaken.map_err(io::Error::other)??;
        let mut way = MaybeTlsStream::Tls(Box::new(tls.into()));
        way.move_here()?;
        Ok((way, Caller::shown(from, uris, locks.plain, locks.names.clone(), self.planted)))
    }
}
