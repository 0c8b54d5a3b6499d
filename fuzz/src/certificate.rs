//! What a client shows in a handshake, and a list of revoked certificates.

#[allow(dead_code, reason = "the readers as they are, without what is written")]
#[path = "../../crates/tls/src/certificate.rs"]
mod reader;

#[allow(dead_code, reason = "the readers as they are, without what is written")]
#[path = "../../crates/tls/src/der.rs"]
mod der;

use reader::{Certificate, CertificateUsage, revoked_serials};

pub(crate) fn run(data: &[u8]) {
    if let Some(certificate) = Certificate::parse(data) {
        let _ = (certificate.common_name(), certificate.hosts(), certificate.is_for(CertificateUsage::Client));
        assert!(certificate.signed.len() < data.len());
    }
    let _ = revoked_serials(data);
}
