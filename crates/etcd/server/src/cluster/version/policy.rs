//! The rules for changing the cluster version.
//!
//! As in etcd, the leader raises the cluster version to the lowest version that the members report
//! on their peer ports. A Go member reports its release. A Quorate member supports several cluster
//! versions, and reports the one that the operator has agreed to: its *offer*. No leader, Go or
//! Quorate, therefore prevents a rollback on its own.

use etcd_wire::error::KnownError;
use etcd_wire::json::Versions;
use etcd_wire::version::{MAX_CLUSTER, Version};
use keyspace::DowngradeState;

/// The replicated state.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct VersionState {
    pub(super) cluster: Option<Version>,
    pub(super) downgrade: Downgrade,
}

/// The phase of a downgrade, with its target.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Downgrade {
    None,
    Enabled(Version),
    /// Canceled or complete: the log entry is the same.
    Ended(Version),
}

/// This member's settings.
#[derive(Clone, Copy, Debug)]
pub(crate) struct VersionPolicy {
    /// `--target-cluster-version`.
    pub(crate) target: Option<Version>,
    /// Whether this process started without data.
    pub(crate) is_new: bool,
    /// Whether `--initial-cluster-state` is `existing`.
    pub(crate) is_joining: bool,
}

/// A peer's response to `/version`.
#[derive(Clone, Copy, Debug)]
pub(super) struct PeerVersion {
    pub(super) offer: Version,
    /// The highest cluster version that the peer supports.
    pub(super) max: Version,
    /// Whether the offer is simply the peer's release, as with Go etcd and earlier releases of
    /// Quorate.
    pub(super) is_fixed: bool,
    pub(super) has_cluster_version: bool,
    is_new: bool,
}

impl PeerVersion {
    pub(super) fn parse(
        Versions { server, cluster, quorate, .. }: Versions,
    ) -> Option<PeerVersion> {
        Some(PeerVersion {
            offer: Version::parse_cluster(&server)?,
            max: Version::parse_cluster(
                quorate.as_ref().map_or(&server, |support| &support.max_cluster),
            )?,
            is_fixed: quorate.is_none(),
            has_cluster_version: Version::parse(&cluster).is_some(),
            is_new: quorate.is_some_and(|support| support.is_new),
        })
    }
}

impl VersionState {
    pub(super) fn new(cluster: Option<&str>, downgrade: &DowngradeState) -> VersionState {
        let phase = if downgrade.enabled { Downgrade::Enabled } else { Downgrade::Ended };
        VersionState {
            cluster: cluster.and_then(Version::parse_cluster),
            downgrade: Version::parse_cluster(&downgrade.version).map_or(Downgrade::None, phase),
        }
    }

    /// The cluster version, unless it is etcd's initial placeholder.
    pub(super) fn negotiated(self) -> Option<Version> {
        self.cluster.filter(|&version| version != Version::V3_0)
    }

    /// etcd's DowngradeValidate. Returns the current cluster version.
    pub(super) fn validate_downgrade(self, target: Version) -> Result<Version, KnownError> {
        let cluster = self.cluster.ok_or(KnownError::ClusterVersionUnavailable)?;
        match self.downgrade {
            _ if !self.can_lower_to(target) => Err(KnownError::InvalidDowngradeTargetVersion),
            Downgrade::Enabled(_) => Err(KnownError::DowngradeInProcess),
            Downgrade::None | Downgrade::Ended(_) => Ok(cluster),
        }
    }

    /// etcd 3.4 cannot apply the log entries of a downgrade.
    fn can_lower_to(self, target: Version) -> bool {
        target >= Version::V3_5 && self.cluster == Some(target.next_release())
    }
}

impl VersionPolicy {
    /// The version that this member reports to its peers.
    pub(super) fn offer(self, state: VersionState) -> Version {
        // Until its snapshot arrives, a joining member does not know whether the cluster is still
        // at 3.5.
        let initial =
            if self.is_joining && state.cluster.is_none() { Version::V3_5 } else { Version::V3_6 };
        let Some(cluster) = state.negotiated() else { return self.target.unwrap_or(initial) };
        let floor = match state.downgrade {
            Downgrade::None => Version::V3_5,
            // A downgrade to 3.5 lasts until this member, which implements 3.6, is replaced.
            Downgrade::Enabled(_) => Version::V3_6,
            // A cancellation through a Go member relies on the leader to restore the version.
            Downgrade::Ended(target) => target.next_release(),
        };
        cluster.max(floor).max(self.target.unwrap_or(cluster)).min(MAX_CLUSTER)
    }

    /// The cluster version that the leader must propose, if any. A peer is `None` if it did not
    /// respond.
    pub(super) fn next_version(
        self,
        state: VersionState,
        peers: &[Option<PeerVersion>],
    ) -> Option<Version> {
        if let Downgrade::Enabled(target) = state.downgrade {
            return state.can_lower_to(target).then_some(target);
        }
        let Some(peers) = peers.iter().copied().collect::<Option<Vec<_>>>() else {
            return state.cluster.is_none().then_some(Version::V3_0);
        };
        let is_new_cluster = self.is_new || peers.iter().any(|peer| peer.is_new);
        let own = if peers.iter().any(|peer| peer.is_fixed) {
            self.offer(state)
        } else if state.negotiated().is_none() && !is_new_cluster {
            // The data may come from 3.5 members that were replaced before they had negotiated.
            self.target.unwrap_or(Version::V3_5)
        } else {
            self.offer(VersionState { downgrade: Downgrade::None, ..state })
        };
        let lowest = peers.iter().map(|peer| peer.offer).fold(own, Version::min);
        (Some(lowest) > state.cluster).then_some(lowest)
    }

    /// Whether a downgrade is enabled and no member is newer than its target.
    pub(super) fn is_downgrade_complete(
        self,
        state: VersionState,
        peers: &[Option<PeerVersion>],
    ) -> bool {
        matches!(state.downgrade, Downgrade::Enabled(target)
            if self.offer(state) == target && peers.iter().all(|peer| peer.is_some_and(|peer| peer.offer <= target)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    // Responses of Go members.
    const GO_3_5: &str = r#"{"etcdserver":"3.5.16","etcdcluster":"3.5.0"}"#;
    const GO_3_6: &str = r#"{"etcdserver":"3.6.14","etcdcluster":"3.6.0","storage":"3.6.0"}"#;
    const GO_3_7: &str = r#"{"etcdserver":"3.7.1","etcdcluster":"3.7.0","storage":"3.7.0"}"#;
    const UNREACHABLE: &str = "";
    const RESTARTED: VersionPolicy =
        VersionPolicy { target: None, is_new: false, is_joining: false };

    fn peers(responses: &[&str]) -> Vec<Option<PeerVersion>> {
        responses
            .iter()
            .map(|response| PeerVersion::parse(serde_json::from_str(response).ok()?))
            .collect()
    }

    fn state(cluster: &str, downgrade: Downgrade) -> VersionState {
        VersionState { cluster: Version::parse_cluster(cluster), downgrade }
    }

    #[test]
    fn leader_changes_version_only_for_new_cluster_or_on_request() {
        let new = VersionPolicy { is_new: true, ..RESTARTED };
        let flagged = VersionPolicy { target: Some(Version::V3_6), ..RESTARTED };
        let none = Downgrade::None;
        let enabled = Downgrade::Enabled(Version::V3_5);
        let ended = Downgrade::Ended(Version::V3_5);
        for (policy, cluster, downgrade, responses, expected) in [
            (new, "", none, &[][..], "3.6"),
            (new, "", none, &[GO_3_6, UNREACHABLE], "3.0"),
            (new, "3.0", none, &[GO_3_6, GO_3_5], "3.5"),
            (new, "3.0", none, &[GO_3_7], "3.6"),
            (new, "3.5", none, &[], ""),
            (RESTARTED, "3.0", none, &[], "3.5"),
            (RESTARTED, "3.4", none, &[], "3.5"),
            (RESTARTED, "3.5", none, &[GO_3_6], ""),
            (RESTARTED, "3.6", none, &[GO_3_5], ""),
            (RESTARTED, "3.6", none, &[GO_3_7], ""),
            (flagged, "3.7", none, &[], ""),
            (flagged, "3.5", none, &[], "3.6"),
            (flagged, "3.5", none, &[GO_3_5], ""),
            (flagged, "3.5", none, &[UNREACHABLE], ""),
            (flagged, "3.5", enabled, &[], ""),
            (RESTARTED, "3.6", enabled, &[GO_3_6], "3.5"),
            (RESTARTED, "3.7", enabled, &[], ""),
            (RESTARTED, "3.5", ended, &[GO_3_6], "3.6"),
            (RESTARTED, "3.5", ended, &[GO_3_6, GO_3_5], ""),
            (RESTARTED, "3.5", ended, &[], ""),
        ] {
            let next = policy.next_version(state(cluster, downgrade), &peers(responses));
            assert_eq!(
                next,
                Version::parse_cluster(expected),
                "{policy:?} {cluster} {downgrade:?} {responses:?}"
            );
        }
    }

    #[test]
    fn joining_member_offers_no_upgrade_before_it_knows_the_version() {
        let joining = VersionPolicy { is_new: true, is_joining: true, ..RESTARTED };
        let offers =
            ["", "3.5", "3.6"].map(|cluster| joining.offer(state(cluster, Downgrade::None)));
        assert_eq!(offers, [Version::V3_5, Version::V3_5, Version::V3_6]);
    }

    #[test]
    fn downgrade_completes_once_no_member_is_newer() {
        for (cluster, target, peer, expected) in [
            ("3.6", Version::V3_6, GO_3_6, true),
            ("3.7", Version::V3_6, GO_3_6, false),
            ("3.6", Version::V3_6, GO_3_7, false),
            ("3.6", Version::V3_6, UNREACHABLE, false),
            ("3.5", Version::V3_5, GO_3_5, false),
        ] {
            let state = state(cluster, Downgrade::Enabled(target));
            assert_eq!(
                RESTARTED.is_downgrade_complete(state, &peers(&[peer])),
                expected,
                "{state:?} {peer}"
            );
        }
    }
}
