//! Election notifications: a server's state and vote.
//!
//! ```text
//! │ length │ state: int │ leader: long │ zxid: long │ round: long │ epoch: long │ version: int │ length │ configuration │
//!          0            4              12           20            28            36             40       44
//!                                                    before 3.3.3 ┘     before 3.4.6: 40 bytes ┘
//! ```

use super::FRAME_LIMIT;
use crate::Malformed;
use crate::jute::{Reader, Writer};
use bytes::{Buf, Bytes, BytesMut};
use zab::{Notification, State, Vote};

/// The notification version that this server sends. It includes a configuration.
pub const VERSION: i32 = 2;

/// A notification from another server.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ReceivedNotification {
    /// The sender's state and vote.
    pub notification: Notification,
    /// Format version: 0 (before 3.4.6), 1 (before 3.5) or 2.
    pub version: i32,
    /// The text of the sender's configuration, if it has one.
    pub configuration: Option<Bytes>,
}

/// Encodes a notification and the sender's configuration as a frame.
pub fn encode(notification: &Notification, configuration: &[u8]) -> Bytes {
    let mut writer = Writer::with_capacity(48 + configuration.len());
    writer.framed(|writer| {
        writer.int(match notification.state {
            State::Looking => 0,
            State::Following => 1,
            State::Leading => 2,
            State::Observing => 3,
        });
        writer.long(notification.vote.leader);
        writer.long(notification.vote.zxid);
        writer.long(notification.round);
        writer.long(notification.vote.epoch);
        writer.int(VERSION);
        writer.buffer(Some(configuration));
    });
    writer.finish()
}

/// Splits a complete frame off `buffer`, or returns `None` if more bytes are needed. On error, the
/// caller must close the connection.
pub fn frame(buffer: &mut BytesMut) -> Result<Option<Bytes>, Malformed> {
    let Some(length) = buffer.first_chunk().map(|length| i32::from_be_bytes(*length)) else {
        return Ok(None);
    };
    let Some(frame_len) =
        usize::try_from(length).ok().filter(|frame_len| (1..=FRAME_LIMIT).contains(frame_len))
    else {
        return Err(Malformed::number(0, "a frame length from 1 to 524288", length.into()));
    };
    if buffer.len() < 4 + frame_len {
        return Ok(None);
    }
    buffer.advance(4);
    Ok(Some(buffer.split_to(frame_len).freeze()))
}

/// Decodes a frame. On error, the caller must ignore the frame and keep the connection, as Java
/// does.
pub fn notification(frame: &Bytes) -> Result<ReceivedNotification, Malformed> {
    let mut reader = Reader::new(frame, frame.len());
    let state = match reader.int()? {
        0 => State::Looking,
        1 => State::Following,
        2 => State::Leading,
        3 => State::Observing,
        other => return Err(Malformed::number(0, "a server state (0 to 3)", other.into())),
    };
    let leader = reader.long()?;
    let zxid = reader.long()?;
    let round = reader.long()?;
    // Before ZooKeeper 3.3.3 there was no epoch field, so derive it from the zxid.
    let epoch = if frame.len() == 28 { zxid >> 32 } else { reader.long()? };
    // The version field was added in 3.4.6. Earlier frames had 40 bytes, of which the last four
    // were padding.
    let version = if matches!(frame.len(), 28 | 40) { 0 } else { reader.int()? };
    let configuration = if version > 1 {
        match reader.buffer()? {
            Some(configuration) => Some(configuration),
            None => return reader.fail("a non-null configuration"),
        }
    } else {
        None
    };
    Ok(ReceivedNotification {
        notification: Notification { state, vote: Vote { epoch, zxid, leader }, round },
        version,
        configuration,
    })
}
