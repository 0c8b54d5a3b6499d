//! A blocking ZooKeeper client that can pipeline requests.

use super::Server;
use super::connection::{Connection, new_session};
use bytes::{Bytes, BytesMut};
use std::io::{self, Read, Write};
use std::time::Duration;
use tls::{Connector, Stream};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::runtime::{Builder, Runtime};
use tokio::time::timeout;
use znodes::{Acl, CreateMode, Id, OpResponse, Permissions, QueryOp, WriteOp};
use zookeeper_wire::client::{
    ConnectRequest, FrameFromServer, ReplyBody, RequestBody, RequestWithHeader, decode,
};
use zookeeper_wire::opcode;

pub const CLIENT_TIMEOUT: Duration = Duration::from_secs(60);
/// Time without progress after which a socket counts as blocked.
const BLOCKED_AFTER: Duration = Duration::from_millis(200);
const FRAME_BYTES_MAX: usize = 1 << 20;

/// A client with a session.
pub struct Client {
    connection: Connection<BlockingStream>,
}

/// A stream with or without TLS. A read that times out fails the test.
struct BlockingStream {
    stream: Stream,
    runtime: Runtime,
}

impl Client {
    pub fn new(server: &Server) -> Client {
        Client::connect(server.client, None, CLIENT_TIMEOUT)
    }

    pub fn connect(port: u16, tls: Option<&Connector>, session_timeout: Duration) -> Client {
        Client::open(port, tls, session_timeout, false, 0, 0)
    }

    pub fn read_only(server: &Server) -> Client {
        Client::open(server.client, None, CLIENT_TIMEOUT, true, 0, 0)
    }

    pub fn session(&self) -> i64 {
        self.connection.session
    }

    /// Resumes this client's session on a new connection, and leaves this one open.
    pub fn resume(&self, server: &Server) -> Client {
        let client =
            Client::open(server.client, None, CLIENT_TIMEOUT, false, self.connection.session, 0);
        assert_eq!(client.connection.session, self.connection.session, "the session is alive");
        client
    }

    /// Whether the server reports this session as expired to a client that has seen
    /// `last_zxid_seen`.
    pub fn has_expired(&self, server: &Server, last_zxid_seen: i64) -> bool {
        Client::open(
            server.client,
            None,
            CLIENT_TIMEOUT,
            false,
            self.connection.session,
            last_zxid_seen,
        )
        .connection
        .session
            != self.connection.session
    }

    fn open(
        port: u16,
        tls: Option<&Connector>,
        session_timeout: Duration,
        read_only: bool,
        session: i64,
        last_zxid_seen: i64,
    ) -> Client {
        let runtime = Builder::new_current_thread().enable_all().build().expect("build runtime");
        let stream = runtime.block_on(async {
            let socket = TcpStream::connect(("127.0.0.1", port)).await.expect("connect to server");
            socket.set_nodelay(true).expect("set TCP_NODELAY");
            match tls {
                Some(tls) => tls.connect(socket, "127.0.0.1").await.expect("TLS handshake"),
                None => Stream::plain(socket),
            }
        });

        let password = Bytes::copy_from_slice(&zookeeper_wire::session::password(session));
        let request = ConnectRequest {
            last_zxid_seen,
            session,
            password,
            read_only: Some(read_only),
            ..new_session(session_timeout)
        };
        let mut connection = Connection::new(BlockingStream { stream, runtime }, FRAME_BYTES_MAX);
        connection.handshake(&request).expect("connect response");
        Client { connection }
    }

    /// Ignores write errors. A closed connection is detected when reading the reply.
    pub fn send_bytes(&mut self, bytes: &[u8]) {
        let _ = self.connection.send_bytes(bytes);
    }

    /// Sends until the server stops reading, and leaves the remainder in `bytes`.
    pub fn send_until_blocked(&mut self, bytes: &mut BytesMut) {
        let BlockingStream { stream, runtime } = &mut self.connection.stream;
        runtime.block_on(async {
            while let Ok(Ok(1..)) = timeout(BLOCKED_AFTER, stream.write_buf(bytes)).await {}
        });
    }

    /// Ignores write errors, like [`Client::send_bytes`].
    pub fn send(&mut self, calls: &[RequestWithHeader]) {
        let _ = self.connection.send(calls);
    }

    /// Reads the next frame. Returns `None` if the connection is closed.
    pub fn frame(&mut self) -> Option<Bytes> {
        self.connection.frame()
    }

    pub fn receive(&mut self, call: &RequestWithHeader) -> Option<FrameFromServer> {
        Some(decode(&self.frame()?, |_| Some(call.op)).expect("valid reply or watch event"))
    }

    /// Reads the next frame, which must be the reply to `call`.
    pub fn read_reply(&mut self, call: &RequestWithHeader) -> Option<Result<ReplyBody, i32>> {
        match self.receive(call)? {
            FrameFromServer::Reply { xid, reply, .. } if xid == call.xid => Some(reply),
            other => panic!("got {other:?} instead of the reply to {call:?}"),
        }
    }

    pub fn request(&mut self, call: RequestWithHeader) -> Option<Result<ReplyBody, i32>> {
        self.send(std::slice::from_ref(&call));
        self.read_reply(&call)
    }

    pub fn write(&mut self, op: WriteOp) {
        self.request(RequestWithHeader::write(1, op))
            .expect("receive reply")
            .expect("write succeeds");
    }

    /// Sends an auth packet. Returns `None` if the server disconnects without a reply.
    pub fn authenticate(&mut self, scheme: &str, credentials: &str) -> Option<Result<(), i32>> {
        let request = RequestBody::Auth {
            scheme: scheme.to_owned(),
            auth: Some(credentials.to_owned().into()),
        };
        self.request(RequestWithHeader { xid: -4, op: opcode::AUTH, request })
            .map(|reply| reply.map(drop))
    }

    /// Returns the error code of a write, or 0.
    pub fn try_write(&mut self, op: WriteOp) -> i32 {
        self.request(RequestWithHeader::write(1, op)).expect("receive reply").err().unwrap_or(0)
    }

    pub fn version(&mut self, path: &str) -> Option<i32> {
        self.request(get(2, path)).map(version)
    }
}

impl Read for BlockingStream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self
            .runtime
            .block_on(async { timeout(CLIENT_TIMEOUT, self.stream.read(buffer)).await });
        read.expect("reply or EOF before timeout")
    }
}

impl Write for BlockingStream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.runtime.block_on(self.stream.write(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        self.runtime.block_on(self.stream.flush())
    }
}

pub fn create(path: &str, bytes: usize, mode: CreateMode) -> WriteOp {
    WriteOp::Create {
        path: path.to_owned(),
        data: Some(vec![7; bytes].into()),
        acl: acl("world", "anyone"),
        mode,
        op: opcode::CREATE,
    }
}

pub const PERSISTENT: CreateMode = CreateMode::Persistent { sequential: false };

pub fn acl(scheme: &str, id: &str) -> Vec<Acl> {
    vec![Acl {
        permissions: Permissions::ALL,
        id: Id { scheme: scheme.to_owned(), id: id.to_owned() },
    }]
}

pub fn set(path: &str) -> WriteOp {
    WriteOp::SetData { path: path.to_owned(), data: None, version: -1 }
}

pub fn get(xid: i32, path: &str) -> RequestWithHeader {
    RequestWithHeader::read(xid, QueryOp::GetData { path: path.to_owned() }, false)
}

pub fn version(reply: Result<ReplyBody, i32>) -> i32 {
    match reply {
        Ok(ReplyBody::Response(OpResponse::Data { stat, .. } | OpResponse::Stat(stat))) => {
            stat.version
        }
        other => panic!("no version in {other:?}"),
    }
}
