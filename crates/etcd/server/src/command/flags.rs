//! The table of all etcd 3.5, 3.6, 3.7 and Quorate-only flags. It drives parsing of the command
//! line, environment and configuration file, and generates the help text and docs/reference/.
//!
//! Each flag has a [`FlagSupport`] level. An unsupported flag causes a warning or an error only if
//! its value differs from etcd's default.

mod basics;
mod cluster;
mod discovery;
mod observe;
mod obsolete;
mod security;
mod tuning;

use super::value::{FlagKind, ParsedFlagValue};

#[derive(Clone, Copy, Debug)]
pub(super) struct Flag {
    /// The command-line name, without leading dashes.
    pub name: &'static str,
    pub kind: FlagKind,
    /// etcd's default, as text.
    pub default: &'static str,
    pub support: FlagSupport,
    /// The YAML key, with a dot between section and name. `None` if the flag cannot be set in the
    /// file.
    pub key: Option<&'static str>,
    versions: EtcdVersions,
    pub help: &'static str,
}

/// Quorate's level of support for a flag.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum FlagSupport {
    /// Behaves as in etcd.
    Supported,
    /// Supported, with a difference from etcd that the help text describes.
    Differs,
    /// Enables a feature that cannot be disabled. An explicit `false` logs a warning.
    AlwaysOn,
    /// Not supported, but safe to ignore. The member logs the reason once as a warning.
    Ignored(&'static str),
    /// Not supported, and ignoring it could endanger data or access control. Startup fails with the
    /// reason.
    Rejected(&'static str),
    /// Not supported, and needed only for the first start, which fails. Later starts log the reason.
    RejectedAtFirstStart(&'static str),
}

/// The first and the last minor version of etcd 3 that have a flag, or `None` if only Quorate has
/// it.
pub(super) type EtcdVersions = Option<(u8, u8)>;

impl Flag {
    /// Whether the value may contain a password or a token.
    pub(super) fn is_secret(&self) -> bool {
        matches!(self.name, "discovery-user" | "discovery-password" | "discovery-auth-token")
    }

    /// Returns the name of the flag's environment variable.
    pub(super) fn env_var(&self) -> String {
        format!("ETCD_{}", self.name.to_uppercase().replace('-', "_"))
    }

    pub(super) fn versions(&self) -> EtcdVersions {
        // etcd 3.7 removed all experimental flags.
        self.versions.map(|(first, last)| {
            (first, if self.name.starts_with("experimental-") { last.min(6) } else { last })
        })
    }

    pub(super) fn default_value(&self) -> ParsedFlagValue {
        ParsedFlagValue::parse(self.kind, self.default).expect("flag defaults are valid")
    }

    const fn differs(mut self) -> Flag {
        self.support = FlagSupport::Differs;
        self
    }

    const fn always_on(mut self) -> Flag {
        self.support = FlagSupport::AlwaysOn;
        self
    }

    const fn rejected_at_first_start(mut self, reason: &'static str) -> Flag {
        self.support = FlagSupport::RejectedAtFirstStart(reason);
        self
    }

    const fn ignored(mut self, reason: &'static str) -> Flag {
        self.support = FlagSupport::Ignored(reason);
        self
    }

    const fn rejected(mut self, reason: &'static str) -> Flag {
        self.support = FlagSupport::Rejected(reason);
        self
    }

    const fn key(mut self, key: &'static str) -> Flag {
        self.key = Some(key);
        self
    }

    const fn not_in_file(mut self) -> Flag {
        self.key = None;
        self
    }

    const fn new_in_36(mut self) -> Flag {
        self.versions = Some((6, 7));
        self
    }

    const fn quorate_only(mut self) -> Flag {
        self.versions = None;
        self
    }

    const fn removed_in_37(mut self) -> Flag {
        if let Some((_, last)) = &mut self.versions {
            *last = 6;
        }
        self
    }

    const fn removed_in_36(mut self) -> Flag {
        self.versions = Some((5, 5));
        self
    }
}

const fn flag(
    name: &'static str,
    kind: FlagKind,
    default: &'static str,
    help: &'static str,
) -> Flag {
    Flag {
        name,
        kind,
        default,
        support: FlagSupport::Supported,
        key: Some(name),
        versions: Some((5, 7)),
        help,
    }
}

/// The table's sections, each with its heading.
pub(super) const SECTIONS: [(&str, &[Flag]); 7] = [
    ("Member", basics::FLAGS),
    ("Clustering", cluster::FLAGS),
    ("Discovery", discovery::FLAGS),
    ("Security", security::FLAGS),
    ("Logging, metrics, profiling and tracing", observe::FLAGS),
    ("Tuning", tuning::FLAGS),
    ("Obsolete flags", obsolete::FLAGS),
];

pub(super) fn all() -> impl Iterator<Item = &'static Flag> {
    SECTIONS.iter().flat_map(|(_, flags)| flags.iter())
}

/// The security flags that protect something, as opposed to those that only relax a default.
pub(super) fn protections() -> impl Iterator<Item = &'static Flag> {
    let relaxes = |name: &str| {
        matches!(name, "cors" | "anonymous-cluster-info") || name.ends_with("san-verification")
    };
    security::FLAGS.iter().filter(move |flag| {
        matches!(flag.support, FlagSupport::Supported | FlagSupport::Differs) && !relaxes(flag.name)
    })
}

pub(super) fn find(name: &str) -> Option<&'static Flag> {
    all().find(|flag| flag.name == name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    /// Returns the columns of the captured rows of one kind.
    fn captured(kind: &str) -> impl Iterator<Item = Vec<&'static str>> {
        let rows = include_str!("flags/captured.txt")
            .lines()
            .map(|line| line.splitn(4, ' ').collect::<Vec<_>>());
        rows.filter(move |row| row[0] == kind)
    }

    #[test]
    fn table_has_the_flags_of_each_etcd_version() {
        let theirs: BTreeSet<_> = captured("flag").map(|row| (row[1], row[2].to_owned())).collect();
        let ours = all().filter_map(|flag| {
            flag.versions().map(|(first, last)| (flag.name, format!("3.{first}-3.{last}")))
        });
        let ours: BTreeSet<_> = ours.collect();
        assert!(ours == theirs, "{:?}", ours.symmetric_difference(&theirs).collect::<Vec<_>>());
    }

    #[test]
    fn defaults_match_etcds_help() {
        let differs = |row: &Vec<&str>| {
            let flag = find(row[1]).unwrap();
            row.get(3).is_some_and(|default| {
                ParsedFlagValue::parse(flag.kind, default) != Ok(flag.default_value())
            })
        };
        // etcd allows every origin. etcd 3.6 lowered the snapshot count, because it keeps the log
        // in memory.
        assert_eq!(
            captured("flag").filter(differs).map(|row| row[1]).collect::<Vec<_>>(),
            ["cors", "snapshot-count"]
        );
    }

    #[test]
    fn table_has_every_yaml_key_of_etcd() {
        let missing = captured("key")
            .map(|row| row[1])
            .filter(|key| all().all(|flag| flag.key != Some(*key)));
        let without_effect = [
            "client-transport-security.skip-client-san-verification",
            "discovery-config.client.max-recv-bytes",
            "discovery-config.client.max-request-bytes",
            "grpc-additional-server-options",
        ];
        assert_eq!(missing.collect::<Vec<_>>(), without_effect);
    }

    #[test]
    fn every_default_parses() {
        for flag in all() {
            let parsed = ParsedFlagValue::parse(flag.kind, flag.default);
            assert!(parsed.is_ok(), "--{} defaults to {:?}: {parsed:?}", flag.name, flag.default);
        }
    }

    #[test]
    fn flag_names_and_keys_are_unique() {
        let mut names = BTreeSet::new();
        let mut keys = BTreeSet::new();
        for flag in all() {
            assert!(names.insert(flag.name), "duplicate flag --{}", flag.name);
            if let Some(key) = flag.key {
                assert!(keys.insert(key), "duplicate key {key}");
            }
        }
    }

    #[test]
    fn every_reason_is_a_sentence() {
        for flag in all() {
            if let FlagSupport::Ignored(reason) | FlagSupport::Rejected(reason) = flag.support {
                assert!(reason.len() > 20 && !reason.ends_with('.'), "--{}: {reason:?}", flag.name);
            }
        }
    }

    #[test]
    fn access_control_flags_are_never_ignored() {
        for name in [
            "cert-file",
            "client-cert-auth",
            "client-crl-file",
            "peer-trusted-ca-file",
            "host-whitelist",
            "auth-token",
        ] {
            let flag = find(name).expect("the flag is in the table");
            assert!(!matches!(flag.support, FlagSupport::Ignored(_)), "--{name}");
        }
    }
}
