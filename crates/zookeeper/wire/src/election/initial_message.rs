//! The first bytes from the server that opens a connection. There is no reply.
//!
//! ```text
//! │ version: long │ sid: long │ length: int │ host:port, or host:port|host:port… │      since 3.5
//! │ sid: long │                                                                          before
//! ```

use super::ADDRESSES_LIMIT;
use crate::Malformed;
use crate::config::HostPort;
use crate::jute::Writer;
use bytes::{Buf, Bytes, BytesMut};

/// Protocol version with a single address.
const VERSION_1: i64 = -65536;
/// Protocol version with multiple addresses.
const VERSION_2: i64 = -65535;

/// Identifies the server that opened a connection.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct InitialMessage {
    /// The sender's `myid`, or [`i64::MAX`] for an observer without a fixed id.
    pub sid: i64,
    /// The sender's election addresses, for connecting back. The configured address is used instead
    /// if this is empty (before 3.5) or a wildcard ([`HostPort::is_wildcard`]).
    pub addresses: Vec<HostPort>,
}

impl InitialMessage {
    /// Encodes the message. Every version since 3.5 accepts a single address; multiple addresses
    /// require `multiAddress.enabled`.
    pub fn encode(&self) -> Bytes {
        let addresses: Vec<String> = self.addresses.iter().map(HostPort::to_string).collect();
        let mut writer = Writer::with_capacity(64);
        writer.long(if addresses.len() > 1 { VERSION_2 } else { VERSION_1 });
        writer.long(self.sid);
        writer.string(&addresses.join("|"));
        writer.finish()
    }

    /// Consumes a complete message from `buffer`, or returns `None` if more bytes are needed. On
    /// error, the caller must close the connection.
    pub fn decode(buffer: &mut BytesMut) -> Result<Option<InitialMessage>, Malformed> {
        let Some(first) = buffer.first_chunk().map(|first| i64::from_be_bytes(*first)) else {
            return Ok(None);
        };
        if first >= 0 {
            buffer.advance(8);
            return Ok(Some(InitialMessage { sid: first, addresses: Vec::new() }));
        }
        if first != VERSION_1 && first != VERSION_2 {
            return Err(Malformed::number(0, "a server id, or version -65536 or -65535", first));
        }
        let Some(header) = buffer.first_chunk::<20>() else { return Ok(None) };
        let length = i32::from_be_bytes(*header.last_chunk().expect("header has 20 bytes"));
        let Some(length) =
            usize::try_from(length).ok().filter(|length| (1..=ADDRESSES_LIMIT).contains(length))
        else {
            return Err(Malformed::number(16, "an address length from 1 to 2048", length.into()));
        };
        if buffer.len() < 20 + length {
            return Ok(None);
        }
        let message = buffer.split_to(20 + length);
        let sid = i64::from_be_bytes(*message[8..].first_chunk().expect("header has 20 bytes"));
        let addresses = String::from_utf8_lossy(&message[20..]);
        let addresses = addresses.split('|').map(|address| HostPort::parse(address).ok_or(()));
        let addresses = addresses.collect::<Result<_, ()>>();
        let addresses =
            addresses.map_err(|()| Malformed::at(20, "host:port addresses separated by |"))?;
        Ok(Some(InitialMessage { sid, addresses }))
    }
}
