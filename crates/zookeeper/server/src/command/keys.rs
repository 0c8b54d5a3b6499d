//! The table of all zoo.cfg keys of ZooKeeper 3.10, which drives both the parser and
//! docs/reference/. Keys that Java turns into system properties (`snapCount` into
//! `zookeeper.snapCount`) are listed under their zoo.cfg names.
//!
//! - A *supported* key behaves as in Java.
//! - An *ignored* key is not supported, and ignoring it cannot harm data, access control or other
//!   servers, including Java ones. It logs one warning.
//! - A *rejected* key is not supported, and ignoring it could cause such harm. The server fails to
//!   start, unless the feature that the key belongs to is disabled.
//!
//! Warnings and rejections apply only to values that differ from Java's default.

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
pub(super) use observe::PROMETHEUS_PROVIDER;
pub(super) use security::{
    BUILT_IN_PROVIDERS, DIGEST_PROVIDER, ENSEMBLE_PROVIDER, SASL_PROVIDER, X509_PROVIDER,
};

/// A key, or a family of keys with a common prefix.
#[derive(Clone, Copy, Debug)]
pub(super) struct ZooCfgKey {
    /// The name in zoo.cfg. A family ends with `.*`.
    pub(super) name: &'static str,
    pub(super) kind: ValueKind,
    /// The default, or empty if there is none. Same as Java's, unless `support` says otherwise.
    pub(super) default: &'static str,
    pub(super) support: KeySupport,
    pub(super) lookup: JavaKeyLookup,
}

/// The sources from which Java reads a setting.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum JavaKeyLookup {
    /// zoo.cfg and `-Dzookeeper.KEY`. The file wins, because its value overwrites the system
    /// property.
    Both,
    /// Only zoo.cfg.
    File,
    /// Only `-DKEY`: Java turns a zoo.cfg entry into `zookeeper.KEY`, which it never reads. Quorate
    /// also honors the file.
    Flags,
    /// Like `Flags`, but Quorate honors the file only in standalone mode. All servers of an
    /// ensemble must use the same value, and Java servers use the flag.
    EnsembleWideFlags,
}

/// Quorate's level of support for a key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum KeySupport {
    /// Behaves as in Java.
    Supported,
    /// Supported, with the difference from Java that the text describes.
    Differs(&'static str),
    /// Enables a feature that cannot be disabled, and that the text describes. An explicit `false`
    /// logs a warning.
    AlwaysOn(&'static str),
    /// Only the values that the text describes are supported. Others are rejected.
    Restricted(&'static str),
    /// The text describes the supported part, and why omitting the rest is safe.
    Partial(&'static str),
    /// A Quorate extension, which Java ignores. The text gives its purpose.
    Extension(&'static str),
    /// Not supported. The text explains why ignoring the key is safe.
    Ignored(&'static str),
    /// Not supported. The text explains how ignoring the key could endanger data or access control.
    Rejected(&'static str),
}

impl ZooCfgKey {
    const fn differs(mut self, description: &'static str) -> ZooCfgKey {
        self.support = KeySupport::Differs(description);
        self
    }

    const fn always_on(mut self, description: &'static str) -> ZooCfgKey {
        self.support = KeySupport::AlwaysOn(description);
        self
    }

    const fn restricted(mut self, description: &'static str) -> ZooCfgKey {
        self.support = KeySupport::Restricted(description);
        self
    }

    const fn partial(mut self, description: &'static str) -> ZooCfgKey {
        self.support = KeySupport::Partial(description);
        self
    }

    const fn extension(mut self, description: &'static str) -> ZooCfgKey {
        self.support = KeySupport::Extension(description);
        self
    }

    const fn with_lookup(mut self, lookup: JavaKeyLookup) -> ZooCfgKey {
        self.lookup = lookup;
        self
    }

    const fn ignored(mut self, reason: &'static str) -> ZooCfgKey {
        self.support = KeySupport::Ignored(reason);
        self
    }

    const fn rejected(mut self, reason: &'static str) -> ZooCfgKey {
        self.support = KeySupport::Rejected(reason);
        self
    }

    /// Whether an invalid `value` means the default. In Java, it does for numeric system
    /// properties. Java also compares yes/no keys only against the non-default value, and does not
    /// check the range of most counts.
    pub(super) fn defaults_if_invalid(&self, value: &str) -> bool {
        match self.name {
            _ if self.kind == ValueKind::Bool && self.is_security() => false,
            "quorate.admin.restore.maxBytes" => true,
            "clientPort" | "secureClientPort" | "tickTime" | "electionAlg" => false,
            _ if matches!(self.support, KeySupport::Ignored(_)) => true,
            _ if self.lookup == JavaKeyLookup::File => {
                matches!(self.kind, ValueKind::Number(min, _) if value.parse::<i64>().is_ok_and(|number| number < min))
            }
            _ => self.is_system_property() && self.kind != ValueKind::Bool,
        }
    }

    /// Whether the lenient parsing of Java's system properties applies. Java sets no precedent for
    /// Quorate's own keys.
    pub(super) fn is_system_property(&self) -> bool {
        self.lookup != JavaKeyLookup::File && !self.name.starts_with("quorate.")
    }

    /// Whether using the default instead of the configured value endangers neither data nor access.
    pub(super) fn is_tuning(&self) -> bool {
        matches!(self.support, KeySupport::Ignored(_))
            || matches!(self.kind, ValueKind::Number(..))
                && self.lookup == JavaKeyLookup::Both
                && !self.name.starts_with("jute.")
    }

    /// Whether the key decides who has access, or whether traffic is encrypted or audited.
    pub(super) fn is_security(&self) -> bool {
        const OTHERS: [&str; 11] = [
            "secureClientPort",
            "secureClientPortAddress",
            "client.portUnification",
            "4lw.commands.whitelist",
            "admin.enableServer",
            "admin.needClientAuth",
            "admin.forceHttps",
            "admin.portUnification",
            "admin.snapshot.enabled",
            "admin.restore.enabled",
            "audit.enable",
        ];
        let mut sections = security::KEYS.iter().chain(tls::CLIENT_KEYS).chain(tls::PEER_KEYS);
        !matches!(self.support, KeySupport::Ignored(_))
            && (OTHERS.contains(&self.name) || sections.any(|key| key.name == self.name))
    }

    /// The common prefix of a key family.
    pub(super) fn prefix(&self) -> Option<&'static str> {
        self.name.strip_suffix('*')
    }
}

const fn key(name: &'static str, kind: ValueKind, default: &'static str) -> ZooCfgKey {
    ZooCfgKey { name, kind, default, support: KeySupport::Supported, lookup: JavaKeyLookup::Both }
}

/// The table's sections, each with its heading.
pub(super) const SECTIONS: [(&str, &[ZooCfgKey]); 10] = [
    ("Server", server::KEYS),
    ("Ensemble", ensemble::KEYS),
    ("Sessions, connections and requests", limits::KEYS),
    ("Files", files::KEYS),
    ("Operators", observe::KEYS),
    ("Security", security::KEYS),
    ("TLS for clients", tls::CLIENT_KEYS),
    ("TLS between servers", tls::PEER_KEYS),
    ("Tuning", tuning::KEYS),
    ("Java-specific", jvm_only::KEYS),
];

/// A key that Java reads only from zoo.cfg.
const fn file_key(name: &'static str, kind: ValueKind, default: &'static str) -> ZooCfgKey {
    key(name, kind, default).with_lookup(JavaKeyLookup::File)
}

pub(super) fn all() -> impl Iterator<Item = &'static ZooCfgKey> {
    SECTIONS.iter().flat_map(|(_, keys)| keys.iter())
}

/// Looks up a key by exact name, then by family prefix.
pub(super) fn find(name: &str) -> Option<&'static ZooCfgKey> {
    let family = || {
        all().find(|key| {
            key.prefix().is_some_and(|prefix| {
                name.strip_prefix(prefix).is_some_and(|rest| !rest.is_empty())
            })
        })
    };
    all().find(|key| key.name == name && key.prefix().is_none()).or_else(family)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn defaults_are_valid() {
        for key in all().filter(|key| !key.default.is_empty()) {
            assert_eq!(
                key.kind.validation_error(key.default),
                None,
                "{} defaults to {}",
                key.name,
                key.default
            );
        }
    }

    #[test]
    fn key_names_are_unique() {
        let mut names = BTreeSet::new();
        for key in all() {
            assert!(names.insert(key.name), "duplicate key {}", key.name);
        }
    }

    #[test]
    fn reasons_are_descriptive_without_trailing_period() {
        for key in all() {
            if let KeySupport::Partial(reason)
            | KeySupport::Differs(reason)
            | KeySupport::AlwaysOn(reason)
            | KeySupport::Restricted(reason)
            | KeySupport::Extension(reason)
            | KeySupport::Ignored(reason)
            | KeySupport::Rejected(reason) = key.support
            {
                assert!(reason.len() > 20 && !reason.ends_with('.'), "{}: {reason:?}", key.name);
            }
        }
    }

    #[test]
    fn access_control_keys_are_never_ignored() {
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
            let key = find(name).expect("key is in the table");
            assert!(!matches!(key.support, KeySupport::Ignored(_)), "{name}");
        }
    }

    #[test]
    fn key_family_requires_nonempty_suffix() {
        assert_eq!(find("server.1").map(|key| key.name), Some("server.*"));
        assert_eq!(find("nio.frob").map(|key| key.name), Some("nio.*"));
        assert!(find("server.").is_none() && find("frobnicate").is_none());
    }
}
