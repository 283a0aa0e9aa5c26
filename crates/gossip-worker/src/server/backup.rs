//! Streams a backup to a client.

use std::sync::Arc;
use std::time::Duration;

use gossip_core::consensus::Refusal;
use gossip_proto::errors::broken;
use gossip_proto::v1;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use super::error::refused;
use crate::auth::AuthContext;
use crate::backup::Draft;

/// How long a client may take to read one piece. The node holds a copy of its state meanwhile.
const PIECE_TIMEOUT: Duration = Duration::from_secs(30);

/// The retry delay while another backup is running.
const BUSY: Duration = Duration::from_secs(1);

pub(super) type Pieces = ReceiverStream<Result<v1::BackupResponse, Status>>;

/// One backup at a time: each is a copy of the state in memory.
#[derive(Clone, Debug)]
pub(super) struct Backups(Arc<Semaphore>);

impl Default for Backups {
    fn default() -> Self {
        Backups(Arc::new(Semaphore::new(1)))
    }
}

impl Backups {
    pub(super) fn begin(&self) -> Result<OwnedSemaphorePermit, Status> {
        let busy = |_| refused(&Refusal::Overloaded { retry_after: BUSY }, None);
        Arc::clone(&self.0).try_acquire_owned().map_err(busy)
    }
}

/// Sends the backup in pieces, until it is complete, or the client disconnects or loses access.
pub(super) async fn send(draft: Draft, place: OwnedSemaphorePermit, auth: AuthContext) -> Result<Pieces, Status> {
    let encode = move || {
        let backup = draft.encode();
        tracing::info!(entry = backup.head.index, "sending a backup");
        (backup.seal(), place)
    };
    let (sealed, place) = tokio::task::spawn_blocking(encode).await.map_err(|e| broken(e.to_string()))?;
    // One slot is for a piece, and one is kept free for an error.
    let (out, stream) = mpsc::channel(2);
    tokio::spawn(async move {
        let _place = place;
        let mut revoked = std::pin::pin!(auth.revoked());
        for piece in sealed.pieces() {
            let answer = v1::BackupResponse { piece: piece.to_vec() };
            let room = tokio::select! {
                biased;
                error = &mut revoked => Err(error),
                room = tokio::time::timeout(PIECE_TIMEOUT, out.reserve_many(2)) => {
                    room.map_err(|_| refused(&Refusal::Timeout { in_flight: false }, None))
                }
            };
            let room = match room {
                Ok(room) => room,
                Err(error) => return drop(out.try_send(Err(error))),
            };
            match room.map(|mut places| places.next()) {
                Ok(Some(place)) => place.send(Ok(answer)),
                _ => return,
            }
        }
    });
    Ok(ReceiverStream::new(stream))
}
