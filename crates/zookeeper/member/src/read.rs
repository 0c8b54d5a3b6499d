//! Serves reads from the tree.

use crate::namespaces::{STAT_BYTES, data_bytes};
use crate::reply::{ReplyTarget, Responder};
use crate::watching::{WATCH_COST_BYTES, WatchTable};
use crate::{ConnectionEventKind, OpenConnections, ServerView, VirtualNodes, VirtualRequest};
use alloc::vec::Vec;
use bytes::BytesMut;
use znodes::{Access, ErrorCode, OpResponse, QueryOp, ReadableNode, Response, Stat};
use zookeeper_wire::client::{
    RequestBody, encode_added_watch, encode_children_of, encode_data, encode_header,
    encode_multi_read, encode_reply,
};
use zookeeper_wire::opcode;

/// Maximum reply size, unless `jute.maxbuffer` is larger. Java builds replies of up to 2 GB.
const REPLY_BYTES_MAX: usize = 256 << 20;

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
        if !matches!(
            op,
            opcode::GET_DATA | opcode::EXISTS | opcode::GET_CHILDREN | opcode::GET_CHILDREN2
        ) {
            return None;
        }
        // │ length: int │ path │ watch: boolean │
        let (length, rest) = record.split_first_chunk::<4>()?;
        let (path, rest) =
            rest.split_at_checked(usize::try_from(i32::from_be_bytes(*length)).ok()?)?;
        Some(SimpleRead {
            xid,
            op,
            path: core::str::from_utf8(path).ok()?,
            watch: *rest.first()? != 0,
        })
    }
}

/// Splits a request into its xid, opcode and record.
pub(crate) fn header(frame: &[u8]) -> Option<(i32, i32, &[u8])> {
    let (xid, rest) = frame.split_first_chunk::<4>()?;
    let (op, record) = rest.split_first_chunk::<4>()?;
    Some((i32::from_be_bytes(*xid), i32::from_be_bytes(*op), record))
}

/// Serves one request that does not need the replica: a read, a ping or a watch operation.
pub(crate) struct Reader<'a> {
    pub(crate) view: &'a ServerView<'a>,
    pub(crate) to: ReplyTarget,
    pub(crate) out: Responder<'a>,
    pub(crate) watches: &'a mut WatchTable,
    pub(crate) virtual_nodes: Option<&'a dyn VirtualNodes>,
    pub(crate) frame_bytes_max: usize,
    /// Set if the request gets no reply, and the connection must be closed.
    pub(crate) close_reason: Option<ConnectionEventKind>,
}

impl Reader<'_> {
    /// Returns whether the request is complete. If not, it is back at the head of the connection's
    /// queue.
    pub(crate) fn serve(&mut self, request: RequestBody) -> bool {
        let ReplyTarget { id, xid, op, .. } = self.to;
        let zxid = self.view.zxid;
        let watch_code = |found| if found { 0 } else { ErrorCode::NoWatcher.number() };
        match request {
            RequestBody::Ping => self.reply_with_code(0),
            RequestBody::Read { op: read, watch } => self.read(read, watch),
            RequestBody::SetWatches(renewal) => return self.restore_watches(renewal),
            RequestBody::AddWatch { path, mode } => {
                self.watches.live.add(&path, id, mode);
                self.reply(|out| encode_added_watch(xid, zxid, out));
            }
            RequestBody::RemoveWatches { path, watcher_type } => {
                let found = self.watches.live.remove(&path, id, watcher_type);
                self.reply_with_code(watch_code(found));
            }
            RequestBody::CheckWatches { path, watcher_type } => {
                self.reply_with_code(watch_code(self.watches.live.contains(
                    &path,
                    id,
                    watcher_type,
                )));
            }
            RequestBody::Rejected(error) => self.reply_with_code(error.number()),
            RequestBody::Write(_)
            | RequestBody::Auth { .. }
            | RequestBody::Sasl { .. }
            | RequestBody::Reconfig(_) => {
                unreachable!("operation {} cannot be served locally", op)
            }
        }
        true
    }

    fn read(&mut self, read: QueryOp, watch: bool) {
        match read {
            QueryOp::GetData { path }
            | QueryOp::Exists { path }
            | QueryOp::GetChildren { path } => {
                self.read_node(&path, watch);
            }
            QueryOp::MultiRead(ops) => self.multi_read(&ops),
            read => {
                let response = self.query_tree(&read);
                self.send_response(&response);
            }
        }
    }

    /// Serves a read that may set a watch.
    pub(crate) fn read_node(&mut self, path: &str, watch: bool) {
        let view = self.view;
        let ReplyTarget { id, op, .. } = self.to;
        if watch {
            view.work.add(WATCH_COST_BYTES);
        }

        let Some(connection) = self.out.table.get(id) else { return };
        let response = match op {
            opcode::GET_DATA => return self.read_data(path, watch),
            opcode::EXISTS => view.tree.exists(path, &connection.ids),
            _ => return self.list_children(path, watch),
        };

        // A watch on a missing node fires when the node is created.
        if watch && matches!(response, Ok(_) | Err(ErrorCode::NoNode)) {
            self.watches.live.watch_data(path, id);
        }
        if response.is_ok() {
            self.out.counters.mntr.read_per_namespace.record_read(path, 0);
        }
        self.send_response(&response);
    }

    /// Serves getData, encoding directly from the tree.
    fn read_data(&mut self, path: &str, watch: bool) {
        let view = self.view;
        let ReplyTarget { id, xid, .. } = self.to;
        let Some(connection) = self.out.table.get(id) else { return };
        let (data, stat) = match view.tree.data(path, &connection.ids) {
            Ok(found) => found,
            Err(ErrorCode::NoNode) => {
                let client = connection.address;
                let ids = &connection.ids[..];
                let request = VirtualRequest {
                    tree: view.tree,
                    now: view.now,
                    path,
                    client,
                    ids,
                    connections: OpenConnections {
                        table: self.out.table,
                        watches: &self.watches.live,
                    },
                    is_read_only: view.read_only,
                };
                let data = self
                    .virtual_nodes
                    .ok_or(ErrorCode::NoNode)
                    .and_then(|nodes| nodes.read(&request));
                let response =
                    data.map(|data| OpResponse::Data { data: Some(data), stat: Stat::default() });
                return self.send_response(&response);
            }
            Err(error) => return self.send_response(&Err(error)),
        };

        if watch {
            self.watches.live.watch_data(path, id);
        }
        self.out.counters.mntr.read_per_namespace.record_read(path, data_bytes(&stat));
        let bytes = STAT_BYTES + data_bytes(&stat);
        self.reply_within_limit(bytes, |out| encode_data(xid, view.zxid, data, &stat, out));
    }

    /// Serves getChildren, encoding directly from the tree because there may be hundreds of
    /// thousands of names.
    fn list_children(&mut self, path: &str, watch: bool) {
        let view = self.view;
        let ReplyTarget { id, xid, op, .. } = self.to;
        let Some(connection) = self.out.table.get(id) else { return };
        let found = view.tree.readable_node(path, &Access::new(&connection.ids));
        let node = match found {
            Ok(node) => node,
            Err(error) => return self.send_response(&Err(error)),
        };

        if watch {
            self.watches.live.watch_children(path, id);
        }
        let (content_bytes, list_bytes) = content_sizes(opcode::GET_CHILDREN, node);
        self.out.counters.mntr.read_per_namespace.record_read(path, content_bytes);
        self.reply_within_limit(STAT_BYTES + list_bytes, |out| {
            encode_children_of(xid, view.zxid, op, node, out)
        });
    }

    /// Serves multiRead. Each read succeeds or fails independently. The reply is measured before
    /// any of it is built.
    fn multi_read(&mut self, ops: &[QueryOp]) {
        /// Size of a result's header and of a length field.
        const RESULT_BYTES: usize = 9 + 4;

        let view = self.view;
        let ReplyTarget { id, xid, .. } = self.to;
        let limits = view.tree.settings().multi_read;
        if ops.len() > limits.ops {
            return self.reply_with_code(ErrorCode::BadArguments.number());
        }

        let Some(connection) = self.out.table.get(id) else { return };
        let access = Access::new(&connection.ids);
        let mut reads = Vec::with_capacity(ops.len());
        let mut bytes = 0;
        for read in ops {
            let (kind, path) = match read {
                QueryOp::GetData { path } => (opcode::GET_DATA, path),
                QueryOp::GetChildren { path } => (opcode::GET_CHILDREN, path),
                _ => unreachable!("the decoder accepts no other read in a multiRead"),
            };
            let result = view.tree.readable_node(path, &access);
            if let Ok(node) = result {
                let (content_bytes, encoded_bytes) = content_sizes(kind, node);
                self.out.counters.mntr.read_per_namespace.record_read(path, content_bytes);
                bytes += encoded_bytes;
            }
            reads.push((kind, result));
        }

        if bytes > limits.response_bytes {
            return self.reply_with_code(ErrorCode::BadArguments.number());
        }
        self.reply_within_limit(bytes + ops.len() * (RESULT_BYTES + STAT_BYTES), |out| {
            encode_multi_read(xid, view.zxid, &reads, out)
        });
    }

    fn query_tree(&self, op: &QueryOp) -> Response {
        let Some(connection) = self.out.table.get(self.to.id) else {
            return Err(ErrorCode::ConnectionLoss);
        };
        if *op == QueryOp::WhoAmI {
            let ids: Vec<_> = connection.ids_without_aliases().cloned().collect();
            return self.view.tree.query(connection.session, &ids, op);
        }
        self.view.tree.query(connection.session, &connection.ids, op)
    }

    fn send_response(&mut self, response: &Response) {
        let view = self.view;
        let ReplyTarget { xid, op, .. } = self.to;
        let bytes = response.as_ref().map_or(0, response_size);
        self.reply_within_limit(bytes, |out| encode_reply(xid, view.zxid, op, response, out));
    }

    /// Appends a reply with an estimated size of `bytes`, unless that exceeds the limit.
    fn reply_within_limit(&mut self, bytes: usize, encode: impl FnOnce(&mut BytesMut)) {
        /// Upper bound of a reply's size beyond the estimate.
        const HEADER_BYTES: usize = 32;

        let limit = REPLY_BYTES_MAX.max(self.frame_bytes_max);
        if bytes > limit {
            return self.reject_too_long(bytes, limit);
        }
        self.view.work.add(bytes);
        self.reply(|out| {
            // Growing in steps would take up to twice the memory.
            out.reserve(HEADER_BYTES + bytes);
            encode(out);
        });
    }

    /// Java sends such a reply, and its client drops the connection. Applications therefore split a
    /// batch after CONNECTIONLOSS, but treat any other error as final.
    fn reject_too_long(&mut self, bytes: usize, limit: usize) {
        self.close_reason = Some(ConnectionEventKind::ReplyTooLong { bytes, limit });
    }

    /// Appends a reply without a body.
    pub(crate) fn reply_with_code(&mut self, code: i32) {
        let xid = self.to.xid;
        let zxid = self.view.zxid;
        self.reply(|out| encode_header(xid, zxid, code, out));
    }

    fn reply(&mut self, encode: impl FnOnce(&mut BytesMut)) {
        self.out.reply(self.to, self.view.zxid, self.view.now, encode);
    }
}

/// The length of a node's data or of its children's names, without and with the names' length
/// fields.
fn content_sizes(op: i32, node: ReadableNode<'_>) -> (usize, usize) {
    if op == opcode::GET_DATA {
        let bytes = node.data().map_or(0, <[u8]>::len);
        return (bytes, bytes);
    }
    let bytes = node.child_name_bytes();
    (bytes, bytes + 4 * node.stat().num_children as usize)
}

/// Approximate encoded size of a response that is not encoded directly from the tree.
fn response_size(response: &OpResponse) -> usize {
    let content_bytes = match response {
        OpResponse::Data { data, .. } => data.as_ref().map_or(0, bytes::Bytes::len),
        OpResponse::Paths(paths) => paths.iter().map(|path| 4 + path.len()).sum(),
        OpResponse::Acl { acl, .. } => {
            acl.iter().map(|entry| 12 + entry.id.scheme.len() + entry.id.id.len()).sum()
        }
        OpResponse::WhoAmI(ids) => ids.iter().map(|id| 8 + id.scheme.len() + id.user.len()).sum(),
        _ => 0,
    };
    STAT_BYTES + content_bytes
}
