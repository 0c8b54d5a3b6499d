//! A TCP proxy that delays the traffic between members. Unlike [`crate::relay`], it needs no
//! privileges.
//!
//! ```text
//!   socket ──▶ reader thread ── chunks, each with its due time ──▶ writer thread ──▶ socket      (in each direction)
//! ```
//!
//! Chunks wait concurrently, as packets on a link do. Threads keep the time, because tokio's timer
//! rounds up to a millisecond, and because the load generator occupies the runtime. The TCP
//! handshake is not delayed.

use std::io::{self, ErrorKind, Read, Write};
use std::net::{Ipv4Addr, Shutdown, TcpStream};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};
use tokio::net::TcpListener;
use tokio::task::JoinSet;

const CHUNK_BYTES_MAX: usize = 64 << 10;
/// Maximum number of chunks in flight in one direction of a connection.
const CHUNKS_MAX: usize = 1024;
/// Timeout for a member to open its port.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
const RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// The proxies of a cluster. Dropping them closes their listeners.
#[derive(Default)]
pub(crate) struct DelayProxies(JoinSet<()>);

impl DelayProxies {
    /// Returns a new loopback port that leads to `target_port`, with half of `round_trip` in each
    /// direction.
    pub(crate) async fn add(&mut self, target_port: u16, round_trip: Duration) -> io::Result<u16> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let port = listener.local_addr()?.port();

        self.0.spawn(async move {
            loop {
                if let Err(error) = accept(&listener, target_port, round_trip / 2).await {
                    eprintln!(
                        "quorate bench: cannot forward a connection between members: {error}"
                    );
                    tokio::time::sleep(RETRY_INTERVAL).await;
                }
            }
        });
        Ok(port)
    }
}

/// Measures round trips through a proxy, which exceed `round_trip` by the time that its threads
/// take to wake up.
pub(crate) async fn probe(round_trip: Duration, count: usize) -> io::Result<Vec<Duration>> {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
    let mut proxies = DelayProxies::default();
    let port = proxies.add(listener.local_addr()?.port(), round_trip).await?;
    let mut client = tokio::net::TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await?;
    let (mut server, _) = tokio::time::timeout(10 * CONNECT_TIMEOUT, listener.accept()).await??;

    let mut samples = Vec::new();
    for _ in 0..count {
        let sent_at = Instant::now();
        client.write_u8(0).await?;
        server.read_u8().await?;
        server.write_u8(0).await?;
        client.read_u8().await?;
        samples.push(sent_at.elapsed());
    }
    Ok(samples)
}

async fn accept(listener: &TcpListener, target_port: u16, delay: Duration) -> io::Result<()> {
    let inbound = listener.accept().await?.0.into_std()?;
    inbound.set_nonblocking(false)?;
    // An error closes the connection, and the member reconnects.
    thread::Builder::new().spawn(move || forward(&inbound, target_port, delay)).map(drop)
}

fn forward(inbound: &TcpStream, target_port: u16, delay: Duration) -> io::Result<()> {
    let outbound = connect(target_port)?;
    inbound.set_nodelay(true)?;
    outbound.set_nodelay(true)?;

    thread::scope(|scope| {
        for (source, destination) in [(inbound, &outbound), (&outbound, inbound)] {
            let (queue, chunks) = mpsc::sync_channel(CHUNKS_MAX);
            scope.spawn(move || read_chunks(source, delay, queue));
            scope.spawn(move || write_chunks(destination, chunks));
        }
    });
    Ok(())
}

/// Retries on behalf of the member. A Java follower that connects before its leader listens retries
/// a refused connection, but starts a new election after a closed one.
fn connect(port: u16) -> io::Result<TcpStream> {
    let deadline = Instant::now() + CONNECT_TIMEOUT;
    loop {
        match TcpStream::connect((Ipv4Addr::LOCALHOST, port)) {
            Err(_) if Instant::now() < deadline => thread::sleep(RETRY_INTERVAL),
            result => return result,
        }
    }
}

/// The last chunk is empty, so that the end of the stream is also delayed.
fn read_chunks(
    mut source: &TcpStream,
    delay: Duration,
    queue: mpsc::SyncSender<(Instant, Vec<u8>)>,
) {
    let mut buffer = vec![0; CHUNK_BYTES_MAX];
    loop {
        let length = match source.read(&mut buffer) {
            Err(error) if error.kind() == ErrorKind::Interrupted => continue,
            result => result.unwrap_or(0),
        };
        if queue.send((Instant::now() + delay, buffer[..length].to_vec())).is_err() || length == 0 {
            return;
        }
    }
}

fn write_chunks(mut destination: &TcpStream, chunks: mpsc::Receiver<(Instant, Vec<u8>)>) {
    for (due, chunk) in chunks {
        thread::sleep(due.saturating_duration_since(Instant::now()));
        if destination.write_all(&chunk).is_err() {
            break;
        }
    }
    let _ = destination.shutdown(Shutdown::Write);
}
