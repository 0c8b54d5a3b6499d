//! Ends require-leader streams after a prolonged leader loss.

use crate::listen::context::{ClientServiceContext, known_error};
use crate::shared::status::{Leadership, SharedStatus};
use etcd_wire::error::KnownError;
use futures_util::stream::{self, Stream, StreamExt};
use std::future::Future;
use std::time::{Duration, Instant};
use tokio::time::timeout_at;
use tonic::Status;
use tonic::codegen::BoxStream;

/// Wraps a stream that requires a leader.
pub(super) fn require_leader<T>(
    ctx: &ClientServiceContext,
    responses: impl Stream<Item = Result<T, Status>> + Send + 'static,
) -> BoxStream<T> {
    let mut leaderless_timeout =
        Box::pin(leaderless_timeout(ctx.status.clone(), ctx.config.election_timeout));
    let mut responses = Box::pin(responses);
    Box::pin(stream::poll_fn(move |cx| {
        if leaderless_timeout.as_mut().poll(cx).is_ready() {
            return Some(Err(known_error(KnownError::NoLeader))).into();
        }
        responses.poll_next_unpin(cx)
    }))
}

/// Waits until the member has been leaderless for longer than the grace period.
pub(super) async fn leaderless_timeout(status: SharedStatus, election_timeout: Duration) {
    let mut leadership = status.leadership();
    loop {
        let current =
            leadership.wait_for(|state| state.leaderless_since.is_some()).await.map(|state| *state);
        let Some(deadline) = current.ok().and_then(|current| deadline(&current, election_timeout))
        else {
            // The member is shutting down, which will close the connection.
            return std::future::pending().await;
        };
        if timeout_at(deadline.into(), leadership.wait_for(|state| state.leader.is_some()))
            .await
            .is_err()
        {
            return;
        }
    }
}

/// The end of the grace period, or `None` if there is a leader.
fn deadline(leadership: &Leadership, election_timeout: Duration) -> Option<Instant> {
    Some(leadership.leaderless_since? + etcd_member::leaderless_timeout(election_timeout))
}
