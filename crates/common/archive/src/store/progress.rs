//! Times out a request whose connection transfers nothing. A slow transfer may take any time: no
//! rule of `archivist` depends on when a request ends, because other members take over the lease,
//! and a late write of the manifest conflicts.

use super::failure::{self, Failure, Kind};
use hyper_util::client::legacy::connect::{CaptureConnection, capture_connection};
use object_store::client::HttpRequest;
use std::error::Error;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Timeout for a connection that transfers nothing.
pub(super) const STALL_TIMEOUT: Duration = Duration::from_secs(STALLED_CHECKS_MAX);
/// The timeout counts checks, so that a pause of this process does not look like a stall.
const STALLED_CHECKS_MAX: u64 = 15;
const CHECK_INTERVAL: Duration =
    if cfg!(test) { Duration::from_millis(10) } else { Duration::from_secs(1) };
/// An upload gets a further check for each multiple of this size, because a proxy may accept it at
/// once, and forward it slowly.
const BUFFERED_BYTES_PER_CHECK: u64 = 100_000;

/// The number of bytes that a connection has sent and received.
#[derive(Clone, Default)]
pub(super) struct ByteCount(Arc<AtomicU64>);

/// Observes the connection that carries a request.
pub(super) struct Progress {
    connection: CaptureConnection,
    stalled_checks_max: u64,
}

impl ByteCount {
    pub(super) fn add(&self, bytes: usize) {
        self.0.fetch_add(bytes as u64, Ordering::Relaxed);
    }
}

impl Progress {
    pub(super) fn of(request: &mut HttpRequest) -> Progress {
        let stalled_checks_max =
            STALLED_CHECKS_MAX + request.body().content_length() as u64 / BUFFERED_BYTES_PER_CHECK;
        Progress { connection: capture_connection(request), stalled_checks_max }
    }

    /// Waits for the response's head or its body.
    pub(super) async fn wait<T, E: Error + 'static>(
        &self,
        transfer: impl Future<Output = Result<T, E>>,
    ) -> Result<T, Failure> {
        let mut transfer = pin!(transfer);
        let mut bytes = self.bytes();
        let mut stalled_checks = 0;

        let message = loop {
            match tokio::time::timeout(CHECK_INTERVAL, &mut transfer).await {
                Ok(Ok(value)) => return Ok(value),
                // hyper's own message only names the phase that failed.
                Ok(Err(error)) => {
                    break failure::causes(&error)
                        .last()
                        .map(ToString::to_string)
                        .unwrap_or_default();
                }
                Err(_) => {}
            }

            let previous = std::mem::replace(&mut bytes, self.bytes());
            stalled_checks = if bytes == previous { stalled_checks + 1 } else { 0 };
            if stalled_checks == self.stalled_checks_max {
                break format!("no data was transferred for {stalled_checks} s");
            }
        };
        Err(Failure { kind: Kind::Transient, message: failure::printable(&message) })
    }

    /// `None` until the request has a connection.
    fn bytes(&self) -> Option<u64> {
        let mut extras = http::Extensions::new();
        self.connection.connection_metadata().as_ref()?.get_extras(&mut extras);
        extras.get::<ByteCount>().map(|count| count.0.load(Ordering::Relaxed))
    }
}

#[cfg(test)]
mod tests {
    use super::super::http::{Server, Transport};
    use super::*;
    use http_body_util::BodyExt;
    use object_store::client::HttpService;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpSocket, TcpStream};
    use tokio::time::sleep;

    const CHUNK_BYTES: usize = 32 << 10;

    /// The server shares the client's thread, so load delays both alike. It never closes the
    /// connection.
    async fn exchange(
        upload_bytes: usize,
        serve: impl AsyncFnOnce(&mut TcpStream),
    ) -> Result<usize, String> {
        let socket = TcpSocket::new_v4().unwrap();
        socket.set_recv_buffer_size(CHUNK_BYTES as u32).unwrap();
        socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let listener = socket.listen(1).unwrap();
        let request = http::Request::put(format!("http://{}/", listener.local_addr().unwrap()));
        let request = request.body(vec![0_u8; upload_bytes].into()).unwrap();

        let server = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            stream.set_nodelay(true).unwrap();
            stream.read_u8().await.unwrap();
            serve(&mut stream).await;
            std::future::pending().await
        };
        // This kind of server is never reached through a proxy.
        let transport = Transport::new(
            Server::InstanceMetadata,
            tls::Connector::new(tls::Settings::default(), None).unwrap(),
        );
        let response = tokio::select! {
            response = transport.call(request) => response,
            response = server => response,
        };

        let body = response.map_err(|error| error.to_string())?.into_body();
        Ok(body.collect().await.unwrap().to_bytes().len())
    }

    #[tokio::test]
    async fn slow_download_outlasts_the_timeout() {
        let trickle = async |stream: &mut TcpStream| {
            stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 50\r\n\r\n").await.unwrap();
            for _ in 0..50 {
                sleep(CHECK_INTERVAL).await;
                stream.write_all(b"x").await.unwrap();
            }
        };
        assert_eq!(exchange(0, trickle).await, Ok(50));
    }

    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn slow_upload_outlasts_the_timeout() {
        const CHUNKS: usize = 128;
        let read_slowly = async |stream: &mut TcpStream| {
            for _ in 0..CHUNKS {
                sleep(CHECK_INTERVAL).await;
                stream.read_exact(&mut vec![0; CHUNK_BYTES]).await.unwrap();
            }
            stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n").await.unwrap();
        };
        assert_eq!(exchange(CHUNKS * CHUNK_BYTES, read_slowly).await, Ok(0));
    }

    #[tokio::test]
    async fn stall_times_out_in_every_phase() {
        for (upload_bytes, response) in
            [(1 << 20, ""), (0, ""), (0, "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nx")]
        {
            let stall =
                async |stream: &mut TcpStream| stream.write_all(response.as_bytes()).await.unwrap();
            let error = exchange(upload_bytes, stall).await.unwrap_err();
            assert!(error.contains("no data was transferred"), "{error}");
        }
    }
}
