//! PKCS12 (RFC 7292), which keytool has written since Java 9. OpenSSL parses and decrypts it.

use super::certificate::is_issuer_candidate;
use super::store::{KeyStoreContents, KeyStoreError};
use super::{ffi, iterations};
use openssl::error::ErrorStack;
use openssl::pkcs12::{ParsedPkcs12_2, Pkcs12};
use openssl::provider::Provider;
use openssl::x509::{X509, X509VerifyResult};
use std::ffi::CString;
use std::sync::OnceLock;

pub(crate) fn read(bytes: &[u8], password: &str) -> Result<KeyStoreContents, KeyStoreError> {
    load_legacy_ciphers();
    let c_password = CString::new(password).map_err(|_| KeyStoreError::NulInPassword)?;
    let store = Pkcs12::from_der(bytes).map_err(|_| KeyStoreError::CorruptPkcs12)?;
    iterations::check_mac(bytes)?;
    iterations::check_algorithms(bytes)?;

    let parsed = store.parse2(password).map_err(|_| match password {
        "" => KeyStoreError::NoPassword,
        _ => KeyStoreError::WrongPassword,
    })?;
    contents(parsed, &ffi::trusted_by_java(&store, &c_password))
        .map_err(KeyStoreError::CorruptEntry)
}

/// Older tools encrypt stores and keys with RC2 or DES. No TLS cipher suite here uses them.
pub(crate) fn load_legacy_ciphers() {
    static LEGACY: OnceLock<Option<Provider>> = OnceLock::new();
    LEGACY.get_or_init(|| Provider::try_load(None, "legacy", true).ok());
}

fn contents(parsed: ParsedPkcs12_2, trusted: &[X509]) -> Result<KeyStoreContents, ErrorStack> {
    let others: Vec<X509> = parsed.ca.into_iter().flatten().collect();
    let mut chain: Vec<X509> = parsed.cert.into_iter().collect();
    while let Some(last) = chain.last().filter(|last| last.issued(last) != X509VerifyResult::OK)
        && let Some(issuer) =
            others.iter().find(|other| is_issuer_candidate(other, last) && !chain.contains(other))
    {
        chain.push(issuer.clone());
    }
    let encode = |certificates: &[X509]| {
        certificates.iter().map(|certificate| certificate.to_der()).collect::<Result<_, _>>()
    };
    let keys = match parsed.pkey {
        Some(key) => vec![(key.private_key_to_pkcs8()?, encode(&chain)?)],
        None => Vec::new(),
    };
    Ok(KeyStoreContents { keys, trusted: encode(trusted)?, has_locked_keys: false })
}
