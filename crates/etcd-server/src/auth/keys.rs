//! Parses key files: DER inside PEM. Only enough DER is parsed to find the key's numbers.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

/// A block of a PEM file.
#[derive(Debug)]
pub(super) struct PemBlock {
    /// What is in it, such as `PUBLIC KEY`.
    pub(super) label: String,
    pub(super) der: Vec<u8>,
}

/// All blocks that are whole.
pub(super) fn pem(text: &str) -> Vec<PemBlock> {
    let mut blocks = Vec::new();
    let mut rest = text;
    while let Some((label, behind)) = rest.split_once("-----BEGIN ").and_then(|(_, rest)| rest.split_once("-----")) {
        let end = format!("-----END {label}-----");
        let Some((body, behind)) = behind.split_once(&end) else { break };
        // Old files have lines with colons before the key.
        let letters: String = body.lines().filter(|line| !line.contains(':')).map(str::trim).collect();
        if let Ok(der) = STANDARD.decode(letters) {
            blocks.push(PemBlock { label: label.to_owned(), der });
        }
        rest = behind;
    }
    blocks
}

const SEQUENCE: u8 = 0x30;
const INTEGER: u8 = 0x02;
const BITS: u8 = 0x03;
const BYTES: u8 = 0x04;
/// The first and the second field that may be missing.
const FIRST: u8 = 0xa0;
const SECOND: u8 = 0xa1;

/// The unread rest of a DER structure.
struct DerReader<'a>(&'a [u8]);

impl<'a> DerReader<'a> {
    /// The next element, which has to be of this kind.
    fn take(&mut self, tag: u8) -> Option<&'a [u8]> {
        let (&found, rest) = self.0.split_first()?;
        let (&short, rest) = rest.split_first()?;
        let (length, rest) = match short {
            0..=0x7f => (usize::from(short), rest),
            0x81..=0x84 => {
                let (long, rest) = rest.split_at_checked(usize::from(short & 0x7f))?;
                (long.iter().fold(0, |length, &byte| length << 8 | usize::from(byte)), rest)
            }
            _ => return None,
        };
        let (content, rest) = rest.split_at_checked(length)?;
        if found != tag {
            return None;
        }
        self.0 = rest;
        Some(content)
    }

    fn skip(&mut self) -> Option<()> {
        let tag = *self.0.first()?;
        self.take(tag).map(drop)
    }

    /// A string of whole bytes.
    fn bits(&mut self) -> Option<&'a [u8]> {
        self.take(BITS)?.strip_prefix(&[0])
    }
}

/// The key within a SubjectPublicKeyInfo (RFC 5280).
pub(super) fn of_public_key(der: &[u8]) -> Option<&[u8]> {
    let mut info = DerReader(DerReader(der).take(SEQUENCE)?);
    info.take(SEQUENCE)?;
    info.bits()
}

/// The key within a certificate.
pub(super) fn of_certificate(der: &[u8]) -> Option<&[u8]> {
    let mut signed = DerReader(DerReader(DerReader(der).take(SEQUENCE)?).take(SEQUENCE)?);
    let _version = signed.take(FIRST);
    // Its number, how it was signed, by whom, for how long, and for whom.
    for _ in 0..5 {
        signed.skip()?;
    }
    of_public_key(signed.0)
}

/// The private and the public key within an ECPrivateKey (RFC 5915).
pub(super) fn of_ec_private_key(der: &[u8]) -> Option<(&[u8], &[u8])> {
    let mut key = DerReader(DerReader(der).take(SEQUENCE)?);
    key.take(INTEGER)?;
    let private = key.take(BYTES)?;
    let _curve = key.take(FIRST);
    Some((private, DerReader(key.take(SECOND)?).bits()?))
}
