//! Requests: a header, then the record of the operation.

use crate::jute::{Reader, Writer};
use crate::operation::{
    opcode_of, query_opcode, read_query, read_reconfig, try_write, write_query, write_reconfig,
    write_write,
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
        watcher_type: WatcherType,
    },
    /// checkWatches: tests whether a watch exists.
    CheckWatches {
        /// The watched path.
        path: String,
        /// The type of watch to look for.
        watcher_type: WatcherType,
    },
    /// reconfig.
    Reconfig(Reconfig),
    /// A request with an invalid record or an unknown operation. The server that received it
    /// replies with this error, in request order.
    Rejected(ErrorCode),
}

impl RequestWithHeader {
    /// Creates a write request.
    pub fn write(xid: i32, op: WriteOp) -> RequestWithHeader {
        RequestWithHeader { xid, op: opcode_of(&op), request: RequestBody::Write(op) }
    }

    /// Creates a read request. Child listings use getChildren2, which also returns the Stat.
    pub fn read(xid: i32, op: QueryOp, watch: bool) -> RequestWithHeader {
        RequestWithHeader {
            xid,
            op: query_opcode(&op, true),
            request: RequestBody::Read { op, watch },
        }
    }

    /// Decodes a frame. On error, the caller must close the connection. Invalid requests that get
    /// an error reply decode to [`RequestBody::Rejected`] or [`WriteOp::Rejected`] instead. `limit`
    /// is [`crate::jute::length_limit`].
    pub fn decode(frame: &Bytes, limit: usize) -> Result<RequestWithHeader, Malformed> {
        let mut reader = Reader::new(frame, limit);
        let xid = reader.int()?;
        let op = reader.int()?;
        let request = match op {
            opcode::PING => RequestBody::Ping,
            opcode::AUTH => auth(&mut reader)?,
            opcode::SASL => match reader.buffer()? {
                Some(token) => RequestBody::Sasl { token },
                None => return reader.fail("a non-null token before this offset"),
            },
            _ => decode_or_reject(op, reader, limit),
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
            RequestBody::Ping | RequestBody::Rejected(_) => {}
            RequestBody::Auth { scheme, auth } => {
                writer.int(0);
                writer.string(scheme);
                writer.buffer(auth.as_deref());
            }
            RequestBody::Sasl { token } => writer.buffer(Some(token)),
            RequestBody::SetWatches(watches) => {
                write_watches(watches, self.op == opcode::SET_WATCHES2, writer)
            }
            RequestBody::AddWatch { path, mode } => {
                writer.string(path);
                writer.int(mode_code(*mode));
            }
            RequestBody::RemoveWatches { path, watcher_type }
            | RequestBody::CheckWatches { path, watcher_type } => {
                writer.string(path);
                writer.int(watcher_type_code(*watcher_type));
            }
            RequestBody::Reconfig(reconfig) => write_reconfig(reconfig, writer),
        }
    }
}

fn auth(reader: &mut Reader<'_>) -> Result<RequestBody, Malformed> {
    reader.int()?;
    Ok(RequestBody::Auth { scheme: reader.string()?.unwrap_or_default(), auth: reader.buffer()? })
}

/// Decodes a request that gets a reply even if its record is malformed.
fn decode_or_reject(op: i32, mut reader: Reader<'_>, limit: usize) -> RequestBody {
    let decoded = match op {
        opcode::SET_WATCHES | opcode::SET_WATCHES2 => {
            watches(op, &mut reader).map(RequestBody::SetWatches)
        }
        opcode::ADD_WATCH => add_watch(&mut reader),
        opcode::REMOVE_WATCHES => read_path_and_type(&mut reader)
            .map(|(path, watcher_type)| RequestBody::RemoveWatches { path, watcher_type }),
        opcode::CHECK_WATCHES => read_path_and_type(&mut reader)
            .map(|(path, watcher_type)| RequestBody::CheckWatches { path, watcher_type }),
        opcode::RECONFIG => read_reconfig(&mut reader).map(RequestBody::Reconfig),
        // Sessions are created by ConnectRequest, and only the leader deletes containers. Java
        // checks permissions for neither operation.
        opcode::CREATE_SESSION | opcode::DELETE_CONTAINER => {
            Ok(RequestBody::Rejected(ErrorCode::Unimplemented))
        }
        _ => match read_query(op, &mut reader) {
            Some(query) => query.map(|(op, watch)| RequestBody::Read { op, watch }),
            None => match try_write(op, &reader.rest(), limit) {
                // A multi is assigned its zxid before it is parsed (Java: `PrepRequestProcessor`).
                Some(Err(_)) if op == opcode::MULTI => Ok(RequestBody::Write(WriteOp::Rejected {
                    op,
                    error: ErrorCode::MarshallingError,
                })),
                Some(op) => op.map(RequestBody::Write),
                // Java: UnimplementedRequestProcessor.
                None => Ok(RequestBody::Rejected(ErrorCode::Unimplemented)),
            },
        },
    };
    // Java: `FinalRequestProcessor` returns this error for any failure.
    decoded.unwrap_or(RequestBody::Rejected(ErrorCode::MarshallingError))
}

fn watches(op: i32, reader: &mut Reader<'_>) -> Result<SetWatches, Malformed> {
    let mut watches = SetWatches {
        relative_zxid: reader.long()?,
        data: paths(reader, read_watch_path)?,
        exist: paths(reader, read_watch_path)?,
        child: paths(reader, read_watch_path)?,
        ..SetWatches::default()
    };
    if op == opcode::SET_WATCHES2 {
        // These are not looked up, and may be null.
        watches.persistent = paths(reader, Reader::string_or_empty)?;
        watches.persistent_recursive = paths(reader, Reader::string_or_empty)?;
    }
    Ok(watches)
}

fn read_watch_path(reader: &mut Reader<'_>) -> Result<String, Malformed> {
    reader.required_string("a watch path")
}

fn paths<'a>(
    reader: &mut Reader<'a>,
    path: impl FnMut(&mut Reader<'a>) -> Result<String, Malformed>,
) -> Result<Vec<String>, Malformed> {
    match reader.vector(path)? {
        Some(paths) => Ok(paths),
        None => reader.fail("a non-null list of paths before this offset"),
    }
}

fn write_watches(watches: &SetWatches, with_persistent: bool, writer: &mut Writer) {
    writer.long(watches.relative_zxid);
    writer.strings(&watches.data);
    writer.strings(&watches.exist);
    writer.strings(&watches.child);
    if with_persistent {
        writer.strings(&watches.persistent);
        writer.strings(&watches.persistent_recursive);
    }
}

fn add_watch(reader: &mut Reader<'_>) -> Result<RequestBody, Malformed> {
    let path = reader.string_or_empty()?;
    match AddMode::from_number(reader.int()?) {
        Some(mode) => Ok(RequestBody::AddWatch { path, mode }),
        None => reader.fail("a watch mode (0 or 1) before this offset"),
    }
}

fn mode_code(mode: AddMode) -> i32 {
    match mode {
        AddMode::Persistent => 0,
        AddMode::PersistentRecursive => 1,
    }
}

fn watcher_type_code(watcher_type: WatcherType) -> i32 {
    match watcher_type {
        WatcherType::Children => 1,
        WatcherType::Data => 2,
        WatcherType::Any => 3,
        WatcherType::Persistent => 4,
        WatcherType::PersistentRecursive => 5,
    }
}

fn read_path_and_type(reader: &mut Reader<'_>) -> Result<(String, WatcherType), Malformed> {
    let path = reader.string_or_empty()?;
    match WatcherType::from_number(reader.int()?) {
        Some(watcher_type) => Ok((path, watcher_type)),
        None => reader.fail("a watcher type (1 to 5) before this offset"),
    }
}
