//! Sends and receives notifications over an established connection.

use super::reports::{self, ReportChannel};
use super::{ElectionTransport, claims, node, peer_report, priority};
use crate::membership::Memberships;
use crate::net::socket::ClientOrPeerSocket;
use crate::peer::inbox::{PeerConnectionId, PeerEvent, UnreadLimit};
use bytes::{Bytes, BytesMut};
use consensus::LinkKind;
use std::io::{self, ErrorKind};
use std::sync::Arc;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::Notify;
use zab::{Message, State};
use zookeeper_wire::election::{ReceivedNotification, frame, notification};

/// Reads and writes until the connection ends.
pub(crate) async fn run(
    election: Arc<ElectionTransport>,
    sid: i64,
    is_unconfigured: bool,
    connection: PeerConnectionId,
    socket: ClientOrPeerSocket,
    unread: BytesMut,
    wake: Arc<Notify>,
) {
    let channel = election.reports.open((!is_unconfigured).then(|| node(sid).0));
    let error = tokio::select! {
        error = read(&election, sid, is_unconfigured, connection, &socket, unread, &channel) => error,
        error = write(&election, sid, &socket, &wake, &channel) => error,
    };
    election.on_closed(sid, connection, &error);
}

async fn write(
    election: &ElectionTransport,
    sid: i64,
    mut stream: &ClientOrPeerSocket,
    wake: &Notify,
    channel: &ReportChannel,
) -> io::Error {
    loop {
        while let Some(frame) = election.take_pending(sid).or_else(|| channel.take_output()) {
            if let Err(error) = stream.write_all(&frame).await {
                return error;
            }
        }
        tokio::select! {
            () = wake.notified() => {}
            () = channel.has_output.notified() => {}
        }
    }
}

async fn read(
    election: &ElectionTransport,
    sid: i64,
    is_unconfigured: bool,
    connection: PeerConnectionId,
    mut stream: &ClientOrPeerSocket,
    mut buffer: BytesMut,
    channel: &ReportChannel,
) -> io::Error {
    let from = stream.peer_addr().ok().map(|address| address.ip().to_canonical());
    let mut last_membership = Bytes::new();
    let limit = UnreadLimit::new();

    loop {
        let frame = match frame(&mut buffer) {
            Ok(Some(frame)) => frame,
            Ok(None) => match stream.read_buf(&mut buffer).await {
                Ok(0) => return ErrorKind::UnexpectedEof.into(),
                Ok(_) => continue,
                Err(error) => return error,
            },
            Err(malformed) => return io::Error::new(ErrorKind::InvalidData, malformed),
        };

        let permit = limit.reserve(frame.len()).await;
        if election.reports.receive(channel, &frame) {
            if reports::is_outdated(&frame) {
                election.warn_of_outdated_peer(sid);
            }
            continue;
        }
        if let Err(error) =
            claims::verify(election, sid, stream, &frame, claims::is_claim(&frame)).await
        {
            return error;
        }
        if claims::is_claim(&frame) {
            continue;
        }

        // Skip malformed notifications, as Java does.
        let Ok(ReceivedNotification { notification, configuration, .. }) = notification(&frame)
        else {
            continue;
        };
        let supports_reports = configuration.as_deref().is_some_and(priority::supports_reports);
        channel.set_supported(supports_reports);
        let (announcement, membership) =
            priority::split(configuration.as_deref().unwrap_or_default());
        // Every notification repeats the membership, so decode and report it only when it changes.
        if sid >= 0 && last_membership != membership {
            last_membership = Bytes::copy_from_slice(membership);
            let memberships = Memberships::decode(membership);
            if !memberships.is_empty() {
                let is_quorate = Memberships::is_from_quorate(membership);
                let accepts_clock_epochs = Memberships::accepts_clock_epochs(membership);
                if is_quorate && !supports_reports {
                    election.warn_of_outdated_peer(sid);
                } else if is_quorate && !accepts_clock_epochs {
                    // The peer runs 0.4.0 or an older release. Its report has the version.
                    election.reports.request(node(sid).0);
                }
                election.inbox.put(PeerEvent::MembershipReport {
                    peer: node(sid),
                    memberships,
                    from,
                    is_quorate,
                    accepts_clock_epochs,
                });
            }
        }

        if is_unconfigured {
            // Reply with the leader only if the sender is looking for one. A server that has
            // finished its election would only reply again.
            if notification.state == State::Looking {
                election.inbox.put(PeerEvent::UnconfiguredVote { sid, permit });
            }
            continue;
        }

        election.inbox.put(PeerEvent::Priority { peer: node(sid), announcement });
        let report =
            configuration.as_deref().and_then(priority::comment).and_then(peer_report::decode);
        election.inbox.put(PeerEvent::Report(report));
        let messages = vec![Message::Notification(notification)];
        election.inbox.put(PeerEvent::Received {
            peer: node(sid),
            link: LinkKind::Election,
            connection,
            messages,
            extras: Vec::new(),
            permit,
        });
    }
}
