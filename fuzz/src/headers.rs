//! An HTTP/2 connection must terminate when the client disconnects, for any input and any chunk
//! boundaries.

use bytes::Bytes;
use http::Response;
use http_body_util::{BodyExt, Full};
use http2::{Connection, ConnectionSettings, Service};
use std::cell::RefCell;
use std::collections::VecDeque;
use std::io::Result;
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, ReadBuf, join, sink};
use tokio::runtime::{Builder, Runtime};

const SETTINGS: ConnectionSettings = ConnectionSettings {
    stream_window: 65_535,
    withheld_window: 0,
    connection_window: 65_535,
    streams_max: 4,
    head_bytes_max: 1_000,
    pings: None,
};

thread_local! {
    static RUNTIME: RefCell<Runtime> = RefCell::new(Builder::new_current_thread().enable_time().build().expect("build runtime"));
}

/// A reader that yields fixed-size chunks and returns `Pending` between them.
struct ChunkedReader {
    bytes: VecDeque<u8>,
    size: usize,
    pending: bool,
}

impl AsyncRead for ChunkedReader {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        out: &mut ReadBuf<'_>,
    ) -> Poll<Result<()>> {
        self.pending = !self.pending;
        if self.pending {
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        let count = self.size.min(out.remaining()).min(self.bytes.len());
        let chunk: Vec<u8> = self.bytes.drain(..count).collect();
        out.put_slice(&chunk);
        Poll::Ready(Ok(()))
    }
}

/// Echoes each request's headers and body.
fn echo() -> Service {
    Box::new(|head, body, responder| {
        Box::pin(async move {
            if let (Some(request), Ok(body)) = (head.into_request(), body.collect().await) {
                let mut response = Response::new(Full::<Bytes>::new(body.to_bytes()));
                *response.headers_mut() = request.into_parts().0.headers;
                responder.respond(response).await;
            }
        })
    })
}

/// Serves a connection that receives `bytes`, and returns its error, if any.
async fn connection_error(bytes: &[u8], size: usize) -> Option<String> {
    let socket = join(
        ChunkedReader { bytes: bytes.iter().copied().collect(), size, pending: false },
        sink(),
    );
    Connection::new(Box::new(socket), SETTINGS, echo()).await.err().map(|error| error.to_string())
}

pub(crate) fn run(data: &[u8]) {
    let [size, _, bytes @ ..] = data else { return };
    RUNTIME.with_borrow(|runtime| {
        runtime.block_on(async {
            let errors = [
                connection_error(bytes, usize::MAX).await,
                connection_error(bytes, usize::from(*size) + 1).await,
            ];
            // Flow control and stream state errors depend on handler progress. All other errors
            // depend only on the input.
            if !errors.iter().flatten().any(|error| {
                ["window", "closed stream", "stream ids must increase"]
                    .iter()
                    .any(|text| error.contains(text))
            }) {
                assert_eq!(errors[0], errors[1]);
            }
        });
    });
}
