//! Keytab files, which hold a principal's keys. The library uses the keys; this module reads the file only to report what is wrong with it.
//!
//! ```text
//!   05 02, then entries:  length: i32 (below 0: a hole)   parts: u16   realm   each part   the key, and more
//!   a text:               length: u16   bytes
//! ```

mod entries;

use crate::Fault;
use crate::library::Library;
use crate::names::whole;
use entries::principals;
use std::path::{Path, PathBuf};

/// A keytab, and a principal that it had keys of at the start. It is read for each login, so keys can be replaced in it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KeytabPathAndPrincipal {
    path: PathBuf,
    principal: String,
}

impl KeytabPathAndPrincipal {
    /// Looks whether the keys are there. It asks no KDC.
    pub fn find(path: &Path, principal: &str) -> Result<KeytabPathAndPrincipal, Fault> {
        let no_keytab = |why: String| Fault::NoKeytab { path: path.to_owned(), why };
        let bytes = std::fs::read(path).map_err(|error| no_keytab(error.to_string()))?;
        let present =
            principals(&bytes).ok_or_else(|| no_keytab("it should be written by kadmin's ktadd, or by ktutil".to_owned()))?;
        let principal = whole(Library::get()?, principal)?;
        if !present.contains(&principal) {
            return Err(Fault::NoKey { path: path.to_owned(), principal, present: present.into_iter().collect() });
        }
        Ok(KeytabPathAndPrincipal { path: path.to_owned(), principal })
    }

    /// Whose they are, with the realm.
    pub fn principal(&self) -> &str {
        &self.principal
    }

    /// The file, as the library names it.
    pub(crate) fn keytab(&self) -> String {
        format!("FILE:{}", self.path.display())
    }
}
