//! The authentication schemes: matching of identities, and ACL validation.

use crate::{Access, Acl, ErrorCode, Id, Permissions, Settings, WriteOp, sizes};
use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::net::Ipv6Addr;

impl Settings {
    /// Whether `acl` grants any of the `wanted` permissions to a client with the identities `ids`.
    /// A request that makes many checks uses one [`Access`] instead.
    pub fn allows(&self, acl: &[Acl], wanted: Permissions, ids: &[Id]) -> bool {
        Access::new(ids).evaluate(self, acl, wanted)
    }

    /// Validates a requested ACL, removes duplicates, and expands `auth` to the authenticated
    /// identities in `ids` (Java: `PrepRequestProcessor.fixupACL`).
    pub(crate) fn fixup_acl(&self, acl: Vec<Acl>, ids: &[Id]) -> Result<Vec<Acl>, ErrorCode> {
        if acl.is_empty() {
            return Err(ErrorCode::InvalidAcl);
        }
        // A multi must not scan the identities for each of its creates.
        let ids = if acl.iter().any(|entry| entry.id.scheme == "auth") { ids } else { &[] };
        let is_first = first_occurrences(&acl);
        let authenticated: Vec<&Id> =
            ids.iter().filter(|id| self.is_authenticated_scheme(&id.scheme)).collect();
        let authenticated_bytes: usize =
            authenticated.iter().map(|id| sizes::acl_entry_size(id)).sum();
        let mut expanded_bytes = 0;
        let mut fixed = Vec::with_capacity(acl.len());
        for (entry, _) in acl.into_iter().zip(is_first).filter(|(_, is_first)| *is_first) {
            if entry.id.scheme == "auth" {
                if authenticated.is_empty() {
                    return Err(ErrorCode::InvalidAcl);
                }
                // Expansion can make a small ACL very large. Stop before it exceeds the transaction
                // size limit.
                expanded_bytes += authenticated_bytes;
                if expanded_bytes > self.txn_bytes_max {
                    return Err(ErrorCode::MarshallingError);
                }
                fixed.extend(
                    authenticated
                        .iter()
                        .map(|&id| Acl { permissions: entry.permissions, id: id.clone() }),
                );
            } else if is_anyone(&entry.id)
                || (self.has_scheme(&entry.id.scheme) && is_valid(&entry.id))
            {
                fixed.push(entry);
            } else {
                return Err(ErrorCode::InvalidAcl);
            }
        }
        Ok(fixed)
    }

    /// An upper bound of the bytes by which the expansion of `auth` entries enlarges a write.
    pub fn auth_expansion_bytes(&self, op: &WriteOp, ids: &[Id]) -> usize {
        let entries = auth_entries(op);
        if entries == 0 {
            return 0;
        }
        entries.saturating_mul(ids.iter().map(sizes::acl_entry_size).sum()).min(self.txn_bytes_max)
    }

    /// Expands the `auth` entries of a write to the authenticated identities in `ids`, which the
    /// leader would otherwise do with all identities of the request. Returns the number of added
    /// bytes, or `None` if it would exceed `bytes_max`. The write then still has `auth` entries.
    pub fn expand_auth(&self, op: &mut WriteOp, ids: &[Id], bytes_max: usize) -> Option<usize> {
        let acl = match op {
            WriteOp::Create { acl, .. } | WriteOp::SetAcl { acl, .. } => acl,
            WriteOp::Multi(ops) => {
                return ops.iter_mut().try_fold(0, |bytes, op| {
                    Some(bytes + self.expand_auth(op, ids, bytes_max - bytes)?)
                });
            }
            _ => return Some(0),
        };
        let auth_entries = acl.iter().filter(|entry| entry.id.scheme == "auth").count();
        if auth_entries == 0 {
            return Some(0);
        }

        let authenticated: Vec<&Id> =
            ids.iter().filter(|id| self.is_authenticated_scheme(&id.scheme)).collect();
        let bytes = auth_entries
            .saturating_mul(authenticated.iter().map(|id| sizes::acl_entry_size(id)).sum());
        if bytes > bytes_max {
            return None;
        }

        for entry in core::mem::take(acl) {
            if entry.id.scheme == "auth" {
                acl.extend(
                    authenticated
                        .iter()
                        .map(|&id| Acl { permissions: entry.permissions, id: id.clone() }),
                );
            } else {
                acl.push(entry);
            }
        }
        Some(bytes)
    }

    /// The user name that whoAmI reports for an identity. For `digest` it is the user without the
    /// hash (Java: `AuthUtil.getClientInfos`).
    pub fn user<'a>(&self, id: &'a Id) -> &'a str {
        match id.scheme.as_str() {
            scheme if !self.has_scheme(scheme) => "",
            "digest" => id.id.split(':').next().unwrap_or(""),
            _ => &id.id,
        }
    }

    /// Whether this scheme has an authentication provider (Java: `ProviderRegistry`).
    pub(crate) fn has_scheme(&self, scheme: &str) -> bool {
        scheme == "ip" || self.is_authenticated_scheme(scheme)
    }

    /// Whether identities in this scheme are authenticated. An `ip` identity is not (Java:
    /// `AuthenticationProvider.isAuthenticated`).
    fn is_authenticated_scheme(&self, scheme: &str) -> bool {
        match scheme {
            "digest" => self.schemes.digest,
            "sasl" => self.schemes.sasl,
            "x509" => self.schemes.x509,
            _ => false,
        }
    }

    pub(crate) fn matches(&self, scheme: &str, id: &str, entry: &str) -> bool {
        match scheme {
            "ip" => ip_matches(id, entry),
            "sasl" => {
                id == "super" || id == entry || self.schemes.sasl_anyone.as_deref() == Some(entry)
            }
            "x509" => id == entry || self.schemes.x509_super.as_deref() == Some(id),
            _ => id == entry,
        }
    }
}

fn auth_entries(op: &WriteOp) -> usize {
    match op {
        WriteOp::Create { acl, .. } | WriteOp::SetAcl { acl, .. } => {
            acl.iter().filter(|entry| entry.id.scheme == "auth").count()
        }
        WriteOp::Multi(ops) => ops.iter().map(auth_entries).sum(),
        _ => 0,
    }
}

pub(crate) fn is_anyone(id: &Id) -> bool {
    id.scheme == "world" && id.id == "anyone"
}

/// Whether the id is well-formed for its scheme.
fn is_valid(id: &Id) -> bool {
    match id.scheme.as_str() {
        "ip" => network(&id.id).is_some(),
        "digest" => is_digest(&id.id),
        "sasl" => is_principal(&id.id),
        "x509" => id.id.is_empty() || id.id.contains('='),
        _ => false,
    }
}

/// Checks for `user:digest`. Java splits on colons and drops trailing empty parts.
fn is_digest(id: &str) -> bool {
    id.trim_end_matches(':').split(':').count() == 2
}

/// `service`, `service@realm` or `service/host@realm` (Java: `KerberosName`).
fn is_principal(id: &str) -> bool {
    let Some((name, realm)) = id.split_once('@') else { return true };
    !realm.contains(['@', '/']) && name.matches('/').count() <= 1
}

/// Parses `a.b.c.d` or `a::b`, with an optional `/bits`, into an address and a prefix length (Java:
/// `IPAuthenticationProvider`, which supports IPv6 since 3.9.4).
fn network(text: &str) -> Option<(Address, u32)> {
    let (address, bits) = match text.split_once('/') {
        Some((address, bits)) => (address, Some(bits.parse::<u32>().ok()?)),
        None => (text, None),
    };
    let address = Address::read(address)?;
    let bits = bits.unwrap_or(address.width);
    (bits <= address.width).then_some((address, bits))
}

/// An IP address as a number, with its width in bits.
#[derive(Clone, Copy)]
struct Address {
    number: u128,
    width: u32,
}

impl Address {
    fn read(text: &str) -> Option<Address> {
        match v4(text) {
            Some(number) => Some(Address { number: number.into(), width: 32 }),
            None => text
                .parse::<Ipv6Addr>()
                .ok()
                .map(|address| Address { number: address.to_bits(), width: 128 }),
        }
    }
}

fn v4(text: &str) -> Option<u32> {
    let mut parts = text.split('.');
    let mut address = 0;
    for _ in 0..4 {
        let part: u8 = parts.next()?.parse().ok()?;
        address = address << 8 | u32::from(part);
    }
    parts.next().is_none().then_some(address)
}

fn ip_matches(address: &str, entry: &str) -> bool {
    let (Some(address), Some((network, bits))) = (Address::read(address), network(entry)) else {
        return false;
    };
    let prefix_diff =
        (address.number ^ network.number).checked_shr(network.width - bits).unwrap_or(0);
    address.width == network.width && prefix_diff == 0
}

/// Whether each item differs from all earlier ones. A client chooses the number of items, so this
/// must not be quadratic.
fn first_occurrences<T: Ord>(items: &[T]) -> Vec<bool> {
    let mut seen = BTreeSet::new();
    items.iter().map(|item| seen.insert(item)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec;

    fn id(scheme: &str, id: &str) -> Id {
        Id { scheme: scheme.into(), id: id.into() }
    }

    fn entry(permissions: Permissions, scheme: &str, name: &str) -> Acl {
        Acl { permissions, id: id(scheme, name) }
    }

    #[test]
    fn permissions_are_given_by_scheme_and_id() {
        let settings = Settings::default();
        let acl = [
            entry(Permissions::READ, "world", "anyone"),
            entry(Permissions::ALL, "digest", "bob:x"),
        ];
        let bob = [id("ip", "10.0.0.1"), id("digest", "bob:x")];
        let eve = [id("ip", "10.0.0.1"), id("digest", "eve:x")];
        assert!(settings.allows(&acl, Permissions::READ, &[]));
        assert!(settings.allows(&acl, Permissions::WRITE, &bob));
        assert!(!settings.allows(&acl, Permissions::WRITE, &eve));
        assert!(settings.allows(&acl, Permissions::WRITE, &[id("super", "")]));
        assert!(settings.allows(&[], Permissions::WRITE, &eve));
        assert!(Settings { skip_acl: true, ..settings }.allows(&acl, Permissions::WRITE, &eve));
    }

    #[test]
    fn sasl_anyone_entry_matches_every_sasl_user() {
        let mut settings = Settings::default();
        settings.schemes.sasl = true;
        let acl = [entry(Permissions::READ, "sasl", "all")];
        let allows = |settings: &Settings, name: &str| {
            settings.allows(&acl, Permissions::READ, &[id("sasl", name)])
        };
        assert!(
            allows(&settings, "all") && allows(&settings, "super") && !allows(&settings, "bob")
        );
        settings.schemes.sasl_anyone = Some("all".into());
        assert!(
            allows(&settings, "bob")
                && !settings.allows(&acl, Permissions::READ, &[id("digest", "bob:x")])
        );
    }

    #[test]
    fn addresses_match_by_prefix() {
        for (address, entry) in [
            ("10.1.2.3", "10.1.2.3"),
            ("10.1.2.3", "10.1.0.0/16"),
            ("1.2.3.4", "9.9.9.9/0"),
            ("10.1.2.3", "10.1.2.0/31"),
        ] {
            assert_eq!(ip_matches(address, entry), entry != "10.1.2.0/31", "{address} {entry}");
        }
        for (address, entry, expected) in [
            ("0:0:0:0:0:0:0:1", "::1", true),
            ("2001:db8::7", "2001:db8::/32", true),
            ("2001:db9::7", "2001:db8::/32", false),
            ("::1", "::/0", true),
            ("10.1.2.3", "::/0", false),
        ] {
            assert_eq!(ip_matches(address, entry), expected, "{address} {entry}");
        }
        for bad in [
            "10.1.2",
            "10.1.2.3.4",
            "10.1.2.256",
            "10.1.2.3/33",
            "10.1.2.3/-1",
            "::1/129",
            "::g",
            "",
        ] {
            assert!(network(bad).is_none(), "{bad}");
        }
    }

    #[test]
    fn expansion_of_a_multi_is_limited_as_a_whole() {
        let ids = [id("ip", "10.0.0.1"), id("digest", "bob:x")];
        let set_acl = |acl| WriteOp::SetAcl { path: "/".into(), acl: vec![acl], version: -1 };
        let auth = set_acl(entry(Permissions::READ, "auth", ""));
        let expanded = set_acl(entry(Permissions::READ, "digest", "bob:x"));
        let bytes = 2 * sizes::acl_entry_size(&ids[1]);

        let mut multi = WriteOp::Multi(vec![auth; 2]);
        assert_eq!(Settings::default().expand_auth(&mut multi.clone(), &ids, bytes - 1), None);
        assert_eq!(Settings::default().expand_auth(&mut multi, &ids, bytes), Some(bytes));
        assert_eq!(multi, WriteOp::Multi(vec![expanded; 2]));
    }

    #[test]
    fn deduplication_is_not_quadratic() {
        use core::cmp::Ordering;
        use core::sync::atomic::{AtomicUsize, Ordering::Relaxed};

        static COMPARISONS: AtomicUsize = AtomicUsize::new(0);

        #[derive(Eq)]
        struct Counted(usize);

        impl Ord for Counted {
            fn cmp(&self, other: &Self) -> Ordering {
                COMPARISONS.fetch_add(1, Relaxed);
                self.0.cmp(&other.0)
            }
        }

        impl PartialOrd for Counted {
            fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
                Some(self.cmp(other))
            }
        }

        impl PartialEq for Counted {
            fn eq(&self, other: &Self) -> bool {
                self.cmp(other).is_eq()
            }
        }

        let items: Vec<Counted> = (0..10_000).map(Counted).collect();
        assert!(first_occurrences(&items).into_iter().all(|is_first| is_first));
        assert!(COMPARISONS.load(Relaxed) < 100 * items.len());
    }

    #[test]
    fn fixup_deduplicates_expands_and_validates() {
        let settings = Settings::default();
        let ids = [id("ip", "10.0.0.1"), id("digest", "bob:x"), id("digest", "ann:y")];
        let all = entry(Permissions::ALL, "world", "anyone");
        assert_eq!(settings.fixup_acl(vec![all.clone(), all.clone()], &ids), Ok(vec![all]));
        let expanded = vec![
            entry(Permissions::READ, "digest", "bob:x"),
            entry(Permissions::READ, "digest", "ann:y"),
        ];
        assert_eq!(
            settings.fixup_acl(vec![entry(Permissions::READ, "auth", "")], &ids),
            Ok(expanded)
        );
        for bad in [
            vec![],
            vec![entry(Permissions::ALL, "world", "someone")],
            vec![entry(Permissions::ALL, "sasl", "bob")],
            vec![entry(Permissions::ALL, "digest", "bob")],
            vec![entry(Permissions::ALL, "digest", "bob:")],
            vec![entry(Permissions::ALL, "ip", "here")],
        ] {
            assert_eq!(
                settings.fixup_acl(bad.clone(), &ids),
                Err(ErrorCode::InvalidAcl),
                "{bad:?}"
            );
        }
        let unauthenticated =
            settings.fixup_acl(vec![entry(Permissions::ALL, "auth", "")], &ids[..1]);
        assert_eq!(unauthenticated, Err(ErrorCode::InvalidAcl));
    }
}
