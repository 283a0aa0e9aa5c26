//! A busy client sends its workers' calls over one stream, so that concurrent calls share packets.
//!
//! The stream is opened in the background. Until the node accepts it, each call is a separate request. A rejected
//! certificate and a failed connection therefore produce the same errors as they do without a stream.
//!
//! No caller sees the errors of background renewals. So if the node accepted the previous stream, they use
//! the next one at once, even after a broken connection. As separate requests, a burst of them would be much larger.

mod framing;

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use gossip_proto::identity::CLUSTER;
use gossip_proto::pipeline::{LARGEST_CALL, LIFETIME};
use gossip_proto::v1::pipeline_request::Call;
use gossip_proto::v1::pipeline_response::Answer;
use gossip_proto::v1::pipeline_service_client::PipelineServiceClient;
use gossip_proto::v1::{PipelineRequest, PipelineResponse};
use prost::Message;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot};
use tokio::task::yield_now;
use tokio::time::{Instant, timeout};
use tokio_stream::StreamExt;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::transport::Channel;

use self::framing::Framing;
use crate::error::is_interrupted;
use crate::transport::bytes_codec::LARGEST_ANSWER;
use crate::transport::own_cluster::Headers;

/// A stream is opened when two calls occur within this time.
const BUSY: Duration = Duration::from_millis(250);

/// How long a stream accepts calls. The rest of its [`LIFETIME`] lets the last call reach the node.
const USED_FOR: Duration = Duration::from_secs(4);

/// The maximum number of calls queued for the connection. Further calls are sent as separate requests.
const QUEUE: usize = 1_024;

/// A connection's current stream, which is replaced periodically.
#[derive(Debug)]
pub(crate) struct Pipeline {
    /// The connection's runtime. The caller that happens to open a stream may block its own.
    runtime: Handle,
    state: Mutex<State>,
    /// Whether the node accepted the last stream, except those whose connection broke first.
    was_accepted: Arc<AtomicBool>,
}

#[derive(Debug, Default)]
struct State {
    last_call: Option<Instant>,
    /// Whether that call closely followed another.
    was_busy: bool,
    next_id: u64,
    framing: Framing,
    stream: Option<Stream>,
}

/// An open pipeline stream. Dropping it closes the request side; pending responses still arrive.
#[derive(Debug)]
struct Stream {
    opened: Instant,
    /// The cluster that the stream's request has named.
    cluster: Option<MetadataValue<Ascii>>,
    calls: mpsc::Sender<Queued>,
    /// The task that reads responses owns the map, so all callers wake when that task ends.
    callers: Weak<Callers>,
}

#[derive(Debug)]
struct Queued {
    request: PipelineRequest,
    starts_frame: bool,
}

impl Queued {
    /// tonic ends a frame when the next request is not ready.
    async fn into_request(self) -> PipelineRequest {
        if self.starts_frame {
            yield_now().await;
        }
        self.request
    }
}

struct Sent {
    time: Instant,
    /// The stream's calls that had no response at that time.
    calls_ahead: usize,
    answer: oneshot::Receiver<Answer>,
}

#[derive(Debug, Default)]
struct Callers {
    /// By call id.
    waiting: Mutex<HashMap<u64, oneshot::Sender<Answer>>>,
    /// Whether the node has accepted their stream.
    is_accepted: AtomicBool,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Pipeline {
    pub(crate) fn new(runtime: Handle) -> Self {
        Pipeline { runtime, state: Mutex::default(), was_accepted: Arc::default() }
    }

    /// Expects a stream to be accepted if it was on the connection that this one replaces.
    pub(crate) fn inherit(&self, replaced: &Pipeline) {
        self.was_accepted.store(replaced.was_accepted.load(Ordering::Relaxed), Ordering::Relaxed);
    }

    /// Sends a call and returns its response. Returns `None` if nothing was sent, and the call must be sent as a
    /// separate request.
    pub(crate) async fn call(
        &self,
        channel: &Channel,
        headers: &Headers,
        call: Call,
        is_renewal: bool,
    ) -> Option<Result<Answer, Status>> {
        let sent = self.send(channel, headers, call, is_renewal)?;
        let answer = sent.answer.await;
        if is_renewal && answer.is_ok() {
            lock(&self.state).framing.answered(sent.calls_ahead, sent.time.elapsed());
        }

        Some(match answer {
            Ok(Answer::Error(error)) => Err(error.into()),
            Ok(answer) => Ok(answer),
            // Do not return the stream's status: it may be definite, while this call may have taken effect.
            Err(_) => Err(Status::unavailable("the stream closed before the response arrived")),
        })
    }

    fn send(&self, channel: &Channel, headers: &Headers, call: Call, is_renewal: bool) -> Option<Sent> {
        let mut state = lock(&self.state);
        let now = Instant::now();
        let is_busy = state.last_call.replace(now).is_some_and(|last| now - last < BUSY);
        // Renewals come in bursts. As a separate request, the first of each would need a sync of its own.
        let needs_stream = is_busy || is_renewal && state.was_busy;
        state.was_busy = is_busy;

        let expects_acceptance = is_renewal && self.was_accepted.load(Ordering::Relaxed);
        let has_ended = state.stream.as_ref().is_some_and(|stream| stream.callers.strong_count() == 0);
        let cluster = headers.cluster.header();
        let has_expired =
            state.stream.as_ref().is_none_or(|stream| now - stream.opened > USED_FOR || stream.cluster != cluster);
        if has_expired || has_ended && expects_acceptance {
            state.stream = needs_stream.then(|| Stream::open(self, channel.clone(), headers));
        }

        state.next_id += 1;
        let request = PipelineRequest { id: state.next_id, call: Some(call) };
        let State { stream, framing, .. } = &mut *state;
        let stream = stream.as_ref()?;
        let callers = stream.callers.upgrade()?;
        let is_usable = callers.is_accepted.load(Ordering::Relaxed) || expects_acceptance;
        if !is_usable || request.encoded_len() > LARGEST_CALL {
            return None;
        }

        let place = stream.calls.try_reserve().ok()?;
        let (reply, answer) = oneshot::channel();
        let mut waiting = lock(&callers.waiting);
        let calls_ahead = waiting.len();
        waiting.insert(request.id, reply);
        drop(waiting);

        place.send(Queued { request, starts_frame: is_renewal && framing.starts_frame(calls_ahead) });
        Some(Sent { time: now, calls_ahead, answer })
    }
}

impl Stream {
    fn open(pipeline: &Pipeline, channel: Channel, headers: &Headers) -> Self {
        let (calls, queue) = mpsc::channel(QUEUE);
        let callers = Arc::new(Callers::default());
        let request = headers.request(ReceiverStream::new(queue).then(Queued::into_request));
        let cluster = request.metadata().get(CLUSTER).cloned();
        let stream =
            Stream { opened: Instant::now(), cluster: cluster.clone(), calls, callers: Arc::downgrade(&callers) };
        let was_accepted = Arc::clone(&pipeline.was_accepted);
        pipeline.runtime.spawn(async move {
            let mut service = PipelineServiceClient::new(channel).max_decoding_message_size(LARGEST_ANSWER);
            let response = match timeout(LIFETIME, service.pipeline(request)).await {
                // This says nothing about the next stream.
                Ok(Err(status)) if is_interrupted(&status) => return,
                outcome => outcome.ok().and_then(Result::ok),
            };
            // The stream's responses do not say which cluster they come from, so it must be exactly the one that was named.
            let response = response
                .filter(|response| response.metadata().get(CLUSTER).is_none_or(|own| Some(own) == cluster.as_ref()));
            was_accepted.store(response.is_some(), Ordering::Relaxed);
            let Some(mut answers) = response else { return };
            callers.is_accepted.store(true, Ordering::Relaxed);

            while let Ok(Some(PipelineResponse { id, answer })) = answers.get_mut().message().await {
                let caller = lock(&callers.waiting).remove(&id);
                if let Some((caller, answer)) = caller.zip(answer) {
                    // The caller may have cancelled the call.
                    let _ = caller.send(answer);
                }
            }
        });
        stream
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt;
    use tokio::net::TcpListener;
    use tonic::transport::Endpoint;

    use super::*;

    /// Returns a listener whose node accepted the last stream, and a function that sends it a renewal.
    async fn busy_node() -> (TcpListener, impl AsyncFn() -> bool) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let channel = Endpoint::new(format!("http://{}", listener.local_addr().unwrap())).unwrap().connect_lazy();
        let pipeline = Pipeline::new(Handle::current());
        pipeline.was_accepted.store(true, Ordering::Relaxed);
        let uses_stream = async move || {
            lock(&pipeline.state).was_busy = true;
            let headers = Headers { token: None, cluster: Default::default() };
            pipeline.call(&channel, &headers, Call::Renew(Default::default()), true).await.is_some()
        };
        (listener, uses_stream)
    }

    #[tokio::test]
    async fn renewals_keep_using_streams_after_a_broken_connection_but_not_after_a_refused_one() {
        let (listener, uses_stream) = busy_node().await;
        let break_connection = async {
            let (mut connection, _) = listener.accept().await.unwrap();
            // Both sides have begun, so this is more than a failure to connect.
            connection.read_exact(&mut [0; 100]).await.unwrap();
        };
        assert!(tokio::join!(uses_stream(), break_connection).0);

        drop(listener);
        assert!(uses_stream().await);
        assert!(!uses_stream().await, "only a separate request can report that the node is unreachable");
    }

    #[tokio::test]
    async fn renewals_become_separate_requests_when_a_proxy_begins_to_reset_streams() {
        let (listener, uses_stream) = busy_node().await;
        tokio::spawn(async move {
            let (socket, _) = listener.accept().await.unwrap();
            let mut connection = h2::server::handshake(socket).await.unwrap();
            while let Some(Ok((_, mut response))) = connection.accept().await {
                response.send_reset(h2::Reason::REFUSED_STREAM);
            }
        });

        assert!(uses_stream().await);
        assert!(!uses_stream().await);
    }
}
