//! Explains TLS connection errors in plain words.

use super::der::day;
use rustls::pki_types::UnixTime;
use rustls::{AlertDescription, CertificateError, Error};
use std::io;

/// The same error with a sentence in it.
pub(crate) fn explain(error: io::Error) -> io::Error {
    let Some(cause) = error.get_ref().and_then(|cause| cause.downcast_ref::<Error>()) else { return error };
    io::Error::new(error.kind(), sentence(cause))
}

fn sentence(error: &Error) -> String {
    match error {
        Error::NoCertificatesPresented => "it shows no certificate, and needs one".to_owned(),
        Error::InvalidMessage(_) => "it does not speak TLS".to_owned(),
        Error::PeerIncompatible(why) => format!("the two have no version of TLS or no cipher in common ({why:?})"),
        Error::InvalidCertificate(why) => certificate(why),
        Error::AlertReceived(alert) => told(*alert),
        Error::NoApplicationProtocol => "it speaks none of the protocols that are spoken here (ALPN)".to_owned(),
        error => error.to_string(),
    }
}

fn moment(time: UnixTime) -> String {
    day(i64::try_from(time.as_secs()).unwrap_or(i64::MAX))
}

fn certificate(error: &CertificateError) -> String {
    match error {
        CertificateError::UnknownIssuer => {
            "its certificate is signed by none of the authorities that are trusted here".to_owned()
        }
        CertificateError::ExpiredContext { not_after, .. } => format!("its certificate has expired on {}", moment(*not_after)),
        CertificateError::NotValidYetContext { not_before, .. } => {
            format!("its certificate is not good before {}", moment(*not_before))
        }
        CertificateError::Revoked => "its certificate was revoked".to_owned(),
        CertificateError::BadSignature => "its certificate has a wrong signature".to_owned(),
        CertificateError::InvalidPurpose => {
            "its certificate is not made for this side of a connection (extended key usage)".to_owned()
        }
        CertificateError::Other(why) => why.0.to_string(),
        error => format!("its certificate is not accepted: {error}"),
    }
}

/// What the other end says before it hangs up: for a person, and in the words of Go's members, which people search for.
fn told(alert: AlertDescription) -> String {
    let (why, gos) = match alert {
        AlertDescription::CertificateRequired => ("it wants a certificate, and was shown none", "certificate required"),
        AlertDescription::UnknownCA => {
            ("it does not trust the authority of the certificate that it was shown", "unknown certificate authority")
        }
        AlertDescription::CertificateExpired => {
            ("the certificate that it was shown has expired, or is not good yet", "expired certificate")
        }
        AlertDescription::CertificateRevoked => ("the certificate that it was shown was revoked", "revoked certificate"),
        // Go's members make no difference between these.
        AlertDescription::BadCertificate
        | AlertDescription::CertificateUnknown
        | AlertDescription::UnsupportedCertificate
        | AlertDescription::AccessDenied => {
            ("it does not accept the certificate that it was shown, or was shown none", "bad certificate")
        }
        AlertDescription::ProtocolVersion => ("it speaks other versions of TLS", "protocol version not supported"),
        AlertDescription::NoApplicationProtocol => {
            ("it speaks another protocol; is this the port of another service?", "no application protocol")
        }
        AlertDescription::HandshakeFailure => ("it speaks other ciphers", "handshake failure"),
        _ => return format!("it hung up (remote error: tls: alert {alert:?})"),
    };
    format!("{why} (remote error: tls: {gos})")
}
