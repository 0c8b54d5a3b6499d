//! Sends and receives notifications over an established connection.

use super::{ElectionTransport, node};
use crate::membership::ServerLists;
use crate::net::socket::ClientOrPeerSocket;
use crate::peer::inbox::{PeerConnectionId, PeerEvent, UnreadLimit};
use bytes::{Bytes, BytesMut};
use consensus::LinkKind;
use std::io::{self, ErrorKind};
use std::rc::Rc;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::Notify;
use zab::{Message, State};
use zookeeper_wire::election::{ReceivedNotification, frame, notification};

/// Reads and writes until the connection ends.
pub(crate) async fn converse(
    election: Rc<ElectionTransport>,
    sid: i64,
    stranger: bool,
    connection: PeerConnectionId,
    socket: ClientOrPeerSocket,
    unread: BytesMut,
    wake: Rc<Notify>,
) {
    let why = tokio::select! {
        why = read(&election, sid, stranger, connection, &socket, unread) => why,
        why = write(&election, sid, &socket, &wake) => why,
    };
    election.on_end(sid, connection, &why);
}

async fn write(election: &ElectionTransport, sid: i64, mut stream: &ClientOrPeerSocket, wake: &Notify) -> io::Error {
    loop {
        while let Some(notification) = election.take_waiting(sid) {
            if let Err(error) = stream.write_all(&notification).await {
                return error;
            }
        }
        wake.notified().await;
    }
}

async fn read(
    election: &ElectionTransport,
    sid: i64,
    stranger: bool,
    connection: PeerConnectionId,
    mut stream: &ClientOrPeerSocket,
    mut buffer: BytesMut,
) -> io::Error {
    let from = stream.peer_addr().ok().map(|address| address.ip());
    let mut said_list = Bytes::new();
    let unread = UnreadLimit::new();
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
        let room = unread.room(frame.len()).await;
        // Skip malformed notifications, as Java does.
        let heard = notification(&frame);
        if let Ok(ReceivedNotification { configuration: Some(list), .. }) = &heard
            && sid >= 0
            && *list != said_list
        {
            said_list = list.clone();
            let lists = ServerLists::read_said(list);
            if !lists.is_empty() {
                let is_quorate = ServerLists::is_said_by_quorate(list);
                election.inbox.put(PeerEvent::GoesBy { peer: node(sid), lists, from, is_quorate });
            }
        }
        let Ok(ReceivedNotification { notification, .. }) = heard else { continue };
        if stranger {
            // Reply with the leader only if the sender is looking for one. A server that has finished its election would only reply again.
            if notification.state == State::Looking {
                election.inbox.put(PeerEvent::Stranger { sid, room });
            }
            continue;
        }
        let messages = vec![Message::Notification(notification)];
        election.inbox.put(PeerEvent::Said {
            peer: node(sid),
            link: LinkKind::Election,
            connection,
            messages,
            also: Vec::new(),
            room,
        });
    }
}
