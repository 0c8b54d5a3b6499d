//! Ends require-leader streams after a prolonged leader loss.

use crate::listen::context::{ClientServiceContext, known};
use crate::shared::status::{Leadership, StatusBoard};
use etcd_member::Options;
use etcd_wire::error::KnownError;
use futures_util::stream::{self, Stream, StreamExt};
use std::future::Future;
use std::time::{Duration, Instant};
use tokio::time::timeout_at;
use tonic::Status;
use tonic::codegen::BoxStream;

/// Wraps a stream that requires a leader.
pub(super) fn led<T>(
    port: &ClientServiceContext,
    answers: impl Stream<Item = Result<T, Status>> + Send + 'static,
) -> BoxStream<T> {
    let mut abandoned = Box::pin(abandoned(port.board.clone(), port.config.election_timeout));
    let mut answers = Box::pin(answers);
    Box::pin(stream::poll_fn(move |cx| {
        if abandoned.as_mut().poll(cx).is_ready() {
            return Some(Err(known(KnownError::NoLeader))).into();
        }
        answers.poll_next_unpin(cx)
    }))
}

/// Waits until the member has been leaderless for longer than the grace period.
async fn abandoned(board: StatusBoard, election_timeout: Duration) {
    let mut leadership = board.leadership();
    loop {
        let now = leadership.wait_for(|known| known.leaderless.is_some()).await.map(|known| *known);
        let Some(end) = now.ok().and_then(|now| end(&now, election_timeout)) else {
            // The member is shutting down, which will close the connection.
            return std::future::pending().await;
        };
        if timeout_at(end.into(), leadership.wait_for(|known| known.leader.is_some())).await.is_err() {
            return;
        }
    }
}

/// The end of the grace period, or `None` if there is a leader.
fn end(leadership: &Leadership, election_timeout: Duration) -> Option<Instant> {
    Some(leadership.leaderless? + Options::default().patience_without_leader(election_timeout))
}
