//! The etcd version that is reported to clients and peers.

use core::fmt;
use keyspace::GoRelease;

/// The etcd version that Quorate reports. Clients and peers gate features on it.
pub const SERVER: &str = "3.6.18";

/// Minimum supported cluster version, sent in a header of every peer request.
pub const MIN_CLUSTER: &str = "3.0.0";

/// Maximum supported cluster version, enforced by [`check_supported`].
pub const MAX_CLUSTER: Version = Version::V3_7;

/// The cluster version that `/version` reports until one is decided.
pub const UNDECIDED: &str = "not_decided";

/// Quorate extension: the `DowngradeRequest.action` that raises the cluster version. Go members
/// reject it as an unknown method.
pub const UPGRADE_ACTION: i32 = 1000;

/// An etcd that is newer than [`MAX_CLUSTER`].
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error(
    "{subject} is at etcd version {found}, but Quorate supports clusters up to version \
     {MAX_CLUSTER}. Nothing was changed. Keep running Go etcd, downgrade the cluster first, or \
     restore a snapshot into a new Quorate cluster"
)]
pub struct UnsupportedVersion {
    subject: String,
    found: Version,
}

/// Rejects a cluster, peer or data directory whose version is newer than supported. An undecided
/// version passes.
pub fn check_supported(
    subject: impl fmt::Display,
    version: &str,
) -> Result<(), UnsupportedVersion> {
    match Version::parse(version) {
        Some(found) if found.cluster() > MAX_CLUSTER => {
            Err(UnsupportedVersion { subject: subject.to_string(), found })
        }
        _ => Ok(()),
    }
}

/// The version of etcd's backend schema at a cluster version. The oldest one that etcd
/// distinguishes is 3.5.
pub fn storage_version(cluster_version: Option<&str>) -> Version {
    cluster_version
        .and_then(Version::parse)
        .map_or(Version::V3_5, |version| version.cluster().max(Version::V3_5))
}

/// Like [`storage_version`], but `None` before 3.6, whose backend does not record it.
pub fn recorded_storage_version(cluster_version: Option<&str>) -> Option<Version> {
    Some(storage_version(cluster_version)).filter(|&version| version >= Version::V3_6)
}

/// A version number, without any suffix such as `-rc.1` or `+git`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Version {
    /// The major version.
    pub major: u64,
    /// The minor version. Compatibility checks use only major and minor.
    pub minor: u64,
    /// The patch version.
    pub patch: u64,
}

impl Version {
    /// The cluster version until every member has reported its own: [`MIN_CLUSTER`].
    pub const V3_0: Version = Version { major: 3, minor: 0, patch: 0 };
    /// The oldest cluster version that an operator can select.
    pub const V3_5: Version = Version { major: 3, minor: 5, patch: 0 };
    /// The cluster version of [`SERVER`].
    pub const V3_6: Version = Version { major: 3, minor: 6, patch: 0 };
    /// The cluster version of etcd 3.7.
    pub const V3_7: Version = Version { major: 3, minor: 7, patch: 0 };

    /// Parses a cluster version, `major.minor`. A patch level is accepted and dropped (etcd:
    /// convertToClusterVersion).
    pub fn parse_cluster(text: &str) -> Option<Version> {
        Version::parse(text).or_else(|| Version::parse(&format!("{text}.0"))).map(Version::cluster)
    }

    /// Parses `major.minor.patch`. Returns `None` if `text` is invalid.
    pub fn parse(text: &str) -> Option<Version> {
        let numbers = &text[..text.find(['-', '+']).unwrap_or(text.len())];
        let mut parts = numbers.split('.').map(|part| {
            if part.bytes().all(|byte| byte.is_ascii_digit()) {
                part.parse::<u64>().ok()
            } else {
                None
            }
        });
        let version =
            Version { major: parts.next()??, minor: parts.next()??, patch: parts.next()?? };
        if parts.next().is_none() { Some(version) } else { None }
    }

    /// Returns (major, minor). Members that differ only in `patch` use the same protocol.
    pub fn release(self) -> (u64, u64) {
        (self.major, self.minor)
    }

    /// Whether this etcd applies `cluster_member_attr_set` and `cluster_version_set`. Older ones
    /// panic on them.
    pub fn has_v3_cluster_entries(self) -> bool {
        self.release() >= (3, 5)
    }

    /// The release of a Go member that reports this version, if it can share a cluster with
    /// Quorate.
    pub fn go_release(self) -> Option<GoRelease> {
        let release = GoRelease {
            minor: self.minor.try_into().ok()?,
            patch: self.patch.try_into().unwrap_or(u8::MAX),
        };
        (self.major == 3 && self >= Version::V3_5).then_some(release)
    }

    /// Formats the version as `major.minor`.
    pub fn release_name(self) -> String {
        format!("{}.{}", self.major, self.minor)
    }

    /// Returns the cluster version of the next minor release.
    pub fn next_release(self) -> Version {
        Version { minor: self.minor.saturating_add(1), ..self.cluster() }
    }

    /// Returns the corresponding cluster version, with `patch` set to 0.
    pub fn cluster(self) -> Version {
        Version { patch: 0, ..self }
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.{}", self.major, self.minor, self.patch)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_three_numbers_and_ignores_suffix() {
        let parsed = |text: &str| Version::parse(text).map(|version| version.to_string());
        assert_eq!(parsed("3.5.16").as_deref(), Some("3.5.16"));
        assert_eq!(parsed("3.7.0-rc.0").as_deref(), Some("3.7.0"));
        assert_eq!(parsed("3.7.0+git").as_deref(), Some("3.7.0"));
        for text in [
            "",
            "3",
            "3.5",
            "3.5.",
            "3.5.16.1",
            "3.x.0",
            "v3.5.16",
            "3.+5.1",
            "not_decided",
            "99999999999999999999.0.0",
        ] {
            assert_eq!(parsed(text), None, "{text}");
        }
    }

    #[test]
    fn version_constants_are_consistent() {
        assert_eq!(
            [SERVER, MIN_CLUSTER].map(Version::parse_cluster),
            [Some(Version::V3_6), Some(Version::V3_0)]
        );
    }
}
