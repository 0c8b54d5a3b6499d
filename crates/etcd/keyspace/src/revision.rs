//! Revisions: etcd's version numbers.

use core::fmt;

/// The revision of a change: `main` counts the writes since the cluster began, `sub` the changes
/// within one of them.
///
/// A put is one change; a transaction or the revocation of a lease may make many, which share
/// `main`. Clients see only `main`, and count it from 1, the revision of the empty store; the first
/// write makes revision 2. Signed, as in etcd's API.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Revision {
    /// The revision of the write, as clients see it.
    pub main: i64,
    /// The zero-based index of the change within the write.
    pub sub: i64,
}

impl Revision {
    /// The oldest main revision that a read up to this change needs. In the middle of a
    /// transaction, that is the previous one.
    pub(crate) fn oldest_read(self) -> i64 {
        if self == Revision::end_of(self.main) { self.main } else { self.main - 1 }
    }

    /// Creates a revision from its components.
    pub const fn new(main: i64, sub: i64) -> Revision {
        Revision { main, sub }
    }

    /// An upper bound for all sub-revisions of `main`.
    pub(crate) const fn end_of(main: i64) -> Revision {
        Revision { main, sub: i64::MAX }
    }
}

impl fmt::Display for Revision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.main, self.sub)
    }
}

impl fmt::Debug for Revision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self}")
    }
}
