//! The protocol of the client port, for both clients and servers.
//!
//! ```text
//! client → server   │ length │ ConnectRequest │     then  │ length │ xid: int │ operation: int │ record │ …
//! server → client   │ length │ ConnectResponse │    then  │ length │ xid: int │ zxid: long │ err: int │ record, if err is 0 │ …
//! ```
//!
//! Replies are sent in request order. Some xids are reserved: see [`xid`].

mod connect;
mod incoming;
mod reply;
mod request;

pub use connect::{ConnectRequest, ConnectResponse};
pub use incoming::{FrameFromServer, ReplyBody, decode};
pub use reply::{
    encode_added_watch, encode_children, encode_children_of, encode_data, encode_event,
    encode_header, encode_multi_read, encode_reply, encode_sasl, encode_sasl_failure,
};
pub use request::{RequestBody, RequestWithHeader};
pub use znodes::Reconfig;

use crate::Malformed;
use bytes::{Buf, Bytes, BytesMut};

/// Reserved xids (Java: `ClientCnxn`).
pub mod xid {
    /// A watch event.
    pub const EVENT: i32 = -1;
    /// A ping.
    pub const PING: i32 = -2;
    /// Authentication.
    pub const AUTH: i32 = -4;
    /// Watches that are set again after a reconnect.
    pub const SET_WATCHES: i32 = -8;
}

/// Default maximum frame size (`jute.maxbuffer`).
pub const FRAME_LIMIT: usize = 0xf_ffff;

/// Splits a complete frame off `buffer`, or returns `None` if more bytes are needed. On error, the
/// caller must close the connection, as Java does ("Len error"). A server must check for a
/// [`crate::words::FourLetterWord`] before the first frame.
pub fn frame(buffer: &mut BytesMut, limit: usize) -> Result<Option<Bytes>, Malformed> {
    let Some(length) = buffer.first_chunk().map(|length| i32::from_be_bytes(*length)) else {
        return Ok(None);
    };
    let Some(frame_len) = usize::try_from(length).ok().filter(|&frame_len| frame_len <= limit)
    else {
        return Err(Malformed::number(
            0,
            format!("a frame length of at most {limit}"),
            length.into(),
        ));
    };
    if buffer.len() - 4 < frame_len {
        return Ok(None);
    }
    buffer.advance(4);
    Ok(Some(buffer.split_to(frame_len).freeze()))
}
