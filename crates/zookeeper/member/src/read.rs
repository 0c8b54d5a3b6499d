//! Serves reads from the tree.

use crate::watching::WATCH_COST_BYTES;
use crate::{ConnectionEventKind, ConnectionId, Connections, ServerView};
use alloc::string::String;
use alloc::vec::Vec;
use bytes::BytesMut;
use consensus::Instant;
use znodes::{ErrorCode, MultiOpResult, OpResponse, QueryOp, Response, Stat};
use zookeeper_wire::client::{encode_children, encode_data, encode_header, encode_reply, xid as reserved};
use zookeeper_wire::opcode;

/// Maximum reply size, unless `jute.maxbuffer` is larger. Java builds replies of up to 2 GB.
const REPLY_BYTES_MAX: usize = 256 << 20;
/// The same for multiRead, with which a small request can repeat a large node.
const MULTI_READ_BYTES_MAX: usize = 64 << 20;
const STAT_BYTES: usize = 68;

/// One of the most frequent reads: getData, exists, getChildren and getChildren2.
pub(crate) struct SimpleRead<'a> {
    pub(crate) xid: i32,
    pub(crate) op: i32,
    pub(crate) path: &'a str,
    pub(crate) watch: bool,
}

impl SimpleRead<'_> {
    /// Returns `None` if the frame is another operation or needs the full decoder.
    pub(crate) fn parse(frame: &[u8]) -> Option<SimpleRead<'_>> {
        let (xid, op, record) = header(frame)?;
        if !matches!(op, opcode::GET_DATA | opcode::EXISTS | opcode::GET_CHILDREN | opcode::GET_CHILDREN2) {
            return None;
        }
        // │ length: int │ path │ watch: boolean │
        let (length, rest) = record.split_first_chunk::<4>()?;
        let (path, rest) = rest.split_at_checked(usize::try_from(i32::from_be_bytes(*length)).ok()?)?;
        Some(SimpleRead { xid, op, path: core::str::from_utf8(path).ok()?, watch: *rest.first()? != 0 })
    }
}

/// Splits a request into its xid, opcode and record.
fn header(frame: &[u8]) -> Option<(i32, i32, &[u8])> {
    let (xid, rest) = frame.split_first_chunk::<4>()?;
    let (op, record) = rest.split_first_chunk::<4>()?;
    Some((i32::from_be_bytes(*xid), i32::from_be_bytes(*op), record))
}

impl Connections {
    /// Fast path for pings and simple reads. Returns whether the frame was handled. The connection's queue must be empty.
    pub(crate) fn try_fast_read(&mut self, view: &ServerView<'_>, id: ConnectionId, frame: &[u8]) -> bool {
        if let Some((xid, op @ opcode::PING, _)) = header(frame) {
            let zxid = view.zxid;
            self.reply(id, op, xid, zxid, view.now, view.now, |out| encode_header(reserved::PING, zxid, 0, out));
            return true;
        }
        let Some(read) = SimpleRead::parse(frame) else { return false };
        let reply_start = self.output_len(id);
        self.read_node(view, id, read.xid, read.op, read.path, read.watch, view.now);
        self.trace_fast_read(id, read.op, read.path, reply_start);
        self.publish_node(view, id, &read);
        true
    }

    #[expect(clippy::too_many_arguments, reason = "request header, arguments and arrival time")]
    pub(crate) fn read(
        &mut self,
        view: &ServerView<'_>,
        id: ConnectionId,
        xid: i32,
        op: i32,
        read: QueryOp,
        watch: bool,
        received_at: Instant,
    ) {
        match read {
            QueryOp::GetData { path } | QueryOp::Exists { path } | QueryOp::GetChildren { path } => {
                self.read_node(view, id, xid, op, &path, watch, received_at);
            }
            QueryOp::MultiRead(ops) => {
                let response = self.multi_read(view, id, ops);
                self.send_response(view, id, xid, op, &response, received_at);
            }
            read => {
                let response = self.query_tree(view, id, read);
                self.send_response(view, id, xid, op, &response, received_at);
            }
        }
    }

    /// Serves a read that may set a watch.
    #[expect(clippy::too_many_arguments, reason = "request header, arguments and arrival time")]
    pub(crate) fn read_node(
        &mut self,
        view: &ServerView<'_>,
        id: ConnectionId,
        xid: i32,
        op: i32,
        path: &str,
        watch: bool,
        received_at: Instant,
    ) {
        if watch {
            view.work.add(WATCH_COST_BYTES);
        }
        let Some(connection) = self.get(id) else { return };
        let response = match op {
            opcode::GET_DATA => return self.read_data(view, id, xid, path, watch, received_at),
            opcode::EXISTS => view.tree.exists(path, &connection.ids),
            _ => return self.list_children(view, id, xid, op, path, watch, received_at),
        };
        // A watch on a missing node fires when the node is created.
        if watch && matches!(response, Ok(_) | Err(ErrorCode::NoNode)) {
            self.watches.watch_data(path, id);
        }
        self.send_response(view, id, xid, op, &response, received_at);
    }

    /// Serves getData, encoding directly from the tree.
    fn read_data(&mut self, view: &ServerView<'_>, id: ConnectionId, xid: i32, path: &str, watch: bool, received_at: Instant) {
        let op = opcode::GET_DATA;
        let Some(connection) = self.get(id) else { return };
        let (data, stat) = match view.tree.data(path, &connection.ids) {
            Ok(found) => found,
            Err(ErrorCode::NoNode) => {
                let observer = self.load_observer.as_ref().ok_or(ErrorCode::NoNode);
                let report = observer.and_then(|observer| observer.read_report(view.tree, view.now, path, &connection.ids));
                let response = report.map(|json| OpResponse::Data { data: Some(json.into()), stat: Stat::default() });
                return self.send_response(view, id, xid, op, &response, received_at);
            }
            Err(error) => return self.send_response(view, id, xid, op, &Err(error), received_at),
        };
        if watch {
            self.watches.watch_data(path, id);
        }
        let bytes = STAT_BYTES + data.map_or(0, <[u8]>::len);
        self.reply_within_limit(view, id, xid, op, bytes, received_at, |out| encode_data(xid, view.zxid, data, &stat, out));
    }

    /// Serves getChildren, encoding directly from the tree because there may be hundreds of thousands of names.
    #[expect(clippy::too_many_arguments, reason = "request header, arguments and arrival time")]
    fn list_children(
        &mut self,
        view: &ServerView<'_>,
        id: ConnectionId,
        xid: i32,
        op: i32,
        path: &str,
        watch: bool,
        received_at: Instant,
    ) {
        let Some(connection) = self.get(id) else { return };
        let (names, stat) = match view.tree.children(path, &connection.ids) {
            Ok(found) => found,
            Err(error) => return self.send_response(view, id, xid, op, &Err(error), received_at),
        };
        if watch {
            self.watches.watch_children(path, id);
        }
        let (mut bytes, limit) = (0, self.reply_limit(REPLY_BYTES_MAX));
        self.reply(id, op, xid, view.zxid, received_at, view.now, |out| {
            let start = out.len();
            encode_children(xid, view.zxid, op, names, &stat, out);
            bytes = out.len() - start;
            if bytes > limit {
                out.truncate(start);
                encode_header(xid, view.zxid, ErrorCode::MarshallingError.number(), out);
            }
        });
        view.work.add(bytes);
        if bytes > limit {
            self.log_event(id, ConnectionEventKind::ReplyTooLong { bytes, limit });
        }
    }

    /// Serves multiRead. Each read succeeds or fails independently. The total size is checked after each one.
    fn multi_read(&mut self, view: &ServerView<'_>, id: ConnectionId, ops: Vec<QueryOp>) -> Response {
        let mut results = Vec::with_capacity(ops.len());
        let (mut bytes, limit) = (0, self.reply_limit(MULTI_READ_BYTES_MAX));
        for read in ops {
            let kind = if matches!(read, QueryOp::GetData { .. }) { opcode::GET_DATA } else { opcode::GET_CHILDREN };
            let result = match self.query_tree(view, id, read) {
                Ok(response) => MultiOpResult::Done { kind, response },
                Err(error) => MultiOpResult::Failed { code: error.number() },
            };
            bytes += result_size(&result);
            if bytes > limit {
                view.work.add(bytes);
                self.log_event(id, ConnectionEventKind::ReplyTooLong { bytes, limit });
                return Err(ErrorCode::MarshallingError);
            }
            results.push(result);
        }
        Ok(OpResponse::Multi(results))
    }

    fn query_tree(&self, view: &ServerView<'_>, id: ConnectionId, op: QueryOp) -> Response {
        let Some(connection) = self.get(id) else { return Err(ErrorCode::ConnectionLoss) };
        view.tree.query(connection.session, &connection.ids, &op)
    }

    fn send_response(
        &mut self,
        view: &ServerView<'_>,
        id: ConnectionId,
        xid: i32,
        op: i32,
        response: &Response,
        received_at: Instant,
    ) {
        let bytes = response.as_ref().map_or(0, response_size);
        self.reply_within_limit(view, id, xid, op, bytes, received_at, |out| encode_reply(xid, view.zxid, op, response, out));
    }

    /// Appends a reply with an estimated size of `bytes`, or an error if that exceeds the limit.
    #[expect(clippy::too_many_arguments, reason = "request header, reply and arrival time")]
    fn reply_within_limit(
        &mut self,
        view: &ServerView<'_>,
        id: ConnectionId,
        xid: i32,
        op: i32,
        bytes: usize,
        received_at: Instant,
        encode: impl FnOnce(&mut BytesMut),
    ) {
        let zxid = view.zxid;
        view.work.add(bytes);
        let limit = self.reply_limit(REPLY_BYTES_MAX);
        let is_too_long = bytes > limit;
        if is_too_long {
            self.log_event(id, ConnectionEventKind::ReplyTooLong { bytes, limit });
        }
        let encode = |out: &mut BytesMut| match is_too_long {
            true => encode_header(xid, zxid, ErrorCode::MarshallingError.number(), out),
            false => encode(out),
        };
        self.reply(id, op, xid, zxid, received_at, view.now, encode);
    }

    fn reply_limit(&self, default: usize) -> usize {
        default.max(self.settings.frame_bytes_max)
    }
}

/// Approximate encoded size of a result.
fn result_size(result: &MultiOpResult) -> usize {
    const HEADER: usize = 9;
    HEADER
        + match result {
            MultiOpResult::Done { response, .. } => response_size(response),
            MultiOpResult::Failed { .. } => 4,
        }
}

fn response_size(response: &OpResponse) -> usize {
    let strings = |strings: &[String]| strings.iter().map(|string| string.len() + 4).sum::<usize>();
    STAT_BYTES
        + match response {
            OpResponse::Data { data, .. } => data.as_ref().map_or(0, bytes::Bytes::len),
            OpResponse::Children { children, .. } => strings(children),
            OpResponse::Paths(paths) => strings(paths),
            OpResponse::Multi(results) => results.iter().map(result_size).sum(),
            _ => 0,
        }
}
