//! Loads the configured certificate, key and CRL files.

use super::algorithms::{check_key, check_signature};
use super::certificate::Certificate;
use super::error::TlsSetupError;
use super::pem;
use super::policy::Policy;
use super::settings::{CertificateAndKeyPaths, Settings};
use super::store::{KeyStoreContents, StoreFormatAndPassword, StoreKind};
use openssl::pkey::{PKey, Private};
use std::fs;
use std::path::{Path, PathBuf};

/// A private key and its certificate, followed by intermediates.
pub(crate) struct OwnIdentity {
    pub(crate) key: PKey<Private>,
    pub(crate) chain: Vec<Certificate>,
}

/// The bytes of all files that one side of a connection needs.
#[derive(PartialEq, Eq)]
pub(crate) struct LoadedTlsFiles {
    pub(crate) own: Option<(LoadedFile, LoadedFile)>,
    pub(crate) authorities: Option<LoadedFile>,
    pub(crate) revoked: Option<LoadedFile>,
}

#[derive(PartialEq, Eq)]
pub(crate) struct LoadedFile {
    pub(crate) path: PathBuf,
    pub(crate) bytes: Vec<u8>,
    store: StoreFormatAndPassword,
}

impl LoadedFile {
    fn read(path: &Path, store: &StoreFormatAndPassword) -> Result<LoadedFile, TlsSetupError> {
        let bytes = fs::read(path).map_err(|source| TlsSetupError::Read { path: path.to_owned(), source })?;
        Ok(LoadedFile { path: path.to_owned(), bytes, store: store.clone() })
    }

    /// Parses the file as a trust store or CA bundle.
    pub(crate) fn trusted(&self) -> Result<Vec<Certificate>, TlsSetupError> {
        if self.store.kind == StoreKind::Pem {
            return pem::certificates(&self.bytes).map_err(|why| self.error(why));
        }
        let trusted = self.open_store()?.trusted;
        if trusted.is_empty() {
            return Err(self.error("no trusted certificate found; add one with keytool -importcert"));
        }
        self.parse(&trusted)
    }

    fn open_store(&self) -> Result<KeyStoreContents, TlsSetupError> {
        KeyStoreContents::read(&self.bytes, &self.store.password.read()?).map_err(|why| self.error(why))
    }

    fn parse(&self, certificates: &[Vec<u8>]) -> Result<Vec<Certificate>, TlsSetupError> {
        certificates
            .iter()
            .map(|der| Certificate::from_der(der).ok_or_else(|| self.error("key store contains a corrupt certificate")))
            .collect()
    }

    fn error(&self, why: impl Into<String>) -> TlsSetupError {
        TlsSetupError::file(&self.path, why)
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

    pub(crate) fn read(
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

    /// Parses the local certificate chain and private key, and checks that they match.
    pub(crate) fn own(&self) -> Result<Option<OwnIdentity>, TlsSetupError> {
        let Some((certificate, key)) = &self.own else { return Ok(None) };
        let own = identity(certificate, key)?;
        // Acceptance is up to the peer, so fail only on certificates that both policies reject.
        for (number, link) in (1..).zip(&own.chain) {
            let signature = if link.has_issuer_name_of(link) { Ok(()) } else { check_signature(link, Policy::Java) };
            let checked = check_key(link, Policy::Java).and(signature);
            checked.map_err(|problem| certificate.error(format!("certificate {number} {problem}")))?;
        }
        if !own.chain[0].x509.public_key()?.public_eq(&own.key) {
            let first = if own.chain.len() > 1 { " (the first of several in that file)" } else { "" };
            return Err(
                key.error(format!("private key does not match the certificate in {}{first}", certificate.path.display()))
            );
        }
        Ok(Some(own))
    }
}

fn identity(certificate: &LoadedFile, key: &LoadedFile) -> Result<OwnIdentity, TlsSetupError> {
    if key.store.kind == StoreKind::Pem {
        return Ok(OwnIdentity {
            key: pem::private_key(&key.bytes, &key.store.password.read()?).map_err(|why| key.error(why))?,
            chain: pem::certificates(&certificate.bytes).map_err(|why| certificate.error(why))?,
        });
    }
    let entry = key.open_store()?.keys.into_iter().find(|(_, chain)| !chain.is_empty());
    let (pkcs8, chain) =
        entry.ok_or_else(|| key.error("no private key with a certificate found; create one with keytool -genkeypair"))?;
    let private = PKey::private_key_from_pkcs8(&pkcs8).map_err(|_| key.error("private key is corrupt"))?;
    Ok(OwnIdentity { key: private, chain: key.parse(&chain)? })
}
