//! Carries [`Claim`]s on the election port, whose initial message has no room for one.
//!
//! Each notification has one in its [leading comment](super::priority). A frame with only a claim
//! follows a request to connect back, where Java reads no further, and tells a rejected server whom
//! it has reached:
//!
//! ```text
//!   │ length: int │ "who!" │ claim │
//! ```

use super::{ElectionTransport, priority, reports};
use crate::net::socket::ClientOrPeerSocket;
use bytes::{Bytes, BytesMut};
use identity::Claim;
use std::io;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;
use zab::State;
use zookeeper_wire::election::{frame, notification};

const TAG: &[u8] = b"who!";
/// Time for which a new connection may be silent before it replaces another. Java sends nothing to
/// a server that it has no vote for.
const FIRST_FRAME_TIMEOUT: Duration = Duration::from_millis(500);

pub(super) fn encode(election: &ElectionTransport, sid: i64) -> Bytes {
    reports::frame(TAG, election.identities.borrow().claim(sid).encode().as_bytes())
}

pub(super) fn is_claim(frame: &[u8]) -> bool {
    frame.starts_with(TAG)
}

/// Fails if `frame` shows that its sender is not the server `sid`. `is_rejection` marks a claim
/// that is no request to connect back.
pub(super) async fn verify(
    election: &ElectionTransport,
    sid: i64,
    mut socket: &ClientOrPeerSocket,
    frame: &Bytes,
    is_rejection: bool,
) -> io::Result<()> {
    let (text, is_leading) = if is_claim(frame) {
        (Bytes::new(), false)
    } else {
        let Ok(received) = notification(frame) else { return Ok(()) };
        (received.configuration.unwrap_or_default(), received.notification.state == State::Leading)
    };
    let claim = frame.strip_prefix(TAG).or(priority::comment(&text)).and_then(Claim::decode);
    if is_leading && let Some(leader) = &claim {
        election.identities.borrow_mut().on_elected_peer(leader);
    }
    let verified = election.identities.borrow_mut().verify_voter(
        sid,
        claim.as_ref(),
        priority::split(&text).1,
        is_rejection,
    );

    let Err(stranger) = verified else { return Ok(()) };
    let error = election.identities.borrow_mut().reject(sid, socket.peer_addr().ok(), stranger);
    if claim.is_some() && !is_claim(frame) {
        let _ = timeout(FIRST_FRAME_TIMEOUT, socket.write_all(&encode(election, sid))).await;
    }
    Err(error)
}

/// Verifies the first frame of an incoming connection, if one arrives, and leaves it in `unread`.
pub(super) async fn verify_first(
    election: &ElectionTransport,
    sid: i64,
    mut socket: &ClientOrPeerSocket,
    unread: &mut BytesMut,
) -> io::Result<()> {
    let read = async {
        loop {
            if let Some(first) = frame(&mut unread.clone()).ok()? {
                return Some(first);
            }
            socket.read_buf(unread).await.ok().filter(|&count| count > 0)?;
        }
    };
    match timeout(FIRST_FRAME_TIMEOUT, read).await {
        Ok(Some(first)) => verify(election, sid, socket, &first, false).await,
        _ => Ok(()),
    }
}
