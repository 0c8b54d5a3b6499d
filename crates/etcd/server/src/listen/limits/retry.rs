//! Turns a reached limit into a wait, and never into an error that clients treat as final.
//!
//! A step that finds a queue of the replica full fails with [`overloaded`] before it has any
//! effect, and its call repeats it after a [`Backoff`]. The error reaches the client only if there
//! is no memory to receive the request or to let it wait.
//!
//! | Error | What Go's clientv3 does |
//! |---|---|
//! | ResourceExhausted | Fails the call, or cancels the stream's watches |
//! | Unavailable | Repeats a read, and reopens a stream. Fails a write |
//! | Any of etcd's messages, from the `Authenticate` that precedes each stream | Cancels the watches |
//! | Unavailable with [`CLIENTV3_RETRY_MESSAGE`] | Repeats any call, on its next endpoint |

use etcd_member::overload_retry_delay;
use etcd_wire::error::KnownError;
use std::error::Error;
use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tokio::time::{Instant, Sleep, sleep};
use tonic::Status;

/// The message by which clientv3 recognizes a call that is safe to repeat
/// (`isSafeRetryMutableRPC`).
const CLIENTV3_RETRY_MESSAGE: &str = "there is no connection available";

/// The source of a status after which the call may be repeated.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Retry {
    /// This member can repeat it.
    Overloaded,
    /// The client should repeat it, preferably on another member.
    Elsewhere,
}

/// The error for an exhausted budget. The failed step must have had no effect.
pub(crate) fn overloaded() -> Status {
    unavailable(KnownError::TooManyRequests.text(), Retry::Overloaded)
}

/// The error for a call that this member cannot serve now, and that is safe to repeat.
pub(crate) fn retry_elsewhere(message: impl Into<String>) -> Status {
    unavailable(message, Retry::Elsewhere)
}

fn unavailable(message: impl Into<String>, retry: Retry) -> Status {
    let mut status = Status::unavailable(message);
    status.set_source(Arc::new(retry));
    status
}

pub(crate) fn is_overloaded(status: &Status) -> bool {
    retry_of(status) == Some(Retry::Overloaded)
}

/// Rewords an error after which the call is safe to repeat, so that clientv3 repeats it.
pub(crate) fn for_clientv3(status: Status) -> Status {
    if retry_of(&status).is_some() { Status::unavailable(CLIENTV3_RETRY_MESSAGE) } else { status }
}

fn retry_of(status: &Status) -> Option<Retry> {
    status.source()?.downcast_ref().copied()
}

/// Repeats a step while the member is overloaded.
pub(crate) async fn wait_for_capacity<T, F: Future<Output = Result<T, Status>>>(
    mut step: impl FnMut() -> F,
) -> Result<T, Status> {
    let mut backoff = Backoff::default();
    loop {
        match step().await {
            Err(status) if is_overloaded(&status) => {}
            result => return result,
        }
        backoff.wait().await;
    }
}

/// The delays between the attempts of one step.
#[derive(Default)]
pub(crate) struct Backoff {
    since: Option<Instant>,
    timer: Option<Pin<Box<Sleep>>>,
}

impl Backoff {
    pub(crate) async fn wait(&mut self) {
        poll_fn(|cx| self.poll_wait(cx)).await;
    }

    /// Wakes the task when the next attempt is due.
    pub(crate) fn schedule(&mut self, cx: &mut Context<'_>) {
        while self.poll_wait(cx).is_ready() {}
    }

    fn poll_wait(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let since = *self.since.get_or_insert_with(Instant::now);
        ready!(
            self.timer
                .get_or_insert_with(|| Box::pin(sleep(overload_retry_delay(since.elapsed()))))
                .as_mut()
                .poll(cx)
        );
        self.timer = None;
        Poll::Ready(())
    }
}

impl fmt::Display for Retry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the call is safe to repeat")
    }
}

impl Error for Retry {}
