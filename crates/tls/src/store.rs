//! Java key stores: many certificates and keys in one file, protected by a password.

use super::decrypt::{self, DecryptError};
use super::der::{DerReader, OCTET_STRING, SEQUENCE};
use super::error::TlsSetupError;
use super::{jks, pkcs12};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use std::fmt;
use std::fs;
use std::path::{Path, PathBuf};

/// The format and password of a key store.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct StoreFormatAndPassword {
    /// Its format.
    pub kind: StoreKind,
    /// What opens it.
    pub password: PasswordSource,
}

/// A format of files with certificates and keys.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub enum StoreKind {
    /// Text.
    #[default]
    Pem,
    /// Java's own, until Java 8.
    Jks,
    /// Everybody's (RFC 7292), and Java's since Java 9.
    Pkcs12,
}

/// A password.
#[derive(Clone, PartialEq, Eq, Default)]
pub enum PasswordSource {
    /// There is none.
    #[default]
    None,
    /// This one.
    Text(String),
    /// The first line of a file, which is read whenever the store is.
    File(PathBuf),
}

/// Not to be shown.
impl fmt::Debug for PasswordSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            PasswordSource::None => f.write_str("None"),
            PasswordSource::Text(_) => f.write_str("Text"),
            PasswordSource::File(path) => f.debug_tuple("File").field(path).finish(),
        }
    }
}

/// What a store holds.
#[derive(Default)]
pub(crate) struct KeyStoreContents {
    /// Each with its certificate, and those that lead to its authority.
    pub(crate) keys: Vec<(PrivateKeyDer<'static>, Vec<CertificateDer<'static>>)>,
    /// Certificates that are trusted.
    pub(crate) trusted: Vec<CertificateDer<'static>>,
}

impl PasswordSource {
    /// The password; nothing if there is none.
    fn read(&self) -> Result<String, TlsSetupError> {
        match self {
            PasswordSource::None => Ok(String::new()),
            PasswordSource::Text(text) => Ok(text.clone()),
            PasswordSource::File(path) => {
                let text = fs::read_to_string(path).map_err(|source| TlsSetupError::Read { path: path.clone(), source })?;
                Ok(text.lines().next().unwrap_or_default().trim_start_matches('\u{feff}').to_owned())
            }
        }
    }
}

impl StoreFormatAndPassword {
    /// Opens one that is not text. `bytes` are those of the file at `path`.
    pub(crate) fn open(&self, path: &Path, bytes: &[u8]) -> Result<KeyStoreContents, TlsSetupError> {
        let password = self.password.read()?;
        match self.kind {
            StoreKind::Pem => Ok(KeyStoreContents::default()),
            StoreKind::Jks => jks::read(bytes, &password).map_err(|why| TlsSetupError::file(path, why)),
            StoreKind::Pkcs12 => pkcs12::read(bytes, &password).map_err(|why| TlsSetupError::file(path, why)),
        }
    }

    /// The key in a text where it is encrypted (PKCS #8). `None`: it is not.
    pub(crate) fn encrypted_key(&self, path: &Path, text: &str) -> Result<Option<PrivateKeyDer<'static>>, TlsSetupError> {
        let Some((_, rest)) = text.split_once("-----BEGIN ENCRYPTED PRIVATE KEY-----") else { return Ok(None) };
        if self.password == PasswordSource::None {
            return Ok(None);
        }
        let letters: String = rest.split("-----").next().unwrap_or_default().split_whitespace().collect();
        let damaged = || TlsSetupError::file(path, "its encrypted key is damaged");
        let bytes = STANDARD.decode(letters).map_err(|_| damaged())?;
        let mut key = DerReader(&bytes).within(SEQUENCE).ok_or_else(damaged)?;
        let (how, sealed) = key.within(SEQUENCE).zip(key.take(OCTET_STRING)).ok_or_else(damaged)?;
        let opened = decrypt::open(how, sealed.contents, &self.password.read()?);
        let key = opened.map_err(|why| match why {
            DecryptError::Damaged => damaged(),
            DecryptError::WrongPassword => TlsSetupError::file(path, "its key does not open with the password that was given"),
            DecryptError::Unknown => {
                let shown = path.display();
                let anew = format!("openssl pkey -in {shown} -aes256 -out NEW");
                TlsSetupError::file(path, format!("its key is encrypted in a way that is not built; write it anew: {anew}"))
            }
        })?;
        Ok(Some(PrivatePkcs8KeyDer::from(key).into()))
    }
}
