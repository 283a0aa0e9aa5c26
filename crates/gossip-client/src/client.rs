//! The client itself: how a call finds the node that can answer it.

use std::fmt;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use gossip_proto::v1;
use tokio::time::timeout;
use tonic::metadata::MetadataValue;
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

use crate::clock::Moment;
use crate::error::{DEADLINE, Error, UNREACHABLE};
use crate::opid::OpId;
use crate::options::Options;
use crate::pipeline::Piped;
use crate::place::{self, Answer, LogPlace};
use crate::pool::{Choice, Connection, Direction, Pool};
use crate::reason::Reason;
use crate::retry::{Attempt, Kind, Policy, with_retries};
use crate::tls::Tls;
use crate::token::Token;
use crate::types::Consistency;

/// A client of one cluster for one tenant. Cheap to clone; clones share connections and what is known of the leader.
#[derive(Clone)]
pub struct Client {
    pool: Arc<Pool>,
    options: Arc<Options>,
    /// Who it is, if its certificate does not say so.
    token: Option<Token>,
    /// Ask this node only.
    pinned: Option<Arc<str>>,
    /// A stale read shows this entry of the log.
    at_least: u64,
}

/// An answer may be this large. The largest are the 256 children of a split whose keys have 4 KiB each (2 MiB), a page of a list
/// (1 MiB of rows as the service measures them), and the members with what each says of itself (69 KiB a node at most).
pub(crate) const LARGEST_ANSWER: usize = 8 << 20;

/// Asks a node that does not lead to pass the request on. Older nodes do not know it, and name the leader as ever.
const FORWARD: &str = "gossip-forward";

impl Client {
    /// A client of the cluster that has these nodes, each `host:port` (an `http://` before it may stand). One that is up is
    /// enough: the others are found by the leader's hints.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` for an address that is none. `UNREACHABLE` or `DEADLINE` if no node answers in time.
    pub async fn connect(endpoints: Vec<String>, options: Options) -> Result<Client, Error> {
        let client = Client::lazy(endpoints, options)?;
        client.status().await?;
        Ok(client)
    }

    /// Like [`Client::connect`], but the first call makes the first connection.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` for an address that is none.
    pub fn lazy(endpoints: Vec<String>, options: Options) -> Result<Client, Error> {
        Client::lazy_tls(endpoints, options, None)
    }

    /// Like [`Client::connect`], for a cluster that speaks TLS. Without a [`Tls`] it is the same.
    ///
    /// # Errors
    /// Likewise, and `UNAUTHENTICATED` if the nodes do not take this client's certificate.
    pub async fn connect_tls(
        endpoints: Vec<String>,
        options: Options,
        tls: impl Into<Option<Tls>>,
    ) -> Result<Client, Error> {
        let client = Client::lazy_tls(endpoints, options, tls)?;
        client.status().await?;
        Ok(client)
    }

    /// Like [`Client::connect_tls`], but the first call makes the first connection.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` for an address that is none.
    pub fn lazy_tls(endpoints: Vec<String>, options: Options, tls: impl Into<Option<Tls>>) -> Result<Client, Error> {
        // A call must not end before the connection that it waits for: it would not be known that nothing was sent.
        let (dialer, token) = tls.into().map(Tls::apart).unwrap_or_default();
        let pool = Pool::new(endpoints, options.connect.min(options.attempt.mul_f64(0.75)), dialer)?;
        Ok(Client { pool: Arc::new(pool), options: Arc::new(options), token, pinned: None, at_least: 0 })
    }

    /// A client that asks only the node at this address and sends each call once: what comes back is that node's own answer,
    /// `NOT_LEADER` included. For harnesses and for looking at one node.
    #[must_use]
    pub fn pinned(&self, endpoint: &str) -> Client {
        let options = Options { retries: 0, ..(*self.options).clone() };
        Client {
            pinned: Some(endpoint.trim_start_matches("http://").into()),
            options: Arc::new(options),
            ..self.clone()
        }
    }

    /// The same client for another tenant.
    #[must_use]
    pub fn for_tenant(&self, tenant: impl Into<String>) -> Client {
        let options = Options { tenant: tenant.into(), ..(*self.options).clone() };
        Client { options: Arc::new(options), ..self.clone() }
    }

    /// The same client with stale reads that are not as old as all that: the asked node answers as soon as it has applied this entry of the
    /// log, [`LogPlace::index`](crate::LogPlace::index) of a call that it must show. It needs no word of the leader.
    #[must_use]
    pub fn at_least(&self, index: u64) -> Client {
        Client { at_least: index, ..self.clone() }
    }

    /// `consistency` and `at_least` of a read.
    pub(crate) fn fresh(&self, consistency: Consistency) -> (i32, u64) {
        match consistency {
            Consistency::Linearizable => (v1::Consistency::Linearizable.into(), 0),
            Consistency::Stale if self.at_least > 0 => (v1::Consistency::AtLeast.into(), self.at_least),
            Consistency::Stale => (v1::Consistency::Stale.into(), 0),
        }
    }

    /// The same client for another runtime.
    pub(crate) fn afresh(&self, options: Options) -> Client {
        Client { pool: Arc::new(self.pool.afresh()), options: Arc::new(options), ..self.clone() }
    }

    pub(crate) fn with_times(&self, deadline: Duration, attempt: Duration) -> Client {
        let options = Options { deadline, attempt, ..(*self.options).clone() };
        Client { options: Arc::new(options), ..self.clone() }
    }

    /// A fresh op id, at this client's clock.
    pub fn op_id(&self) -> OpId {
        OpId::fresh(OpId::random().get(), self.now())
    }

    /// How it behaves.
    pub fn options(&self) -> &Options {
        &self.options
    }

    /// The addresses that it was given.
    pub fn endpoints(&self) -> &[String] {
        self.pool.endpoints()
    }

    /// Now, by this client's clock.
    pub fn now(&self) -> Moment {
        self.options.clock.now()
    }

    pub(crate) fn pool(&self) -> &Pool {
        &self.pool
    }

    pub(crate) fn tenant(&self) -> String {
        self.options.tenant.clone()
    }

    /// Calls until it succeeds or must not be tried again. `wait` is how long the service may keep the answer back.
    pub(crate) async fn call<Q, R, F>(
        &self,
        kind: Kind,
        wait: Duration,
        request: Q,
        send: impl Fn(Channel, Request<Q>) -> F,
    ) -> Result<R, Error>
    where
        Q: Clone,
        R: Answer,
        F: Future<Output = Result<Response<R>, Status>>,
    {
        self.call_piped(kind, wait, request, None, send).await
    }

    /// Likewise, over the connection's stream where that is possible.
    pub(crate) async fn call_piped<Q: Clone, R: Answer, F: Future<Output = Result<Response<R>, Status>>>(
        &self,
        kind: Kind,
        wait: Duration,
        request: Q,
        piped: Option<Piped<Q, R>>,
        send: impl Fn(Channel, Request<Q>) -> F,
    ) -> Result<R, Error> {
        // A place in line must end with its caller, and only a request of its own can be cancelled.
        let piped = piped.filter(|_| wait.is_zero());
        let policy = Policy {
            kind,
            patience: self.options.deadline.saturating_add(wait),
            slice: self.options.attempt.saturating_add(wait),
            retries: self.options.retries,
        };
        let outcome = with_retries(policy, |attempt| self.attempt(attempt, &request, piped.as_ref(), &send));
        outcome.await.map_err(|error| self.pool.explain(error))
    }

    async fn attempt<Q, R, F>(
        &self,
        Attempt { direction, time }: Attempt,
        request: &Q,
        piped: Option<&Piped<Q, R>>,
        send: &impl Fn(Channel, Request<Q>) -> F,
    ) -> Result<R, (Error, String)>
    where
        Q: Clone,
        R: Answer,
        F: Future<Output = Result<Response<R>, Status>>,
    {
        let (address, forward) = self.choose(direction);
        let connection = self.pool.connection(&address).map_err(|error| (error, address.clone()))?;
        let Connection { channel, pipeline } = &*connection;
        let answer = async {
            if let Some(Piped { wrap, unwrap }) = piped.filter(|_| !forward)
                && let Some(answer) = pipeline.call(channel, self.token.as_ref(), wrap(request.clone())).await
            {
                return unwrap(answer?).ok_or_else(|| Status::internal("the node answered another call"));
            }
            let mut request = Request::new(request.clone());
            // The service learns how long anybody waits for the answer, and drops what is overdue.
            request.set_timeout(time);
            if forward {
                request.metadata_mut().insert(FORWARD, MetadataValue::from_static("1"));
            }
            if let Some(token) = &self.token {
                request.metadata_mut().insert("authorization", token.fresh());
            }
            // Boxed, because it is many times larger than the rest of a call.
            Box::pin(send(channel.clone(), request)).await.map(Response::into_inner)
        };
        let error = match timeout(time, answer).await {
            Ok(Ok(answer)) => {
                place::note(answer.place());
                return Ok(answer);
            }
            Ok(Err(status)) => Error::from_status(&status, &address),
            Err(_) => Error::own(DEADLINE, false, format!("{address}: no answer within {time:?}")),
        };
        place::note(LogPlace::of_refusal(&error));
        // The rest of a call's time may have been too short for an answer.
        let had_time = time >= self.options.attempt;
        if self.pinned.is_none() && (error.reason == UNREACHABLE || error.reason == DEADLINE && had_time) {
            self.pool.is_silent(&address);
        }
        if error.kind() == Reason::Unauthenticated {
            // A node looks at a certificate when it is called on: the next one is shown on a new connection.
            self.pool.forget(&address);
            self.token.iter().for_each(Token::refused);
        }
        Err((error, address))
    }

    /// The address to ask, and whether the node there should pass the request on to the leader.
    fn choose(&self, direction: Direction) -> (String, bool) {
        if let Some(pinned) = &self.pinned {
            return (pinned.to_string(), false);
        }
        let Choice { address, forward, look_at } = self.pool.choose(direction);
        for silent in look_at {
            let client = self.pinned(&silent);
            tokio::spawn(async move {
                if client.status().await.is_ok() {
                    client.pool.answers(&silent);
                }
            });
        }
        (address, forward)
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Client { pool, options, token, pinned, at_least } = self;
        f.debug_struct("Client")
            .field("endpoints", &pool.endpoints())
            .field("tenant", &options.tenant)
            .field("token", token)
            .field("pinned", pinned)
            .field("at_least", at_least)
            .finish()
    }
}
