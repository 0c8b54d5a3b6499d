//! The client's requests in ZooKeeper's protocol. Like a library, it resumes its session on a new
//! connection. Faults are expected, so a timeout is a result here, whereas it fails the test in
//! [`crate::support::zookeeper::client`].

use super::{Ack, Connection, Contents, Failure};
use crate::support::zookeeper::client::{PERSISTENT, acl, get, set};
use crate::support::zookeeper::connection::{self, new_session};
use bytes::Bytes;
use std::collections::BTreeSet;
use std::net::ToSocketAddrs;
use std::time::Duration;
use znodes::{ErrorCode, OpResponse, QueryOp, WriteOp};
use zookeeper_wire::client::{
    ConnectRequest, FrameFromServer, ReplyBody, RequestWithHeader, decode,
};
use zookeeper_wire::opcode;

/// The number of reads in flight. They must fit into the socket's buffer, because the client reads
/// no reply meanwhile.
const PIPELINE_DEPTH: usize = 200;
const SESSION_TIMEOUT: Duration = Duration::from_secs(60);

pub struct ZooKeeper {
    timeout: Duration,
    handshake: ConnectRequest,
    stream: Option<connection::Connection>,
    /// The nodes that probably exist, so that most writes take one request.
    created: BTreeSet<String>,
}

impl ZooKeeper {
    pub fn new(timeout: Duration) -> ZooKeeper {
        let handshake = new_session(SESSION_TIMEOUT);
        ZooKeeper { timeout, handshake, stream: None, created: ["/".to_owned()].into() }
    }

    fn call(
        &mut self,
        address: &str,
        requests: &[RequestWithHeader],
    ) -> Option<Vec<Result<ReplyBody, i32>>> {
        self.stream = self.stream.take().or_else(|| self.connect(address));
        let stream = self.stream.as_mut()?;
        stream.send(requests).ok()?;

        let read_reply = |request: &RequestWithHeader| {
            let frame = decode(&stream.frame()?, |_| Some(request.op)).expect("valid reply");
            let FrameFromServer::Reply { zxid, reply, .. } = frame else {
                panic!("an event without a watch")
            };
            self.handshake.last_zxid_seen = zxid;
            Some(reply)
        };
        requests.iter().map(read_reply).collect()
    }

    fn connect(&mut self, address: &str) -> Option<connection::Connection> {
        let mut stream =
            connection::Connection::connect(address.to_socket_addrs().ok()?.next()?, self.timeout)
                .ok()?;
        let response = stream.handshake(&self.handshake)?;
        self.handshake.session = response.session;
        self.handshake.password = Bytes::copy_from_slice(&response.password);
        (response.session != 0).then_some(stream)
    }

    fn request(&mut self, address: &str, op: WriteOp) -> Option<Result<ReplyBody, i32>> {
        self.call(address, &[RequestWithHeader::write(1, op)])?.pop()
    }
}

impl Connection for ZooKeeper {
    fn write(&mut self, address: &str, key: &str, value: Option<Vec<u8>>) -> Result<Ack, Failure> {
        self.stream =
            Some(self.stream.take().or_else(|| self.connect(address)).ok_or(Failure::NoEffect)?);
        let path = key.to_owned();
        let data = value.map(Bytes::from);
        let ops = if data.is_none() {
            self.created.remove(key);
            vec![WriteOp::Delete { path, version: -1 }]
        } else {
            let set = WriteOp::SetData { path: path.clone(), data: data.clone(), version: -1 };
            let create = WriteOp::Create {
                path,
                data,
                acl: acl("world", "anyone"),
                mode: PERSISTENT,
                op: opcode::CREATE,
            };
            if self.created.insert(key.to_owned()) { vec![create, set] } else { vec![set, create] }
        };

        for op in ops {
            match self.request(address, op).ok_or(Failure::Unknown)? {
                Ok(_) => {
                    let version = self.handshake.last_zxid_seen.cast_unsigned();
                    return Ok(Ack { version, term: version >> 32 });
                }
                Err(code)
                    if [ErrorCode::NoNode, ErrorCode::NodeExists]
                        .map(ErrorCode::number)
                        .contains(&code) => {}
                Err(_) => return Err(Failure::Unknown),
            }
        }
        Err(Failure::NoEffect)
    }

    fn contents(&mut self, address: &str) -> Option<Contents> {
        // A write orders the reads after all earlier writes. Java's `sync` does not guarantee that.
        self.request(address, set("/"))?.ok()?;
        let list = RequestWithHeader::read(1, QueryOp::GetChildren { path: "/".to_owned() }, false);
        let Ok(ReplyBody::Response(OpResponse::Children { children, .. })) =
            self.call(address, &[list])?.pop()?
        else {
            return None;
        };
        let paths: Vec<String> = children
            .iter()
            .map(|name| format!("/{name}"))
            .filter(|path| path != "/zookeeper")
            .collect();

        let mut contents = Contents::new();
        for paths in paths.chunks(PIPELINE_DEPTH) {
            let reads: Vec<RequestWithHeader> =
                paths.iter().zip(2..).map(|(path, xid)| get(xid, path)).collect();
            for (path, reply) in paths.iter().zip(self.call(address, &reads)?) {
                match reply {
                    Ok(ReplyBody::Response(OpResponse::Data { data, stat })) => {
                        contents.insert(
                            path.clone(),
                            (data.unwrap_or_default().to_vec(), stat.version as usize + 1),
                        );
                    }
                    Err(code) if code == ErrorCode::NoNode.number() => {}
                    _ => return None,
                }
            }
        }
        Some(contents)
    }

    fn disconnect(&mut self) {
        self.stream = None;
    }
}
