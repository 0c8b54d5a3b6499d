//! The handshake that creates or resumes a session.

use crate::Malformed;
use crate::jute::{Reader, Writer};
use bytes::{Bytes, BytesMut};

/// A client's first frame.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConnectRequest {
    /// Always 0.
    pub protocol_version: i32,
    /// The last transaction that the client has seen: a server that is behind must not serve it.
    pub last_zxid_seen: i64,
    /// Requested session timeout in milliseconds.
    pub timeout: i32,
    /// The session to resume, or 0 to create one.
    pub session: i64,
    /// The password of the session to resume.
    pub password: Bytes,
    /// Whether the client accepts a server without a leader. `None`: a client older than 3.4, which
    /// does not send this flag and must not get it in the response.
    pub read_only: Option<bool>,
}

/// The server's first frame.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConnectResponse {
    /// Negotiated timeout in milliseconds, or 0 if the session was rejected.
    pub timeout: i32,
    /// Session id, or 0 if the session was rejected.
    pub session: i64,
    /// The session password.
    pub password: [u8; 16],
    /// Whether the server is in read-only mode. `None` omits the field, for clients that do not
    /// support it.
    pub read_only: Option<bool>,
}

impl ConnectRequest {
    /// Decodes a client's first frame. On error, the caller must close the connection.
    pub fn decode(frame: &Bytes) -> Result<ConnectRequest, Malformed> {
        let mut reader = Reader::new(frame, frame.len());
        Ok(ConnectRequest {
            protocol_version: reader.int()?,
            last_zxid_seen: reader.long()?,
            timeout: reader.int()?,
            session: reader.long()?,
            password: reader.buffer()?.unwrap_or_default(),
            read_only: reader.bool().ok(),
        })
    }

    /// Appends the request as a frame.
    pub fn encode(&self, out: &mut BytesMut) {
        frame(out, |writer| {
            writer.int(self.protocol_version);
            writer.long(self.last_zxid_seen);
            writer.int(self.timeout);
            writer.long(self.session);
            writer.buffer(Some(&self.password));
            if let Some(read_only) = self.read_only {
                writer.bool(read_only);
            }
        });
    }
}

impl ConnectResponse {
    /// The response for an expired or unknown session. The server closes the connection after
    /// sending it.
    pub fn rejection(read_only: Option<bool>) -> ConnectResponse {
        ConnectResponse { timeout: 0, session: 0, password: [0; 16], read_only }
    }

    /// Decodes a server's first frame.
    pub fn decode(frame: &Bytes) -> Result<ConnectResponse, Malformed> {
        let mut reader = Reader::new(frame, frame.len());
        let _protocol_version = reader.int()?;
        let timeout = reader.int()?;
        let session = reader.long()?;
        let password = reader.buffer()?.unwrap_or_default();
        let Ok(password) = <[u8; 16]>::try_from(&password[..]) else {
            return reader.fail("a 16-byte password");
        };
        Ok(ConnectResponse { timeout, session, password, read_only: reader.bool().ok() })
    }

    /// Appends the response as a frame.
    pub fn encode(&self, out: &mut BytesMut) {
        frame(out, |writer| {
            writer.int(0);
            writer.int(self.timeout);
            writer.long(self.session);
            writer.buffer(Some(&self.password));
            if let Some(read_only) = self.read_only {
                writer.bool(read_only);
            }
        });
    }
}

fn frame(out: &mut BytesMut, contents: impl FnOnce(&mut Writer)) {
    Writer::append(out, |writer| writer.framed(contents));
}
