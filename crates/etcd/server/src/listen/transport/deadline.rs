//! Ends a call when its `grpc-timeout` expires (gRPC over HTTP/2, "Requests").

use http2::{AbortHandle, CallFuture, EncodedResponseHeaders};
use hyper::header::{CONTENT_TYPE, HeaderMap, HeaderValue};
use std::time::Duration;
use tokio::time::{Instant, timeout_at};
use tonic::Status;

pub(super) const TIMEOUT: &str = "grpc-timeout";
/// Maximum length of gRPC's header: eight digits and a unit. The gateway has no such limit.
const TIMEOUT_BYTES_MAX: usize = 9;
/// Extra time for a response that has begun. The client's own timer should fire first: Go's client
/// reports a truncated message with another error than `context deadline exceeded`.
const RESPONSE_GRACE: Duration = Duration::from_millis(500);

/// The time at which a call ends, if any.
#[derive(Clone, Copy)]
pub(super) struct Deadline(Option<Instant>);

impl Deadline {
    pub(super) const NONE: Deadline = Deadline(None);

    pub(super) fn from_grpc(timeout: &HeaderValue) -> Result<Deadline, Status> {
        let parsed = if timeout.len() <= TIMEOUT_BYTES_MAX { parse(timeout) } else { None };
        match parsed {
            None => Err(Status::internal(
                "malformed grpc-timeout: expected up to 8 digits and one of H, M, S, m, u, n",
            )),
            Some(Duration::ZERO) => Err(exceeded()),
            Some(timeout) => Ok(Deadline(Instant::now().checked_add(timeout))),
        }
    }

    /// As in grpc-gateway, an empty or zero timeout means none.
    pub(super) fn from_gateway(headers: &HeaderMap) -> Result<Deadline, Status> {
        match headers.get(TIMEOUT).filter(|timeout| !timeout.is_empty()).map(parse) {
            Some(None) => Err(Status::invalid_argument(
                "invalid grpc-timeout: expected digits and one of H, M, S, m, u, n",
            )),
            None | Some(Some(Duration::ZERO)) => Ok(Deadline::NONE),
            Some(Some(timeout)) => Ok(Deadline(Instant::now().checked_add(timeout))),
        }
    }

    /// Runs `work` until the deadline. It does not start after the deadline, so a stream that is
    /// always ready ends, too.
    pub(super) async fn limit<T>(
        self,
        work: impl Future<Output = Result<T, Status>>,
    ) -> Result<T, Status> {
        match self.0 {
            None => work.await,
            Some(deadline) if deadline <= Instant::now() => Err(exceeded()),
            Some(deadline) => timeout_at(deadline, work).await.unwrap_or_else(|_| Err(exceeded())),
        }
    }
}

/// Limits a whole gRPC call, including the time in which its client sends or reads nothing.
pub(super) fn enforce(
    deadline: Result<Deadline, Status>,
    mut call: CallFuture,
    stream: AbortHandle,
) -> CallFuture {
    Box::pin(async move {
        let status = match deadline {
            Ok(Deadline(None)) => return call.await,
            Ok(Deadline(Some(deadline))) => match timeout_at(deadline, &mut call).await {
                Ok(()) => return,
                Err(_)
                    if stream.has_sent_headers()
                        && timeout_at(deadline + RESPONSE_GRACE, &mut call).await.is_ok() =>
                {
                    return;
                }
                Err(_) => exceeded(),
            },
            Err(status) => status,
        };
        let mut response = status.into_http::<()>();
        let head = EncodedResponseHeaders::head(response.status(), response.headers());
        response.headers_mut().remove(CONTENT_TYPE);
        // Abort before dropping `call`, which would reset the stream.
        stream.abort(&head, &EncodedResponseHeaders::trailers(response.headers()));
    })
}

fn parse(timeout: &HeaderValue) -> Option<Duration> {
    let (unit, digits) = timeout.as_bytes().split_last()?;
    let count: u64 = str::from_utf8(digits).ok()?.parse().ok()?;
    Some(
        match unit {
            b'H' => Duration::from_secs(count.saturating_mul(3600)),
            b'M' => Duration::from_secs(count.saturating_mul(60)),
            b'S' => Duration::from_secs(count),
            b'm' => Duration::from_millis(count),
            b'u' => Duration::from_micros(count),
            b'n' => Duration::from_nanos(count),
            _ => return None,
        }
        // Go's maximum, 292 years. Timers overflow near the end of `Instant`'s range.
        .min(Duration::from_nanos(i64::MAX as u64)),
    )
}

fn exceeded() -> Status {
    Status::deadline_exceeded("context deadline exceeded")
}
