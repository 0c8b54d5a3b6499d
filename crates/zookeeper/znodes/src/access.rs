//! The permission checks of one request.
//!
//! A client chooses the number of its identities, the length of an ACL, and how often a request
//! names the same node. The checks cost the sum of these, not their product.

use crate::authorize::is_anyone;
use crate::{Acl, ErrorCode, Id, Permissions, Settings};
use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cell::{Cell, OnceCell, RefCell};

/// Maximum length of an ACL whose check takes negligible time.
pub const SHORT_ACL_ENTRIES_MAX: usize = 16;
/// Number of scans of the identities after which they are sorted.
const SCANS_MAX: usize = 16;

/// A client's identities, and the verdicts on the long ACLs that were checked for them.
pub struct Access<'a> {
    ids: &'a [Id],
    is_superuser: bool,
    scans: Cell<usize>,
    sorted: OnceCell<SortedIds<'a>>,
    /// By the ACL's address and the permissions.
    verdicts: RefCell<BTreeMap<(usize, Permissions), Verdict>>,
    checked_entries: Cell<usize>,
}

struct Verdict {
    /// Keeps the address from being reused.
    _acl: Arc<[Acl]>,
    is_allowed: bool,
}

/// A client can add identities only in the `digest` scheme, where they must match exactly.
struct SortedIds<'a> {
    digests: Vec<&'a Id>,
    others: Vec<&'a Id>,
}

impl<'a> Access<'a> {
    /// Begins the checks for a client with the identities `ids`.
    pub fn new(ids: &'a [Id]) -> Access<'a> {
        Access {
            ids,
            is_superuser: ids.iter().any(Id::is_superuser),
            scans: Cell::new(0),
            sorted: OnceCell::new(),
            verdicts: RefCell::default(),
            checked_entries: Cell::new(0),
        }
    }

    /// Whether `acl` grants any of the `wanted` permissions. `settings` must be the same in all
    /// calls.
    pub fn allows(&self, settings: &Settings, acl: &Arc<[Acl]>, wanted: Permissions) -> bool {
        if acl.len() <= SHORT_ACL_ENTRIES_MAX {
            return self.evaluate(settings, acl, wanted);
        }

        let mut verdicts = self.verdicts.borrow_mut();
        let verdict = verdicts.entry((Arc::as_ptr(acl).addr(), wanted)).or_insert_with(|| {
            self.checked_entries.update(|entries| entries + acl.len());
            Verdict { _acl: acl.clone(), is_allowed: self.evaluate(settings, acl, wanted) }
        });
        verdict.is_allowed
    }

    /// Total length of the long ACLs that were evaluated.
    pub fn checked_entries(&self) -> usize {
        self.checked_entries.get()
    }

    /// Like [`Access::allows`], but returns `NoAuth` on denial.
    pub(crate) fn check(
        &self,
        settings: &Settings,
        acl: &Arc<[Acl]>,
        wanted: Permissions,
    ) -> Result<(), ErrorCode> {
        if self.allows(settings, acl, wanted) { Ok(()) } else { Err(ErrorCode::NoAuth) }
    }

    /// Java: `ZooKeeperServer.checkACL`.
    pub(crate) fn evaluate(&self, settings: &Settings, acl: &[Acl], wanted: Permissions) -> bool {
        if settings.skip_acl || acl.is_empty() || self.is_superuser {
            return true;
        }
        acl.iter().filter(|entry| entry.permissions.any_of(wanted)).any(|entry| {
            is_anyone(&entry.id)
                || (settings.has_scheme(&entry.id.scheme) && self.has_match(settings, &entry.id))
        })
    }

    fn has_match(&self, settings: &Settings, entry: &Id) -> bool {
        let matches =
            |id: &Id| id.scheme == entry.scheme && settings.matches(&id.scheme, &id.id, &entry.id);
        if self.scans.get() < SCANS_MAX {
            self.scans.update(|scans| scans + 1);
            return self.ids.iter().any(matches);
        }

        let sorted = self.sorted.get_or_init(|| {
            let (mut digests, others): (Vec<&Id>, Vec<&Id>) =
                self.ids.iter().partition(|id| id.scheme == "digest");
            digests.sort_unstable();
            SortedIds { digests, others }
        });
        sorted.digests.binary_search(&entry).is_ok() || sorted.others.iter().copied().any(matches)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::format;

    fn id(scheme: &str, id: &str) -> Id {
        Id { scheme: scheme.into(), id: id.into() }
    }

    /// An ACL in which only the last entry can match.
    fn long_acl(last: Id) -> Arc<[Acl]> {
        let others = (0..100).map(|number| id("digest", &format!("other{number}:x")));
        others.chain([last]).map(|id| Acl { permissions: Permissions::READ, id }).collect()
    }

    #[test]
    fn sorted_identities_match_like_scanned_ones() {
        let ids = [id("digest", "z:x"), id("ip", "10.1.2.3"), id("digest", "a:x")];
        for (last, is_allowed) in [
            (id("digest", "a:x"), true),
            (id("digest", "z:x"), true),
            (id("digest", "m:x"), false),
            (id("ip", "10.0.0.0/8"), true),
            (id("ip", "11.0.0.0/8"), false),
        ] {
            let access = Access::new(&ids);
            let acl = long_acl(last);
            assert_eq!(access.allows(&Settings::default(), &acl, Permissions::READ), is_allowed);
            assert_eq!(access.scans.get(), SCANS_MAX);
        }
    }

    #[test]
    fn long_acl_is_evaluated_once_for_each_permission() {
        let ids = [id("digest", "a:x")];
        let acl = long_acl(ids[0].clone());
        let access = Access::new(&ids);
        for _ in 0..10 {
            assert!(access.allows(&Settings::default(), &acl, Permissions::READ));
            assert!(!access.allows(&Settings::default(), &acl, Permissions::WRITE));
        }
        assert_eq!(access.checked_entries(), 2 * acl.len());
    }
}
