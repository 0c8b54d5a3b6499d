//! A framed connection and its handshake.
//!
//! ```text
//!   caller     "raft-node" │ version: u8 │ frame: Request as JSON
//!   listener   "raft-node" │ version: u8 │ frame: Hello as JSON
//! ```
//!
//! Unknown JSON fields are ignored, so a later release can announce extensions without a new
//! version.

use super::security::{Security, Socket};
use crate::Options;
use crate::disk::{Metadata, SnapshotHeader};
use crate::frame::{self, HEADER_BYTES, invalid};
use bytes::{Buf, Bytes, BytesMut};
use resolver::{Resolver, split_host_port};
use runtime::peer_socket;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::io::{Error, ErrorKind, Result};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt, ReadHalf, WriteHalf};
use tokio::net::TcpStream;
use tokio::time::timeout;

const MAGIC: &[u8] = b"raft-node";
const VERSION: u8 = 1;
const HANDSHAKE_BYTES_MAX: usize = 1 << 20;
const READ_BYTES: usize = 64 << 10;

#[derive(Serialize, Deserialize)]
pub(crate) struct Request {
    pub(crate) to: u64,
    pub(crate) purpose: Purpose,
    /// `None` from a member that is still starting.
    pub(crate) caller: Option<Hello>,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Purpose {
    Inquire,
    Invite,
    Link,
    Snapshot { term: u64, header: SnapshotHeader },
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Hello {
    pub(crate) process: u64,
    pub(crate) applied: u64,
    pub(crate) has_space: bool,
    /// Version 0.4.0 omits it.
    #[serde(default)]
    pub(crate) sends_reports: bool,
    pub(crate) metadata: Metadata,
}

pub(crate) struct Connection {
    pub(super) address: SocketAddr,
    pub(super) reader: Reader,
    pub(super) writer: Writer,
}

pub(super) struct Reader {
    socket: ReadHalf<Box<dyn Socket>>,
    buffer: BytesMut,
    pub(super) silence_max: Duration,
    pub(super) received_bytes: Arc<AtomicU64>,
}

pub(super) struct Writer(WriteHalf<Box<dyn Socket>>);

/// Timeout for connecting, for a handshake, and for the next bytes on a link.
pub(super) fn network_timeout(options: &Options) -> Duration {
    options.election_timeout.max(Duration::from_secs(1)) * 3
}

impl Connection {
    /// Connects to `HOST:PORT`, and exchanges the greetings.
    pub(crate) async fn dial(
        security: &Security,
        options: &Options,
        address: &str,
        request: &Request,
    ) -> Result<(Connection, Hello)> {
        let limit = network_timeout(options);
        let (host, port) = split_host_port(address)?;
        let socket =
            timeout(limit, Resolver::system().connect_any(&[(host, port)], peer_socket::connect))
                .await??;

        let handshake = async {
            Connection::greet(
                socket.peer_addr()?,
                security.connect(socket, host).await?,
                limit,
                request,
            )
            .await
        };
        timeout(limit, handshake).await?
    }

    pub(super) async fn accept(
        security: &Security,
        options: &Options,
        socket: TcpStream,
        hello: &Hello,
    ) -> Result<(Connection, Request)> {
        let limit = network_timeout(options);
        peer_socket::configure(&socket);
        timeout(limit, async {
            Connection::greet(socket.peer_addr()?, security.accept(socket).await?, limit, hello)
                .await
        })
        .await?
    }

    async fn greet<T: DeserializeOwned>(
        address: SocketAddr,
        socket: Box<dyn Socket>,
        silence_max: Duration,
        own: &impl Serialize,
    ) -> Result<(Connection, T)> {
        let (socket, writer) = tokio::io::split(socket);
        let mut reader =
            Reader { socket, buffer: BytesMut::new(), silence_max, received_bytes: Arc::default() };
        let mut writer = Writer(writer);

        let json = serde_json::to_vec(own)?;
        let mut greeting = [MAGIC, &[VERSION]].concat();
        frame::put(&mut greeting, 0, |buffer| buffer.extend(json));
        writer.write(&greeting).await?;

        reader.fill(1).await?;
        if reader.buffer[0] == MAGIC[0] {
            reader.fill(MAGIC.len() + 1).await?;
        }
        match reader.buffer.strip_prefix(MAGIC) {
            Some([VERSION, ..]) => reader.buffer.advance(MAGIC.len() + 1),
            Some([version, ..]) => {
                return Err(invalid(format!(
                    "it uses protocol version {version} instead of {VERSION}; upgrade the older \
                     member"
                )));
            }
            _ => {
                return Err(invalid(
                    "it does not use raft-node's protocol; check the address, and that all members \
                     or none use TLS",
                ));
            }
        }
        let theirs = serde_json::from_slice(&reader.frame(HANDSHAKE_BYTES_MAX).await?);
        Ok((
            Connection { address, reader, writer },
            theirs.map_err(|_| invalid("its handshake is malformed"))?,
        ))
    }
}

impl Reader {
    pub(super) async fn frame(&mut self, bytes_max: usize) -> Result<Bytes> {
        self.fill(HEADER_BYTES).await?;
        let end = HEADER_BYTES + frame::payload_bytes(&self.buffer, bytes_max)?;
        self.fill(end).await?;

        // Copied, or a small cached entry would keep the whole buffer alive.
        let payload = Bytes::copy_from_slice(&self.buffer[HEADER_BYTES..end]);
        frame::verify(&self.buffer, 0, &payload)?;
        self.buffer.advance(end);
        Ok(payload)
    }

    pub(super) async fn fill(&mut self, bytes: usize) -> Result<()> {
        while self.buffer.len() < bytes {
            self.buffer.reserve(READ_BYTES);
            match timeout(self.silence_max, self.socket.read_buf(&mut self.buffer)).await?? {
                0 => {
                    return Err(Error::new(
                        ErrorKind::UnexpectedEof,
                        "the peer closed the connection; see its journal",
                    ));
                }
                count => self.received_bytes.fetch_add(count as u64, Ordering::Relaxed),
            };
        }
        Ok(())
    }
}

impl Writer {
    pub(super) async fn frame(&mut self, payload: &[u8]) -> Result<()> {
        let mut buffer = Vec::new();
        frame::put(&mut buffer, 0, |buffer| buffer.extend_from_slice(payload));
        self.write(&buffer).await
    }

    pub(super) async fn write(&mut self, bytes: &[u8]) -> Result<()> {
        self.0.write_all(bytes).await?;
        self.0.flush().await
    }
}
