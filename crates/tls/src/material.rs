//! Reads the files that the settings name.

use super::certificate::Certificate;
use super::der::{BIT_STRING, DerReader, INTEGER, OCTET_STRING, SEQUENCE, element, group};
use super::error::TlsSetupError;
use super::settings::{CertificateAndKeyPaths, Settings};
use super::store::{StoreFormatAndPassword, StoreKind};
use rustls::crypto::ring::sign::any_supported_type;
use rustls::pki_types::pem::{Error as PemError, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use rustls::sign::CertifiedKey;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The bytes of all files that one side of a connection needs.
#[derive(PartialEq, Eq)]
pub(crate) struct LoadedTlsFiles {
    pub(crate) own: Option<(LoadedFile, LoadedFile)>,
    pub(crate) authorities: Option<LoadedFile>,
    pub(crate) revoked: Option<LoadedFile>,
}

/// A file as it was read.
#[derive(PartialEq, Eq)]
pub(crate) struct LoadedFile {
    pub(crate) path: PathBuf,
    pub(crate) bytes: Vec<u8>,
    store: StoreFormatAndPassword,
}

impl LoadedFile {
    #[cfg(test)]
    pub(crate) fn text(path: &str, text: &str) -> LoadedFile {
        LoadedFile { path: path.into(), bytes: text.as_bytes().to_vec(), store: StoreFormatAndPassword::default() }
    }

    fn read(path: &Path, store: &StoreFormatAndPassword) -> Result<LoadedFile, TlsSetupError> {
        let bytes = fs::read(path).map_err(|source| TlsSetupError::Read { path: path.to_owned(), source })?;
        let bytes = if store.kind == StoreKind::Pem { plain(bytes) } else { bytes };
        Ok(LoadedFile { path: path.to_owned(), bytes, store: store.clone() })
    }

    /// The certificates that are trusted.
    pub(crate) fn trusted(&self) -> Result<Vec<CertificateDer<'static>>, TlsSetupError> {
        if self.store.kind == StoreKind::Pem {
            return self.certificates();
        }
        let trusted = self.store.open(&self.path, &self.bytes)?.trusted;
        if trusted.is_empty() {
            return Err(TlsSetupError::file(
                &self.path,
                "it holds no certificate that is trusted; add one with keytool -importcert",
            ));
        }
        Ok(trusted)
    }

    /// All certificates, in their order.
    fn certificates(&self) -> Result<Vec<CertificateDer<'static>>, TlsSetupError> {
        let wrong = |why: String| TlsSetupError::file(&self.path, why);
        let found: Vec<CertificateDer<'static>> = CertificateDer::pem_slice_iter(&self.bytes)
            .collect::<Result<_, _>>()
            .map_err(|error| wrong(format!("it cannot be read as PEM ({}); expected certificates", in_words(&error))))?;
        if found.is_empty() {
            return Err(wrong("it holds no certificate; expected PEM, with a line -----BEGIN CERTIFICATE-----".to_owned()));
        }
        match found.iter().position(|found| Certificate::parse(found).is_none()) {
            Some(broken) => Err(wrong(format!("certificate {} in it is damaged", broken + 1))),
            None => Ok(found),
        }
    }
}

impl LoadedTlsFiles {
    /// Reads the files for the server side.
    pub(crate) fn of_server(settings: &Settings) -> Result<LoadedTlsFiles, TlsSetupError> {
        let authorities = settings.asks_clients().then(|| settings.authorities()).flatten();
        LoadedTlsFiles::read(settings, settings.own.as_ref(), authorities, settings.revoked.as_deref())
    }

    /// Reads the files for the client side.
    pub(crate) fn of_client(settings: &Settings) -> Result<LoadedTlsFiles, TlsSetupError> {
        let authorities = (!settings.trust_any_server).then(|| settings.authorities()).flatten();
        let revoked = settings.revoked.as_deref().filter(|_| settings.are_servers_revoked);
        LoadedTlsFiles::read(settings, settings.own_to_servers.as_ref().or(settings.own.as_ref()), authorities, revoked)
    }

    fn read(
        settings: &Settings,
        own: Option<&CertificateAndKeyPaths>,
        authorities: Option<PathBuf>,
        revoked: Option<&Path>,
    ) -> Result<LoadedTlsFiles, TlsSetupError> {
        let own_file = |path| LoadedFile::read(path, &settings.own_store);
        let own = own.map(|own| Ok::<_, TlsSetupError>((own_file(&own.certificate)?, own_file(&own.key)?))).transpose()?;
        Ok(LoadedTlsFiles {
            own,
            authorities: authorities.map(|path| LoadedFile::read(&path, &settings.authorities_store)).transpose()?,
            revoked: revoked.map(|path| LoadedFile::read(path, &StoreFormatAndPassword::default())).transpose()?,
        })
    }

    /// The own certificate and its key, if they belong together.
    pub(crate) fn own(&self) -> Result<Option<Arc<CertifiedKey>>, TlsSetupError> {
        let Some((certificate, key)) = &self.own else { return Ok(None) };
        let (private, chain) = own_pair(certificate, key)?;
        let completed = || any_supported_type(&with_public_key(&private, &chain[0])?).ok();
        let signing = any_supported_type(&private).or_else(|error| completed().ok_or(error)).map_err(|_| {
            TlsSetupError::file(
                &key.path,
                "its key is of a kind that is not built; expected RSA with 2048 to 4096 bits, ECDSA with P-256 or P-384, or Ed25519",
            )
        })?;
        let shown = Certificate::parse(&chain[0]).map(|shown| shown.key.whole.to_vec());
        let fits = signing.public_key().is_none_or(|public| shown.as_deref() == Some(public.as_ref()));
        if !fits {
            let first = if chain.len() > 1 { ", which is the first of several in its file" } else { "" };
            return Err(TlsSetupError::file(
                &key.path,
                format!("this key does not belong to the certificate in {}{first}", certificate.path.display()),
            ));
        }
        Ok(Some(Arc::new(CertifiedKey::new(chain, signing))))
    }
}

/// The key, and its certificate with those that lead to its authority.
fn own_pair(
    certificate: &LoadedFile,
    key: &LoadedFile,
) -> Result<(PrivateKeyDer<'static>, Vec<CertificateDer<'static>>), TlsSetupError> {
    if key.store.kind == StoreKind::Pem {
        return Ok((private_key(key)?, certificate.certificates()?));
    }
    let pair = key.store.open(&key.path, &key.bytes)?.keys.into_iter().find(|(_, chain)| !chain.is_empty());
    pair.ok_or_else(|| TlsSetupError::file(&key.path, "it holds no key with a certificate; make one with keytool -genkeypair"))
}

fn private_key(key: &LoadedFile) -> Result<PrivateKeyDer<'static>, TlsSetupError> {
    let text = String::from_utf8_lossy(&key.bytes);
    if let Some(opened) = key.store.encrypted_key(&key.path, &text)? {
        return Ok(opened);
    }
    let path = key.path.display();
    let wrong = |why: String| TlsSetupError::file(&key.path, why);
    // Two kinds: a section of its own, and a line within one.
    if text.contains("BEGIN ENCRYPTED PRIVATE KEY") || text.contains("Proc-Type: 4,ENCRYPTED") {
        return Err(wrong(format!(
            "its key is encrypted, and nobody is there to type a password; write it without one: openssl pkey -in {path} -out NEW"
        )));
    }
    PrivateKeyDer::from_pem_slice(&key.bytes).map_err(|error| match error {
        PemError::NoItemsFound => wrong("it holds no key; expected PEM, with a line -----BEGIN PRIVATE KEY-----".to_owned()),
        error => wrong(format!("it cannot be read as PEM ({}); expected a key", in_words(&error))),
    })
}

/// The same key of an elliptic curve, with the public half that its certificate has. Java leaves that out, as it may (RFC 5915 §3), and ring asks for it.
fn with_public_key(key: &PrivateKeyDer<'_>, certificate: &[u8]) -> Option<PrivateKeyDer<'static>> {
    /// [1] of an ECPrivateKey.
    const PUBLIC: u8 = 0xa1;
    let mut outer = DerReader(key.secret_der()).within(SEQUENCE)?;
    let (version, algorithm) = (outer.take(INTEGER)?, outer.take(SEQUENCE)?);
    let mut inner = outer.within(OCTET_STRING)?.within(SEQUENCE)?;
    let (inner_version, private) = (inner.take(INTEGER)?, inner.take(OCTET_STRING)?);
    let public = Certificate::parse(certificate)?.key.bits;
    let public = element(PUBLIC, &element(BIT_STRING, &[&[0], public].concat()));
    let whole = group(SEQUENCE, &[inner_version.whole.to_vec(), private.whole.to_vec(), public]);
    let parts = [version.whole.to_vec(), algorithm.whole.to_vec(), element(OCTET_STRING, &whole)];
    Some(PrivatePkcs8KeyDer::from(group(SEQUENCE, &parts)).into())
}

/// The text without the mark that editors put before it. PEM has plain letters only: in UTF-16 there is a zero beside each.
fn plain(bytes: Vec<u8>) -> Vec<u8> {
    match &bytes[..] {
        [0xef, 0xbb, 0xbf, rest @ ..] => rest.to_vec(),
        [0xff, 0xfe, rest @ ..] | [0xfe, 0xff, rest @ ..] => rest.iter().copied().filter(|byte| *byte != 0).collect(),
        _ => bytes,
    }
}

/// What is wrong with a PEM file.
fn in_words(error: &PemError) -> String {
    match error {
        PemError::MissingSectionEnd { .. } => "it is cut short: a line -----END …----- is missing".to_owned(),
        PemError::IllegalSectionStart { line } => format!("line {:?} is malformed", String::from_utf8_lossy(line)),
        PemError::Base64Decode(_) => "what stands between BEGIN and END is no base64".to_owned(),
        error => error.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_the_same_whichever_way_it_was_saved() {
        let text = "-----BEGIN CERTIFICATE-----\n";
        let wide = |unit: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(unit).collect::<Vec<u8>>();
        let marked = [
            (b"\xef\xbb\xbf".to_vec(), text.as_bytes().to_vec()),
            (b"\xff\xfe".to_vec(), wide(u16::to_le_bytes)),
            (b"\xfe\xff".to_vec(), wide(u16::to_be_bytes)),
        ];
        for saved in marked.map(|(mark, text)| [mark, text].concat()).into_iter().chain([text.as_bytes().to_vec()]) {
            assert_eq!(plain(saved), text.as_bytes());
        }
    }
}
