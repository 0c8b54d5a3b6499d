//! An X.509 certificate, parsed by both OpenSSL and x509-parser.

use openssl::nid::Nid;
use openssl::x509::{X509, X509Ref};
use std::net::IpAddr;
use x509_parser::prelude::{ASN1Time, FromDer, X509Certificate};

/// A certificate that both libraries can parse.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Certificate {
    pub(crate) x509: X509,
    der: Vec<u8>,
}

impl Certificate {
    pub(crate) fn new(x509: X509) -> Option<Certificate> {
        let der = x509.to_der().ok()?;
        X509Certificate::from_der(&der).ok()?;
        Some(Certificate { x509, der })
    }

    pub(crate) fn from_der(der: &[u8]) -> Option<Certificate> {
        Certificate::new(X509::from_der(der).ok()?)
    }

    pub(crate) fn fields(&self) -> X509Certificate<'_> {
        X509Certificate::from_der(&self.der).expect("validated by the constructor").1
    }

    /// The subject's common name. Go and Java both use the last of several.
    pub(crate) fn common_name(&self) -> Option<String> {
        self.x509.subject_name().entries_by_nid(Nid::COMMONNAME).last()?.data().to_string().ok()
    }

    /// The DNS names and IP addresses among the subject alternative names.
    pub(crate) fn hosts(&self) -> (Vec<String>, Vec<IpAddr>) {
        let mut names = Vec::new();
        let mut addresses = Vec::new();
        for name in self.x509.subject_alt_names().iter().flatten() {
            names.extend(name.dnsname().map(str::to_owned));
            addresses.extend(name.ipaddress().and_then(address));
        }
        (names, addresses)
    }

    /// Whether this certificate's subject equals the issuer name of `child`.
    pub(crate) fn has_issuer_name_of(&self, child: &Certificate) -> bool {
        self.x509.subject_name().try_cmp(child.x509.issuer_name()).is_ok_and(|order| order.is_eq())
    }
}

/// Unlike OpenSSL's test, this ignores the serial number in the authority key identifier, which
/// changes when a CA is renewed.
pub(crate) fn is_issuer_candidate(issuer: &X509Ref, child: &X509Ref) -> bool {
    issuer.subject_name().try_cmp(child.issuer_name()).is_ok_and(|order| order.is_eq())
        && issuer.subject_key_id().zip(child.authority_key_id()).is_none_or(
            |(subject_id, authority_id)| subject_id.as_slice() == authority_id.as_slice(),
        )
}

fn address(bytes: &[u8]) -> Option<IpAddr> {
    let address = <[u8; 4]>::try_from(bytes)
        .map(IpAddr::from)
        .or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from));
    address.ok().map(|address| address.to_canonical())
}

/// The date in UTC: `2027-01-31`.
pub(crate) fn date(time: ASN1Time) -> String {
    time.to_datetime().date().to_string()
}
