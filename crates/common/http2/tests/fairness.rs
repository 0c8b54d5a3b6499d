//! A large response does not starve other connections on its thread, and small responses are
//! batched into one write.

use crate::support::*;
use std::io::Write;
use std::os::unix::net::UnixStream;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};

const RESPONSE_BYTES: usize = 16 << 20;
/// Response offset at which a second client sends a byte.
const TRIGGER_BYTES: usize = 1 << 20;

/// A mock socket that accepts every write immediately.
struct FastClient {
    unsent: Vec<u8>,
    received: Arc<AtomicUsize>,
    writes: Arc<AtomicUsize>,
    other: Option<UnixStream>,
}

impl AsyncRead for FastClient {
    fn poll_read(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<std::io::Result<()>> {
        if self.unsent.is_empty() {
            return Poll::Pending;
        }
        buffer.put_slice(&std::mem::take(&mut self.unsent));
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for FastClient {
    fn poll_write(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<std::io::Result<usize>> {
        self.writes.fetch_add(1, Ordering::Relaxed);
        let received = self.received.fetch_add(bytes.len(), Ordering::Relaxed);
        if let Some(mut other) = self.other.take_if(|_| received >= TRIGGER_BYTES) {
            other.write_all(b"x")?;
        }
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<std::io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<std::io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

#[tokio::test]
async fn large_response_does_not_starve_other_sockets() {
    let (other, socket) = UnixStream::pair().unwrap();
    socket.set_nonblocking(true).unwrap();
    let mut socket = tokio::net::UnixStream::from_std(socket).unwrap();
    let window = (1_u32 << 30).to_be_bytes();
    let unsent = [
        frame(SETTINGS, 0, 0, &[&[0, 4], &window[..]].concat()),
        frame(WINDOW_UPDATE, 0, 0, &window),
        request_frame(1, &format!("/bytes/{RESPONSE_BYTES}")),
    ];
    let received = Arc::new(AtomicUsize::new(0));
    let client = FastClient {
        unsent: unsent.concat(),
        received: received.clone(),
        writes: Arc::default(),
        other: Some(other),
    };
    tokio::spawn(http2::Connection::new(
        Box::new(client),
        DEFAULT_SETTINGS,
        service(&Arc::default()),
    ));
    let reader =
        tokio::spawn(
            async move { socket.read_u8().await.map(|_| received.load(Ordering::Relaxed)) },
        );
    let delay_bytes = reader.await.unwrap().unwrap() - TRIGGER_BYTES;
    assert!(delay_bytes <= 300 << 10, "{delay_bytes} bytes were written first");
}

#[tokio::test]
async fn concurrent_responses_share_one_write() {
    let calls = (0..20).flat_map(|call| request_frame(1 + 2 * call, "/bytes/1000"));
    let unsent = frame(SETTINGS, 0, 0, &[]).into_iter().chain(calls).collect();
    let received = Arc::<AtomicUsize>::default();
    let writes = Arc::<AtomicUsize>::default();
    let client =
        FastClient { unsent, received: received.clone(), writes: writes.clone(), other: None };
    tokio::spawn(http2::Connection::new(
        Box::new(client),
        DEFAULT_SETTINGS,
        service(&Arc::default()),
    ));
    while received.load(Ordering::Relaxed) < 20_000 {
        tokio::task::yield_now().await;
    }
    assert_eq!(writes.load(Ordering::Relaxed), 1);
}

#[tokio::test]
async fn flood_of_calls_yields_to_other_tasks() {
    let calls = (0..1000).flat_map(|call| request_frame(1 + 2 * call, "/never"));
    let unsent = frame(SETTINGS, 0, 0, &[]).into_iter().chain(calls).collect();
    let client =
        FastClient { unsent, received: Arc::default(), writes: Arc::default(), other: None };
    let waiting = Arc::default();
    let mut connection =
        http2::Connection::new(Box::new(client), DEFAULT_SETTINGS, service(&waiting));
    assert!(
        std::future::poll_fn(|cx| Poll::Ready(Pin::new(&mut connection).poll(cx)))
            .await
            .is_pending()
    );
    assert!(
        (2..200).contains(&Arc::strong_count(&waiting)),
        "{} calls ran",
        Arc::strong_count(&waiting) - 1
    );
}
