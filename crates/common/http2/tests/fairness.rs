//! A large response does not starve other connections on its thread, and small responses are batched into one write.

use crate::support::*;
use std::io::Write;
use std::os::unix::net::UnixStream;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};

const ANSWER_BYTES: usize = 16 << 20;
/// Response offset at which a second client sends a byte.
const MEANWHILE_BYTES: usize = 1 << 20;

/// A mock socket that accepts every write immediately.
struct QuickClient {
    unsent: Vec<u8>,
    taken: Arc<AtomicUsize>,
    writes: Arc<AtomicUsize>,
    other: Option<UnixStream>,
}

impl AsyncRead for QuickClient {
    fn poll_read(mut self: Pin<&mut Self>, _: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<std::io::Result<()>> {
        if self.unsent.is_empty() {
            return Poll::Pending;
        }
        buffer.put_slice(&std::mem::take(&mut self.unsent));
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for QuickClient {
    fn poll_write(mut self: Pin<&mut Self>, _: &mut Context<'_>, bytes: &[u8]) -> Poll<std::io::Result<usize>> {
        self.writes.fetch_add(1, Ordering::Relaxed);
        let taken = self.taken.fetch_add(bytes.len(), Ordering::Relaxed);
        if let Some(mut other) = self.other.take_if(|_| taken >= MEANWHILE_BYTES) {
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
async fn another_socket_is_read_within_a_few_writes_of_a_long_answer() {
    let (other, socket) = UnixStream::pair().unwrap();
    socket.set_nonblocking(true).unwrap();
    let mut socket = tokio::net::UnixStream::from_std(socket).unwrap();
    let window = (1_u32 << 30).to_be_bytes();
    let unsent = [
        frame(SETTINGS, 0, 0, &[&[0, 4], &window[..]].concat()),
        frame(WINDOW_UPDATE, 0, 0, &window),
        ask(1, &format!("/bytes/{ANSWER_BYTES}")),
    ];
    let taken = Arc::new(AtomicUsize::new(0));
    let client = QuickClient { unsent: unsent.concat(), taken: taken.clone(), writes: Arc::default(), other: Some(other) };
    tokio::spawn(http2::Connection::new(Box::new(client), USUAL, service(&Arc::default())));
    let heard = tokio::spawn(async move { socket.read_u8().await.map(|_| taken.load(Ordering::Relaxed)) });
    let waited = heard.await.unwrap().unwrap() - MEANWHILE_BYTES;
    assert!(waited <= 300 << 10, "{waited} bytes were written first");
}

#[tokio::test]
async fn calls_that_arrive_together_are_answered_in_one_write() {
    let calls = (0..20).flat_map(|call| ask(1 + 2 * call, "/bytes/1000"));
    let unsent = frame(SETTINGS, 0, 0, &[]).into_iter().chain(calls).collect();
    let (taken, writes) = (Arc::<AtomicUsize>::default(), Arc::<AtomicUsize>::default());
    let client = QuickClient { unsent, taken: taken.clone(), writes: writes.clone(), other: None };
    tokio::spawn(http2::Connection::new(Box::new(client), USUAL, service(&Arc::default())));
    while taken.load(Ordering::Relaxed) < 20_000 {
        tokio::task::yield_now().await;
    }
    assert_eq!(writes.load(Ordering::Relaxed), 1);
}
