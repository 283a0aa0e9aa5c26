//! Sends the attempts of a call where the router says, and tells it their outcomes.

use std::future::{Future, pending};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::Instant;
use tonic::metadata::MetadataValue;
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

use super::Client;
use crate::call::flow::Admission;
use crate::call::overdue::Late;
use crate::call::retry::{Attempt, Failed, Kind, Policy, with_retries};
use crate::call::rpc::Pipelined;
use crate::error::{DEADLINE, Error, UNREACHABLE};
use crate::options::LONGEST_TIME;
use crate::reason::Reason;
use crate::route::router::{Outage, Outcome, Router};
use crate::transport::address::bare;
use crate::transport::connection::Connection;
use crate::transport::token::Token;
use crate::values::place::{self, Answer, LogPlace};

/// Says whether a follower forwards the request to the leader, whatever its settings.
const FORWARD: &str = "gossip-forward";

/// A response, and the connection on which it arrived.
pub(crate) type Served<R> = (R, Arc<Connection>);

impl Client {
    /// Opens a stream of responses, with retries.
    pub(crate) async fn open_stream<Q: Clone, R: Answer, F: Future<Output = Result<Response<R>, Status>>>(
        &self,
        message: Q,
        open: impl Fn(Channel, Request<Q>) -> F,
    ) -> Result<Served<R>, Error> {
        let send = |channel, mut request: Request<Duration>| {
            // The timeout applies only to opening the stream.
            request.metadata_mut().remove("grpc-timeout");
            open(channel, request.map(|_| message.clone()))
        };
        self.call_piped(Kind::Read, Duration::ZERO, None, send).await
    }

    /// Retries a call until it succeeds or must not be retried. It uses the connection's pipeline stream if it can.
    ///
    /// The service may queue the call for up to `wait`. `send` gets the part of that time that is left.
    pub(crate) async fn call_piped<R: Answer, F: Future<Output = Result<Response<R>, Status>>>(
        &self,
        kind: Kind,
        wait: Duration,
        piped: Option<Pipelined<'_, R>>,
        send: impl Fn(Channel, Request<Duration>) -> F,
    ) -> Result<Served<R>, Error> {
        let ticket = self.ticket();
        let policy = Policy {
            kind,
            call_timeout: self.options.deadline,
            attempt_timeout: self.options.attempt,
            wait: wait.min(LONGEST_TIME),
            retries: self.options.retries,
            needs_level: piped.as_ref().is_some_and(|piped| piped.rpc.required_level().is_some()),
            extra: &self.extra_retries,
            ticket: ticket.as_deref(),
        };
        // A queued call must leave the queue when its caller cancels it, and pipelined calls cannot be cancelled.
        let piped = piped.filter(|_| wait.is_zero());
        let outcome = with_retries(policy, |attempt| self.attempt(attempt, piped.as_ref(), &send)).await;

        let place = outcome.as_ref().map_or_else(LogPlace::of_refusal, |(answer, _)| answer.place());
        place::note(place);
        // A response releases the calls that were queued in an outage. If forwarded, they could not share the
        // pipeline stream, and would overload a narrow link.
        if let Some(ticket) = ticket.filter(|_| outcome.is_ok() || place.is_some())
            && self.outage().is_none()
        {
            ticket.answered();
        }
        outcome.map_err(|error| self.explain(error))
    }

    #[expect(clippy::result_large_err, reason = "the only caller consumes the error at once")]
    async fn attempt<R: Answer, F: Future<Output = Result<Response<R>, Status>>>(
        &self,
        Attempt { is_retry, wait, time, limit }: Attempt,
        piped: Option<&Pipelined<'_, R>>,
        send: &impl Fn(Channel, Request<Duration>) -> F,
    ) -> Result<Served<R>, Failed<Pin<Box<impl Future<Output = Result<Served<R>, Error>>>>>> {
        let (connection, forward) = self.route(is_retry).map_err(|error| Failed { error, outage: None, late: None })?;
        let address = &connection.address;
        let sent = Instant::now();

        let overdue = connection.overdue(time, limit, self.options.attempt);
        let mut response = Box::pin(self.exchange(Arc::clone(&connection), forward, (wait, limit), piped, send));
        let silence = async {
            let can_move = !wait.is_zero() && time < limit;
            if can_move { connection.silence(self.options.attempt).await } else { pending().await }
        };
        let (error, late) = tokio::select! {
            biased;
            outcome = &mut response => match outcome {
                Ok(served) => return Ok(served),
                Err(error) => (error, None),
            },
            () = overdue => (Error::own(DEADLINE, false, format!("{address}: no response within {time:?}")), Some(response)),
            () = silence => (Error::own(DEADLINE, false, format!("{address} stopped responding")), Some(response)),
        };

        // A timeout only counts against the node if the attempt was allowed its full timeout.
        if error.reason == DEADLINE && time >= self.options.attempt {
            self.observe(address, sent + wait, Outcome::TimedOut);
        }
        let late = late.map(|response| {
            let interval = self.options.attempt;
            let last_commit = connection.last_commit.clone();
            let silence = Box::pin(async move { connection.unanswered_ping(interval).await });
            Late { response, last_commit, silence }
        });
        Err(Failed { error, outage: self.outage(), late })
    }

    /// Sends one request and waits for its response.
    async fn exchange<R: Answer, F: Future<Output = Result<Response<R>, Status>>>(
        &self,
        connection: Arc<Connection>,
        forward: bool,
        (wait, limit): (Duration, Duration),
        piped: Option<&Pipelined<'_, R>>,
        send: &impl Fn(Channel, Request<Duration>) -> F,
    ) -> Result<Served<R>, Error> {
        let Connection { address, channel, pipeline, .. } = &*connection;
        let is_renewal = matches!(self.admission, Admission::Admitted(_));
        #[cfg(feature = "unstable-simulation")]
        if is_renewal {
            crate::observer::ON_RENEWAL.get()(address);
        }
        let answer = async {
            if let Some(Pipelined { rpc, response }) = piped.filter(|_| !forward)
                && let Some(call) = rpc.to_pipelined()
                && let Some(answer) = pipeline.call(channel, &self.headers, call, is_renewal).await
            {
                return response(*rpc, answer?)
                    .map(Response::new)
                    .ok_or_else(|| Status::internal("the response type does not match the request"));
            }

            let mut request = self.headers.request(wait);
            // The service uses the timeout to drop abandoned requests.
            request.set_timeout(limit);
            request.metadata_mut().insert(FORWARD, MetadataValue::from_static(if forward { "1" } else { "0" }));
            // Boxed, because this future is many times larger than the rest of the call's future.
            Box::pin(send(channel.clone(), request)).await
        };

        if let Some(count) = &self.open_attempts {
            count.fetch_add(1, Ordering::Relaxed);
        }
        let sent = Instant::now();
        let error = match self.check_cluster(address, answer.await) {
            Ok(answer) => {
                self.shared.note_success();
                let is_commit = answer.place().is_some_and(|place| place.effect_index > 0);
                if is_commit {
                    connection.last_commit.record(sent);
                }
                let outcome = if is_commit && !forward { Outcome::Committed } else { Outcome::Served };
                self.observe(address, sent + wait, outcome);
                return Ok((answer, connection));
            }
            Err(error) => error,
        };

        if error.reason != DEADLINE {
            self.observe(address, sent + wait, Outcome::of(&error, forward));
        }
        if let Some(count) = self.open_attempts.as_ref().filter(|_| error.definite) {
            count.fetch_sub(1, Ordering::Relaxed);
        }
        if error.kind() == Reason::Unauthenticated {
            // Nodes check certificates per connection, so a renewed certificate needs a new connection.
            self.shared.routing.close(address);
            self.headers.token.iter().for_each(Token::refused);
        }
        Err(error)
    }

    /// Passes on the outcome of a request, unless it came from another cluster.
    fn check_cluster<R: Answer>(&self, address: &str, outcome: Result<Response<R>, Status>) -> Result<R, Error> {
        let cluster = &self.headers.cluster;
        // Only a request that was sent before the client knew its cluster can have had an effect in another.
        let served_elsewhere = || Error::own(UNREACHABLE, false, format!("{address}: it belongs to another cluster"));
        let status = match outcome {
            Ok(response) => {
                let is_own = cluster.accepts_response(response.metadata(), response.get_ref().can_choose_cluster());
                return if is_own { Ok(response.into_inner()) } else { Err(served_elsewhere()) };
            }
            Err(status) => status,
        };

        let error = Error::from_status(&status, address);
        if error.kind() == Reason::ClusterMismatch {
            return Err(self.rejected_by_other_cluster(address, error));
        }
        // A node without a leader may be left over from an earlier cluster.
        let can_choose = !error.is_passing() || error.leader_address().is_some();
        if cluster.accepts_response(status.metadata(), can_choose) {
            return Err(error);
        }
        Err(Error { definite: error.definite, ..served_elsewhere() })
    }

    /// The error of an attempt that another cluster has rejected. It is transient until the client's own
    /// cluster is gone.
    fn rejected_by_other_cluster(&self, address: &str, error: Error) -> Error {
        let message = format!("{address}: {}", error.message);
        if self.pinned.is_some() {
            return Error { message, ..error };
        }

        // The address may be a load balancer, or a name that now leads elsewhere.
        self.shared.routing.close(address);
        let is_endpoint = self.endpoints().iter().any(|endpoint| endpoint == address);
        // A holder only learns that its lease was not renewed.
        if is_endpoint && self.headers.cluster.note_other() {
            let outlook = "If that is a restore of its own, and no old node responds, the client continues there";
            (self.losses.warn)(&format!("an endpoint leads to another cluster: {message}. {outlook}"));
        }
        if is_endpoint {
            self.shared.routing.with_router(Router::start_search);
        }
        if !is_endpoint || !self.headers.cluster.is_gone() {
            return Error::own(UNREACHABLE, true, message);
        }

        let message = format!(
            "{message}. No node of that cluster responds: it seems replaced. To use the new one, restart this client"
        );
        Error { message, ..error }
    }

    /// The connection for the next attempt, and whether its node should forward the request to the leader.
    fn route(&self, is_retry: bool) -> Result<(Arc<Connection>, bool), Error> {
        let routing = &self.shared.routing;
        match &self.pinned {
            Some(pinned) => Ok((routing.connection(pinned)?, false)),
            None => routing.route(&self.headers, is_retry),
        }
    }

    /// Tells the router how an attempt has ended. `dequeued` is the latest time at which the node began to work on it.
    pub(crate) fn observe(&self, address: &str, dequeued: Instant, outcome: Outcome) {
        let routing = &self.shared.routing;
        if self.pinned.is_none() {
            routing.with_router(|router, now| router.observe(now, address, dequeued.min(now), outcome));
        } else if matches!(outcome, Outcome::Committed | Outcome::Served) {
            routing.with_router(|router, _| router.served_pinned(address));
        }
    }

    fn outage(&self) -> Option<Outage> {
        self.shared.routing.with_router(|router, now| router.outage(now))
    }

    /// Adds a note to the error if the leader was unreachable.
    fn explain(&self, mut error: Error) -> Error {
        if let Some(leader) = error.leader_address()
            && self.shared.routing.with_router(|router, _| router.is_down(bare(leader)))
        {
            error.message = format!("{}; the leader's address {leader} is unreachable from this client", error.message);
        }
        error
    }
}
