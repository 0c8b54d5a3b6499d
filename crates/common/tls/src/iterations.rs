//! Limits the iteration counts of encrypted keys and PKCS12 stores. OpenSSL runs any count that a
//! file names, which can take hours.

use x509_parser::asn1_rs::{Any, FromBer, Tag};

/// Maximum iteration count. OpenSSL writes 2,048 and keytool 10,000. Java reads up to 5,000,000.
const ITERATIONS_MAX: u64 = 10_000_000;

/// The start of the encoded identifiers of PKCS #5 and PKCS #12 algorithms, with the tag and the
/// length. Each has one more byte.
const PKCS5: &[u8] = b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x05";
const PKCS12_PBE: &[u8] = b"\x06\x0a\x2a\x86\x48\x86\xf7\x0d\x01\x0c\x01";

/// A file names an iteration count above [`ITERATIONS_MAX`].
#[derive(Debug, thiserror::Error)]
#[error(
    "the password's iteration count exceeds the limit of {ITERATIONS_MAX}; export the file again \
     with fewer iterations (openssl's -iter)"
)]
pub struct TooManyIterations;

/// Checks the password-based algorithms at any depth of a DER file, except in its encrypted parts.
pub(crate) fn check_algorithms(der: &[u8]) -> Result<(), TooManyIterations> {
    (0..der.len()).try_for_each(|start| {
        let identified = [PKCS5, PKCS12_PBE].iter().find_map(|oid| der[start..].strip_prefix(*oid));
        // The parameters start with the salt and the count (RFC 8018 §A.2, RFC 7292 §C).
        check(identified.and_then(|rest| element(rest.get(1..)?, &[0, 1])))
    })
}

/// Checks the MAC of a PKCS12 store (RFC 7292 §4).
pub(crate) fn check_mac(store: &[u8]) -> Result<(), TooManyIterations> {
    check(element(store, &[0, 2, 2]))
}

fn check(count: Option<Any<'_>>) -> Result<(), TooManyIterations> {
    let Some(count) = count.filter(|count| count.tag() == Tag::Integer) else { return Ok(()) };
    let count =
        count.data.iter().fold(0_u64, |high, &low| high.saturating_mul(256) | u64::from(low));
    if count > ITERATIONS_MAX { Err(TooManyIterations) } else { Ok(()) }
}

/// The element at a path of positions in nested sequences.
fn element<'a>(mut bytes: &'a [u8], path: &[usize]) -> Option<Any<'a>> {
    let (&position, below) = path.split_first()?;
    for _ in 0..position {
        bytes = Any::from_ber(bytes).ok()?.0;
    }
    let (_, found) = Any::from_ber(bytes).ok()?;
    if below.is_empty() { Some(found) } else { element(found.data, below) }
}
