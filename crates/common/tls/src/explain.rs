//! Converts OpenSSL connection errors into readable messages.

use std::ffi::c_int;
use std::io::{Error, ErrorKind};

/// OpenSSL reports a received alert as this reason code plus the alert's number.
const ALERT_OFFSET: c_int = 1000;

/// A TLS protocol error, as opposed to a transport error.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub(crate) struct ProtocolError {
    pub(crate) kind: ProtocolErrorKind,
    message: String,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum ProtocolErrorKind {
    /// The peer has sent an alert.
    Alert,
    NoCertificate,
    Other,
}

/// Whether a connection failed because either side rejected the other's certificate or settings, or
/// the peer does not use TLS. A server may report the rejection only after the handshake.
pub fn is_rejection(error: &Error) -> bool {
    error.kind() == ErrorKind::PermissionDenied
        || error.get_ref().is_some_and(|cause| cause.is::<ProtocolError>())
}

pub(crate) fn explain(error: openssl::ssl::Error) -> Error {
    error.into_io_error().unwrap_or_else(|error| {
        let first = error.ssl_error().and_then(|stack| stack.errors().first());
        let other = || ProtocolError { kind: ProtocolErrorKind::Other, message: error.to_string() };
        Error::new(ErrorKind::InvalidData, first.map_or_else(other, describe_error))
    })
}

fn describe_error(error: &openssl::error::Error) -> ProtocolError {
    if let Ok(alert) = u8::try_from(error.reason_code() - ALERT_OFFSET) {
        return ProtocolError { kind: ProtocolErrorKind::Alert, message: describe_alert(alert) };
    }
    let message = match error.reason().unwrap_or("unknown error") {
        "peer did not return a certificate" => {
            let message = "client did not present the required certificate".to_owned();
            return ProtocolError { kind: ProtocolErrorKind::NoCertificate, message };
        }
        "http request"
        | "https proxy request"
        | "wrong version number"
        | "packet length too long"
        | "unexpected record" => "peer is not using TLS".to_owned(),
        reason @ ("no shared cipher"
        | "unsupported protocol"
        | "version too low"
        | "no suitable key share"
        | "no shared signature algorithms") => {
            format!("no TLS version or cipher suite in common with the peer ({reason})")
        }
        "no application protocol" => {
            "no application protocol (ALPN) in common with the peer".to_owned()
        }
        "callback failed" => "client sent an invalid server name (SNI)".to_owned(),
        reason => format!("TLS error: {reason}"),
    };
    ProtocolError { kind: ProtocolErrorKind::Other, message }
}

/// Describes an alert (RFC 8446 §6) and appends Go's error text, which operators search for.
fn describe_alert(alert: u8) -> String {
    let (reason, go_message) = match alert {
        40 => {
            ("peer requires a different cipher suite or a client certificate", "handshake failure")
        }
        // Go does not distinguish these alerts.
        42 | 43 | 46 | 49 => ("peer rejected our certificate or received none", "bad certificate"),
        44 => ("peer rejected our certificate as revoked", "revoked certificate"),
        45 => ("peer rejected our certificate as expired or not yet valid", "expired certificate"),
        48 => (
            "peer does not trust the CA that issued our certificate",
            "unknown certificate authority",
        ),
        70 => ("peer supports none of the enabled TLS versions", "protocol version not supported"),
        116 => {
            ("server requires a client certificate, but none was presented", "certificate required")
        }
        120 => (
            "peer uses a different application protocol; check the port",
            "no application protocol",
        ),
        _ => return format!("peer closed the connection (remote error: tls: alert {alert})"),
    };
    format!("{reason} (remote error: tls: {go_message})")
}
