//! Client-side decoding of replies and events.

use super::xid;
use crate::jute::Reader;
use crate::operation::MultiHeader;
use crate::{Malformed, opcode};
use bytes::Bytes;
use znodes::{ClientInfo, MultiOpResult, OpResponse, Stat, WatchEventKind};

/// A frame from the server, after the handshake.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum FrameFromServer {
    /// A watch event.
    Event {
        /// The zxid of the triggering transaction, or −1 from servers before 3.9.
        zxid: i64,
        /// The event type.
        event: WatchEventKind,
        /// The affected node.
        path: String,
    },
    /// The reply to a request.
    Reply {
        /// The xid of the request.
        xid: i32,
        /// The last transaction that the server had applied.
        zxid: i64,
        /// The reply body or an error code.
        reply: Result<ReplyBody, i32>,
    },
}

/// The content of a reply.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ReplyBody {
    /// Success without a payload: ping, setWatches, removeWatches, …
    Done,
    /// The result of an operation. The Stat is all zeros if the reply has none (create,
    /// getChildren).
    Response(OpResponse),
    /// The server's SASL token.
    Sasl(Option<Bytes>),
}

/// Decodes a frame. Replies do not carry their opcode, so `opcode_of` must look it up by xid.
pub fn decode(
    frame: &Bytes,
    opcode_of: impl FnOnce(i32) -> Option<i32>,
) -> Result<FrameFromServer, Malformed> {
    let mut reader = Reader::new(frame, frame.len());
    let xid = reader.int()?;
    let zxid = reader.long()?;
    let err = reader.int()?;
    if xid == xid::EVENT {
        return event(zxid, &mut reader);
    }
    let op = match xid {
        xid::PING => Some(opcode::PING),
        xid::AUTH => Some(opcode::AUTH),
        xid::SET_WATCHES => Some(opcode::SET_WATCHES2),
        _ => opcode_of(xid),
    };
    let Some(op) = op else { return Err(Malformed::number(0, "the xid of a request", xid.into())) };
    let reply = if err == 0 { Ok(reply(op, &mut reader)?) } else { Err(err) };
    Ok(FrameFromServer::Reply { xid, zxid, reply })
}

fn event(zxid: i64, reader: &mut Reader<'_>) -> Result<FrameFromServer, Malformed> {
    let event = match reader.int()? {
        1 => WatchEventKind::Created,
        2 => WatchEventKind::Deleted,
        3 => WatchEventKind::DataChanged,
        4 => WatchEventKind::ChildrenChanged,
        _ => return reader.fail("an event type (1 to 4) before this offset"),
    };
    let _state = reader.int()?;
    Ok(FrameFromServer::Event { zxid, event, path: reader.required_string("a path")? })
}

fn reply(op: i32, reader: &mut Reader<'_>) -> Result<ReplyBody, Malformed> {
    match op {
        opcode::SASL => Ok(ReplyBody::Sasl(reader.buffer()?)),
        opcode::CLOSE_SESSION => Ok(ReplyBody::Response(OpResponse::SessionClosed)),
        _ => Ok(response(op, reader)?.map_or(ReplyBody::Done, ReplyBody::Response)),
    }
}

/// `None`: the operation has no record in its reply.
fn response(op: i32, reader: &mut Reader<'_>) -> Result<Option<OpResponse>, Malformed> {
    Ok(Some(match op {
        opcode::CREATE => {
            OpResponse::Created { path: reader.required_string("a path")?, stat: Stat::default() }
        }
        opcode::CREATE2 | opcode::CREATE_CONTAINER | opcode::CREATE_TTL => {
            OpResponse::Created { path: reader.required_string("a path")?, stat: reader.stat()? }
        }
        opcode::DELETE | opcode::DELETE_CONTAINER => OpResponse::Deleted,
        opcode::SET_DATA | opcode::SET_ACL | opcode::EXISTS => OpResponse::Stat(reader.stat()?),
        opcode::GET_DATA | opcode::RECONFIG => {
            OpResponse::Data { data: reader.buffer()?, stat: reader.stat()? }
        }
        opcode::GET_ACL => OpResponse::Acl { acl: reader.acl()?, stat: reader.stat()? },
        opcode::GET_CHILDREN => {
            OpResponse::Children { children: reader.strings("a name")?, stat: Stat::default() }
        }
        opcode::GET_CHILDREN2 => {
            OpResponse::Children { children: reader.strings("a name")?, stat: reader.stat()? }
        }
        opcode::GET_ALL_CHILDREN_NUMBER => OpResponse::Count(reader.int()?),
        opcode::GET_EPHEMERALS => OpResponse::Paths(reader.strings("a path")?),
        opcode::WHO_AM_I => OpResponse::WhoAmI(reader.vector(client_info)?.unwrap_or_default()),
        opcode::SYNC => OpResponse::Synced { path: reader.string()? },
        opcode::MULTI | opcode::MULTI_READ => OpResponse::Multi(multi(reader)?),
        _ => return Ok(None),
    }))
}

fn client_info(reader: &mut Reader<'_>) -> Result<ClientInfo, Malformed> {
    // Java sends a null user if the scheme has no provider.
    Ok(ClientInfo { scheme: reader.required_string("a scheme")?, user: reader.string_or_empty()? })
}

fn multi(reader: &mut Reader<'_>) -> Result<Vec<MultiOpResult>, Malformed> {
    let mut results = Vec::new();
    loop {
        let offset = reader.offset();
        let header = MultiHeader::read(reader)?;
        if header.done {
            return Ok(results);
        }
        results.push(match header.kind {
            opcode::ERROR => MultiOpResult::Failed { code: reader.int()? },
            opcode::CHECK => {
                MultiOpResult::Done { kind: opcode::CHECK, response: OpResponse::Deleted }
            }
            opcode::MULTI | opcode::MULTI_READ => {
                return Err(Malformed::at(offset, "a result other than a nested multi"));
            }
            kind => match response(kind, reader)? {
                Some(response) => MultiOpResult::Done { kind, response },
                None => {
                    return Err(Malformed::number(
                        offset,
                        "the result of an operation",
                        kind.into(),
                    ));
                }
            },
        });
    }
}
