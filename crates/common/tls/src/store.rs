//! Java key stores: many certificates and keys in one file, protected by a password.

use super::error::TlsSetupError;
use super::iterations::TooManyIterations;
use super::{jks, pkcs12};
use openssl::error::ErrorStack;
use std::fmt;
use std::path::PathBuf;

/// The format and password of a key store.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct StoreFormatAndPassword {
    /// The file format.
    pub kind: StoreKind,
    /// The store's password.
    pub password: PasswordSource,
}

/// The file format of a key store or trust store.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub enum StoreKind {
    /// PEM text.
    #[default]
    Pem,
    /// JKS or PKCS12. As in the JDK (`keystore.type.compat`), the content decides which.
    Binary,
}

/// The source of a key store password.
#[derive(Clone, PartialEq, Eq, Default)]
pub enum PasswordSource {
    /// No password.
    #[default]
    None,
    /// A literal password.
    Text(String),
    /// The first line of a file, reread whenever the store is loaded.
    File(PathBuf),
}

/// Redacts the password.
impl fmt::Debug for PasswordSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            PasswordSource::None => f.write_str("None"),
            PasswordSource::Text(_) => f.write_str("Text"),
            PasswordSource::File(path) => f.debug_tuple("File").field(path).finish(),
        }
    }
}

/// The entries of a key store.
#[derive(Default)]
pub struct KeyStoreContents {
    /// Private keys in PKCS #8, each with its certificate chain in DER.
    pub(crate) keys: Vec<(Vec<u8>, Vec<Vec<u8>>)>,
    /// The trusted certificates in DER.
    pub(crate) trusted: Vec<Vec<u8>>,
    /// Whether private keys were skipped for lack of a password.
    pub(crate) has_locked_keys: bool,
}

impl PasswordSource {
    /// Returns the password, or an empty string if none is set.
    pub(crate) fn read(&self) -> Result<String, TlsSetupError> {
        match self {
            PasswordSource::None => Ok(String::new()),
            PasswordSource::Text(text) => Ok(text.clone()),
            PasswordSource::File(path) => {
                let read_error = |source| TlsSetupError::Read { path: path.clone(), source };
                let bytes = storage::whole_file::read(path).map_err(read_error)?;
                let (text, _, is_malformed) = encoding_rs::UTF_8.decode(&bytes);
                if is_malformed {
                    return Err(read_error(std::io::Error::other(
                        "stream did not contain valid UTF-8",
                    )));
                }
                Ok(text.lines().next().unwrap_or_default().to_owned())
            }
        }
    }
}

/// Why a key store cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum KeyStoreError {
    #[error(
        "file is neither JKS nor PKCS12; if it is PEM, set keyStore.type or trustStore.type to PEM"
    )]
    UnknownFormat,
    #[error("JCEKS key stores are not supported; convert to PKCS12 with keytool -importkeystore")]
    Jceks,
    #[error("key store is truncated or corrupt")]
    CorruptJks,
    #[error("key store is truncated, corrupt, or not PKCS12")]
    CorruptPkcs12,
    #[error("key store is corrupt: {0}")]
    CorruptEntry(ErrorStack),
    #[error(
        "the store is encrypted, but no password is set; set keyStore.password or \
         trustStore.password"
    )]
    NoPassword,
    #[error("wrong password, or corrupt key store")]
    WrongPassword,
    #[error("password contains a NUL byte; save the password file as UTF-8")]
    NulInPassword,
    #[error(transparent)]
    Iterations(#[from] TooManyIterations),
}

impl KeyStoreContents {
    /// Reads a JKS or PKCS12 file.
    pub fn read(bytes: &[u8], password: &str) -> Result<KeyStoreContents, KeyStoreError> {
        match bytes {
            [0xfe, 0xed, 0xfe, 0xed, ..] => jks::read(bytes, password),
            [0xce, 0xce, 0xce, 0xce, ..] => Err(KeyStoreError::Jceks),
            [0x30, ..] => pkcs12::read(bytes, password),
            _ => Err(KeyStoreError::UnknownFormat),
        }
    }
}
