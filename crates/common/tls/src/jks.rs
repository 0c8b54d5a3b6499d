//! The Java KeyStore (JKS) format.
//!
//! ```text
//!   0xfeedfeed · version · count ─▶ 1 · alias · date · encrypted key · certificate chain
//!                                └▶ 2 · alias · date · trusted certificate
//!   SHA-1 of the password and all preceding bytes
//! ```
//!
//! Integers are big-endian. Passwords are encoded as UTF-16.

use super::store::KeyStoreContents;
use openssl::sha::Sha1;
use x509_parser::asn1_rs::{Any, FromDer, Sequence};

const KEY: u32 = 1;
const TRUSTED: u32 = 2;
const DIGEST_BYTES: usize = 20;

const DAMAGED: &str = "key store is truncated or corrupt";
const WRONG_PASSWORD: &str = "wrong password, or corrupt key store";

/// Reads a key store. Without a password, encrypted entries are skipped.
pub(crate) fn read(bytes: &[u8], password: &str) -> Result<KeyStoreContents, String> {
    let password: Vec<u8> = password.encode_utf16().flat_map(u16::to_be_bytes).collect();
    let mut rest = JksReader(bytes);
    rest.number(); // the magic number
    let (all, digest) = bytes.split_at_checked(bytes.len().saturating_sub(DIGEST_BYTES)).ok_or(DAMAGED)?;
    if !password.is_empty() && sha1(&[&password, b"Mighty Aphrodite", all]) != digest {
        return Err(WRONG_PASSWORD.to_owned());
    }
    entries(&mut rest, &password).ok_or_else(|| DAMAGED.to_owned())?
}

/// Returns `None` if the store is corrupt.
fn entries(rest: &mut JksReader<'_>, password: &[u8]) -> Option<Result<KeyStoreContents, String>> {
    let mut contents = KeyStoreContents::default();
    let version = rest.number()?;
    for _ in 0..rest.number()? {
        let kind = rest.number()?;
        rest.text()?; // alias
        rest.take(8)?; // creation date
        match kind {
            KEY => {
                let sealed = rest.sized()?;
                let count = rest.number()?;
                let certificates = (0..count).map(|_| rest.certificate(version)).collect::<Option<Vec<_>>>()?;
                if password.is_empty() {
                    continue;
                }
                let Some(key) = open(sealed, password) else { return Some(Err(WRONG_PASSWORD.to_owned())) };
                contents.keys.push((key, certificates));
            }
            TRUSTED => contents.trusted.push(rest.certificate(version)?),
            _ => return None,
        }
    }
    Some(Ok(contents))
}

/// Decrypts a key in the format of Java's `KeyProtector`: the salt, the key XORed with a SHA-1 keystream, and a digest of the
/// key.
fn open(sealed: &[u8], password: &[u8]) -> Option<Vec<u8>> {
    let (_, info) = Sequence::from_der(sealed).ok()?;
    let (data, _algorithm) = Any::from_der(&info.content).ok()?;
    let (_, sealed) = <&[u8]>::from_der(data).ok()?;
    let (salt, rest) = sealed.split_at_checked(DIGEST_BYTES)?;
    let (hidden, digest) = rest.split_at_checked(rest.len().checked_sub(DIGEST_BYTES)?)?;
    let (mut stream, mut key) = (salt.to_vec(), Vec::with_capacity(hidden.len()));
    for piece in hidden.chunks(DIGEST_BYTES) {
        stream = sha1(&[password, &stream]);
        key.extend(piece.iter().zip(&stream).map(|(hidden, mask)| hidden ^ mask));
    }
    (sha1(&[password, &key]) == digest).then_some(key)
}

fn sha1(parts: &[&[u8]]) -> Vec<u8> {
    let mut context = Sha1::new();
    parts.iter().for_each(|part| context.update(part));
    context.finish().to_vec()
}

/// A reader over the remaining JKS bytes.
struct JksReader<'a>(&'a [u8]);

impl<'a> JksReader<'a> {
    fn take(&mut self, length: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(length)?;
        self.0 = rest;
        Some(taken)
    }

    fn number(&mut self) -> Option<u32> {
        self.take(4)?.try_into().ok().map(u32::from_be_bytes)
    }

    /// Reads bytes with a `u32` length prefix.
    fn sized(&mut self) -> Option<&'a [u8]> {
        let length = self.number()?;
        self.take(usize::try_from(length).ok()?)
    }

    /// Reads a string with a `u16` length prefix.
    fn text(&mut self) -> Option<&'a [u8]> {
        let length = self.take(2)?;
        self.take(usize::from(length[0]) << 8 | usize::from(length[1]))
    }

    fn certificate(&mut self, version: u32) -> Option<Vec<u8>> {
        if version > 1 {
            self.text()?; // certificate type, always X.509
        }
        self.sized().map(<[u8]>::to_vec)
    }
}
