//! Follows the cluster's members in the background, so that a client outlives the nodes that it was configured with.
//!
//! One request waits at the node that the client uses, until the members change. It causes no traffic meanwhile.

use std::sync::{Arc, Weak};
use std::time::Duration;

use gossip_proto::v1::cluster_service_client::ClusterServiceClient;
use gossip_proto::{FENCE_OFFSET, KNOWN_MEMBERS, v1};
use tokio::time::{Instant, sleep, timeout};
use tonic::Request;
use tonic::transport::Channel;

use crate::bytes_codec::LARGEST_ANSWER;
use crate::endpoints::Pool;
use crate::learned::{Cluster, FOLLOWER_DELAY, PROBE_INTERVAL};
use crate::token::Token;

/// The pause between requests doubles while no node responds.
const FIRST_PAUSE: Duration = Duration::from_millis(100);
const LONGEST_PAUSE: Duration = Duration::from_secs(30);
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);

/// It holds the pool only between two requests, so it does not keep a dropped client alive.
pub(crate) struct Follower {
    pool: Weak<Pool>,
    token: Option<Token>,
    pause: Duration,
}

impl Follower {
    pub(crate) fn new(pool: &Arc<Pool>, token: Option<Token>) -> Self {
        Follower { pool: Arc::downgrade(pool), token, pause: FIRST_PAUSE }
    }

    /// Begins at `first`. If that node stops, it continues at any other that is known.
    pub(crate) async fn run(mut self, first: String) {
        self.follow(&first).await;

        // The calls have lost that node too. The first one that succeeds elsewhere replaces this task.
        sleep(FOLLOWER_DELAY).await;
        while let Some(addresses) = self.pool.upgrade().map(|pool| pool.start_follower_search()) {
            // A redirect may have led to the first node, and the client may not know it as a member yet.
            let redirected = Some(&first).filter(|first| !addresses.contains(first));
            for address in addresses.iter().chain(redirected) {
                self.follow(address).await;
            }
            self.wait().await;
        }
    }

    /// Lets calls use a learned address, if a node of their cluster serves there.
    pub(crate) async fn probe(self, address: String) -> Option<()> {
        // No call uses this connection yet, so none would replace it if it is dead.
        let connection = self.pool.upgrade()?.connection(&address).ok()?;
        self.pool.upgrade()?.open_replacement(&connection, 2 * PROBE_INTERVAL);

        // The node is not ready during an election, and the next probe begins only after another call has timed out.
        let end = Instant::now() + PROBE_INTERVAL;
        while Instant::now() < end {
            if let Some((_, cluster, _)) = self.connect(&address).await {
                self.pool.upgrade()?.confirm(&address, &cluster);
                return Some(());
            }
            sleep(FIRST_PAUSE).await;
        }
        None
    }

    /// Fails unless a ready node of the client's cluster responds. One that is not ready may have been removed long ago.
    /// Also returns the node's id.
    async fn connect(&self, address: &String) -> Option<(ClusterServiceClient<Channel>, Cluster, u64)> {
        let channel = self.pool.upgrade()?.connection(address).ok()?.channel.clone();
        let mut service = ClusterServiceClient::new(channel).max_decoding_message_size(LARGEST_ANSWER);
        let response = timeout(STATUS_TIMEOUT, service.status(self.request(v1::StatusRequest {}))).await.ok()?.ok()?;

        let fence_offset =
            response.metadata().get(FENCE_OFFSET).and_then(|offset| offset.to_str().ok()?.parse().ok())?;
        let status = response.into_inner();
        let cluster = Cluster { id: status.cluster_id, fence_offset };
        (status.ready && self.pool.upgrade()?.accepts(address, &cluster)).then_some((service, cluster, status.node_id))
    }

    /// Returns when the node at this address is of no use.
    async fn follow(&mut self, address: &String) -> Option<()> {
        let (mut service, cluster, node_id) = self.connect(address).await?;
        let mut known = Vec::new();
        loop {
            let mut request = self.request(v1::MembersRequest {});
            request.metadata_mut().insert(KNOWN_MEMBERS, known.join(",").parse().ok()?);
            let members = service.members(request).await.ok()?.into_inner().members;
            let own_address = members.iter().find(|member| member.node_id == node_id).map(|own| own.address.clone());

            // An empty response announces a change.
            let addresses: Vec<String> = members.into_iter().map(|member| member.address).collect();
            if !addresses.is_empty() {
                known = addresses;
                self.pool.upgrade()?.learn(address, &cluster, known.clone());
            }
            if let Some(own_address) = own_address {
                self.pool.upgrade()?.note_route(address, own_address);
            }
            self.pause = FIRST_PAUSE;
            self.wait().await;
        }
    }

    async fn wait(&mut self) {
        sleep(self.pause).await;
        self.pause = LONGEST_PAUSE.min(2 * self.pause);
    }

    fn request<T>(&self, message: T) -> Request<T> {
        Token::request(self.token.as_ref(), message)
    }
}
