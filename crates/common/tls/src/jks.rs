//! The Java KeyStore (JKS) format.
//!
//! ```text
//!   0xfeedfeed · version · count ─▶ 1 · alias · date · encrypted key · certificate chain
//!                                └▶ 2 · alias · date · trusted certificate
//!   SHA-1 of the password and all preceding bytes
//! ```
//!
//! Integers are big-endian. Passwords are encoded as UTF-16.

use super::store::{KeyStoreContents, KeyStoreError};
use openssl::sha::Sha1;
use x509_parser::asn1_rs::{Any, FromDer, Sequence};

const TAG_PRIVATE_KEY: u32 = 1;
const TAG_TRUSTED_CERT: u32 = 2;
const DIGEST_BYTES: usize = 20;

/// Reads a key store. Without a password, encrypted entries are skipped.
pub(crate) fn read(bytes: &[u8], password: &str) -> Result<KeyStoreContents, KeyStoreError> {
    let password: Vec<u8> = password.encode_utf16().flat_map(u16::to_be_bytes).collect();
    let mut reader = JksReader(bytes);
    reader.read_u32(); // the magic number
    let (body, digest) = bytes
        .split_at_checked(bytes.len().saturating_sub(DIGEST_BYTES))
        .ok_or(KeyStoreError::CorruptJks)?;
    if !password.is_empty() && sha1(&[&password, b"Mighty Aphrodite", body]) != digest {
        return Err(KeyStoreError::WrongPassword);
    }
    read_entries(&mut reader, &password).ok_or(KeyStoreError::CorruptJks)?
}

/// Returns `None` if the store is corrupt.
fn read_entries(
    reader: &mut JksReader<'_>,
    password: &[u8],
) -> Option<Result<KeyStoreContents, KeyStoreError>> {
    let mut contents = KeyStoreContents::default();
    let version = reader.read_u32()?;
    for _ in 0..reader.read_u32()? {
        let kind = reader.read_u32()?;
        reader.read_string()?; // alias
        reader.take(8)?; // creation date
        match kind {
            TAG_PRIVATE_KEY => {
                let encrypted = reader.read_bytes()?;
                let count = reader.read_u32()?;
                let certificates = (0..count)
                    .map(|_| reader.read_certificate(version))
                    .collect::<Option<Vec<_>>>()?;
                if password.is_empty() {
                    contents.has_locked_keys = true;
                    continue;
                }
                let Some(key) = decrypt_key(encrypted, password) else {
                    return Some(Err(KeyStoreError::WrongPassword));
                };
                contents.keys.push((key, certificates));
            }
            TAG_TRUSTED_CERT => contents.trusted.push(reader.read_certificate(version)?),
            _ => return None,
        }
    }
    Some(Ok(contents))
}

/// Decrypts a key in the format of Java's `KeyProtector`: the salt, the key XORed with a SHA-1
/// keystream, and a digest of the key.
fn decrypt_key(encrypted: &[u8], password: &[u8]) -> Option<Vec<u8>> {
    let (_, info) = Sequence::from_der(encrypted).ok()?;
    let (data, _algorithm) = Any::from_der(&info.content).ok()?;
    let (_, encrypted) = <&[u8]>::from_der(data).ok()?;
    let (salt, rest) = encrypted.split_at_checked(DIGEST_BYTES)?;
    let (ciphertext, digest) = rest.split_at_checked(rest.len().checked_sub(DIGEST_BYTES)?)?;
    let mut keystream = salt.to_vec();
    let mut key = Vec::with_capacity(ciphertext.len());
    for chunk in ciphertext.chunks(DIGEST_BYTES) {
        keystream = sha1(&[password, &keystream]);
        key.extend(chunk.iter().zip(&keystream).map(|(ciphertext, mask)| ciphertext ^ mask));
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

    fn read_u32(&mut self) -> Option<u32> {
        self.take(4)?.try_into().ok().map(u32::from_be_bytes)
    }

    /// Reads bytes with a `u32` length prefix.
    fn read_bytes(&mut self) -> Option<&'a [u8]> {
        let length = self.read_u32()?;
        self.take(usize::try_from(length).ok()?)
    }

    /// Reads a string with a `u16` length prefix.
    fn read_string(&mut self) -> Option<&'a [u8]> {
        let length = self.take(2)?;
        self.take(usize::from(length[0]) << 8 | usize::from(length[1]))
    }

    fn read_certificate(&mut self, version: u32) -> Option<Vec<u8>> {
        if version > 1 {
            self.read_string()?; // certificate type, always X.509
        }
        self.read_bytes().map(<[u8]>::to_vec)
    }
}
