//! Membership changes requested by operators. [`MembershipCheck`] validates them, and this module
//! proposes them.
//!
//! Unlike in etcd, a new voter starts as a learner and is promoted automatically once it has caught
//! up ([`super::promotion`]). A member that never starts therefore cannot cause quorum loss, even
//! in a single-member cluster.

use crate::peer::Transport;
use crate::peer::http::{empty, read_response, request};
use crate::peer::version::{SHORT_TIMEOUT, member_versions};
use crate::request_log::audit::Origin;
use crate::shared::handle::{NoResponse, Operation, ReplicaHandle};
use crate::shared::status::SharedStatus;
use consensus::NodeId;
use etcd_member::{LearnerLimit, LearnerProgress, MembershipCheck};
use etcd_wire::bootstrap::member_id;
use etcd_wire::error::KnownError;
use etcd_wire::peer::http::{CLUSTER_ID, DOWNGRADE_ENABLED, parse_id, promote_path};
use etcd_wire::url::Url;
use hyper::{Method, Response, StatusCode};
use keyspace::{Command, KeyspaceError, KeyspaceResponse, Member, MemberChange, MembersResult};
use replica::Rejection;
use runtime::clock::wall;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};
use tracing::{info, warn};

/// Interval between attempts at a membership change.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// The reason why a membership change failed.
#[derive(Debug)]
pub(crate) enum MembershipRejection {
    /// A standard etcd error.
    Known(KnownError),
    /// The change was invalid by the time its entry was applied.
    Invalid(KeyspaceError),
    /// The outcome is unknown.
    NoResponse(NoResponse),
}

impl From<KnownError> for MembershipRejection {
    fn from(known: KnownError) -> MembershipRejection {
        MembershipRejection::Known(known)
    }
}

/// A handle for requesting membership changes. The audit log attributes each to its `origin`, or to
/// this member if there is none.
#[derive(Clone)]
pub(crate) struct MembershipChangeHandle {
    pub(crate) handle: ReplicaHandle,
    pub(crate) shared_status: SharedStatus,
    pub(crate) transport: Arc<Transport>,
    /// Whether to reject changes that would cause quorum loss (`--strict-reconfig-check`).
    pub(crate) strict: bool,
    /// `--max-learners`.
    pub(crate) learners_max: usize,
    pub(crate) request_timeout: Duration,
}

impl MembershipChangeHandle {
    /// Adds an unstarted member. Returns its ID and the new membership.
    pub(crate) async fn add(
        &self,
        peer_urls: &[String],
        is_learner: bool,
        origin: Option<&Arc<Origin>>,
    ) -> Result<(u64, MembersResult), MembershipRejection> {
        let added = self.retry_while_busy(|| self.try_add(peer_urls, is_learner, origin)).await;
        // Installers repeat an addition, and treat "Peer URLs already exists" as success. The list
        // must therefore be current.
        if matches!(
            added,
            Err(MembershipRejection::Known(KnownError::TooManyLearners)
                | MembershipRejection::Invalid(KeyspaceError::MemberExists))
        ) {
            let peer_urls = urls(peer_urls)?;
            let members = self.linearizable_members().await?.members;
            if members
                .iter()
                .flat_map(|member| &member.peer_urls)
                .any(|url| peer_urls.contains(url))
            {
                return Err(KnownError::PeerUrlExists.into());
            }
        }
        added
    }

    /// Adds an unstarted voter under an ID that it has chosen.
    pub(crate) async fn add_voter_with_id(
        &self,
        id: u64,
        peer_url: String,
    ) -> Result<(), MembershipRejection> {
        let members = self.members().await?;
        let limit = self.learner_limit(&members).await;
        let change = self.check(&members).add(id, vec![peer_url], false, limit)?;
        self.change(change, None).await.map(drop)
    }

    /// Removes a member permanently.
    pub(crate) async fn remove(
        &self,
        id: u64,
        origin: Option<&Arc<Origin>>,
    ) -> Result<MembersResult, MembershipRejection> {
        self.retry_while_busy(|| self.try_remove(id, origin)).await
    }

    /// Retries while another change is in flight. Each attempt validates again, because the other
    /// change may invalidate this one.
    async fn retry_while_busy<T, F: Future<Output = Result<T, MembershipRejection>>>(
        &self,
        attempt: impl Fn() -> F,
    ) -> Result<T, MembershipRejection> {
        let deadline = Instant::now() + self.request_timeout;
        loop {
            match attempt().await {
                Err(MembershipRejection::NoResponse(NoResponse::Rejected(
                    Rejection::TooManyRequests,
                ))) if Instant::now() < deadline => {
                    sleep(RETRY_INTERVAL).await;
                }
                result => return result,
            }
        }
    }

    async fn try_add(
        &self,
        peer_urls: &[String],
        is_learner: bool,
        origin: Option<&Arc<Origin>>,
    ) -> Result<(u64, MembersResult), MembershipRejection> {
        let peer_urls = urls(peer_urls)?;
        let members = if is_learner {
            self.linearizable_members().await?.members
        } else {
            self.members().await?
        };
        let limit = self.learner_limit(&members).await;
        let id = member_id(peer_urls.iter().map(String::as_str), "", Some(wall().0.as_secs())).0;
        let change = self.check(&members).add(id, peer_urls, is_learner, limit);
        if is_learner && change.is_err() && limit.learners_max() < self.learners_max {
            warn!(
                "rejected a further learner: --max-learners applies only at cluster version 3.6, \
                 while all started members are connected and run Quorate. In a mixed cluster, send \
                 the request to a Go member"
            );
        }
        Ok((id, self.change(change?, origin).await?))
    }

    async fn learner_limit(&self, members: &[Member]) -> LearnerLimit {
        let version = self.handle.cluster_version().await;
        let has_go_peer = self.transport.link_reports().iter().any(|link| link.is_go);
        let mut all_report_release = LearnerLimit::depends_on_peers(self.learners_max, has_go_peer);
        for member in members
            .iter()
            .filter(|member| member.id != self.local_id().0 && !member.name.is_empty())
        {
            all_report_release = all_report_release
                && member_versions(&self.transport.shared.client, member, SHORT_TIMEOUT)
                    .await
                    .is_some_and(|versions| versions.quorate.is_some());
        }
        LearnerLimit::new(self.learners_max, version.as_deref(), has_go_peer, all_report_release)
    }

    async fn try_remove(
        &self,
        id: u64,
        origin: Option<&Arc<Origin>>,
    ) -> Result<MembersResult, MembershipRejection> {
        let members = self.members().await?;
        let change = self.check(&members).remove(id)?;

        // The last voter must lead: only a leader syncs the commit of the removal before the
        // removed member learns of it and exits.
        let voters: Vec<NodeId> = members
            .iter()
            .filter(|member| !member.is_learner)
            .map(|member| NodeId(member.id))
            .collect();
        if let [one, other] = voters[..]
            && self.shared_status.term_and_role().leader == Some(NodeId(id))
        {
            let survivor = if one.0 == id { other } else { one };
            // A Go leader syncs no commit, and drops a change that arrives right after its
            // election.
            let is_go =
                self.transport.link_reports().iter().any(|link| link.id == survivor && link.is_go);
            if !is_go {
                // A failed transfer is no reason to keep the member.
                let _ = self.handle.transfer(Some(survivor)).await;
            }
        }
        self.change(change, origin).await
    }

    /// Updates a member's peer URLs.
    pub(crate) async fn update(
        &self,
        id: u64,
        peer_urls: &[String],
        origin: Option<&Arc<Origin>>,
    ) -> Result<MembersResult, MembershipRejection> {
        let peer_urls = urls(peer_urls)?;
        let change = self.check(&self.members().await?).update(id, peer_urls);
        self.change(change, origin).await
    }

    /// Promotes a learner that has caught up. Followers forward the request, because only the
    /// leader tracks progress.
    pub(crate) async fn promote(
        &self,
        id: u64,
        origin: Option<&Arc<Origin>>,
    ) -> Result<MembersResult, MembershipRejection> {
        let deadline = Instant::now() + self.request_timeout;
        let mut leadership = self.shared_status.leadership();
        let was_learner =
            self.members().await?.iter().any(|member| member.id == id && member.is_learner);
        // Whether a request that got no response may have promoted the learner.
        let mut may_have_promoted = false;

        loop {
            let leader = leadership.borrow_and_update().leader;
            let result = match leader {
                Some(leader) if leader == self.local_id() => {
                    Some(self.promote_local(id, LearnerProgress::is_in_sync, origin).await)
                }
                Some(leader) => match self.forward_promote(leader, id, origin).await {
                    Ok(()) => Some(self.linearizable_members().await),
                    Err(reason) => reason.map(|reason| Err(reason.into())),
                },
                None => None,
            };

            match result {
                Some(Err(
                    MembershipRejection::Known(KnownError::MemberNotLearner)
                    | MembershipRejection::Invalid(KeyspaceError::MemberNotLearner),
                )) if may_have_promoted => return self.linearizable_members().await,
                Some(result) => return result,
                None => may_have_promoted |= was_learner && leader.is_some(),
            }

            let _ = timeout(RETRY_INTERVAL, leadership.changed()).await;
            if Instant::now() >= deadline {
                return Err(KnownError::Timeout.into());
            }
        }
    }

    /// Promotes a learner at the leader, if its progress satisfies `is_in_sync`.
    pub(crate) async fn promote_local(
        &self,
        id: u64,
        is_in_sync: fn(&LearnerProgress) -> bool,
        origin: Option<&Arc<Origin>>,
    ) -> Result<MembersResult, MembershipRejection> {
        let is_in_sync = || {
            self.shared_status
                .learners()
                .iter()
                .any(|learner| learner.id.0 == id && is_in_sync(learner))
        };
        self.promote_if(id, is_in_sync, origin).await
    }

    /// Promotes a learner from a follower. A learner that serves a linearizable read has applied
    /// all committed entries.
    async fn promote_from_follower(
        &self,
        id: u64,
        origin: Option<&Arc<Origin>>,
    ) -> Result<MembersResult, MembershipRejection> {
        let shared = &self.transport.shared;
        let learner = self.transport.peer(NodeId(id));
        let mut is_in_sync = id == self.local_id().0;
        for url in learner.iter().flat_map(|learner| learner.urls.all()) {
            let read = shared.client.get(&url, DOWNGRADE_ENABLED, shared.election_timeout);
            is_in_sync = is_in_sync
                || read.await.is_ok_and(|(head, _)| {
                    is_linearizable_response(&head, shared.identity.cluster)
                });
        }
        self.promote_if(id, || is_in_sync, origin).await
    }

    async fn promote_if(
        &self,
        id: u64,
        is_in_sync: impl FnOnce() -> bool,
        origin: Option<&Arc<Origin>>,
    ) -> Result<MembersResult, MembershipRejection> {
        let members = self.linearizable_members().await?.members;
        let change = self.check(&members).promote(id, is_in_sync())?;
        self.change(change, origin).await
    }

    /// Forwards a promotion to a Quorate or Go leader. `Err(None)` means that the peer is not the
    /// leader or did not respond.
    pub(crate) async fn forward_promote(
        &self,
        leader: NodeId,
        id: u64,
        origin: Option<&Arc<Origin>>,
    ) -> Result<(), Option<KnownError>> {
        let peer = self.transport.peer(leader).ok_or(None)?;
        for url in peer.urls.all() {
            let Ok(request) = request(Method::POST, &url, &promote_path(id), empty()) else {
                continue;
            };
            let response =
                async { read_response(self.transport.shared.client.send(request).await?).await };
            let response = tokio::select! {
                response = timeout(self.request_timeout, response) => response,
                // A dead host closes no connection.
                () = self.shared_status.leader_changed(leader) => return Err(None),
            };
            let Ok(Ok((head, body))) = response else { continue };

            let body_contains = |known: KnownError| {
                String::from_utf8_lossy(&body)
                    .contains(known.text().trim_start_matches("etcdserver: "))
            };
            return match head.status() {
                StatusCode::OK => Ok(()),
                StatusCode::NOT_FOUND => Err(Some(KnownError::MemberNotFound)),
                StatusCode::PRECONDITION_FAILED if body_contains(KnownError::LearnerNotReady) => {
                    Err(Some(KnownError::LearnerNotReady))
                }
                StatusCode::PRECONDITION_FAILED if body_contains(KnownError::MemberNotLearner) => {
                    Err(Some(KnownError::MemberNotLearner))
                }
                // With auth enabled, a Go leader requires a token of `root`. Automatic promotions
                // and clients that authenticate by certificate have none.
                StatusCode::INTERNAL_SERVER_ERROR => {
                    match self.promote_from_follower(id, origin).await {
                        Ok(_) => Ok(()),
                        Err(MembershipRejection::Known(known)) => Err(Some(known)),
                        Err(_) => Err(None),
                    }
                }
                _ => Err(None),
            };
        }
        Err(None)
    }

    fn check<'a>(&self, members: &'a [Member]) -> MembershipCheck<'a> {
        let mut connected = self.transport.connected();
        // Go etcd would have stopped instead of repairing or suspending.
        connected.retain(|&peer, _| self.transport.condition_of(peer).is_fit());
        MembershipCheck { local_id: self.local_id(), members, connected, strict: self.strict }
    }

    async fn change(
        &self,
        change: MemberChange,
        origin: Option<&Arc<Origin>>,
    ) -> Result<MembersResult, MembershipRejection> {
        // A configuration entry for member 0 is a no-op and gets no response.
        if change.member() == 0 {
            return Err(KnownError::MemberNotFound.into());
        }
        info!(?change, "proposing a membership change");
        match self.handle.request_for(Operation::Write(Command::Member(change)), origin).await {
            Ok(Ok(KeyspaceResponse::Members(members))) => Ok(members),
            Ok(Err(error)) => Err(MembershipRejection::Invalid(error)),
            Ok(Ok(_)) => Err(MembershipRejection::NoResponse(NoResponse::Stopped)),
            Err(reason) => Err(MembershipRejection::NoResponse(reason)),
        }
    }

    async fn members(&self) -> Result<Vec<Member>, MembershipRejection> {
        self.handle
            .members()
            .await
            .map(|response| response.members)
            .ok_or(MembershipRejection::NoResponse(NoResponse::Stopped))
    }

    async fn linearizable_members(&self) -> Result<MembersResult, MembershipRejection> {
        self.handle
            .linearizable_members()
            .await
            .ok_or(MembershipRejection::Known(KnownError::Timeout))
    }

    fn local_id(&self) -> NodeId {
        self.transport.shared.identity.me
    }
}

/// Whether a member of `cluster` served `/downgrade/enabled`.
fn is_linearizable_response(head: &Response<()>, cluster: u64) -> bool {
    let responder =
        head.headers().get(CLUSTER_ID).and_then(|id| id.to_str().ok()).and_then(parse_id);
    head.status() == StatusCode::OK && responder == Some(NodeId(cluster))
}

/// Validates and sorts peer URLs, giving the form in which they are compared and hashed.
fn urls(urls: &[String]) -> Result<Vec<String>, KnownError> {
    let mut urls: Vec<Url> = urls
        .iter()
        .map(|url| Url::parse(url))
        .collect::<Result<_, _>>()
        .map_err(|_| KnownError::MemberBadUrls)?;
    urls.sort();
    if urls.is_empty() {
        Err(KnownError::MemberBadUrls)
    } else {
        Ok(urls.iter().map(Url::to_string).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_read_in_this_cluster_proves_that_a_learner_is_in_sync() {
        let response = |status: StatusCode, id: &str| {
            Response::builder().status(status).header(CLUSTER_ID, id).body(()).unwrap()
        };
        assert!(is_linearizable_response(&response(StatusCode::OK, "ab"), 0xab));
        for head in [
            response(StatusCode::OK, "cd"),
            response(StatusCode::INTERNAL_SERVER_ERROR, "ab"),
            Response::new(()),
        ] {
            assert!(!is_linearizable_response(&head, 0xab), "{head:?}");
        }
    }
}
