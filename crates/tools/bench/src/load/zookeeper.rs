//! ZooKeeper workload of one client, with a fixed number of requests in flight.

use crate::load::{PROGRESS_EVERY, ProgressCallback, RequestStats};
use bytes::{Bytes, BytesMut};
use std::cell::RefCell;
use std::collections::VecDeque;
use std::time::Instant;
use tls::Stream;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use znodes::{Acl, CreateMode, Id, Permissions, QueryOp, WriteOp};
use zookeeper_wire::client::{self, RequestWithHeader};
use zookeeper_wire::opcode;

/// Upper bound on the size of a reply, excluding node data.
const REPLY_OVERHEAD_BYTES: usize = 4 << 10;

/// The kind of request that a client sends.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    /// Read the client's node.
    Get,
    /// Write the client's node.
    Set,
    /// Create siblings of the client's node.
    Create,
    /// 30% writes, 70% reads.
    Mixed,
}

pub(crate) struct ClientWorkload {
    pub(crate) kind: Kind,
    /// Path of the client's node.
    pub(crate) node: String,
    /// Total number of requests.
    pub(crate) count: u64,
    /// Maximum number of requests in flight.
    pub(crate) window: usize,
    pub(crate) value: Bytes,
}

impl ClientWorkload {
    /// Runs the workload in the session established on `stream`. `received` holds bytes that were read but not yet consumed.
    pub(crate) async fn run(
        self,
        (stream, received): (&mut Stream, &mut BytesMut),
        stats: &RefCell<RequestStats>,
        progress: ProgressCallback,
    ) -> Result<(), String> {
        let mut in_flight: VecDeque<Instant> = VecDeque::with_capacity(self.window);
        let (mut sent, mut completed) = (0, 0);
        let mut out = BytesMut::new();
        let io_error = |error: std::io::Error| error.to_string();
        while completed < self.count {
            let now = Instant::now();
            while sent < self.count && in_flight.len() < self.window {
                self.encode(sent, &mut out);
                in_flight.push_back(now);
                sent += 1;
            }
            if !out.is_empty() {
                stream.write_all(&out).await.map_err(io_error)?;
                stream.flush().await.map_err(io_error)?;
                out.clear();
            }
            if stream.read_buf(received).await.map_err(io_error)? == 0 {
                return Err("the server closed the connection".to_owned());
            }
            let now = Instant::now();
            let mut stats = stats.borrow_mut();
            while let Some(frame) =
                client::frame(received, self.value.len() + REPLY_OVERHEAD_BYTES).map_err(|error| error.to_string())?
            {
                // Replies arrive in request order.
                stats.record_success(now - in_flight.pop_front().ok_or("received a reply with no request pending")?);
                // xid, zxid, err
                if let Some(code) = frame.get(12..16).and_then(|bytes| bytes.try_into().ok()).map(i32::from_be_bytes)
                    && code != 0
                {
                    stats.failed(&format!("error {code}"));
                }
                completed += 1;
                if completed.is_multiple_of(PROGRESS_EVERY) {
                    progress(PROGRESS_EVERY);
                }
            }
        }
        Ok(())
    }

    fn encode(&self, number: u64, out: &mut BytesMut) {
        let xid = i32::try_from(number % (1 << 30)).expect("value is below 2^30") + 1000;
        let set = || {
            RequestWithHeader::write(
                xid,
                WriteOp::SetData { path: self.node.clone(), data: Some(self.value.clone()), version: -1 },
            )
        };
        let get = || RequestWithHeader::read(xid, QueryOp::GetData { path: self.node.clone() }, false);
        let request = match self.kind {
            Kind::Get => get(),
            Kind::Set => set(),
            Kind::Create => RequestWithHeader::write(xid, create(format!("{}-{number}", self.node), &self.value)),
            Kind::Mixed if number % 10 < 3 => set(),
            Kind::Mixed => get(),
        };
        request.encode(out);
    }
}

/// Builds a create operation with an open ACL.
pub(crate) fn create(path: String, value: &Bytes) -> WriteOp {
    let anyone = Id { scheme: "world".to_owned(), id: "anyone".to_owned() };
    WriteOp::Create {
        path,
        data: Some(value.clone()),
        acl: vec![Acl { permissions: Permissions::ALL, id: anyone }],
        mode: CreateMode::Persistent { sequential: false },
        op: opcode::CREATE,
    }
}
