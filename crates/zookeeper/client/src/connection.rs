//! A connection to one ZooKeeper server, and a session over it.

use super::encryption::{Transport, ZkTlsArgs};
use super::local::LocalTree;
use bytes::{Bytes, BytesMut};
use std::collections::VecDeque;
use std::time::Duration;
use tls::Stream;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use znodes::{QueryOp, WatchEventKind, WriteOp};
use zookeeper_wire::client::{
    self, ConnectRequest, ConnectResponse, FrameFromServer, ReplyBody, RequestBody,
    RequestWithHeader,
};

/// Maximum reply size. Servers impose no limit, and child lists can be very large.
const REPLY_BYTES_MAX: usize = 256 << 20;
/// Buffer space reserved for each read.
const READ_BYTES: usize = 64 << 10;

const CLOSED: &str = "the server closed the connection";
const UNRESPONSIVE: &str = "the server is not responding";

/// A request failure.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ClientError {
    /// The server rejected the request with this error code.
    Rejected(i32),
    /// The connection failed or was lost, so the outcome of the request is unknown. Another server
    /// may be available.
    Connection(String),
}

/// A failure to open an authenticated session.
#[derive(Debug)]
pub(crate) enum ConnectError {
    Unavailable(String),
    /// Retrying with the same credentials does not help.
    AuthFailed(String),
}

impl ConnectError {
    pub(crate) fn message(self) -> String {
        let (ConnectError::Unavailable(message) | ConnectError::AuthFailed(message)) = self;
        message
    }
}

impl From<ClientError> for ConnectError {
    fn from(error: ClientError) -> ConnectError {
        match error {
            ClientError::Connection(reason) => ConnectError::Unavailable(reason),
            ClientError::Rejected(code) => ConnectError::AuthFailed(super::show::error(code)),
        }
    }
}

/// Session credentials, valid on any server of the ensemble. The default value requests a new
/// session.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Session {
    pub id: i64,
    pub password: [u8; 16],
}

/// A notification from a watch.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WatchNotification {
    /// The zxid of the triggering transaction, or −1 from servers before 3.9.
    pub zxid: i64,
    pub event: WatchEventKind,
    pub path: String,
}

/// A session over one connection. If dropped without [`Connection::close`], the session remains
/// until it expires.
pub struct Connection {
    link: Link,
    received: BytesMut,
    next_xid: i32,
    timeout: Duration,
    /// Replaces the session timeout as the time that a request waits for a silent server.
    request_timeout: Option<Duration>,
    session: Session,
    events: VecDeque<WatchNotification>,
    pending_pings: usize,
    last_zxid: i64,
}

enum Link {
    Server(Stream),
    Local(LocalTree),
}

impl Link {
    fn stream(&mut self) -> &mut Stream {
        match self {
            Link::Server(stream) => stream,
            Link::Local(_) => unreachable!("a local tree has only requests and their replies"),
        }
    }
}

impl Connection {
    /// Opens a new session on the server at `address` ("host:port").
    pub async fn open(address: &str, session_timeout: Duration) -> Result<Connection, ClientError> {
        Connection::handshake(
            address,
            &ZkTlsArgs::default(),
            &Session::default(),
            session_timeout,
            0,
        )
        .await
    }

    /// Resumes a session, possibly on a different server.
    pub async fn resume(
        address: &str,
        session: &Session,
        session_timeout: Duration,
    ) -> Result<Connection, ClientError> {
        Connection::handshake(address, &ZkTlsArgs::default(), session, session_timeout, 0).await
    }

    /// Opens or resumes a session. A server that has not reached `last_zxid` closes the connection.
    pub async fn handshake(
        address: &str,
        encryption: &ZkTlsArgs,
        session: &Session,
        session_timeout: Duration,
        last_zxid: i64,
    ) -> Result<Connection, ClientError> {
        let transport = encryption
            .transport()
            .map_err(|error| ClientError::Connection(format!("{error:#}")))?;
        Connection::handshake_over(address, &transport, session, session_timeout, last_zxid).await
    }

    pub(crate) async fn handshake_over(
        address: &str,
        transport: &Transport,
        session: &Session,
        session_timeout: Duration,
        last_zxid: i64,
    ) -> Result<Connection, ClientError> {
        let connection_error =
            |error: std::io::Error| ClientError::Connection(format!("{address}: {error}"));
        let stream = transport.connect(address).await.map_err(connection_error)?;
        let mut connection = Connection {
            session: session.clone(),
            last_zxid,
            ..Connection::new(Link::Server(stream), session_timeout)
        };
        let request = ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: last_zxid,
            timeout: i32::try_from(session_timeout.as_millis()).unwrap_or(i32::MAX),
            session: session.id,
            password: Bytes::copy_from_slice(&session.password),
            read_only: Some(false),
        };
        let mut out = BytesMut::new();
        request.encode(&mut out);
        connection.send(&out).await?;
        let hint = if connection.link.stream().is_secure() {
            ""
        } else {
            " (the server is not ready, or this port requires TLS)"
        };
        let frame = connection.frame().await.map_err(|error| match error {
            ClientError::Connection(reason) => {
                ClientError::Connection(format!("{address}: {reason}{hint}"))
            }
            rejected @ ClientError::Rejected(_) => rejected,
        })?;
        let response = ConnectResponse::decode(&frame)
            .map_err(|error| ClientError::Connection(format!("{address}: {error}")))?;
        if response.session == 0 {
            return Err(ClientError::Connection(format!(
                "{address}: the server did not grant a session"
            )));
        }
        connection.session = Session { id: response.session, password: response.password };
        connection.timeout = Duration::from_millis(u64::try_from(response.timeout).unwrap_or(0));
        Ok(connection)
    }

    /// A connection whose requests `tree` serves. It cannot wait for events.
    pub(crate) fn local(tree: LocalTree) -> Connection {
        Connection::new(Link::Local(tree), Duration::MAX)
    }

    fn new(link: Link, timeout: Duration) -> Connection {
        Connection {
            link,
            received: BytesMut::new(),
            next_xid: 1,
            timeout,
            request_timeout: None,
            session: Session::default(),
            events: VecDeque::new(),
            pending_pings: 0,
            last_zxid: 0,
        }
    }

    /// Returns the session credentials.
    pub fn session(&self) -> Session {
        self.session.clone()
    }

    /// The session timeout that the server granted.
    pub fn session_timeout(&self) -> Duration {
        self.timeout
    }

    pub(crate) fn set_request_timeout(&mut self, timeout: Duration) {
        self.request_timeout = Some(timeout);
    }

    /// Sends a write request and waits for the reply.
    pub async fn write(&mut self, op: WriteOp) -> Result<ReplyBody, ClientError> {
        let call = RequestWithHeader::write(self.xid(), op);
        self.round_trip(call).await
    }

    /// Sends a read request and waits for the reply.
    pub async fn read(&mut self, op: QueryOp, watch: bool) -> Result<ReplyBody, ClientError> {
        let call = RequestWithHeader::read(self.xid(), op, watch);
        self.round_trip(call).await
    }

    /// Sends a request with opcode `op` and waits for the reply.
    pub async fn request(
        &mut self,
        op: i32,
        request: RequestBody,
    ) -> Result<ReplyBody, ClientError> {
        let call = RequestWithHeader { xid: self.xid(), op, request };
        self.round_trip(call).await
    }

    /// Assigns xids, pipelines the requests, and returns the replies in order.
    pub async fn pipeline(
        &mut self,
        calls: &mut [RequestWithHeader],
    ) -> Result<Vec<Result<ReplyBody, i32>>, ClientError> {
        if let Link::Local(tree) = &self.link {
            return Ok(calls.iter().map(|call| tree.serve(&call.request)).collect());
        }

        let mut unsent = BytesMut::new();
        for call in &mut *calls {
            call.xid = self.xid();
            call.encode(&mut unsent);
        }
        let mut replies = Vec::with_capacity(calls.len());
        while let Some(call) = calls.get(replies.len()) {
            match self.buffered_frame()? {
                None => self.exchange(&mut unsent).await?,
                Some(frame) => replies.extend(self.handle_frame(&frame, Some(call))?),
            }
        }
        Ok(replies)
    }

    /// The newest zxid that the server has reported.
    pub fn last_zxid(&self) -> i64 {
        self.last_zxid
    }

    /// Drains the watch events received while waiting for replies.
    pub(crate) fn drain_events(&mut self) -> impl Iterator<Item = WatchNotification> {
        self.events.drain(..)
    }

    /// Waits for the next watch event, sending pings meanwhile. The wait is cancel safe.
    pub async fn event(&mut self) -> Result<WatchNotification, ClientError> {
        loop {
            if let Some(event) = self.events.pop_front() {
                return Ok(event);
            }
            match tokio::time::timeout(self.timeout / 3, self.frame()).await {
                Ok(frame) => _ = self.handle_frame(&frame?, None)?,
                Err(_) if self.pending_pings > 1 => {
                    return Err(ClientError::Connection(UNRESPONSIVE.to_owned()));
                }
                Err(_) => {
                    let ping = RequestWithHeader {
                        xid: client::xid::PING,
                        op: zookeeper_wire::opcode::PING,
                        request: RequestBody::Ping,
                    };
                    let mut out = BytesMut::new();
                    ping.encode(&mut out);
                    self.send(&out).await?;
                    self.pending_pings += 1;
                }
            }
        }
    }

    /// Closes the session.
    pub async fn close(mut self) {
        // If the close request fails, the session eventually expires.
        let _ = self.write(WriteOp::CloseSession).await;
    }

    /// Returns the underlying stream and its unconsumed input.
    pub fn raw(&mut self) -> (&mut Stream, &mut BytesMut) {
        (self.link.stream(), &mut self.received)
    }

    /// Sends pre-encoded bytes.
    pub async fn send(&mut self, bytes: &[u8]) -> Result<(), ClientError> {
        let connection_error = |error: std::io::Error| ClientError::Connection(error.to_string());
        self.link.stream().write_all(bytes).await.map_err(connection_error)?;
        self.link.stream().flush().await.map_err(connection_error)
    }

    /// Reads the next complete frame. This method is cancel safe.
    pub async fn frame(&mut self) -> Result<Bytes, ClientError> {
        loop {
            if let Some(frame) = self.buffered_frame()? {
                return Ok(frame);
            }
            self.receive().await?;
        }
    }

    /// Returns the next frame if it is fully buffered.
    pub fn buffered_frame(&mut self) -> Result<Option<Bytes>, ClientError> {
        client::frame(&mut self.received, REPLY_BYTES_MAX).map_err(|error| {
            let length = error.found.unwrap_or_default();
            ClientError::Connection(format!(
                "reply of {length} bytes exceeds the limit of {REPLY_BYTES_MAX}"
            ))
        })
    }

    /// Waits for more bytes.
    pub async fn receive(&mut self) -> Result<(), ClientError> {
        match self.link.stream().read_buf(&mut self.received).await {
            Ok(0) => Err(ClientError::Connection(CLOSED.to_owned())),
            Ok(_) => Ok(()),
            Err(error) => Err(ClientError::Connection(error.to_string())),
        }
    }

    fn xid(&mut self) -> i32 {
        let xid = self.next_xid;
        self.next_xid = xid.checked_add(1).unwrap_or(1);
        xid
    }

    async fn round_trip(&mut self, call: RequestWithHeader) -> Result<ReplyBody, ClientError> {
        let mut replies = self.pipeline(&mut [call]).await?;
        replies.pop().expect("one reply per request").map_err(ClientError::Rejected)
    }

    /// Writes and reads concurrently, because the server stops reading while its replies are not
    /// consumed.
    async fn exchange(&mut self, unsent: &mut BytesMut) -> Result<(), ClientError> {
        self.received.reserve(READ_BYTES);
        let (mut reader, mut writer) = tokio::io::split(self.link.stream());
        let write = async {
            if unsent.is_empty() {
                // TLS may still buffer data that did not fit in the socket.
                writer.flush().await?;
                return std::future::pending().await;
            }
            writer.write_buf(unsent).await
        };
        let exchanged = async {
            tokio::select! {
                read = reader.read_buf(&mut self.received) => match read {
                    Ok(0) => Err(CLOSED.to_owned()),
                    read => read.map_err(|error| error.to_string()),
                },
                written = write => written.map_err(|error| error.to_string()),
            }
        };
        let timeout = self.request_timeout.unwrap_or(self.timeout);
        match tokio::time::timeout(timeout, exchanged).await {
            Ok(result) => result.map(|_| ()).map_err(ClientError::Connection),
            Err(_) => Err(ClientError::Connection(format!(
                "no response within {} s",
                timeout.as_secs_f64()
            ))),
        }
    }

    /// Processes a frame from the server. Returns the reply if it belongs to `call`.
    fn handle_frame(
        &mut self,
        frame: &Bytes,
        call: Option<&RequestWithHeader>,
    ) -> Result<Option<Result<ReplyBody, i32>>, ClientError> {
        let operation = |xid| call.filter(|call| call.xid == xid).map(|call| call.op);
        match client::decode(frame, operation)
            .map_err(|error| ClientError::Connection(error.to_string()))?
        {
            FrameFromServer::Event { zxid, event, path } => {
                self.last_zxid = self.last_zxid.max(zxid);
                self.events.push_back(WatchNotification { zxid, event, path });
                Ok(None)
            }
            FrameFromServer::Reply { xid, zxid, reply } => {
                self.last_zxid = self.last_zxid.max(zxid);
                self.pending_pings = 0;
                Ok(call.is_some_and(|call| call.xid == xid).then_some(reply))
            }
        }
    }
}
