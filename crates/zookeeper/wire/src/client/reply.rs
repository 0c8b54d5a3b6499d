//! Encodes replies and events as frames, appended to a connection's output buffer.

use super::xid;
use crate::jute::Writer;
use crate::opcode;
use crate::operation::MultiHeader;
use bytes::BytesMut;
use znodes::{ErrorCode, MultiOpResult, OpResponse, ReadableNode, Response, Stat, WatchEventKind};

/// The connection state in events: SyncConnected (Java: `KeeperState`).
const CONNECTED: i32 = 3;

/// Encodes a header-only reply, for ping, setWatches, removeWatches and errors. `err` is 0 or an
/// error code.
pub fn encode_header(xid: i32, zxid: i64, err: i32, out: &mut BytesMut) {
    reply(xid, zxid, err, out, |_| {});
}

/// Encodes the reply to a write or read. `op` is the opcode of the request: it decides which record
/// the reply has.
pub fn encode_reply(xid: i32, zxid: i64, op: i32, response: &Response, out: &mut BytesMut) {
    match response {
        Ok(body) => reply(xid, zxid, 0, out, |writer| record(op, body, writer)),
        Err(error) => encode_header(xid, zxid, error.number(), out),
    }
}

/// Encodes a getData reply from borrowed data.
pub fn encode_data(xid: i32, zxid: i64, data: Option<&[u8]>, stat: &Stat, out: &mut BytesMut) {
    /// Size of the frame length, the header, the data length and the `Stat`.
    const FIXED_BYTES: usize = 4 + 16 + 4 + 68;

    // Otherwise the `Stat` would double a buffer that has just grown to fit the data.
    out.reserve(FIXED_BYTES + data.map_or(0, <[u8]>::len));
    reply(xid, zxid, 0, out, |writer| {
        writer.buffer(data);
        writer.stat(stat);
    });
}

/// Encodes a getChildren or getChildren2 reply from an iterator. `stat` supplies the number of
/// names.
pub fn encode_children<'a>(
    xid: i32,
    zxid: i64,
    op: i32,
    names: impl Iterator<Item = &'a str>,
    stat: &Stat,
    out: &mut BytesMut,
) {
    reply(xid, zxid, 0, out, |writer| {
        writer.int(stat.num_children);
        names.for_each(|name| writer.string(name));
        if op == opcode::GET_CHILDREN2 {
            writer.stat(stat);
        }
    });
}

/// Like [`encode_children`], for a node of the tree.
pub fn encode_children_of(
    xid: i32,
    zxid: i64,
    op: i32,
    node: ReadableNode<'_>,
    out: &mut BytesMut,
) {
    reply(xid, zxid, 0, out, |writer| {
        children(node, writer);
        if op == opcode::GET_CHILDREN2 {
            writer.stat(&node.stat());
        }
    });
}

/// Encodes a multiRead reply from borrowed nodes. Each read has its opcode: getData or getChildren.
pub fn encode_multi_read(
    xid: i32,
    zxid: i64,
    reads: &[(i32, Result<ReadableNode<'_>, ErrorCode>)],
    out: &mut BytesMut,
) {
    reply(xid, zxid, 0, out, |writer| {
        for &(kind, result) in reads {
            let node = match result {
                Ok(node) => node,
                Err(error) => {
                    multi_failure(error.number(), writer);
                    continue;
                }
            };

            MultiHeader { kind, done: false, err: 0 }.write(writer);
            if kind == opcode::GET_DATA {
                writer.buffer(node.data());
                writer.stat(&node.stat());
            } else {
                children(node, writer);
            }
        }
        MultiHeader::END.write(writer);
    });
}

/// Encodes an addWatch reply, the only one whose record repeats the success code.
pub fn encode_added_watch(xid: i32, zxid: i64, out: &mut BytesMut) {
    reply(xid, zxid, 0, out, |writer| writer.int(0));
}

/// Encodes a SASL reply. Its zxid is 0 (Java: `ZooKeeperServer.processSasl`).
pub fn encode_sasl(xid: i32, token: Option<&[u8]>, out: &mut BytesMut) {
    reply(xid, 0, 0, out, |writer| writer.buffer(token));
}

/// Encodes a SASL failure. Unlike other error replies, it includes a record.
pub fn encode_sasl_failure(xid: i32, err: i32, out: &mut BytesMut) {
    reply(xid, 0, err, out, |writer| writer.buffer(None));
}

/// Encodes a watch event. `zxid` is that of the triggering transaction (−1 before 3.9).
pub fn encode_event(zxid: i64, event: WatchEventKind, path: &str, out: &mut BytesMut) {
    reply(xid::EVENT, zxid, 0, out, |writer| {
        writer.int(event.number());
        writer.int(CONNECTED);
        writer.string(path);
    });
}

fn reply(xid: i32, zxid: i64, err: i32, out: &mut BytesMut, record: impl FnOnce(&mut Writer)) {
    Writer::append(out, |writer| {
        writer.framed(|writer| {
            writer.int(xid);
            writer.long(zxid);
            writer.int(err);
            record(writer);
        });
    });
}

fn children(node: ReadableNode<'_>, writer: &mut Writer) {
    writer.int(node.stat().num_children);
    match node.encoded_children() {
        Some(names) => writer.raw(&names),
        None => node.children().for_each(|name| writer.string(name)),
    }
}

fn record(op: i32, body: &OpResponse, writer: &mut Writer) {
    match body {
        OpResponse::SessionCreated { .. } | OpResponse::SessionClosed | OpResponse::Deleted => {}
        OpResponse::Created { path, stat } => {
            writer.string(path);
            if op != opcode::CREATE {
                writer.stat(stat);
            }
        }
        OpResponse::Stat(stat) => writer.stat(stat),
        OpResponse::Data { data, stat } => {
            writer.buffer(data.as_deref());
            writer.stat(stat);
        }
        OpResponse::Acl { acl, stat } => {
            writer.acl(acl);
            writer.stat(stat);
        }
        OpResponse::Children { children, stat } => {
            writer.strings(children);
            if op == opcode::GET_CHILDREN2 {
                writer.stat(stat);
            }
        }
        OpResponse::Count(count) => writer.int(*count),
        OpResponse::Paths(paths) => writer.strings(paths),
        OpResponse::WhoAmI(identities) => writer.vector(identities, |writer, identity| {
            writer.string(&identity.scheme);
            writer.string(&identity.user);
        }),
        OpResponse::Synced { path } => writer.buffer(path.as_ref().map(|path| path.as_bytes())),
        OpResponse::Multi(results) => multi(results, writer),
    }
}

/// Writes each result with its own header (Java: `MultiResponse`).
fn multi(results: &[MultiOpResult], writer: &mut Writer) {
    for result in results {
        match result {
            MultiOpResult::Done { kind, response: body } => {
                // Every create that returns a Stat is reported as create2, and deleteContainer as
                // delete.
                let kind = match *kind {
                    opcode::CREATE_CONTAINER | opcode::CREATE_TTL => opcode::CREATE2,
                    opcode::DELETE_CONTAINER => opcode::DELETE,
                    kind => kind,
                };
                MultiHeader { kind, done: false, err: 0 }.write(writer);
                record(kind, body, writer);
            }
            MultiOpResult::Failed { code } => multi_failure(*code, writer),
        }
    }
    MultiHeader::END.write(writer);
}

fn multi_failure(code: i32, writer: &mut Writer) {
    MultiHeader { kind: opcode::ERROR, done: false, err: code }.write(writer);
    writer.int(code);
}
