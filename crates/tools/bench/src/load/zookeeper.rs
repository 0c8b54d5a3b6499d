//! ZooKeeper workload of one client, with a fixed number of requests in flight.

use crate::load::{PROGRESS_EVERY, ProgressCallback, RequestStats, randomize};
use anyhow::{Context, Result, bail};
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
    /// The seed of the first value, if the values are random.
    pub(crate) seed: Option<u64>,
}

impl ClientWorkload {
    /// Runs the workload in the session established on `stream`. `received` holds bytes that were
    /// read but not yet consumed.
    pub(crate) async fn run(
        self,
        (stream, received): (&mut Stream, &mut BytesMut),
        stats: &RefCell<RequestStats>,
        progress: ProgressCallback,
    ) -> Result<()> {
        let mut in_flight: VecDeque<Instant> = VecDeque::with_capacity(self.window);
        let mut sent = 0;
        let mut completed = 0;
        let mut out = BytesMut::new();
        while completed < self.count {
            let now = Instant::now();
            while sent < self.count && in_flight.len() < self.window {
                self.encode(sent, &mut out);
                in_flight.push_back(now);
                sent += 1;
            }
            if !out.is_empty() {
                stream.write_all(&out).await?;
                stream.flush().await?;
                out.clear();
            }
            if stream.read_buf(received).await? == 0 {
                bail!("the server closed the connection");
            }
            let now = Instant::now();
            let mut stats = stats.borrow_mut();
            while let Some(frame) =
                client::frame(received, self.value.len() + REPLY_OVERHEAD_BYTES)?
            {
                // Replies arrive in request order.
                let sent_at =
                    in_flight.pop_front().context("received a reply with no request pending")?;
                // xid, zxid, err
                match frame.get(12..).and_then(<[u8]>::first_chunk).copied().map(i32::from_be_bytes)
                {
                    Some(0) => stats.record_success(now - sent_at),
                    Some(code) => stats.failed(&format!("error {code}")),
                    None => bail!("received a truncated reply"),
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
        let value = || randomize(&self.value, self.seed.map(|seed| seed + number));
        let set = || {
            RequestWithHeader::write(
                xid,
                WriteOp::SetData { path: self.node.clone(), data: Some(value()), version: -1 },
            )
        };
        let get =
            || RequestWithHeader::read(xid, QueryOp::GetData { path: self.node.clone() }, false);
        let request = match self.kind {
            Kind::Get => get(),
            Kind::Set => set(),
            Kind::Create => {
                RequestWithHeader::write(xid, create(format!("{}-{number}", self.node), &value()))
            }
            Kind::Mixed if number % 10 < 3 => set(),
            Kind::Mixed => get(),
        };
        request.encode(out);
    }
}

/// Builds the operation that creates a persistent node.
pub(crate) fn create(path: String, value: &Bytes) -> WriteOp {
    create_with_mode(path, value, CreateMode::Persistent { sequential: false })
}

/// Builds a create operation with an open ACL.
pub(crate) fn create_with_mode(path: String, value: &Bytes, mode: CreateMode) -> WriteOp {
    let anyone = Id { scheme: "world".to_owned(), id: "anyone".to_owned() };
    WriteOp::Create {
        path,
        data: Some(value.clone()),
        acl: vec![Acl { permissions: Permissions::ALL, id: anyone }],
        mode,
        op: opcode::CREATE,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::rc::Rc;
    use tokio::net::{TcpListener, TcpStream};

    #[tokio::test]
    async fn error_replies_do_not_count_as_successes() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut stream =
            Stream::plain(TcpStream::connect(listener.local_addr().unwrap()).await.unwrap());
        let (mut server, _) = listener.accept().await.unwrap();
        for code in [-101, 0, -102] {
            server.write_all(&[16, 1000, 0, 1, code].map(i32::to_be_bytes).concat()).await.unwrap();
        }
        let workload = ClientWorkload {
            kind: Kind::Get,
            node: "/a".to_owned(),
            count: 3,
            window: 3,
            value: Bytes::new(),
            seed: None,
        };
        let stats = RefCell::default();
        workload.run((&mut stream, &mut BytesMut::new()), &stats, Rc::new(drop)).await.unwrap();
        let stats = stats.into_inner();
        assert_eq!(
            (stats.latency.len(), stats.failed, stats.first_error.as_deref()),
            (1, 2, Some("error -101"))
        );
    }
}
