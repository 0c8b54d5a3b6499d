//! A certificate revocation list, checked as etcd does: by serial number only. The list's signer and age are ignored.

use super::certificate::{Certificate, revoked_serials};
use super::der::SEQUENCE;
use super::error::TlsSetupError;
use super::material::LoadedFile;
use rustls::pki_types::CertificateRevocationListDer;
use rustls::pki_types::pem::PemObject;
use std::collections::BTreeSet;

/// Serial numbers, without leading zeros.
#[derive(Clone, Debug, Default)]
pub(crate) struct RevocationList(BTreeSet<Vec<u8>>);

impl RevocationList {
    pub(crate) fn of(file: &LoadedFile) -> Result<RevocationList, TlsSetupError> {
        let lists: Vec<Vec<u8>> = if file.bytes.first() == Some(&SEQUENCE) {
            vec![file.bytes.clone()]
        } else {
            let lists = CertificateRevocationListDer::pem_slice_iter(&file.bytes).map(|list| list.map(|list| list.to_vec()));
            lists.collect::<Result<_, _>>().unwrap_or_default()
        };
        let numbers: Option<Vec<BTreeSet<Vec<u8>>>> = lists.iter().map(|list| revoked_serials(list)).collect();
        match numbers.filter(|lists| !lists.is_empty()) {
            Some(lists) => Ok(RevocationList(lists.into_iter().flatten().collect())),
            None => Err(TlsSetupError::file(
                &file.path,
                "it holds no list of revoked certificates; expected DER, or PEM with a line -----BEGIN X509 CRL-----",
            )),
        }
    }

    pub(crate) fn names(&self, certificate: &Certificate<'_>) -> bool {
        self.0.contains(certificate.serial)
    }
}
