//! Follows the cluster's members in the background, so that a client outlives the nodes that it was configured with.
//!
//! One request waits at the node that the client uses, until the members change. It causes no traffic meanwhile.

use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::future::{join_all, select_all};
use gossip_proto::identity::ClusterIdentity;
use gossip_proto::v1::cluster_service_client::ClusterServiceClient;
use gossip_proto::{FENCE_OFFSET, KNOWN_MEMBERS, v1};
use tokio::time::{Instant, sleep, timeout};
use tonic::transport::Channel;

use crate::route::endpoints::Pool;
use crate::route::learned::{FOLLOWER_DELAY, PROBE_INTERVAL};
use crate::transport::bytes_codec::LARGEST_ANSWER;
use crate::transport::own_cluster::{GONE_AFTER, Headers, Search};

/// The pause between requests doubles while no node responds.
const FIRST_PAUSE: Duration = Duration::from_millis(100);
const LONGEST_PAUSE: Duration = Duration::from_secs(30);
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);

type Service = ClusterServiceClient<Channel>;

/// It holds the pool only between two requests, so it does not keep a dropped client alive.
pub(crate) struct Follower {
    pool: Weak<Pool>,
    headers: Headers,
    pause: Duration,
}

impl Follower {
    pub(crate) fn new(pool: &Arc<Pool>, headers: Headers) -> Self {
        Follower { pool: Arc::downgrade(pool), headers, pause: FIRST_PAUSE }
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
            if self.connect(&address).await.is_some() {
                self.pool.upgrade()?.confirm(&address);
                return Some(());
            }
            sleep(FIRST_PAUSE).await;
        }
        None
    }

    /// Asks every known address for a node of the client's cluster, because an endpoint has led to another.
    pub(crate) async fn search(self, search: Search) -> Option<()> {
        let addresses = self.pool.upgrade()?.known_addresses();
        let attempts = addresses.iter().map(|address| Box::pin(self.find_own_node(address)));
        if timeout(GONE_AFTER, select_all(attempts)).await.is_ok() {
            return Some(());
        }

        let endpoints = self.pool.upgrade()?.endpoints().to_vec();
        let mut others = Vec::new();
        for response in join_all(endpoints.iter().map(|endpoint| self.status(endpoint))).await {
            match response {
                Ok(_) => return Some(()),
                Err(other) => others.extend(other),
            }
        }
        search.give_up(others);
        None
    }

    async fn find_own_node(&self, address: &str) {
        while self.status(address).await.is_err() {
            sleep(PROBE_INTERVAL).await;
        }
    }

    /// Fails unless a node of the client's cluster responds. The error has the other cluster, if there is one.
    async fn status(&self, address: &str) -> Result<(Service, v1::StatusResponse), Option<ClusterIdentity>> {
        let connection = self.pool.upgrade().and_then(|pool| pool.connection(address).ok()).ok_or(None)?;
        let mut service =
            ClusterServiceClient::new(connection.channel.clone()).max_decoding_message_size(LARGEST_ANSWER);
        let response = timeout(STATUS_TIMEOUT, service.status(self.headers.request(v1::StatusRequest {}))).await;
        let response = response.map_err(|_| None)?.map_err(|error| ClusterIdentity::of_response(error.metadata()))?;

        // A node of 0.7.0 checks no request. Its identity is its cluster's id and fence offset.
        let offset = response.metadata().get(FENCE_OFFSET).and_then(|offset| offset.to_str().ok()?.parse().ok());
        let reported = ClusterIdentity::of_response(response.metadata());
        let status = response.into_inner();
        let of_last_release = || Some(ClusterIdentity::new(&status.cluster_id, offset?));
        let identity = reported.or_else(of_last_release).ok_or(None)?;
        if self.headers.cluster.accepts(identity.clone(), status.ready) {
            Ok((service, status))
        } else {
            Err(Some(identity))
        }
    }

    /// Fails unless a ready node of the client's cluster responds. One that is not ready may have been removed long ago.
    /// Also returns the node's id.
    async fn connect(&self, address: &str) -> Option<(Service, u64)> {
        let (service, status) = self.status(address).await.ok()?;
        status.ready.then_some((service, status.node_id))
    }

    /// Returns when the node at this address is of no use.
    async fn follow(&mut self, address: &String) -> Option<()> {
        let (mut service, node_id) = self.connect(address).await?;
        let mut known = Vec::new();
        loop {
            let mut request = self.headers.request(v1::MembersRequest {});
            request.metadata_mut().insert(KNOWN_MEMBERS, known.join(",").parse().ok()?);
            let members = service.members(request).await.ok()?.into_inner().members;
            let own_address = members.iter().find(|member| member.node_id == node_id).map(|own| own.address.clone());

            // An empty response announces a change.
            let addresses: Vec<String> = members.into_iter().map(|member| member.address).collect();
            if !addresses.is_empty() {
                known = addresses;
                self.pool.upgrade()?.learn(address, known.clone());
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
}
