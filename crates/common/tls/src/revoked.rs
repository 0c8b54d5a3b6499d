//! A certificate revocation list, checked as etcd does: by serial number only. The list's signer
//! and age are ignored.

use super::error::TlsSetupError;
use super::material::LoadedFile;
use super::pem;
use openssl::bn::BigNum;
use openssl::x509::{X509Crl, X509Ref};
use std::collections::BTreeSet;

/// The revoked serial numbers.
#[derive(Default)]
pub(crate) struct RevocationList(BTreeSet<BigNum>);

impl RevocationList {
    pub(crate) fn parse(file: &LoadedFile) -> Result<RevocationList, TlsSetupError> {
        let lists = X509Crl::from_der(&file.bytes)
            .map(|list| vec![list])
            .or_else(|_| pem::revocation_lists(&file.bytes));
        let Some(lists) = lists.ok().filter(|lists| !lists.is_empty()) else {
            return Err(TlsSetupError::file(
                &file.path,
                "no certificate revocation list found; expected DER, or PEM with a -----BEGIN X509 \
                 CRL----- line",
            ));
        };
        let entries = lists.iter().filter_map(|list| list.get_revoked()).flatten();
        Ok(RevocationList(
            entries.map(|entry| entry.serial_number().to_bn()).collect::<Result<_, _>>()?,
        ))
    }

    pub(crate) fn contains(&self, certificate: &X509Ref) -> bool {
        certificate.serial_number().to_bn().map_or(true, |serial| self.0.contains(&serial))
    }
}
