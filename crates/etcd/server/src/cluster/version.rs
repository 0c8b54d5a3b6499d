//! Maintains the cluster version: the leader's negotiation, and the upgrades and downgrades that
//! operators request.
//!
//! All state is in etcd's own log entries, so Go members and earlier releases can take over at any
//! step.
//!
//! Until every member of a new cluster has started, its version is 3.0.0, as in etcd. If all
//! members restart in that state, it becomes 3.5.
//!
//! The leader ends a downgrade once no member is newer than the target. Quorate counts as 3.6. A Go
//! 3.5 leader ends it earlier, once all members have the lower cluster version.
//!
//! Differences from etcd:
//!
//! - `downgrade enable` lowers the version before it responds, even if a member is down. It rejects
//!   3.4 as a target.
//! - `downgrade cancel` without a downgrade fails with *no inflight downgrade job*, as in etcd 3.5.
//! - On the peer port, `/version` reports the cluster version that the member agrees to, and
//!   `/downgrade/enabled` is false once the version is lowered.

mod policy;

pub(crate) use policy::VersionPolicy;

use super::announce::has_legacy_peer;
use crate::peer::TransportState;
use crate::peer::version::{NEGOTIATION_TIMEOUT, member_versions};
use crate::request_log::audit::Origin;
use crate::shared::handle::{NoResponse, Operation, ReplicaHandle};
use crate::shared::status::SharedStatus;
use consensus::Role;
use etcd_wire::error::KnownError;
use etcd_wire::json::{VersionSupport, Versions};
use etcd_wire::version::{MAX_CLUSTER, Version};
use futures_util::future::join_all;
use keyspace::{Command, DowngradeState, Member};
use policy::{Downgrade, PeerVersion, VersionState};
use replica::Rejection;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::sleep;
use tracing::{info, warn};

/// Interval at which the leader checks member versions, as in etcd.
const VERSION_INTERVAL: Duration = Duration::from_secs(4);
/// The same interval until the first version is negotiated.
const INITIAL_INTERVAL: Duration = Duration::from_millis(250);
/// The reason why a local read fails on a running member.
const OVERLOADED: NoResponse = NoResponse::Rejected(Rejection::TooManyRequests);

/// The reason why a change of the cluster version failed.
#[derive(Debug)]
pub(crate) enum VersionRejection {
    /// A standard etcd error.
    Known(KnownError),
    /// The upgrade is not possible.
    Upgrade(String),
    /// The outcome is unknown.
    NoResponse(NoResponse),
}

impl From<KnownError> for VersionRejection {
    fn from(known: KnownError) -> VersionRejection {
        VersionRejection::Known(known)
    }
}

impl From<NoResponse> for VersionRejection {
    fn from(reason: NoResponse) -> VersionRejection {
        VersionRejection::NoResponse(reason)
    }
}

/// A handle for reading and changing the cluster version. Each operator request returns the version
/// for its response.
#[derive(Clone)]
pub(crate) struct ClusterVersionHandle {
    pub(crate) handle: ReplicaHandle,
    pub(crate) status: SharedStatus,
    pub(crate) shared: Arc<TransportState>,
    pub(crate) policy: VersionPolicy,
}

impl ClusterVersionHandle {
    /// Raises the cluster version, if all members respond and support it.
    pub(crate) async fn upgrade(
        &self,
        target: Version,
        origin: Option<&Arc<Origin>>,
    ) -> Result<Version, VersionRejection> {
        let reject = |reason: String| {
            Err(VersionRejection::Upgrade(format!(
                "cannot upgrade the cluster to {}: {reason}",
                target.release_name()
            )))
        };
        if !(Version::V3_5..=MAX_CLUSTER).contains(&target) {
            return reject(format!(
                "Quorate supports cluster versions 3.5 to {}",
                MAX_CLUSTER.release_name()
            ));
        }

        let Survey { state, members, peers } = self.survey().await?;
        match (state.downgrade, state.cluster) {
            (Downgrade::Enabled(_), _) => {
                return reject("a downgrade is in progress; cancel it first".to_owned());
            }
            (_, Some(cluster)) if cluster == target => return Ok(target),
            (_, Some(cluster)) if cluster > target => {
                return reject(format!("it is at {cluster}; request a downgrade instead"));
            }
            _ => {}
        }

        for (Member { id, name, .. }, peer) in members.iter().zip(peers) {
            match peer.map(|peer| peer.max) {
                None => {
                    return reject(format!(
                        "member {id:x} ({name}) does not respond; start it first"
                    ));
                }
                Some(max) if max < target => {
                    return reject(format!(
                        "member {id:x} ({name}) supports only {}; upgrade it first",
                        max.release_name()
                    ));
                }
                Some(_) => {}
            }
        }

        self.shared.has_legacy_peer.store(false, Ordering::Relaxed);
        self.set_version(target, origin).await?;
        Ok(target)
    }

    pub(crate) async fn validate_downgrade(
        &self,
        target: Version,
    ) -> Result<Version, VersionRejection> {
        Ok(self.linearizable_state().await?.validate_downgrade(target)?)
    }

    /// Starts a downgrade. Also lowers the version, because a leader of an earlier release would
    /// not.
    pub(crate) async fn enable_downgrade(
        &self,
        target: Version,
        origin: Option<&Arc<Origin>>,
    ) -> Result<Version, VersionRejection> {
        let previous = self.validate_downgrade(target).await?;
        self.propose(
            Command::Downgrade(DowngradeState { enabled: true, version: target.to_string() }),
            origin,
        )
        .await?;
        self.set_version(target, origin).await?;
        self.handle.flush().await;
        Ok(previous)
    }

    /// Cancels a downgrade, and restores the version if all members support it.
    pub(crate) async fn cancel_downgrade(
        &self,
        origin: Option<&Arc<Origin>>,
    ) -> Result<Version, VersionRejection> {
        let VersionState { cluster, downgrade: Downgrade::Enabled(target) } =
            self.linearizable_state().await?
        else {
            return Err(KnownError::NoInflightDowngrade.into());
        };
        self.propose(Command::Downgrade(DowngradeState::default()), origin).await?;
        if let Err(reason) = self.upgrade(target.next_release(), origin).await {
            warn!(
                ?reason,
                "canceled the downgrade, but kept the cluster version; raise it with `quorate \
                 cluster-version upgrade`"
            );
        }
        Ok(cluster.unwrap_or(target))
    }

    /// The response to `/version` on the peer port, which reports this member's offer as its
    /// version.
    pub(crate) async fn peer_response(&self) -> Result<Versions, NoResponse> {
        let state = self.state().await?;
        let mut versions =
            Versions::new(state.cluster.map(|version| version.to_string()).as_deref());
        let offer = self.policy.offer(state);
        if Version::parse_cluster(&versions.server) != Some(offer) {
            versions.server = offer.to_string();
        }
        versions.quorate = Some(VersionSupport {
            max_cluster: MAX_CLUSTER.to_string(),
            is_new: self.policy.is_new,
            skips_revisions: true,
        });
        Ok(versions)
    }

    /// The response to `/downgrade/enabled`. If it is true, a Go member joins only a cluster that
    /// is newer than itself, so it is false once the version has been lowered.
    pub(crate) async fn is_lowering_pending(&self) -> Result<bool, NoResponse> {
        let state = self.linearizable_state().await?;
        Ok(matches!(state.downgrade, Downgrade::Enabled(target) if state.cluster != Some(target)))
    }

    /// Negotiates the version while this member is the leader, and logs every change. Runs until
    /// the member stops.
    pub(crate) async fn monitor_version(self) {
        let mut leadership = self.status.leadership();
        let mut reported = None::<VersionState>;
        let mut may_repeat = !self.policy.is_new;
        loop {
            let interval = if reported.and_then(VersionState::negotiated).is_some() {
                VERSION_INTERVAL
            } else {
                INITIAL_INTERVAL
            };
            tokio::select! {
                changed = leadership.changed() => if changed.is_err() { return },
                () = sleep(interval) => {}
            }
            if self.is_leader()
                && let Err(reason) = self.negotiate(&mut may_repeat).await
            {
                warn!(?reason, "failed to set the cluster version");
            }
            if let Ok(state) = self.state().await
                && reported.replace(state) != Some(state)
            {
                self.report(state).await;
            }
        }
    }

    /// Ends a completed downgrade while this member is the leader. Runs until the member stops.
    pub(crate) async fn monitor_downgrade(self, interval: Duration) {
        loop {
            sleep(interval).await;
            if self.is_leader()
                && let Ok(VersionState { downgrade: Downgrade::Enabled(target), .. }) =
                    self.state().await
                && let Ok(Survey { state, peers, .. }) = self.survey().await
                && self.policy.is_downgrade_complete(state, &peers)
            {
                match self.propose(Command::Downgrade(DowngradeState::default()), None).await {
                    Ok(()) => info!("cluster-version" = %target, "the cluster has been downgraded"),
                    Err(reason) => warn!(?reason, "failed to cancel downgrade"),
                }
            }
        }
    }

    async fn negotiate(&self, may_repeat: &mut bool) -> Result<(), NoResponse> {
        let decide = |Survey { state, peers, .. }: &Survey| {
            // Go etcd 3.5 and earlier releases drop the version in a restore, and learn it only
            // from the log.
            let lacks_version = |peer: &PeerVersion| peer.is_fixed && !peer.has_cluster_version;
            let is_supported = peers.iter().all(|peer| peer.map(|peer| peer.max) >= state.cluster);
            let repeats = *may_repeat && is_supported && peers.iter().flatten().any(lacks_version);
            let repeated = if repeats { state.cluster } else { None };
            self.policy.next_version(*state, peers).or(repeated)
        };
        // A new leader's state may be stale, but an idle cluster should not pay for a read index.
        if decide(&self.local_survey().await?).is_none() {
            return Ok(());
        }
        let survey = self.survey().await?;
        let Some(version) = decide(&survey) else { return Ok(()) };
        let offers: Vec<_> = survey.peers.iter().map(|peer| peer.map(|peer| peer.offer)).collect();
        self.shared
            .has_legacy_peer
            .store(has_legacy_peer(survey.state.cluster, &offers), Ordering::Relaxed);
        self.set_version(version, None).await?;
        *may_repeat = false;
        Ok(())
    }

    async fn report(&self, state: VersionState) {
        let Some(cluster) = state.negotiated() else { return };
        info!("cluster-version" = cluster.release_name(), "enabled capabilities for version");

        match state.downgrade {
            Downgrade::Enabled(target) if target < Version::V3_5 => {
                warn!(
                    "a downgrade to {target} is enabled, but not supported; run `quorate \
                     cluster-version cancel-downgrade`"
                );
            }
            Downgrade::Enabled(target) if target == cluster => {
                // `quorate to-etcd` converts the data file, which must have the lower version.
                self.handle.flush().await;
                info!("target-version" = %target, "The server is ready to downgrade");
            }
            Downgrade::Enabled(_) => {}
            _ => match self.policy.target {
                Some(target) if target < cluster => warn!(
                    "--target-cluster-version={} does not lower the cluster version {cluster}; use \
                     `quorate cluster-version downgrade`",
                    target.release_name()
                ),
                Some(target) if target > cluster => info!(
                    "the cluster version rises to {target} once all members support it, and all \
                     Quorate members have --target-cluster-version"
                ),
                _ if cluster == Version::V3_5 => info!(
                    "the cluster version stays at 3.5, so that you can roll back; after the \
                     migration, run `quorate cluster-version upgrade 3.6`"
                ),
                _ => {}
            },
        }
    }

    /// Like [`Self::local_survey`], but linearizable. Starts again if the membership changed while
    /// the peers were queried.
    async fn survey(&self) -> Result<Survey, NoResponse> {
        loop {
            let survey = self.local_survey().await?;
            let state = self.linearizable_state().await?;
            if self.other_members().await? == survey.members && state == survey.state {
                return Ok(survey);
            }
        }
    }

    async fn local_survey(&self) -> Result<Survey, NoResponse> {
        let state = self.state().await?;
        let members = self.other_members().await?;
        let responses = join_all(
            members
                .iter()
                .map(|member| member_versions(&self.shared.client, member, NEGOTIATION_TIMEOUT)),
        )
        .await;
        Ok(Survey {
            state,
            members,
            peers: responses.into_iter().map(|response| PeerVersion::parse(response?)).collect(),
        })
    }

    async fn other_members(&self) -> Result<Vec<Member>, NoResponse> {
        let members = self.handle.members().await.ok_or(OVERLOADED)?.members;
        Ok(members.into_iter().filter(|member| member.id != self.shared.identity.me.0).collect())
    }

    async fn linearizable_state(&self) -> Result<VersionState, NoResponse> {
        self.handle.wait_read_index().await?;
        self.state().await
    }

    async fn state(&self) -> Result<VersionState, NoResponse> {
        let status = self.handle.machine_status().await.ok_or(OVERLOADED)?;
        Ok(VersionState::new(status.cluster_version.as_deref(), &status.downgrade))
    }

    async fn set_version(
        &self,
        version: Version,
        origin: Option<&Arc<Origin>>,
    ) -> Result<(), NoResponse> {
        info!(%version, "setting the cluster version");
        self.propose(Command::ClusterVersion(version.to_string()), origin).await
    }

    /// The state machine accepts these commands unconditionally.
    async fn propose(
        &self,
        command: Command,
        origin: Option<&Arc<Origin>>,
    ) -> Result<(), NoResponse> {
        self.handle.request_for(Operation::Write(command), origin).await.map(drop)
    }

    fn is_leader(&self) -> bool {
        self.status.status().role == Role::Leader
    }
}

/// The replicated state and the versions of the other members.
struct Survey {
    state: VersionState,
    members: Vec<Member>,
    /// One item per member; `None` if it did not respond.
    peers: Vec<Option<PeerVersion>>,
}
