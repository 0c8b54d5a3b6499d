//! Turns OpenSSL's connection errors into sentences.

use std::ffi::c_int;
use std::io::{Error, ErrorKind};

/// OpenSSL reports a received alert as this reason code plus the alert's number.
const ALERT_OFFSET: c_int = 1000;

/// An error of TLS itself, as opposed to one of the transport.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct ProtocolError(String);

pub(crate) fn explain(error: openssl::ssl::Error) -> Error {
    error.into_io_error().unwrap_or_else(|error| {
        let first = error.ssl_error().and_then(|stack| stack.errors().first());
        Error::new(ErrorKind::InvalidData, ProtocolError(first.map_or_else(|| error.to_string(), sentence)))
    })
}

fn sentence(error: &openssl::error::Error) -> String {
    if let Ok(alert) = u8::try_from(error.reason_code() - ALERT_OFFSET) {
        return received(alert);
    }
    match error.reason().unwrap_or("unknown error") {
        "peer did not return a certificate" => "it shows no certificate, and needs one".to_owned(),
        "http request" | "https proxy request" | "wrong version number" | "packet length too long" | "unexpected record" => {
            "it does not speak TLS".to_owned()
        }
        reason @ ("no shared cipher"
        | "unsupported protocol"
        | "version too low"
        | "no suitable key share"
        | "no shared signature algorithms") => format!("the two have no version of TLS or no cipher in common ({reason})"),
        "no application protocol" => "it speaks none of the protocols that are spoken here (ALPN)".to_owned(),
        "callback failed" => "it sent an invalid server name (SNI)".to_owned(),
        reason => format!("TLS error: {reason}"),
    }
}

/// Explains an alert (RFC 8446 §6), and adds Go's text, which people search for.
fn received(alert: u8) -> String {
    let (why, gos) = match alert {
        40 => ("it supports other ciphers, or requires a certificate", "handshake failure"),
        // Go makes no difference between these.
        42 | 43 | 46 | 49 => ("it does not accept the certificate that it was shown, or was shown none", "bad certificate"),
        44 => ("the certificate that it was shown was revoked", "revoked certificate"),
        45 => ("the certificate that it was shown has expired, or is not valid yet", "expired certificate"),
        48 => ("it does not trust the authority of the certificate that it was shown", "unknown certificate authority"),
        70 => ("it speaks other versions of TLS", "protocol version not supported"),
        116 => ("it wants a certificate, and was shown none", "certificate required"),
        120 => ("it speaks another protocol; is this the port of another service?", "no application protocol"),
        _ => return format!("it closed the connection (remote error: tls: alert {alert})"),
    };
    format!("{why} (remote error: tls: {gos})")
}
