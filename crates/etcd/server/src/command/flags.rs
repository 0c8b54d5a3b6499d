//! Every flag of etcd 3.5, those that 3.6 added, and our own: one table, from which the command line, the environment, the file, the help
//! text and docs/reference/ are read.
//!
//! A flag is in one of three states. *Built*: it does what etcd's does. *Warned*: it is not built, and ignoring it does no harm to
//! data or access; the log says so once. *Refused*: it is not built, and ignoring it could endanger data or access, so a member
//! that is given it does not start. Both of the latter count only when the value differs from etcd's default.

mod basics;
mod cluster;
mod observe;
mod obsolete;
mod security;
mod tuning;

use super::value::{FlagKind, ParsedFlagValue};

/// One flag.
#[derive(Clone, Copy, Debug)]
pub(super) struct Flag {
    /// As on etcd's command line, without dashes.
    pub name: &'static str,
    /// What its values look like.
    pub kind: FlagKind,
    /// etcd's default, as text.
    pub default: &'static str,
    /// What becomes of it here.
    pub state: FlagSupport,
    /// Its key in the YAML file; a dot leads into a section. `None`: it cannot stand there.
    pub key: Option<&'static str>,
    /// Which etcd knows it.
    pub era: EtcdVersions,
    /// What it is for.
    pub help: &'static str,
}

/// How far Quorate supports a flag.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum FlagSupport {
    /// It does what etcd's does.
    Built,
    /// Not built; why ignoring it does no harm.
    Warned(&'static str),
    /// Not built; why ignoring it could endanger data or access.
    Refused(&'static str),
}

/// The etcd versions that have a flag.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum EtcdVersions {
    /// 3.5 and 3.6.
    Both,
    /// 3.6 and not 3.5.
    New,
    /// 3.5 and not 3.6, or known to etcd only in order to be ignored.
    Old,
    /// None: it is ours.
    Ours,
}

impl Flag {
    /// Its variable in the environment.
    pub(super) fn variable(&self) -> String {
        format!("ETCD_{}", self.name.to_uppercase().replace('-', "_"))
    }

    /// Its default, parsed.
    pub(super) fn default_value(&self) -> ParsedFlagValue {
        ParsedFlagValue::parse(self.kind, self.default).expect("the table's defaults are values of their kinds")
    }

    const fn warned(mut self, why: &'static str) -> Flag {
        self.state = FlagSupport::Warned(why);
        self
    }

    const fn refused(mut self, why: &'static str) -> Flag {
        self.state = FlagSupport::Refused(why);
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
        self.era = EtcdVersions::New;
        self
    }

    const fn ours(mut self) -> Flag {
        self.era = EtcdVersions::Ours;
        self
    }

    const fn gone_in_36(mut self) -> Flag {
        self.era = EtcdVersions::Old;
        self
    }
}

const fn flag(name: &'static str, kind: FlagKind, default: &'static str, help: &'static str) -> Flag {
    Flag { name, kind, default, state: FlagSupport::Built, key: Some(name), era: EtcdVersions::Both, help }
}

/// The table's sections, each with its heading.
pub(super) const SECTIONS: [(&str, &[Flag]); 6] = [
    ("Member", basics::FLAGS),
    ("Clustering", cluster::FLAGS),
    ("Security", security::FLAGS),
    ("Logging, metrics, profiling and tracing", observe::FLAGS),
    ("Tuning", tuning::FLAGS),
    ("Left over from etcd's older days", obsolete::FLAGS),
];

/// Every flag.
pub(super) fn all() -> impl Iterator<Item = &'static Flag> {
    SECTIONS.iter().flat_map(|(_, flags)| flags.iter())
}

/// The flag of this name.
pub(super) fn find(name: &str) -> Option<&'static Flag> {
    all().find(|flag| flag.name == name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn every_default_is_a_value_of_its_kind() {
        for flag in all() {
            let parsed = ParsedFlagValue::parse(flag.kind, flag.default);
            assert!(parsed.is_ok(), "--{} defaults to {:?}: {parsed:?}", flag.name, flag.default);
        }
    }

    #[test]
    fn no_flag_stands_in_the_table_twice() {
        let mut names = BTreeSet::new();
        let mut keys = BTreeSet::new();
        for flag in all() {
            assert!(names.insert(flag.name), "--{} stands twice", flag.name);
            if let Some(key) = flag.key {
                assert!(keys.insert(key), "the key {key} stands twice");
            }
        }
    }

    #[test]
    fn every_reason_is_a_sentence() {
        for flag in all() {
            if let FlagSupport::Warned(why) | FlagSupport::Refused(why) = flag.state {
                assert!(why.len() > 20 && !why.ends_with('.'), "--{}: {why:?}", flag.name);
            }
        }
    }

    #[test]
    fn flags_that_guard_access_are_never_ignored() {
        for name in ["cert-file", "client-cert-auth", "client-crl-file", "peer-trusted-ca-file", "host-whitelist", "auth-token"] {
            let flag = find(name).expect("etcd has it");
            assert!(!matches!(flag.state, FlagSupport::Warned(_)), "--{name}");
        }
    }
}
