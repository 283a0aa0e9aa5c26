//! Opens a connection to a peer, and greets it.
//!
//! An unanswered greeting has two possible causes. The connection may be dead, so a new one must be tried soon. Or it
//! waits in the backlog of a peer with too many clients, where each new one would time out as well. So the oldest
//! unanswered greeting stays open during the next attempts.

use std::time::Duration;

use futures::future::{BoxFuture, Fuse, FusedFuture, FutureExt};
use gossip_proto::v1;
use tokio::time::sleep;
use tonic::transport::Channel;

use super::{GREETING_TIMEOUT, Local, Refused, connect_link, send_greeting};

/// How long the oldest greeting stays open. Linux's default backlog of 4,096 connections takes about 13 s.
const BACKLOG_TIMEOUT: Duration = Duration::from_secs(30);

/// A connection whose greeting was answered.
pub(super) struct Greeted<'a> {
    pub(super) channel: Channel,
    pub(super) response: v1::GreetResponse,
    /// Resolves when a CA is removed that was trusted when this connection was opened.
    pub(super) ca_removed: BoxFuture<'a, ()>,
}

/// Makes successive attempts to connect to one peer.
#[derive(Default)]
pub(super) struct Greeter<'a> {
    oldest: Option<Fuse<BoxFuture<'a, Result<Greeted<'a>, Refused>>>>,
}

impl<'a> Greeter<'a> {
    pub(super) async fn attempt(
        &mut self,
        local: &'a Local,
        hello: v1::PeerHello,
        address: &str,
    ) -> Result<Greeted<'a>, Refused> {
        let mut oldest = self.oldest.take().unwrap_or_else(Fuse::terminated);
        let ca_removed = local.auth.ca_removed().boxed();
        let channel = connect_link(address, &local.auth.dialer()).await?;
        let greeting = async move {
            let response = send_greeting(channel.clone(), hello, false, BACKLOG_TIMEOUT).await?;
            Ok(Greeted { channel, response, ca_removed })
        };
        let mut newest = greeting.boxed().fuse();
        tokio::select! {
            result = &mut newest => result,
            Ok(greeted) = &mut oldest => Ok(greeted),
            () = sleep(GREETING_TIMEOUT) => {
                self.oldest = Some(if oldest.is_terminated() { newest } else { oldest });
                Err(Refused::no_response())
            }
        }
    }
}
