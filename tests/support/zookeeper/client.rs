//! A blocking ZooKeeper client that can pipeline requests.

use super::Server;
use bytes::{Bytes, BytesMut};
use std::time::Duration;
use tls::{Connector, Stream};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::runtime::{Builder, Runtime};
use tokio::time::timeout;
use znodes::{Acl, CreateMode, Id, OpResponse, Permissions, QueryOp, WriteOp};
use zookeeper_wire::client::{
    ConnectRequest, ConnectResponse, FrameFromServer, ReplyBody, RequestBody, RequestWithHeader, decode, frame,
};
use zookeeper_wire::opcode;

pub const CLIENT_TIMEOUT: Duration = Duration::from_secs(60);
/// Time without progress after which a socket counts as blocked.
const BLOCKED_AFTER: Duration = Duration::from_millis(200);

/// A client with a session.
pub struct Client {
    stream: Stream,
    unread: BytesMut,
    runtime: Runtime,
    session: i64,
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

    /// Resumes this client's session on a new connection, and leaves this one open.
    pub fn resume(&self, server: &Server) -> Client {
        let client = Client::open(server.client, None, CLIENT_TIMEOUT, false, self.session, 0);
        assert_eq!(client.session, self.session, "the session is alive");
        client
    }

    /// Whether the server reports this session as expired to a client that has seen `last_zxid_seen`.
    pub fn has_expired(&self, server: &Server, last_zxid_seen: i64) -> bool {
        Client::open(server.client, None, CLIENT_TIMEOUT, false, self.session, last_zxid_seen).session != self.session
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
        let mut client = Client { stream, unread: BytesMut::new(), runtime, session };
        let (timeout, password) =
            (session_timeout.as_millis() as i32, Bytes::copy_from_slice(&zookeeper_wire::session::password(session)));
        let mut bytes = BytesMut::new();
        ConnectRequest { protocol_version: 0, last_zxid_seen, timeout, session, password, read_only: Some(read_only) }
            .encode(&mut bytes);
        client.send_bytes(&bytes);
        client.session = ConnectResponse::decode(&client.frame().expect("connect response")).expect("valid response").session;
        client
    }

    /// Ignores write errors. A closed connection is detected when reading the reply.
    pub fn send_bytes(&mut self, bytes: &[u8]) {
        let _ = self.runtime.block_on(async { self.stream.write_all(bytes).await.and(self.stream.flush().await) });
    }

    /// Sends until the server stops reading, and leaves the remainder in `bytes`.
    pub fn send_until_blocked(&mut self, bytes: &mut BytesMut) {
        self.runtime.block_on(async { while let Ok(Ok(1..)) = timeout(BLOCKED_AFTER, self.stream.write_buf(bytes)).await {} });
    }

    pub fn send(&mut self, calls: &[RequestWithHeader]) {
        let mut bytes = BytesMut::new();
        calls.iter().for_each(|call| call.encode(&mut bytes));
        self.send_bytes(&bytes);
    }

    /// Reads the next frame. Returns `None` if the connection is closed.
    pub fn frame(&mut self) -> Option<Bytes> {
        loop {
            if let Some(frame) = frame(&mut self.unread, 1 << 20).expect("valid frame") {
                return Some(frame);
            }
            self.unread.reserve(64 << 10);
            let read = self.runtime.block_on(async { timeout(CLIENT_TIMEOUT, self.stream.read_buf(&mut self.unread)).await });
            read.expect("reply or EOF before timeout").ok().filter(|&read| read > 0)?;
        }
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
        self.request(RequestWithHeader::write(1, op)).expect("receive reply").expect("write succeeds");
    }

    /// Sends an auth packet. Returns `None` if the server disconnects without a reply.
    pub fn authenticate(&mut self, scheme: &str, credentials: &str) -> Option<Result<(), i32>> {
        let request = RequestBody::Auth { scheme: scheme.to_owned(), auth: Some(credentials.to_owned().into()) };
        self.request(RequestWithHeader { xid: -4, op: opcode::AUTH, request }).map(|reply| reply.map(drop))
    }

    /// Returns the error code of a write, or 0.
    pub fn try_write(&mut self, op: WriteOp) -> i32 {
        self.request(RequestWithHeader::write(1, op)).expect("receive reply").err().unwrap_or(0)
    }

    pub fn version(&mut self, path: &str) -> Option<i32> {
        self.request(get(2, path)).map(version)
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
    vec![Acl { permissions: Permissions::ALL, id: Id { scheme: scheme.to_owned(), id: id.to_owned() } }]
}

pub fn set(path: &str) -> WriteOp {
    WriteOp::SetData { path: path.to_owned(), data: None, version: -1 }
}

pub fn get(xid: i32, path: &str) -> RequestWithHeader {
    RequestWithHeader::read(xid, QueryOp::GetData { path: path.to_owned() }, false)
}

pub fn version(reply: Result<ReplyBody, i32>) -> i32 {
    match reply {
        Ok(ReplyBody::Response(OpResponse::Data { stat, .. } | OpResponse::Stat(stat))) => stat.version,
        other => panic!("no version in {other:?}"),
    }
}
