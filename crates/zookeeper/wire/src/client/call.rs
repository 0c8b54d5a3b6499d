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
    /// The client's number for it, which the reply repeats.
    pub xid: i32,
    /// The number of the operation, which decides how it is answered.
    pub op: i32,
    /// What is asked for.
    pub request: RequestBody,
}

/// The content of a client's request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RequestBody {
    /// A write, closeSession among them. One that is [`WriteOp::Refused`] is answered through the log.
    Write(WriteOp),
    /// A read.
    Read {
        /// What it wants to know.
        op: QueryOp,
        /// Whether it wants to hear of a change.
        watch: bool,
    },
    /// I live.
    Ping,
    /// The client authenticates.
    Auth {
        /// In which scheme.
        scheme: String,
        /// What proves it, if anything has to.
        auth: Option<Bytes>,
    },
    /// A step of SASL.
    Sasl {
        /// The client's token.
        token: Bytes,
    },
    /// setWatches, setWatches2: what was watched before the connection was lost.
    SetWatches(SetWatches),
    /// addWatch.
    AddWatch {
        /// Where.
        path: String,
        /// How.
        mode: AddMode,
    },
    /// removeWatches.
    RemoveWatches {
        /// Where.
        path: String,
        /// Which.
        which: WatcherType,
    },
    /// checkWatches: is there one?
    CheckWatches {
        /// Where.
        path: String,
        /// Which.
        which: WatcherType,
    },
    /// reconfig.
    Reconfig(Reconfig),
    /// A request with an invalid record or an unknown operation. The server that received it replies with this error, in request order.
    Refused(ErrorCode),
}

impl RequestWithHeader {
    /// A write.
    pub fn write(xid: i32, op: WriteOp) -> RequestWithHeader {
        RequestWithHeader { xid, op: number_of(&op), request: RequestBody::Write(op) }
    }

    /// A read. Children are asked for with their node's Stat (getChildren2).
    pub fn read(xid: i32, op: QueryOp, watch: bool) -> RequestWithHeader {
        RequestWithHeader { xid, op: number_of_query(&op, true), request: RequestBody::Read { op, watch } }
    }

    /// What a frame says. After an error the connection is to be closed; requests that can be answered are [`RequestBody::Refused`] or
    /// [`WriteOp::Refused`] instead. `limit` is [`crate::jute::length_limit`].
    pub fn decode(frame: &Bytes, limit: usize) -> Result<RequestWithHeader, Malformed> {
        let mut reader = Reader::new(frame, limit);
        let (xid, op) = (reader.int()?, reader.int()?);
        let request = match op {
            opcode::PING => RequestBody::Ping,
            opcode::AUTH => auth(&mut reader)?,
            opcode::SASL => match reader.buffer()? {
                Some(token) => RequestBody::Sasl { token },
                None => return reader.refuse("a token before this, not null"),
            },
            _ => answerable(op, reader, limit),
        };
        Ok(RequestWithHeader { xid, op, request })
    }

    /// Appends it as a frame.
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

/// A request that is answered, whatever its record says.
fn answerable(op: i32, mut reader: Reader<'_>, limit: usize) -> RequestBody {
    let read = match op {
        opcode::SET_WATCHES | opcode::SET_WATCHES2 => watched(op, &mut reader).map(RequestBody::SetWatches),
        opcode::ADD_WATCH => add_watch(&mut reader),
        opcode::REMOVE_WATCHES => of_kind(&mut reader).map(|(path, which)| RequestBody::RemoveWatches { path, which }),
        opcode::CHECK_WATCHES => of_kind(&mut reader).map(|(path, which)| RequestBody::CheckWatches { path, which }),
        opcode::RECONFIG => read_reconfig(&mut reader).map(RequestBody::Reconfig),
        // A session begins with ConnectRequest, and only the leader deletes containers: Java looks at neither's permission.
        opcode::CREATE_SESSION | opcode::DELETE_CONTAINER => Ok(RequestBody::Refused(ErrorCode::Unimplemented)),
        _ => match read_query(op, &mut reader) {
            Some(query) => query.map(|(op, watch)| RequestBody::Read { op, watch }),
            None => match try_write(op, &reader.rest(), limit) {
                // A multi has its zxid before it is read (Java: PrepRequestProcessor).
                Some(Err(_)) if op == opcode::MULTI => {
                    Ok(RequestBody::Write(WriteOp::Refused { op, error: ErrorCode::MarshallingError }))
                }
                Some(op) => op.map(RequestBody::Write),
                // Java: UnimplementedRequestProcessor.
                None => Ok(RequestBody::Refused(ErrorCode::Unimplemented)),
            },
        },
    };
    // Java: FinalRequestProcessor, which answers so whatever goes wrong.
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
    reader.text("a path that is watched")
}

fn paths<'a>(
    reader: &mut Reader<'a>,
    path: impl FnMut(&mut Reader<'a>) -> Result<String, Malformed>,
) -> Result<Vec<String>, Malformed> {
    match reader.vector(path)? {
        Some(paths) => Ok(paths),
        None => reader.refuse("a list of paths before this, not null"),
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
        None => reader.refuse("a mode of watching, 0 or 1, before this"),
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
        None => reader.refuse("a kind of watch, 1 to 5, before this"),
    }
}
