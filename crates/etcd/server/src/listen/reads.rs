//! Serves key reads from the published view. The replica thread is involved only for a read index, or while the view is
//! withdrawn.
//!
//! Cheap reads run inline on the connection's thread. All others go to a worker, so they never delay the cheap ones.

pub(super) mod deferred;
mod encoding;
pub(super) mod range_stream;
pub(super) mod reply;
pub(super) mod streamed;

use super::context::{ClientServiceContext, known, no_answer, refused};
use super::limits::too_many;
use crate::shared::handle::Operation;
use crate::shared::unsent::{AnswerReservation, UnreadAnswers};
use crate::shared::views::{BorrowedView, ReadView};
use crate::shared::workers::WorkerThreadPool;
use consensus::StateMachine;
use etcd_wire::error::KnownError;
use keyspace::{Answer, AnswerOrError, Keyspace, KeyspaceError, Query};
use std::sync::Arc;
use std::time::Instant;
use tonic::Status;

/// Minimum size of a response that is charged up front. Smaller ones are charged only once they block on the client.
const COUNTED_BYTES: usize = 4 << 10;

impl ClientServiceContext {
    /// Runs a serializable or linearizable query. The response counts as unread until its reservation is dropped.
    pub(super) async fn read_much(&self, query: Query, here: bool) -> Result<(Answer, AnswerReservation), Status> {
        if !query.is_about_keys() {
            return self.ask_for_much(if here { Operation::ReadHere(query) } else { Operation::Read(query) }).await;
        }
        let bytes = <Keyspace>::query_bytes(&query);
        if !here {
            self.confirm(bytes).await?;
        }
        if let Some(answer) = self.read_quickly(&query).await? {
            return Ok(answer);
        }
        let (pool, view) = (self.workers.for_query(&query), self.view().await?.keep());
        Box::pin(
            self.read_on_worker(pool, view, bytes, move |view, unsent| checked_and_reserved(&view, view.read(&query), unsent)),
        )
        .await
    }

    /// Runs a key query on the current thread against local state. Returns `None` if it is too expensive.
    pub(super) async fn read_quickly(&self, query: &Query) -> Result<Option<(Answer, AnswerReservation)>, Status> {
        let view = self.view().await?;
        if self.meter.unsent.is_full() {
            return Err(too_many());
        }
        view.read_quickly(query).map(|read| checked_and_reserved(&view, read, &self.meter.unsent)).transpose()
    }

    /// Runs `read` on a worker. `bytes` is the size of the query. Fails if the queue is full, the request times out in the queue,
    /// or too much response data is unread.
    pub(super) async fn read_on_worker<T: Send + 'static>(
        &self,
        pool: &WorkerThreadPool,
        view: Arc<ReadView>,
        bytes: usize,
        read: impl FnOnce(Arc<ReadView>, &UnreadAnswers) -> Result<T, Status> + Send + 'static,
    ) -> Result<T, Status> {
        let place = self.handle.read_place(bytes).map_err(|why| no_answer(why, true))?;
        let (unsent, deadline) = (self.meter.unsent.clone(), Instant::now() + self.config.request_timeout());
        let job = move || {
            drop(place);
            if Instant::now() > deadline {
                return Err(known(KnownError::Timeout));
            }
            if unsent.is_full() { Err(too_many()) } else { read(view, &unsent) }
        };
        pool.run(job).await
    }

    /// Returns a view of the local keyspace that is at least as recent as any response this member has sent.
    pub(super) async fn view(&self) -> Result<BorrowedView, Status> {
        loop {
            if let Some(view) = self.views.get() {
                return Ok(view);
            }
            // The view is withdrawn for one loop iteration. The next iteration publishes it again.
            Box::pin(self.read(Query::Status, true)).await?;
        }
    }
}

fn checked_and_reserved(
    view: &ReadView,
    read: AnswerOrError,
    unsent: &UnreadAnswers,
) -> Result<(Answer, AnswerReservation), Status> {
    let answer = checked(view, read)?;
    let bytes = answer.bytes();
    Ok((answer, if bytes < COUNTED_BYTES { AnswerReservation::none() } else { AnswerReservation::of(unsent, bytes) }))
}

/// Discards the result if reading the data file failed, so that bad data never reaches a client. The replica stops the member in
/// its next iteration.
pub(super) fn checked<T>(view: &ReadView, read: Result<T, KeyspaceError>) -> Result<T, Status> {
    if view.is_whole() { read.map_err(refused) } else { Err(known(KnownError::Stopped)) }
}
