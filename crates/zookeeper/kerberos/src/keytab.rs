//! Keytab files. The library uses the keys; this module parses the file only to produce useful errors.
//!
//! ```text
//!   05 02, then entries:  length: i32 (negative: a hole)   component count: u16   realm   components   key and other fields
//!   string:               length: u16   bytes
//! ```

mod entries;

use crate::KerberosError;
use crate::library::Library;
use crate::names::canonical_name;
use entries::principals;
use std::path::{Path, PathBuf};

/// A keytab and a principal whose keys it contained at startup. The file is reread for each login, so keys can be rotated.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KeytabPathAndPrincipal {
    path: PathBuf,
    principal: String,
}

impl KeytabPathAndPrincipal {
    /// Checks that the keytab contains keys for `principal`. Does not contact the KDC.
    pub fn find(path: &Path, principal: &str) -> Result<KeytabPathAndPrincipal, KerberosError> {
        let invalid_keytab = |reason: String| KerberosError::InvalidKeytab { path: path.to_owned(), reason };
        let bytes = std::fs::read(path).map_err(|error| invalid_keytab(error.to_string()))?;
        let present = principals(&bytes)
            .ok_or_else(|| invalid_keytab("invalid file format: create it with kadmin's ktadd or with ktutil".to_owned()))?;
        let principal = canonical_name(Library::get()?, principal)?;
        if !present.contains(&principal) {
            return Err(KerberosError::MissingKey { path: path.to_owned(), principal, present: present.into_iter().collect() });
        }
        Ok(KeytabPathAndPrincipal { path: path.to_owned(), principal })
    }

    /// The principal, including its realm.
    pub fn principal(&self) -> &str {
        &self.principal
    }

    /// The keytab name in the library's `FILE:` syntax.
    pub(crate) fn keytab(&self) -> String {
        format!("FILE:{}", self.path.display())
    }
}
