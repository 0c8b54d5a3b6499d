//! Keytab files. The library uses the keys; this module parses the file to produce useful errors,
//! and to select entries.
//!
//! ```text
//!   05 02, then entries:  length: i32 (negative: a hole)   component count: u16   realm   components   key and other fields
//!   string:               length: u16   bytes
//! ```

mod entries;

use crate::library::Library;
use crate::names::canonical_name;
use crate::{KerberosError, MemoryFile};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// A keytab and a principal whose keys it contained at startup. The file is reread for each login,
/// so keys can be rotated.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KeytabPathAndPrincipal {
    path: PathBuf,
    principal: String,
}

impl KeytabPathAndPrincipal {
    /// Checks that the keytab contains keys for `principal`. Does not contact the KDC.
    pub fn find(path: &Path, principal: &str) -> Result<KeytabPathAndPrincipal, KerberosError> {
        let invalid_keytab =
            |reason: String| KerberosError::InvalidKeytab { path: path.to_owned(), reason };
        let bytes = storage::whole_file::read_large(path)
            .map_err(|error| invalid_keytab(error.to_string()))?;
        let entries = entries::parse(&bytes).ok_or_else(|| {
            invalid_keytab(
                "invalid file format: create it with kadmin's ktadd or with ktutil".to_owned(),
            )
        })?;
        let principal = canonical_name(Library::get()?, principal)?;
        let present: BTreeSet<String> =
            entries.iter().map(|entry| entry.principal.clone()).collect();
        if !present.contains(&principal) {
            return Err(KerberosError::MissingKey {
                path: path.to_owned(),
                principal,
                present: present.into_iter().collect(),
            });
        }
        let permitted = Library::get()?.permitted_key_types();
        let types: BTreeSet<u16> = entries
            .iter()
            .filter(|entry| entry.principal == principal)
            .filter_map(|entry| entry.key_type)
            .collect();
        if permitted.is_some_and(|permitted| {
            !types.iter().any(|&number| permitted.contains(&number.into()))
        }) {
            return Err(invalid_keytab(format!(
                "the keys of {principal} have only the encryption types {types:?}, which the \
                 Kerberos library does not permit: add an AES key, or change permitted_enctypes in \
                 krb5.conf"
            )));
        }
        Ok(KeytabPathAndPrincipal { path: path.to_owned(), principal })
    }

    /// The principal, including its realm.
    pub fn principal(&self) -> &str {
        &self.principal
    }

    /// A keytab with the current keys of this principal, and of no other.
    pub(crate) fn own_keys(&self) -> Option<MemoryFile> {
        let bytes = storage::whole_file::read_large(&self.path).ok()?;
        let own =
            entries::parse(&bytes)?.into_iter().filter(|entry| entry.principal == self.principal);
        MemoryFile::new(&entries::encode(own)).ok()
    }

    /// The keytab name in the library's `FILE:` syntax.
    pub(crate) fn keytab(&self) -> String {
        format!("FILE:{}", self.path.display())
    }
}
