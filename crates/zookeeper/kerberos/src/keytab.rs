//! Keytab files. The library uses the keys; this module parses the file only to produce useful errors.
//!
//! ```text
//!   05 02, then entries:  length: i32 (negative: a hole)   component count: u16   realm   components   key and other fields
//!   string:               length: u16   bytes
//! ```

mod entries;

use crate::Fault;
use crate::library::Library;
use crate::names::whole;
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
    pub fn find(path: &Path, principal: &str) -> Result<KeytabPathAndPrincipal, Fault> {
        let no_keytab = |why: String| Fault::NoKeytab { path: path.to_owned(), why };
        let bytes = std::fs::read(path).map_err(|error| no_keytab(error.to_string()))?;
        let present =
            principals(&bytes).ok_or_else(|| no_keytab("invalid file format: create it with kadmin's ktadd or with ktutil".to_owned()))?;
        let principal = whole(Library::get()?, principal)?;
        if !present.contains(&principal) {
            return Err(Fault::NoKey { path: path.to_owned(), principal, present: present.into_iter().collect() });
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
