//! PKCS #12 (RFC 7292), the standard key store format, which Java's keytool has written since Java 9.
//!
//! ```text
//!   version · contents · digest by the password
//!             └▶ safes, as they are or encrypted ─▶ bags ─┬─ a key, encrypted or not
//!                                                         └─ a certificate, with its marks: whose key it is for, and whether it is trusted
//! ```

use super::certificate::Certificate;
use super::decrypt::{DecryptError, KeyPurpose, derive, open, rounds};
use super::der::{DerReader, INTEGER, OCTET_STRING, OID, SEQUENCE, SET};
use super::store::KeyStoreContents;
use ring::digest::{Algorithm, SHA1_FOR_LEGACY_USE_ONLY, SHA256, SHA384, SHA512};
use ring::hmac;
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer};
use std::num::NonZeroU32;

/// [0], around something, and in place of its own tag.
const AROUND: u8 = 0xa0;
const INSTEAD: u8 = 0x80;
/// 1.2.840.113549.1.7.1 and .6: contents as they are, and encrypted.
const DATA: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 7, 1];
const ENCRYPTED: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 7, 6];
/// 1.2.840.113549.1.12.10.1: the next number names the kind of a bag.
const BAG: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 12, 10, 1];
/// 1.2.840.113549.1.9.21: which key and which certificate belong together.
const KEY_ID: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 9, 21];
/// 2.16.840.1.113894.746875.1.1: Java's mark for what is trusted. It takes no other certificate for that.
const TRUSTED: &[u8] = &[0x60, 0x86, 0x48, 1, 0x86, 0xf9, 0x66, 0xad, 0xca, 0x7b, 1, 1];
/// 1.3.14.3.2.26, and 2.16.840.1.101.3.4.2 where the next number names the digest.
const SHA1: &[u8] = &[0x2b, 14, 3, 2, 26];
const SHA2: &[u8] = &[0x60, 0x86, 0x48, 1, 0x65, 3, 4, 2];

/// The keys and certificates in a store's bags.
#[derive(Default)]
struct Pkcs12Contents {
    keys: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    certificates: Vec<CertificateBag>,
}

struct CertificateBag {
    bytes: Vec<u8>,
    key_id: Option<Vec<u8>>,
    is_trusted: bool,
}

/// Reads a store.
pub(crate) fn read(bytes: &[u8], password: &str) -> Result<KeyStoreContents, String> {
    let bags = bags(bytes, password).map_err(|why| match why {
        DecryptError::WrongPassword => "it does not open with the password that was given".to_owned(),
        DecryptError::Damaged => "it is cut short or damaged, or no PKCS12".to_owned(),
        DecryptError::Unknown => {
            "it is PKCS12 in a form that is not built; write it anew with keytool -importkeystore -deststoretype PKCS12"
                .to_owned()
        }
    })?;
    let keys = bags.keys.iter().map(|(key, id)| (PrivatePkcs8KeyDer::from(key.clone()).into(), bags.chain(id.as_deref())));
    let trusted = bags.certificates.iter().filter(|shown| shown.is_trusted && shown.key_id.is_none());
    Ok(KeyStoreContents { keys: keys.collect(), trusted: trusted.map(|shown| shown.bytes.clone().into()).collect() })
}

impl Pkcs12Contents {
    /// The certificate of a key, and those that lead to its authority.
    fn chain(&self, key_id: Option<&[u8]>) -> Vec<CertificateDer<'static>> {
        let mut chain: Vec<&[u8]> = Vec::new();
        let mut next = self.certificates.iter().find(|shown| shown.key_id.is_some() && shown.key_id.as_deref() == key_id);
        while let Some(shown) = next {
            chain.push(&shown.bytes);
            let Some(last) = Certificate::parse(&shown.bytes) else { break };
            let is_issuer = |bytes: &[u8]| Certificate::parse(bytes).is_some_and(|other| other.subject == last.issuer);
            next = self.certificates.iter().find(|other| !chain.contains(&&other.bytes[..]) && is_issuer(&other.bytes));
        }
        chain.into_iter().map(|bytes| bytes.to_vec().into()).collect()
    }

    fn add(&mut self, bag: DerReader<'_>, password: &str) -> Result<(), DecryptError> {
        let mut bag = bag;
        let kind = bag.take(OID).ok_or(DecryptError::Damaged)?.contents;
        let value = bag.within(AROUND).ok_or(DecryptError::Damaged)?;
        let marks = BagAttributes::parse(bag);
        match kind.strip_prefix(BAG) {
            Some([1]) => self.keys.push((value.0.to_vec(), marks.key_id)),
            Some([2]) => {
                let mut sealed = { value }.within(SEQUENCE).ok_or(DecryptError::Damaged)?;
                let how = sealed.within(SEQUENCE).ok_or(DecryptError::Damaged)?;
                let sealed = sealed.take(OCTET_STRING).ok_or(DecryptError::Damaged)?.contents;
                self.keys.push((open(how, sealed, password)?, marks.key_id));
            }
            Some([3]) => {
                let mut certificate = { value }.within(SEQUENCE).ok_or(DecryptError::Damaged)?;
                certificate.take(OID); // X.509; nobody writes the other kind
                let bytes =
                    certificate.within(AROUND).and_then(|mut bytes| bytes.take(OCTET_STRING)).ok_or(DecryptError::Damaged)?;
                let bytes = bytes.contents.to_vec();
                self.certificates.push(CertificateBag { bytes, key_id: marks.key_id, is_trusted: marks.is_trusted });
            }
            // Revocations, secrets, and bags in bags.
            _ => {}
        }
        Ok(())
    }
}

/// The attributes of a bag.
#[derive(Default)]
struct BagAttributes {
    key_id: Option<Vec<u8>>,
    is_trusted: bool,
}

impl BagAttributes {
    fn parse(mut bag: DerReader<'_>) -> BagAttributes {
        let mut marks = BagAttributes::default();
        for mark in bag.within(SET).into_iter().flat_map(DerReader::rest) {
            let mut mark = DerReader(mark.contents);
            match mark.take(OID).map(|kind| kind.contents) {
                Some(KEY_ID) => marks.key_id = mark.within(SET).and_then(|mut id| id.next()).map(|id| id.contents.to_vec()),
                Some(TRUSTED) => marks.is_trusted = true,
                _ => {}
            }
        }
        marks
    }
}

fn bags(bytes: &[u8], password: &str) -> Result<Pkcs12Contents, DecryptError> {
    let mut store = DerReader(bytes).within(SEQUENCE).ok_or(DecryptError::Damaged)?;
    store.take(INTEGER).ok_or(DecryptError::Damaged)?; // its version, which has been 3 since 1999
    let safes = data(store.within(SEQUENCE).ok_or(DecryptError::Damaged)?)?;
    // Java can be configured to omit the digest.
    if let Some(digest) = store.within(SEQUENCE) {
        check(digest, safes, password)?;
    }
    let mut bags = Pkcs12Contents::default();
    for safe in DerReader(safes).within(SEQUENCE).ok_or(DecryptError::Damaged)?.rest() {
        let opened;
        let safe = DerReader(safe.contents);
        let contents = if { safe }.take(OID).is_some_and(|kind| kind.contents == ENCRYPTED) {
            opened = decrypted(safe, password)?;
            &opened[..]
        } else {
            data(safe)?
        };
        for bag in DerReader(contents).within(SEQUENCE).ok_or(DecryptError::WrongPassword)?.rest() {
            bags.add(DerReader(bag.contents), password)?;
        }
    }
    Ok(bags)
}

/// What is in a ContentInfo that is not encrypted.
fn data(mut info: DerReader<'_>) -> Result<&[u8], DecryptError> {
    if info.take(OID).ok_or(DecryptError::Damaged)?.contents != DATA {
        return Err(DecryptError::Unknown); // encrypted with a public key, or signed
    }
    let contents = info.within(AROUND).and_then(|mut contents| contents.take(OCTET_STRING));
    contents.map(|contents| contents.contents).ok_or(DecryptError::Damaged)
}

/// What is in one that is (RFC 5652 §8).
fn decrypted(mut info: DerReader<'_>, password: &str) -> Result<Vec<u8>, DecryptError> {
    info.take(OID);
    let mut encrypted = info.within(AROUND).and_then(|mut data| data.within(SEQUENCE)).ok_or(DecryptError::Damaged)?;
    encrypted.take(INTEGER).ok_or(DecryptError::Damaged)?; // its version
    let mut encrypted = encrypted.within(SEQUENCE).ok_or(DecryptError::Damaged)?;
    encrypted.take(OID).ok_or(DecryptError::Damaged)?; // of what is in it: data
    let how = encrypted.within(SEQUENCE).ok_or(DecryptError::Damaged)?;
    open(how, encrypted.take(INSTEAD).ok_or(DecryptError::Unknown)?.contents, password)
}

/// Compares the digest (RFC 7292, §5.1 and appendix B.4).
fn check(mut written: DerReader<'_>, safes: &[u8], password: &str) -> Result<(), DecryptError> {
    let mut digest = written.within(SEQUENCE).ok_or(DecryptError::Damaged)?;
    let kind = digest.within(SEQUENCE).and_then(|mut kind| kind.take(OID)).ok_or(DecryptError::Damaged)?.contents;
    let (hmac, hash): (_, &'static Algorithm) = match kind.strip_prefix(SHA2) {
        Some([1]) => (hmac::HMAC_SHA256, &SHA256),
        Some([2]) => (hmac::HMAC_SHA384, &SHA384),
        Some([3]) => (hmac::HMAC_SHA512, &SHA512),
        _ if kind == SHA1 => (hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, &SHA1_FOR_LEGACY_USE_ONLY),
        _ => return Err(DecryptError::Unknown),
    };
    let digest = digest.take(OCTET_STRING).ok_or(DecryptError::Damaged)?.contents;
    let salt = written.take(OCTET_STRING).ok_or(DecryptError::Damaged)?.contents;
    let rounds = written.take(INTEGER).map_or(Ok(NonZeroU32::MIN), |digits| rounds(digits.contents))?;
    let key = derive(hash, KeyPurpose::Integrity, password, salt, rounds, hash.output_len());
    hmac::verify(&hmac::Key::new(hmac, &key), safes, digest).map_err(|_| DecryptError::WrongPassword)
}
