//! Java key stores: many certificates and keys in one file, protected by a password.

use super::error::TlsSetupError;
use super::{jks, pkcs12};
use std::fmt;
use std::fs;
use std::path::PathBuf;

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
    /// JKS or PKCS12. As in the JDK (`keystore.type.compat`), the content decides which.
    Binary,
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
pub struct KeyStoreContents {
    /// Private keys in PKCS #8, each with its certificate chain in DER.
    pub(crate) keys: Vec<(Vec<u8>, Vec<Vec<u8>>)>,
    /// The trusted certificates in DER.
    pub(crate) trusted: Vec<Vec<u8>>,
}

impl PasswordSource {
    /// The password; nothing if there is none.
    pub(crate) fn read(&self) -> Result<String, TlsSetupError> {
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

impl KeyStoreContents {
    /// Reads a JKS or PKCS12 file.
    pub fn read(bytes: &[u8], password: &str) -> Result<KeyStoreContents, String> {
        match bytes {
            [0xfe, 0xed, 0xfe, 0xed, ..] => jks::read(bytes, password),
            [0xce, 0xce, 0xce, 0xce, ..] => {
                Err("it is in Java's format JCEKS; turn it into PKCS12 with keytool -importkeystore".to_owned())
            }
            [0x30, ..] => pkcs12::read(bytes, password),
            _ => Err("it is neither JKS nor PKCS12; if it is PEM, set the key that ends with Store.type to PEM".to_owned()),
        }
    }
}
