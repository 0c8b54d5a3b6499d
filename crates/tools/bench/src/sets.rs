//! Open-loop writer that sends a setData to one ZooKeeper server every few milliseconds. Servers disconnect their clients while
//! there is no leader; the writer resumes its session as soon as the server accepts it.

use super::failover::{WRITE_INTERVAL, WriteOutcome};
use bytes::{Bytes, BytesMut};
use std::collections::VecDeque;
use std::time::{Duration, Instant};
use tokio::sync::mpsc;
use tokio::time::MissedTickBehavior;
use znodes::{Acl, CreateMode, Id, Permissions, WriteOp};
use zookeeper_client::{ClientError, Connection, Session};
use zookeeper_wire::client::RequestWithHeader;
use zookeeper_wire::opcode;

/// Longer than any election that the benchmark waits for.
const SESSION_TIMEOUT: Duration = Duration::from_secs(40);
/// Timeout for each reconnection attempt.
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) struct ZooKeeperFailoverWriter {
    server: String,
    session: Session,
    connection: Option<Connection>,
    /// Send times of the pending writes, oldest first.
    in_flight: VecDeque<Instant>,
}

impl ZooKeeperFailoverWriter {
    pub(super) async fn connect(server: &str) -> Result<ZooKeeperFailoverWriter, String> {
        let error_message = |cause| match cause {
            ClientError::Connection(reason) => reason,
            ClientError::Rejected(code) => format!("{server}: error {code}"),
        };
        let mut connection = Connection::open(server, SESSION_TIMEOUT).await.map_err(error_message)?;
        let session = connection.session();
        connection.write(create(path(&session))).await.map_err(error_message)?;
        Ok(ZooKeeperFailoverWriter {
            server: server.to_owned(),
            session,
            connection: Some(connection),
            in_flight: VecDeque::new(),
        })
    }

    /// Writes until aborted.
    pub(super) async fn send(mut self, outcomes: mpsc::UnboundedSender<WriteOutcome>) {
        let mut ticker = tokio::time::interval(WRITE_INTERVAL);
        // Do not make up for writes missed while reconnecting.
        ticker.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut out = BytesMut::new();
        for n in 1i32.. {
            let Some(connection) = &mut self.connection else {
                let resumed = Connection::resume(&self.server, &self.session, SESSION_TIMEOUT);
                if let Ok(Ok(connection)) = tokio::time::timeout(RECONNECT_TIMEOUT, resumed).await {
                    self.connection = Some(connection);
                } else {
                    ticker.tick().await;
                }
                continue;
            };
            let failure = tokio::select! {
                _ = ticker.tick() => {
                    out.clear();
                    let data = Some(Bytes::from(n.to_string()));
                    // Lower xids are reserved for the connection's setup requests.
                    RequestWithHeader::write(n.saturating_add(1000), WriteOp::SetData { path: path(&self.session), data, version: -1 }).encode(&mut out);
                    self.in_flight.push_back(Instant::now());
                    connection.send(&out).await.err()
                }
                received = connection.receive() => received.and_then(|()| drain_replies(connection, &mut self.in_flight, &outcomes)).err(),
            };
            if let Some(cause) = failure {
                self.connection = None;
                let error = match cause {
                    ClientError::Connection(reason) => reason,
                    ClientError::Rejected(code) => format!("error {code}"),
                };
                for sent in self.in_flight.drain(..) {
                    let _ = outcomes.send(WriteOutcome { sent, completed: Instant::now(), error: Some(error.clone()) });
                }
            }
        }
    }
}

/// Reports the outcome of each write whose reply has arrived.
fn drain_replies(
    connection: &mut Connection,
    in_flight: &mut VecDeque<Instant>,
    outcomes: &mpsc::UnboundedSender<WriteOutcome>,
) -> Result<(), ClientError> {
    while let Some(frame) = connection.buffered_frame()? {
        let Some(sent) = in_flight.pop_front() else {
            return Err(ClientError::Connection("received a reply with no request pending".to_owned()));
        };
        // xid, zxid, err
        let code = frame.get(12..16).and_then(|bytes| bytes.try_into().ok()).map_or(-1, i32::from_be_bytes);
        let error = (code != 0).then(|| format!("error {code}"));
        let _ = outcomes.send(WriteOutcome { sent, completed: Instant::now(), error });
    }
    Ok(())
}

fn path(session: &Session) -> String {
    format!("/failover-{:x}", session.id)
}

fn create(path: String) -> WriteOp {
    let anyone = Id { scheme: "world".to_owned(), id: "anyone".to_owned() };
    let acl = vec![Acl { permissions: Permissions::ALL, id: anyone }];
    WriteOp::Create {
        path,
        data: Some(Bytes::new()),
        acl,
        mode: CreateMode::Persistent { sequential: false },
        op: opcode::CREATE,
    }
}
