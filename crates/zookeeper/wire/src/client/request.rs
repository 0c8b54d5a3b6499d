//! Requests: a header, then the record of the operation.

use crate::jute::{Reader, Writer};
use crate::operation::{
    number_of, number_of_query, read_query, read_reconfig, try_write, write_query, write_reconfig, write_write,
};
use crate::{Malformed, opcode};
use bytes::{Bytes, BytesMut};
use znodes::{AddMode, ErrorCode, QueryOp, Reconfig, SetWatches, WatcherType, WriteOp};

/// A request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RequestWithHeader {
    /// Client-assigned request id, echoed in the reply.
    pub xid: i32,
    /// The opcode, which determines the format of the reply.
    pub op: i32,
    /// The request body.
    pub request: RequestBody,
}

/// The content of a client's request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RequestBody {
    /// A write, including closeSession. Even a [`WriteOp::Rejected`] goes through the log.
    Write(WriteOp),
    /// A read.
    Read {
        /// The read operation.
        op: QueryOp,
        /// Whether to set a watch.
        watch: bool,
    },
    /// A session heartbeat.
    Ping,
    /// An auth packet.
    Auth {
        /// The authentication scheme.
        scheme: String,
        /// The credentials, if the scheme needs any.
        auth: Option<Bytes>,
    },
    /// A SASL step.
    Sasl {
        /// The client's token.
        token: Bytes,
    },
    /// setWatches, setWatches2: restores watches after a reconnect.
    SetWatches(SetWatches),
    /// addWatch.
    AddWatch {
        /// The path to watch.
        path: String,
        /// The watch mode.
        mode: AddMode,
    },
    /// removeWatches.
    RemoveWatches {
        /// The watched path.
        path: String,
        /// The type of watch to remove.
        which: WatcherType,
    },
    /// checkWatches: tests whether a watch exists.
    CheckWatches {
        /// The watched path.
        path: String,
        /// The type of watch to look for.
        which: WatcherType,
    },
    /// reconfig.
    Reconfig(Reconfig),
    /// A request with an invalid record or an unknown operation. The server that received it replies with this error, in request order.
    Refused(ErrorCode),
}

impl RequestWithHeader {
    /// Creates a write request.
    pub fn write(xid: i32, op: WriteOp) -> RequestWithHeader {
        RequestWithHeader { xid, op: number_of(&op), request: RequestBody::Write(op) }
    }

    /// Creates a read request. Child listings use getChildren2, which also returns the Stat.
    pub fn read(xid: i32, op: QueryOp, watch: bool) -> RequestWithHeader {
        RequestWithHeader { xid, op: number_of_query(&op, true), request: RequestBody::Read { op, watch } }
    }

    /// Decodes a frame. On error, the caller must close the connection. Invalid requests that get an error reply decode to
    /// [`RequestBody::Rejected`] or [`WriteOp::Rejected`] instead. `limit` is [`crate::jute::length_limit`].
    pub fn decode(frame: &Bytes, limit: usize) -> Result<RequestWithHeader, Malformed> {
        let mut reader = Reader::new(frame, limit);
        let (xid, op) = (reader.int()?, reader.int()?);
        let request = match op {
            opcode::PING => RequestBody::Ping,
            opcode::AUTH => auth(&mut reader)?,
            opcode::SASL => match reader.buffer()? {
                Some(token) => RequestBody::Sasl { token },
                None => return reader.refuse("a non-null token before this offset"),
            },
            _ => answerable(op, reader, limit),
        };
        Ok(RequestWithHeader { xid, op, request })
    }

    /// Appends the request as a frame.
    pub fn encode(&self, out: &mut BytesMut) {
        Writer::append(out, |writer| {
            writer.framed(|writer| {
                writer.int(self.xid);
                writer.int(self.op);
                self.write_record(writer);
            });
        });
    }

    fn write_record(&self, writer: &mut Writer) {
        match &self.request {
            RequestBody::Write(op) => write_write(op, writer),
            RequestBody::Read { op, watch } => write_query(op, *watch, writer),
            RequestBody::Ping | RequestBody::Refused(_) => {}
            RequestBody::Auth { scheme, auth } => {
                writer.int(0);
                writer.string(scheme);
                writer.buffer(auth.as_deref());
            }
            RequestBody::Sasl { token } => writer.buffer(Some(token)),
            RequestBody::SetWatches(watched) => write_watched(watched, self.op == opcode::SET_WATCHES2, writer),
            RequestBody::AddWatch { path, mode } => {
                writer.string(path);
                writer.int(number_of_mode(*mode));
            }
            RequestBody::RemoveWatches { path, which } | RequestBody::CheckWatches { path, which } => {
                writer.string(path);
                writer.int(number_of_type(*which));
            }
            RequestBody::Reconfig(ask) => write_reconfig(ask, writer),
        }
    }
}

fn auth(reader: &mut Reader<'_>) -> Result<RequestBody, Malformed> {
    reader.int()?;
    Ok(RequestBody::Auth { scheme: reader.string()?.unwrap_or_default(), auth: reader.buffer()? })
}

/// Decodes a request that gets a reply even if its record is malformed.
fn answerable(op: i32, mut reader: Reader<'_>, limit: usize) -> RequestBody {
    let read = match op {
        opcode::SET_WATCHES | opcode::SET_WATCHES2 => watched(op, &mut reader).map(RequestBody::SetWatches),
        opcode::ADD_WATCH => add_watch(&mut reader),
        opcode::REMOVE_WATCHES => of_kind(&mut reader).map(|(path, which)| RequestBody::RemoveWatches { path, which }),
        opcode::CHECK_WATCHES => of_kind(&mut reader).map(|(path, which)| RequestBody::CheckWatches { path, which }),
        opcode::RECONFIG => read_reconfig(&mut reader).map(RequestBody::Reconfig),
        // Sessions are created by ConnectRequest, and only the leader deletes containers. Java checks permissions for neither
        // operation.
        opcode::CREATE_SESSION | opcode::DELETE_CONTAINER => Ok(RequestBody::Refused(ErrorCode::Unimplemented)),
        _ => match read_query(op, &mut reader) {
            Some(query) => query.map(|(op, watch)| RequestBody::Read { op, watch }),
            None => match try_write(op, &reader.rest(), limit) {
                // A multi is assigned its zxid before it is parsed (Java: `PrepRequestProcessor`).
                Some(Err(_)) if op == opcode::MULTI => {
                    Ok(RequestBody::Write(WriteOp::Refused { op, error: ErrorCode::MarshallingError }))
                }
                Some(op) => op.map(RequestBody::Write),
                // Java: UnimplementedRequestProcessor.
                None => Ok(RequestBody::Refused(ErrorCode::Unimplemented)),
            },
        },
    };
    // Java: `FinalRequestProcessor` returns this error for any failure.
    read.unwrap_or(RequestBody::Refused(ErrorCode::MarshallingError))
}

fn watched(op: i32, reader: &mut Reader<'_>) -> Result<SetWatches, Malformed> {
    let mut watched = SetWatches {
        relative_zxid: reader.long()?,
        data: paths(reader, of_a_node)?,
        exist: paths(reader, of_a_node)?,
        child: paths(reader, of_a_node)?,
        ..SetWatches::default()
    };
    if op == opcode::SET_WATCHES2 {
        // These are not looked up, and may be null.
        watched.persistent = paths(reader, Reader::text_or_null)?;
        watched.persistent_recursive = paths(reader, Reader::text_or_null)?;
    }
    Ok(watched)
}

fn of_a_node(reader: &mut Reader<'_>) -> Result<String, Malformed> {
    reader.text("a watch path")
}

fn paths<'a>(
    reader: &mut Reader<'a>,
    path: impl FnMut(&mut Reader<'a>) -> Result<String, Malformed>,
) -> Result<Vec<String>, Malformed> {
    match reader.vector(path)? {
        Some(paths) => Ok(paths),
        None => reader.refuse("a non-null list of paths before this offset"),
    }
}

fn write_watched(watched: &SetWatches, with_persistent: bool, writer: &mut Writer) {
    writer.long(watched.relative_zxid);
    writer.strings(&watched.data);
    writer.strings(&watched.exist);
    writer.strings(&watched.child);
    if with_persistent {
        writer.strings(&watched.persistent);
        writer.strings(&watched.persistent_recursive);
    }
}

fn add_watch(reader: &mut Reader<'_>) -> Result<RequestBody, Malformed> {
    let path = reader.text_or_null()?;
    match AddMode::from_number(reader.int()?) {
        Some(mode) => Ok(RequestBody::AddWatch { path, mode }),
        None => reader.refuse("a watch mode (0 or 1) before this offset"),
    }
}

fn number_of_mode(mode: AddMode) -> i32 {
    match mode {
        AddMode::Persistent => 0,
        AddMode::PersistentRecursive => 1,
    }
}

fn number_of_type(which: WatcherType) -> i32 {
    match which {
        WatcherType::Children => 1,
        WatcherType::Data => 2,
        WatcherType::Any => 3,
        WatcherType::Persistent => 4,
        WatcherType::PersistentRecursive => 5,
    }
}

fn of_kind(reader: &mut Reader<'_>) -> Result<(String, WatcherType), Malformed> {
    let path = reader.text_or_null()?;
    match WatcherType::from_number(reader.int()?) {
        Some(which) => Ok((path, which)),
        None => reader.refuse("a watcher type (1 to 5) before this offset"),
    }
}
