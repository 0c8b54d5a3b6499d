//! Trials on Quorate's ZooKeeper servers and on Java ZooKeeper.

use super::history::Contents;
use super::trial::{Client, Members, REQUEST_TIMEOUT};
use crate::support::zookeeper::client::{PERSISTENT, acl, get};
use crate::support::zookeeper::{Ensemble, Kind, Setup};
use bytes::{Bytes, BytesMut};
use std::io::{BufReader, Read, Write};
use std::net::TcpStream;
use std::path::PathBuf;
use znodes::{ErrorCode, OpResponse, QueryOp, WriteOp};
use zookeeper_wire::client::{ConnectRequest, FrameFromServer, ReplyBody, RequestWithHeader, decode};
use zookeeper_wire::opcode;

pub fn start(kind: Kind) -> Ensemble {
    let settings = &[
        "snapCount=100",
        "autopurge.purgeInterval=1",
        "autopurge.snapRetainCount=3",
        "quorate.scrub.intervalMs=1000",
        "threads=1",
    ];
    Ensemble::start_with(&[kind; 3], &Setup { settings, ..Setup::default() })
}

impl Members for Ensemble {
    type Client = ZooKeeperClient;

    fn is_quorate(&self) -> bool {
        self.servers[0].kind == Kind::Quorate
    }

    fn client(&self, member: usize) -> ZooKeeperClient {
        ZooKeeperClient { address: self.servers[member].address(), stream: None }
    }

    fn dir(&self, member: usize) -> PathBuf {
        self.servers[member].dir.clone()
    }

    fn log(&self, member: usize) -> String {
        self.servers[member].log()
    }

    fn spawn(&mut self, member: usize) {
        self.servers[member].spawn();
    }

    fn kill(&mut self, member: usize) {
        self.servers[member].kill();
    }

    fn has_exited(&mut self, member: usize) -> bool {
        self.servers[member].has_exited()
    }
}

pub struct ZooKeeperClient {
    address: String,
    stream: Option<BufReader<TcpStream>>,
}

impl ZooKeeperClient {
    /// Pipelines the requests. Returns `None` if the connection fails.
    fn call(&mut self, requests: &[RequestWithHeader]) -> Option<Vec<Result<ReplyBody, i32>>> {
        let mut stream = self.stream.take().or_else(|| self.connect())?;
        let mut bytes = BytesMut::new();
        requests.iter().for_each(|request| request.encode(&mut bytes));
        stream.get_mut().write_all(&bytes).ok()?;
        let replies = requests.iter().map(|request| match decode(&read_frame(&mut stream)?, |_| Some(request.op)).ok()? {
            FrameFromServer::Reply { reply, .. } => Some(reply),
            _ => None,
        });
        let replies = replies.collect::<Option<_>>()?;
        self.stream = Some(stream);
        Some(replies)
    }

    fn connect(&self) -> Option<BufReader<TcpStream>> {
        let mut stream = TcpStream::connect(&self.address).ok()?;
        stream.set_read_timeout(Some(REQUEST_TIMEOUT)).ok()?;
        let (mut bytes, password) = (BytesMut::new(), Bytes::from_static(&[0; 16]));
        ConnectRequest { protocol_version: 0, last_zxid_seen: 0, timeout: 60_000, session: 0, password, read_only: Some(false) }
            .encode(&mut bytes);
        stream.write_all(&bytes).ok()?;
        read_frame(&mut stream).map(|_| BufReader::new(stream))
    }

    fn write(&mut self, op: WriteOp) -> Option<Result<ReplyBody, i32>> {
        self.call(&[RequestWithHeader::write(1, op)])?.pop()
    }
}

fn read_frame(stream: &mut impl Read) -> Option<Bytes> {
    let mut length = [0; 4];
    stream.read_exact(&mut length).ok()?;
    let mut frame = vec![0; u32::from_be_bytes(length) as usize];
    stream.read_exact(&mut frame).ok().map(|()| frame.into())
}

impl Client for ZooKeeperClient {
    fn put(&mut self, key: &str, value: Vec<u8>) -> bool {
        let (path, data, acl) = (key.to_owned(), Some(Bytes::from(value)), acl("world", "anyone"));
        let mut reply = self.write(WriteOp::SetData { path: path.clone(), data: data.clone(), version: -1 });
        if matches!(reply, Some(Err(code)) if code == ErrorCode::NoNode.number()) {
            reply = self.write(WriteOp::Create { path, data, acl, mode: PERSISTENT, op: opcode::CREATE });
        }
        matches!(reply, Some(Ok(_)))
    }

    fn contents(&mut self) -> Option<Contents> {
        // A write orders the reads after all earlier writes. Java's `sync` does not guarantee that.
        self.write(WriteOp::SetData { path: "/".to_owned(), data: None, version: -1 })?.ok()?;
        let list = RequestWithHeader::read(1, QueryOp::GetChildren { path: "/".to_owned() }, false);
        let Ok(ReplyBody::Response(OpResponse::Children { children, .. })) = self.call(&[list])?.pop()? else { return None };
        let paths: Vec<String> = children.iter().filter(|name| *name != "zookeeper").map(|name| format!("/{name}")).collect();
        let replies = self.call(&paths.iter().zip(2..).map(|(path, xid)| get(xid, path)).collect::<Vec<_>>())?;
        let nodes = paths.into_iter().zip(replies).map(|(path, reply)| match reply {
            Ok(ReplyBody::Response(OpResponse::Data { data, stat })) => {
                Some((path, (data.unwrap_or_default().to_vec(), stat.version as usize + 1)))
            }
            _ => None,
        });
        nodes.collect()
    }
}
