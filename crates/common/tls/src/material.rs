//! Loads the configured certificate, key and CRL files.

use super::algorithms::{check_key, check_signature};
use super::certificate::Certificate;
use super::error::TlsSetupError;
use super::pem;
use super::policy::Policy;
use super::settings::{CertificateAndKeyPaths, Settings};
use super::store::{KeyStoreContents, PasswordSource, StoreFormatAndPassword, StoreKind};
use openssl::pkey::{PKey, Private};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// A private key and its certificate, followed by intermediates.
pub(crate) struct LocalIdentity {
    pub(crate) key: PKey<Private>,
    pub(crate) chain: Vec<Certificate>,
}

/// The paths of the files that one side of a connection needs.
pub(crate) struct TlsPaths<'a> {
    pub(crate) identity: Option<&'a CertificateAndKeyPaths>,
    pub(crate) ca_file: Option<&'a Path>,
    pub(crate) crl_file: Option<&'a Path>,
}

/// A group of files that is replaced as a whole, and independently of the others.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Part {
    KeyPair,
    Authorities,
    RevocationList,
}

/// The bytes of the files in [`TlsPaths`].
#[derive(Clone, PartialEq, Eq, Default)]
pub(crate) struct LoadedTlsFiles {
    pub(crate) identity: Option<(LoadedFile, LoadedFile)>,
    pub(crate) ca_file: Option<LoadedFile>,
    pub(crate) crl_file: Option<LoadedFile>,
}

#[derive(Clone, PartialEq, Eq)]
pub(crate) struct LoadedFile {
    pub(crate) path: PathBuf,
    pub(crate) bytes: Arc<[u8]>,
    store: StoreFormatAndPassword,
}

impl TlsPaths<'_> {
    pub(crate) fn for_server(settings: &Settings) -> TlsPaths<'_> {
        TlsPaths {
            identity: settings.identity.as_ref(),
            ca_file: settings.ca_file.as_deref(),
            crl_file: settings.crl_file.as_deref(),
        }
    }

    pub(crate) fn for_client(settings: &Settings) -> TlsPaths<'_> {
        TlsPaths {
            identity: settings.client_identity.as_ref().or(settings.identity.as_ref()),
            ca_file: if settings.insecure_skip_verify { None } else { settings.ca_file.as_deref() },
            crl_file: if settings.check_server_revocation {
                settings.crl_file.as_deref()
            } else {
                None
            },
        }
    }
}

impl Part {
    pub(crate) const ALL: [Part; 3] = [Part::KeyPair, Part::Authorities, Part::RevocationList];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Part::KeyPair => "certificate and key",
            Part::Authorities => "trusted CAs",
            Part::RevocationList => "certificate revocation list",
        }
    }
}

impl LoadedFile {
    fn read(path: &Path, store: &StoreFormatAndPassword) -> Result<LoadedFile, TlsSetupError> {
        let bytes = storage::whole_file::read_large(path)
            .map_err(|source| TlsSetupError::Read { path: path.to_owned(), source })?;
        // These bytes may stay in use after the password file has changed. Only a file that needs
        // the password fails without it.
        let password =
            store.password.read().map_or_else(|_| store.password.clone(), PasswordSource::Text);
        Ok(LoadedFile {
            path: path.to_owned(),
            bytes: bytes.into(),
            store: StoreFormatAndPassword { kind: store.kind, password },
        })
    }

    /// Parses the file as a trust store or CA bundle.
    pub(crate) fn trusted(&self) -> Result<Vec<Certificate>, TlsSetupError> {
        if self.store.kind == StoreKind::Pem {
            return pem::certificates(&self.bytes).map_err(|reason| self.error(reason));
        }
        let trusted = self.open_store()?.trusted;
        if trusted.is_empty() {
            return Err(
                self.error("no trusted certificate found; add one with keytool -importcert")
            );
        }
        self.parse(&trusted)
    }

    fn open_store(&self) -> Result<KeyStoreContents, TlsSetupError> {
        KeyStoreContents::read(&self.bytes, &self.store.password.read()?)
            .map_err(|reason| self.error(reason))
    }

    fn parse(&self, certificates: &[Vec<u8>]) -> Result<Vec<Certificate>, TlsSetupError> {
        certificates
            .iter()
            .map(|der| {
                Certificate::from_der(der)
                    .ok_or_else(|| self.error("key store contains a corrupt certificate"))
            })
            .collect()
    }

    fn error(&self, reason: impl ToString) -> TlsSetupError {
        TlsSetupError::file(&self.path, reason.to_string())
    }
}

impl LoadedTlsFiles {
    /// Reads one part. The others stay empty.
    pub(crate) fn read(
        settings: &Settings,
        paths: &TlsPaths<'_>,
        part: Part,
    ) -> Result<LoadedTlsFiles, TlsSetupError> {
        let mut files = LoadedTlsFiles::default();
        match (part, paths) {
            (Part::KeyPair, TlsPaths { identity: Some(identity), .. }) => {
                let store = match &settings.client_key_store {
                    Some(store) if settings.client_identity.as_ref() == Some(*identity) => store,
                    _ => &settings.key_store,
                };
                files.identity = Some((
                    LoadedFile::read(&identity.certificate, store)?,
                    LoadedFile::read(&identity.key, store)?,
                ));
            }
            (Part::Authorities, TlsPaths { ca_file: Some(path), .. }) => {
                files.ca_file = Some(LoadedFile::read(path, &settings.trust_store)?);
            }
            (Part::RevocationList, TlsPaths { crl_file: Some(path), .. }) => {
                files.crl_file = Some(LoadedFile::read(path, &StoreFormatAndPassword::default())?);
            }
            _ => {}
        }
        Ok(files)
    }

    /// These files, with the parts that `newer` has replaced.
    pub(crate) fn with(&self, newer: LoadedTlsFiles) -> LoadedTlsFiles {
        let LoadedTlsFiles { identity, ca_file, crl_file } = self.clone();
        LoadedTlsFiles {
            identity: newer.identity.or(identity),
            ca_file: newer.ca_file.or(ca_file),
            crl_file: newer.crl_file.or(crl_file),
        }
    }

    /// Parses the local certificate chain and private key, and checks that they match.
    pub(crate) fn identity(&self) -> Result<Option<LocalIdentity>, TlsSetupError> {
        let Some((certificate, key)) = &self.identity else { return Ok(None) };
        let identity = parse_identity(certificate, key)?;
        // Acceptance is up to the peer, so fail only on certificates that both policies reject.
        for (number, chain_cert) in (1..).zip(&identity.chain) {
            let signature = if chain_cert.has_issuer_name_of(chain_cert) {
                Ok(())
            } else {
                check_signature(chain_cert, Policy::Java)
            };
            let checked = check_key(chain_cert, Policy::Java).and(signature);
            checked
                .map_err(|problem| certificate.error(format!("certificate {number} {problem}")))?;
        }
        if !identity.chain[0].x509.public_key()?.public_eq(&identity.key) {
            let hint =
                if identity.chain.len() > 1 { " (the first of several in that file)" } else { "" };
            return Err(key.error(format!(
                "private key does not match the certificate in {}{hint}",
                certificate.path.display()
            )));
        }
        Ok(Some(identity))
    }
}

fn parse_identity(
    certificate: &LoadedFile,
    key: &LoadedFile,
) -> Result<LocalIdentity, TlsSetupError> {
    if key.store.kind == StoreKind::Pem {
        return Ok(LocalIdentity {
            key: pem::private_key(&key.bytes, &key.store.password.read()?)
                .map_err(|reason| key.error(reason))?,
            chain: pem::certificates(&certificate.bytes)
                .map_err(|reason| certificate.error(reason))?,
        });
    }
    let store = key.open_store()?;
    if store.has_locked_keys {
        return Err(key.error(
            "the private key is encrypted, but no password is set; set keyStore.password or \
                 keyStore.passwordPath",
        ));
    }
    let entry = store.keys.into_iter().find(|(_, chain)| !chain.is_empty());
    let (pkcs8, chain) = entry.ok_or_else(|| {
        key.error("no private key with a certificate found; create one with keytool -genkeypair")
    })?;
    let private =
        PKey::private_key_from_pkcs8(&pkcs8).map_err(|_| key.error("private key is corrupt"))?;
    Ok(LocalIdentity { key: private, chain: key.parse(&chain)? })
}
