//! The ZooKeeper client of the failover benchmark: an open-loop writer for one server, and the
//! check of its writes. A server without a leader may disconnect its clients; the writer resumes
//! its session as soon as the server accepts it.

use crate::writes::{WriterConfig, next_key};
use anyhow::{Result, anyhow};
use bytes::{Buf, Bytes, BytesMut};
use std::collections::{BTreeSet, VecDeque};
use std::time::{Duration, Instant};
use znodes::{Acl, CreateMode, Id, OpResponse, Permissions, QueryOp, WriteOp};
use zookeeper_client::{ClientError, Connection, Session};
use zookeeper_wire::client::{ReplyBody, RequestWithHeader};
use zookeeper_wire::opcode;

/// The maximum for the default `tickTime`.
const SESSION_TIMEOUT: Duration = Duration::from_secs(40);
/// Timeout for each reconnection attempt.
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) struct ZooKeeperFailoverWriter {
    server: String,
    session: Session,
    session_timeout: Duration,
    connection: Option<Connection>,
    /// Keys and send times of the pending writes, oldest first.
    in_flight: VecDeque<(String, Instant)>,
}

impl ZooKeeperFailoverWriter {
    pub(super) async fn connect(server: &str) -> Result<ZooKeeperFailoverWriter> {
        let connection = Connection::open(server, SESSION_TIMEOUT)
            .await
            .map_err(|error| anyhow!(error_message(error)))?;
        Ok(ZooKeeperFailoverWriter {
            server: server.to_owned(),
            session: connection.session(),
            session_timeout: connection.session_timeout(),
            connection: Some(connection),
            in_flight: VecDeque::new(),
        })
    }

    /// Writes until aborted.
    pub(super) async fn send(mut self, config: WriterConfig) {
        let mut ticker = config.ticker();
        let mut out = BytesMut::new();
        let mut last_reply = Instant::now();
        for xid in 1i32.. {
            let Some(connection) = &mut self.connection else {
                // Replace a session that may have expired.
                if last_reply.elapsed() > self.session_timeout * 2 / 3 {
                    self.session = Session::default();
                }
                let resumed = Connection::resume(&self.server, &self.session, SESSION_TIMEOUT);
                if let Ok(Ok(connection)) = tokio::time::timeout(RECONNECT_TIMEOUT, resumed).await {
                    self.session = connection.session();
                    self.connection = Some(connection);
                } else {
                    ticker.tick().await;
                }
                continue;
            };
            let result = tokio::select! {
                _ = ticker.tick() => {
                    out.clear();
                    let key = next_key();
                    RequestWithHeader::write(xid, create(&key, Bytes::new())).encode(&mut out);
                    self.in_flight.push_back((key, Instant::now()));
                    connection.send(&out).await
                }
                received = connection.receive() => received.and_then(|()| {
                    last_reply = Instant::now();
                    drain_replies(connection, &mut self.in_flight, &config)
                }),
            };
            if let Err(error) = result.map_err(error_message) {
                self.connection = None;
                for (key, sent) in self.in_flight.drain(..) {
                    config.report(key, sent, Err(error.clone()));
                }
            }
        }
    }
}

/// Creates `count` znodes with this data.
pub(super) async fn fill(server: &str, count: usize, data: Bytes) -> Result<()> {
    let mut connection = Connection::open(server, SESSION_TIMEOUT)
        .await
        .map_err(|error| anyhow!(error_message(error)))?;
    for _ in 0..count {
        connection
            .write(create(&next_key(), data.clone()))
            .await
            .map_err(|error| anyhow!(error_message(error)))?;
    }
    Ok(())
}

/// Lists the root's children. Opening a session is a write, so the server has applied all earlier
/// ones.
pub(super) async fn keys(server: &str) -> Result<BTreeSet<String>> {
    let mut connection = Connection::open(server, SESSION_TIMEOUT)
        .await
        .map_err(|error| anyhow!(error_message(error)))?;
    match connection
        .read(QueryOp::GetChildren { path: "/".to_owned() }, false)
        .await
        .map_err(|error| anyhow!(error_message(error)))?
    {
        ReplyBody::Response(OpResponse::Children { children, .. }) => {
            Ok(children.into_iter().collect())
        }
        other => Err(anyhow!("unexpected reply to getChildren: {other:?}")),
    }
}

/// Reports the outcome of each write whose reply has arrived.
fn drain_replies(
    connection: &mut Connection,
    in_flight: &mut VecDeque<(String, Instant)>,
    config: &WriterConfig,
) -> Result<(), ClientError> {
    while let Some(mut frame) = connection.buffered_frame()? {
        let Some((key, sent)) = in_flight.pop_front() else {
            return Err(ClientError::Connection(
                "received a reply with no request pending".to_owned(),
            ));
        };
        let result = match (frame.try_get_i32(), frame.try_get_u64(), frame.try_get_i32()) {
            (Ok(_xid), Ok(zxid), Ok(0)) => Ok(zxid >> 32),
            (Ok(_), Ok(_), Ok(code)) => Err(error_message(ClientError::Rejected(code))),
            _ => Err("truncated reply".to_owned()),
        };
        config.report(key, sent, result);
    }
    Ok(())
}

fn error_message(error: ClientError) -> String {
    match error {
        ClientError::Connection(reason) => reason,
        ClientError::Rejected(code) => format!("error {code}"),
    }
}

fn create(key: &str, data: Bytes) -> WriteOp {
    let anyone = Id { scheme: "world".to_owned(), id: "anyone".to_owned() };
    let acl = vec![Acl { permissions: Permissions::ALL, id: anyone }];
    let mode = CreateMode::Persistent { sequential: false };
    WriteOp::Create { path: format!("/{key}"), data: Some(data), acl, mode, op: opcode::CREATE }
}
