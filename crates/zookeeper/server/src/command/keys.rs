//! Every key of ZooKeeper 3.9's zoo.cfg: one table, from which the file and docs/reference/ are read. Keys that Java turns into system
//! properties (`snapCount` into `zookeeper.snapCount`) stand in it by the names that they have in the file.
//!
//! A key is *built*: it does what Java's does; or it is *warned* of: it is not built, and ignoring it does no harm to data or access,
//! nor to the other servers, be they Java's; the log says so once; or it is *refused*: it is not built, and ignoring it could do such
//! harm, so a server that is given it does not start. Both of the latter count only when the value differs from Java's default.

mod ensemble;
mod files;
mod jvm_only;
mod limits;
mod observe;
mod security;
mod server;
mod tls;
mod tuning;

use super::value::ValueKind;
pub(super) use security::{BUILT_IN_PROVIDERS, SASL_PROVIDER, X509_PROVIDER};

/// One key, or a family of them.
#[derive(Clone, Copy, Debug)]
pub(super) struct ZooCfgKey {
    /// As in the file. A family ends with `.*`.
    pub(super) name: &'static str,
    /// What its values look like.
    pub(super) kind: ValueKind,
    /// Java's default, as text. Empty: not set.
    pub(super) default: &'static str,
    /// What becomes of it here.
    pub(super) state: KeySupport,
    /// Where Java looks for it.
    pub(super) place: JavaKeyLookup,
}

/// Where Java looks for a setting.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum JavaKeyLookup {
    /// In the file, and among the flags as `-Dzookeeper.KEY`. The file wins: what it says becomes the system property.
    Both,
    /// In the file alone.
    File,
    /// Among the flags alone, as `-DKEY`: what the file says becomes `zookeeper.KEY`, which nobody reads. Here the file counts, too.
    Flags,
    /// Likewise. But here the file counts only for a server that stands alone: in an ensemble all servers have to go by the same
    /// value, and Java's go by that of the flags.
    FlagsOfAll,
}

/// How far Quorate supports a key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum KeySupport {
    /// It does what Java's does.
    Built,
    /// It does a part of what Java's does; which, and why the rest does no harm.
    Partly(&'static str),
    /// Java does not have it, and ignores it; what it is for.
    Ours(&'static str),
    /// Not built; why ignoring it does no harm.
    Warned(&'static str),
    /// Not built; why ignoring it could endanger data or access.
    Refused(&'static str),
}

impl ZooCfgKey {
    const fn partly(mut self, what: &'static str) -> ZooCfgKey {
        self.state = KeySupport::Partly(what);
        self
    }

    const fn ours(mut self, what: &'static str) -> ZooCfgKey {
        self.state = KeySupport::Ours(what);
        self
    }

    const fn at(mut self, place: JavaKeyLookup) -> ZooCfgKey {
        self.place = place;
        self
    }

    const fn warned(mut self, why: &'static str) -> ZooCfgKey {
        self.state = KeySupport::Warned(why);
        self
    }

    const fn refused(mut self, why: &'static str) -> ZooCfgKey {
        self.state = KeySupport::Refused(why);
        self
    }

    /// Whether Java goes on with the default where a value is none: it does with numbers that it takes from system properties. What is not
    /// the word that it looks for is the opposite of it, and where it looks for yes or no, and for the admin server, that is the default.
    pub(super) fn is_passed_over(&self) -> bool {
        self.place != JavaKeyLookup::File
            && (matches!(self.kind, ValueKind::Number(..) | ValueKind::Fraction | ValueKind::YesNo)
                || self.name == "admin.enableServer")
            && matches!(self.state, KeySupport::Built | KeySupport::Partly(_) | KeySupport::Warned(_))
    }

    /// The beginning of the names of a family.
    fn prefix(&self) -> Option<&'static str> {
        self.name.strip_suffix('*')
    }
}

const fn key(name: &'static str, kind: ValueKind, default: &'static str) -> ZooCfgKey {
    ZooCfgKey { name, kind, default, state: KeySupport::Built, place: JavaKeyLookup::Both }
}

/// The table's sections, each with its heading.
pub(super) const SECTIONS: [(&str, &[ZooCfgKey]); 10] = [
    ("Server", server::KEYS),
    ("Ensemble", ensemble::KEYS),
    ("Sessions, connections and requests", limits::KEYS),
    ("Files", files::KEYS),
    ("Operators", observe::KEYS),
    ("Security", security::KEYS),
    ("TLS for clients", tls::FOR_CLIENTS),
    ("TLS between servers", tls::BETWEEN_SERVERS),
    ("Tuning", tuning::KEYS),
    ("Java's own", jvm_only::KEYS),
];

/// A key that Java takes from the file alone.
const fn file_key(name: &'static str, kind: ValueKind, default: &'static str) -> ZooCfgKey {
    key(name, kind, default).at(JavaKeyLookup::File)
}

/// Every key.
pub(super) fn all() -> impl Iterator<Item = &'static ZooCfgKey> {
    SECTIONS.iter().flat_map(|(_, keys)| keys.iter())
}

/// The key of this name, or the family that it belongs to.
pub(super) fn find(name: &str) -> Option<&'static ZooCfgKey> {
    let family =
        || all().find(|key| key.prefix().is_some_and(|prefix| name.strip_prefix(prefix).is_some_and(|rest| !rest.is_empty())));
    all().find(|key| key.name == name && key.prefix().is_none()).or_else(family)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn every_default_is_a_value_of_its_kind() {
        for key in all().filter(|key| !key.default.is_empty()) {
            assert_eq!(key.kind.fault_in(key.default), None, "{} defaults to {}", key.name, key.default);
        }
    }

    #[test]
    fn no_key_stands_in_the_table_twice() {
        let mut names = BTreeSet::new();
        for key in all() {
            assert!(names.insert(key.name), "{} stands twice", key.name);
        }
    }

    #[test]
    fn every_reason_is_a_sentence() {
        for key in all() {
            if let KeySupport::Partly(why) | KeySupport::Ours(why) | KeySupport::Warned(why) | KeySupport::Refused(why) =
                key.state
            {
                assert!(why.len() > 20 && !why.ends_with('.'), "{}: {why:?}", key.name);
            }
        }
    }

    #[test]
    fn keys_that_guard_access_are_never_ignored() {
        for name in [
            "secureClientPort",
            "sslQuorum",
            "quorum.auth.enableSasl",
            "sessionRequireClientSASLAuth",
            "enforce.auth.enabled",
            "ensembleAuthName",
            "DigestAuthenticationProvider.enabled",
            "authProvider.sasl",
        ] {
            let key = find(name).expect("Java has it");
            assert!(!matches!(key.state, KeySupport::Warned(_)), "{name}");
        }
    }

    #[test]
    fn a_family_has_members_with_names() {
        assert_eq!(find("server.1").map(|key| key.name), Some("server.*"));
        assert_eq!(find("ssl.quorum.frob").map(|key| key.name), Some("ssl.*"));
        assert!(find("server.").is_none() && find("frobnicate").is_none());
    }
}
