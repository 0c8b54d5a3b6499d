//! Keeps the connection to one peer, until that peer is removed.

use super::connection::{Reader, Writer, network_timeout};
use super::message::{self, Frame};
use super::{Connection, Hello, PeerEvent, Purpose, Transport};
use crate::disk::Metadata;
use crate::frame::invalid;
use crate::links::Session;
use crate::options::COMMAND_BYTES_LIMIT;
use consensus::{DirId, LinkLoss, NodeId};
use journal::Event;
use raft::Body;
use resolver::{Resolver, split_host_port};
use runtime::outdated_peer;
use runtime::peer_socket::all_refuse;
use std::convert::Infallible;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use tokio::sync::mpsc::Receiver;
use tokio::time::{sleep, timeout};

const REDIAL_DELAY_MIN: Duration = Duration::from_millis(5);
pub(crate) const REDIAL_DELAY_MAX: Duration = Duration::from_millis(250);
const PING_INTERVAL: Duration = Duration::from_millis(500);
/// Minimum silence before a link is closed, as in Go etcd. Its forwarded writes are then lost, and
/// time out.
const SILENCE_MIN: Duration = Duration::from_secs(5);
const FRAME_BYTES_MAX: usize = 2 * COMMAND_BYTES_LIMIT;
/// The size that each message counts in the inbox in addition to its bytes.
const MESSAGE_OVERHEAD_BYTES: usize = 256;
/// Maximum capacity that a send buffer retains.
const RETAINED_BYTES_MAX: usize = 2 << 20;

pub(super) enum Incoming {
    Invitation,
    /// A verified connection from this process.
    Link(Connection, Box<Hello>),
}

struct Link {
    transport: Arc<Transport>,
    peer: NodeId,
    /// Whether the warning about an outdated release was logged.
    has_warned: AtomicBool,
}

pub(super) async fn run(transport: Arc<Transport>, peer: NodeId, incoming: Receiver<Incoming>) {
    let link = Link { transport, peer, has_warned: AtomicBool::new(false) };
    let shared = &link.transport.shared;
    let removed = async {
        shared.wait_for_metadata(|metadata| metadata.roster.removed.contains(&peer.0)).await;
        // The peer may still have to learn of its removal, or to transfer its leadership.
        sleep(network_timeout(&shared.options)).await;
    };
    tokio::select! {
        () = removed => link.close("removed"),
        () = link.maintain(incoming) => {}
    }
}

impl Link {
    async fn maintain(&self, mut incoming: Receiver<Incoming>) {
        let mut replacement = None;
        let mut delay = Duration::ZERO;
        loop {
            let (connection, hello) = match replacement.take() {
                Some(accepted) => accepted,
                None => self.establish(&mut incoming, delay).await,
            };

            let opened_at = Instant::now();
            tokio::select! {
                Err(error) = self.exchange(connection, hello) => self.close(&error.to_string()),
                accepted = next_link(&mut incoming) => {
                    self.close("reconnecting");
                    replacement = Some(accepted);
                }
            }
            delay = if opened_at.elapsed() > REDIAL_DELAY_MAX {
                Duration::ZERO
            } else {
                next_delay(delay)
            };
        }
    }

    async fn establish(
        &self,
        incoming: &mut Receiver<Incoming>,
        mut delay: Duration,
    ) -> (Connection, Box<Hello>) {
        let mut is_reported_down = false;
        loop {
            if !delay.is_zero()
                && let Ok(Some(Incoming::Link(connection, hello))) =
                    timeout(delay, incoming.recv()).await
            {
                return (connection, hello);
            }
            delay = next_delay(delay);

            let attempt = async {
                let dialed = self.dial().await;
                if let Err(error) = &dialed {
                    self.record_failure(error);
                    is_reported_down = is_reported_down || self.report_if_down().await;
                }
                dialed
            };
            tokio::select! {
                accepted = next_link(incoming) => return accepted,
                dialed = attempt => if let Ok(Some(dialed)) = dialed {
                    return dialed;
                },
            }
        }
    }

    /// Returns `None` if the peer has to dial.
    async fn dial(&self) -> io::Result<Option<(Connection, Box<Hello>)>> {
        if self.transport.shared.metadata().roster.removed.contains(&self.peer.0) {
            return Ok(None);
        }
        if self.peer < self.transport.shared.id() {
            self.transport.dial(self.peer, Purpose::Invite).await?;
            self.transport
                .shared
                .links
                .close(self.peer, "it is running, but has not connected to this member's address");
            return Ok(None);
        }

        let (mut connection, hello) = self.transport.dial(self.peer, Purpose::Link).await?;
        // The peer sends its first frame once it has verified this process.
        connection.reader.fill(1).await?;
        Ok(Some((connection, Box::new(hello))))
    }

    fn record_failure(&self, error: &io::Error) {
        let text = error.to_string();
        if self.transport.shared.links.close(self.peer, &text)
            && error.kind() == ErrorKind::InvalidData
        {
            let event = Event::HandshakeFailed { peer: self.peer.to_string(), error: text };
            self.transport.recorder.warn(
                event,
                &format!("rejected the process at the address of m{}: {error}", self.peer.0),
            );
        }
    }

    /// Reports a peer whose process has exited, so that its followers need no timeout.
    async fn report_if_down(&self) -> bool {
        let shared = &self.transport.shared;
        let refuses =
            async { all_refuse(&self.current_addresses().await.unwrap_or_default()).await };
        let is_down = timeout(shared.options.election_timeout, refuses).await == Ok(true);
        if is_down {
            let text = format!("cannot connect to m{}: connection refused", self.peer.0);
            self.transport.recorder.warn(Event::PeerDown { peer: self.peer.to_string() }, &text);
            self.transport
                .report(PeerEvent::Disconnected { peer: self.peer, cause: LinkLoss::Refused });
        }
        is_down
    }

    /// The addresses of the peer's latest process. `None` if DNS fails, or the peer was never
    /// reached.
    async fn current_addresses(&self) -> Option<Vec<SocketAddr>> {
        let shared = &self.transport.shared;
        if let Some(address) = shared.links.current_address(self.peer) {
            return Some(vec![address]);
        }

        shared.links.address(self.peer)?;
        let metadata = shared.metadata();
        let (host, port) = split_host_port(metadata.address(self.peer.0)?).ok()?;
        Resolver::system().lookup(host, port).await.ok()
    }

    async fn exchange(
        &self,
        Connection { reader, writer, .. }: Connection,
        hello: Box<Hello>,
    ) -> io::Result<Infallible> {
        let process = hello.process;
        let session =
            self.transport.shared.links.open(self.peer, process, reader.received_bytes.clone());
        self.transport.report(PeerEvent::Connected {
            peer: self.peer,
            process,
            sends_reports: hello.sends_reports,
        });
        tokio::select! {
            biased;
            never = self.announce(&session) => Ok(never),
            failed = write(writer, &session) => failed,
            failed = self.read(reader, &session, hello.metadata.dir_id()) => failed,
        }
    }

    /// Sends this member's metadata whenever it changes, and pings in between.
    async fn announce(&self, session: &Session) -> Infallible {
        let mut metadata = self.transport.shared.metadata.subscribe();
        let ping = || session.send(&self.transport.shared.ping());
        loop {
            ping();
            session.send(&Frame::Metadata(Box::new(Metadata::clone(&metadata.borrow()))));
            while timeout(PING_INTERVAL, metadata.changed()).await.is_err() {
                ping();
            }
        }
    }

    async fn read(
        &self,
        mut reader: Reader,
        session: &Session,
        dir_id: Option<DirId>,
    ) -> io::Result<Infallible> {
        reader.silence_max = reader.silence_max.max(SILENCE_MIN);
        let mut fragments = Vec::new();
        let mut reassembled = None;

        loop {
            let payload = match reassembled.take() {
                Some(payload) => payload,
                None => reader.frame(FRAME_BYTES_MAX).await?,
            };
            if message::is_outdated_ping(&payload) {
                self.warn_of_outdated_peer();
                continue;
            }

            let bytes = (payload.len() + MESSAGE_OVERHEAD_BYTES) as u32;
            match message::decode(payload)? {
                Frame::Ping { has_space, is_behind } => {
                    self.transport.report(PeerEvent::Ping { peer: self.peer, has_space, is_behind })
                }
                Frame::Acknowledged(_) => {}
                Frame::Metadata(metadata) => {
                    self.transport.learn_update(self.peer, *metadata).await?
                }
                Frame::Fragment { data, .. } if fragments.len() + data.len() > FRAME_BYTES_MAX => {
                    return Err(invalid("the peer sent an oversized message"));
                }
                Frame::Fragment { data, is_last } => {
                    fragments.extend_from_slice(&data);
                    reassembled =
                        is_last.then(|| std::mem::take(&mut fragments).into_boxed_slice().into());
                }
                Frame::Message(message) => {
                    if matches!(message.body, Body::Propose { .. }) {
                        session.on_peer_forwarded();
                    }
                    let permit = self
                        .transport
                        .inbox
                        .clone()
                        .acquire_many_owned(bytes)
                        .await
                        .map_err(io::Error::other)?;
                    self.transport.report(PeerEvent::Received {
                        from: self.peer,
                        dir_id,
                        message,
                        _permit: permit,
                    });
                }
            }
        }
    }

    fn warn_of_outdated_peer(&self) {
        if !self.has_warned.swap(true, Ordering::Relaxed) {
            tracing::warn!(
                member = self.transport.shared.options.id,
                peer = self.peer.0,
                "{}",
                outdated_peer::WARNING
            );
        }
    }

    fn close(&self, reason: &str) {
        self.transport.shared.links.close(self.peer, reason);
        self.transport.report(PeerEvent::Disconnected { peer: self.peer, cause: LinkLoss::Lost });
    }
}

async fn write(mut writer: Writer, session: &Session) -> io::Result<Infallible> {
    let mut buffer = Vec::new();
    loop {
        let has_more = session.take_output(&mut buffer);
        writer.write(&buffer).await?;
        buffer.clear();
        buffer.shrink_to(RETAINED_BYTES_MAX);
        if has_more {
            // The reader and the protocol share this thread.
            tokio::task::yield_now().await;
        } else {
            session.wait_for_output().await;
        }
    }
}

async fn next_link(incoming: &mut Receiver<Incoming>) -> (Connection, Box<Hello>) {
    loop {
        match incoming.recv().await {
            Some(Incoming::Link(connection, hello)) => return (connection, hello),
            Some(Incoming::Invitation) => {}
            None => std::future::pending().await,
        }
    }
}

fn next_delay(delay: Duration) -> Duration {
    (delay * 2).clamp(REDIAL_DELAY_MIN, REDIAL_DELAY_MAX)
}
