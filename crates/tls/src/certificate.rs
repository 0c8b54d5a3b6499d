//! Parses the fields of a certificate (RFC 5280 §4.1) that rustls' webpki does not expose or does not read.
//!
//! ```text
//!   certificate ─┬─ what is signed ── version, serial, issuer, validity, subject, key, extensions
//!                ├─ how
//!                └─ the signature
//! ```

use super::der::{
    BIT_STRING, BOOLEAN, DerElement, DerReader, INTEGER, OCTET_STRING, OID, SEQUENCE, SET, TIME, UTC_TIME, seconds,
};
use std::collections::BTreeSet;
use std::net::IpAddr;

/// [0] and [3] of what is signed.
const VERSION: u8 = 0xa0;
const EXTENSIONS: u8 = 0xa3;
/// 2.5.29.17 and 2.5.29.37: other names of the subject, and for what its key may be used.
const NAMES: &[u8] = &[0x55, 0x1d, 0x11];
const USAGES: &[u8] = &[0x55, 0x1d, 0x25];
/// 2.5.29.15 and 2.5.29.19: what its key may do, and whether it is an authority's.
const KEY_USAGE: &[u8] = &[0x55, 0x1d, 0x0f];
const CONSTRAINTS: &[u8] = &[0x55, 0x1d, 0x13];
/// keyCertSign, the sixth bit from the left.
const SIGNS_CERTIFICATES: u8 = 0x04;
/// 2.5.4.3
const COMMON_NAME: &[u8] = &[0x55, 0x04, 0x03];
/// 2.5.29.37.0: for everything.
const ANY_USAGE: &[u8] = &[0x55, 0x1d, 0x25, 0x00];
/// [2] and [7] of a general name.
const DNS_NAME: u8 = 0x82;
const IP_ADDRESS: u8 = 0x87;

/// A certificate.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Certificate<'a> {
    pub(crate) signed: &'a [u8],
    /// The algorithm's identifier, without the tag around it.
    pub(crate) algorithm: &'a [u8],
    pub(crate) signature: &'a [u8],
    /// Without leading zeros.
    pub(crate) serial: &'a [u8],
    /// Names, without the tag around them.
    pub(crate) issuer: &'a [u8],
    pub(crate) subject: &'a [u8],
    pub(crate) validity: Validity,
    pub(crate) key: PublicKey<'a>,
    /// Of the third version, the only one with extensions.
    is_third: bool,
    extensions: DerReader<'a>,
}

/// A validity period, in seconds since 1970. Both ends are included.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Validity {
    pub(crate) from: i64,
    pub(crate) to: i64,
}

/// A public key.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PublicKey<'a> {
    /// With all tags around it.
    pub(crate) whole: &'a [u8],
    /// Its kind, without the tag around it.
    pub(crate) algorithm: &'a [u8],
    pub(crate) bits: &'a [u8],
}

/// Whether a certificate is used by a server or by a client.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum CertificateUsage {
    Server,
    Client,
}

impl CertificateUsage {
    /// 1.3.6.1.5.5.7.3.1 and .2
    fn id(self) -> &'static [u8] {
        match self {
            CertificateUsage::Server => &[0x2b, 6, 1, 5, 5, 7, 3, 1],
            CertificateUsage::Client => &[0x2b, 6, 1, 5, 5, 7, 3, 2],
        }
    }
}

impl Validity {
    pub(crate) fn holds(self, now: i64) -> bool {
        (self.from..=self.to).contains(&now)
    }
}

impl<'a> Certificate<'a> {
    /// Reads a certificate; `None` if it is none.
    pub(crate) fn parse(bytes: &'a [u8]) -> Option<Certificate<'a>> {
        let mut certificate = DerReader(bytes).within(SEQUENCE)?;
        let signed = certificate.take(SEQUENCE)?;
        let algorithm = certificate.take(SEQUENCE)?.contents;
        let signature = bits(certificate.take(BIT_STRING)?)?;
        let mut fields = DerReader(signed.contents);
        // The first version has none.
        let is_third = fields.take(VERSION).is_some_and(|version| version.contents.last() == Some(&2));
        let serial = without_zeros(fields.take(INTEGER)?.contents);
        fields.take(SEQUENCE)?; // how it is signed, once more
        let issuer = fields.take(SEQUENCE)?.contents;
        let mut validity = fields.within(SEQUENCE)?;
        let validity = Validity { from: seconds(validity.next()?)?, to: seconds(validity.next()?)? };
        let subject = fields.take(SEQUENCE)?.contents;
        let key = PublicKey::parse(fields.take(SEQUENCE)?)?;
        let extensions = fields.rest().find(|field| field.tag == EXTENSIONS);
        let extensions = extensions.and_then(|field| DerReader(field.contents).within(SEQUENCE)).unwrap_or(DerReader(&[]));
        Some(Certificate {
            signed: signed.whole,
            algorithm,
            signature,
            serial,
            issuer,
            subject,
            validity,
            key,
            is_third,
            extensions,
        })
    }

    /// The name in the subject that is called common; the last of several, as Go takes it.
    pub(crate) fn common_name(&self) -> Option<String> {
        let parts =
            DerReader(self.subject).rest().filter(|part| part.tag == SET).flat_map(|part| DerReader(part.contents).rest());
        let named = parts.filter_map(|part| {
            let mut part = DerReader(part.contents);
            let kind = part.take(OID)?.contents;
            (kind == COMMON_NAME).then(|| part.next())?
        });
        named.last().map(|name| String::from_utf8_lossy(name.contents).into_owned())
    }

    /// Its other names, as far as they are hosts': names and addresses.
    pub(crate) fn hosts(&self) -> (Vec<String>, Vec<IpAddr>) {
        let (mut names, mut addresses) = (Vec::new(), Vec::new());
        for name in self.extension(NAMES).and_then(|mut names| names.within(SEQUENCE)).into_iter().flat_map(DerReader::rest) {
            match name.tag {
                DNS_NAME => names.push(String::from_utf8_lossy(name.contents).into_owned()),
                IP_ADDRESS => addresses.extend(address(name.contents)),
                _ => {}
            }
        }
        (names, addresses)
    }

    /// Whether it may be shown for this. Who says nothing about it may be.
    pub(crate) fn is_for(&self, usage: CertificateUsage) -> bool {
        let Some(usages) = self.extension(USAGES) else { return true };
        let mut usages = { usages }.within(SEQUENCE).into_iter().flat_map(DerReader::rest);
        usages.any(|known| known.contents == usage.id() || known.contents == ANY_USAGE)
    }

    /// Whether it may sign others, as Go has it (crypto/x509: CheckSignatureFrom): an authority's says so, unless it is too old to say anything.
    pub(crate) fn may_sign(&self) -> bool {
        let is_authority = match self.extension(CONSTRAINTS).and_then(|mut constraints| constraints.within(SEQUENCE)) {
            Some(mut constraints) => constraints.take(BOOLEAN).is_some_and(|said| said.contents != [0]),
            None => !self.is_third,
        };
        let usage = self.extension(KEY_USAGE).and_then(|mut usage| usage.take(BIT_STRING));
        // Before the bits stands how many of them are not used.
        let bits = usage.and_then(|usage| usage.contents.get(1..)).unwrap_or_default();
        is_authority && bits.first().is_none_or(|first| first & SIGNS_CERTIFICATES != 0 || bits.iter().all(|bits| *bits == 0))
    }

    fn extension(&self, id: &[u8]) -> Option<DerReader<'a>> {
        self.extensions.rest().find_map(|extension| {
            let mut extension = DerReader(extension.contents);
            let found = extension.take(OID)?.contents == id;
            extension.take(BOOLEAN); // whether it is critical
            found.then(|| extension.within(OCTET_STRING))?
        })
    }
}

impl<'a> PublicKey<'a> {
    fn parse(key: DerElement<'a>) -> Option<PublicKey<'a>> {
        let mut parts = DerReader(key.contents);
        let algorithm = parts.take(SEQUENCE)?.contents;
        Some(PublicKey { whole: key.whole, algorithm, bits: bits(parts.take(BIT_STRING)?)? })
    }

    /// One that stands alone, without the tag around it.
    pub(crate) fn of_parts(contents: &'a [u8]) -> Option<PublicKey<'a>> {
        PublicKey::parse(DerElement { tag: SEQUENCE, contents, whole: contents })
    }
}

/// The serial numbers that a list of revoked certificates names (§5.1); `None` if it is none.
pub(crate) fn revoked_serials(list: &[u8]) -> Option<BTreeSet<Vec<u8>>> {
    let mut list = DerReader(list).within(SEQUENCE)?.within(SEQUENCE)?;
    list.take(INTEGER); // its version
    list.take(SEQUENCE)?; // how it is signed
    list.take(SEQUENCE)?; // the issuer
    list.take(UTC_TIME).or_else(|| list.take(TIME))?;
    let _next = list.take(UTC_TIME).or_else(|| list.take(TIME));
    let revoked = list.within(SEQUENCE).into_iter().flat_map(DerReader::rest);
    revoked.map(|entry| Some(without_zeros(DerReader(entry.contents).take(INTEGER)?.contents).to_vec())).collect()
}

/// Keys and signatures are whole bytes.
fn bits(string: DerElement<'_>) -> Option<&[u8]> {
    string.contents.strip_prefix(&[0])
}

/// Strips leading zeros, so that a number compares equal however it was padded.
fn without_zeros(number: &[u8]) -> &[u8] {
    &number[number.iter().take_while(|digit| **digit == 0).count()..]
}

fn address(bytes: &[u8]) -> Option<IpAddr> {
    match bytes.len() {
        4 => <[u8; 4]>::try_from(bytes).ok().map(IpAddr::from),
        _ => <[u8; 16]>::try_from(bytes).ok().map(IpAddr::from),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn openssls_certificates_and_lists_are_read() {
        let certificate = Certificate::parse(include_bytes!("../tests/captured/member.der")).expect("it is whole");
        assert_eq!(certificate.common_name().as_deref(), Some("member"));
        let (names, addresses) = certificate.hosts();
        assert_eq!(names, ["*.etcd.example"]);
        assert_eq!(addresses.iter().map(ToString::to_string).collect::<Vec<_>>(), ["127.0.0.1", "::1"]);
        assert!(
            certificate.is_for(CertificateUsage::Server)
                && certificate.is_for(CertificateUsage::Client)
                && !certificate.may_sign()
        );
        let revoked = revoked_serials(include_bytes!("../tests/captured/revoked.der")).expect("it is whole");
        assert_eq!(revoked.into_iter().collect::<Vec<_>>(), [certificate.serial]);
    }
}
