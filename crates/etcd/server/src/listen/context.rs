//! Shared state and helpers for client request handlers.

use super::connections::{Activity, OpenConnections};
use super::granted_locks::GrantedLocks;
use super::limits::Budgets;
use super::limits::retry::{Backoff, overloaded, wait_for_capacity};
use crate::auth::{Authenticator, PasswordWorkers};
use crate::cluster::diagnosis::Diagnosis;
use crate::cluster::handles::MemberHandles;
use crate::cluster::lessor::LeaseQueryForwarder;
use crate::cluster::membership::MembershipChangeHandle;
use crate::cluster::version::ClusterVersionHandle;
use crate::config::Config;
use crate::disk::SnapshotTransfers;
use crate::metrics::{Metrics, RequestTimer, RequestType};
use crate::peer::rejected::RejectedPeers;
use crate::request_log::audit::AuditLog;
use crate::shared::handle::{NoResponse, Operation, ReplicaHandle};
use crate::shared::quota::{self, Quota};
use crate::shared::status::SharedStatus;
use crate::shared::top::MemberUsage;
use crate::shared::views::PublishedView;
use crate::shared::watch::{MessageToWatchStream, WatchHandle};
use crate::shared::workers::Workers;
use consensus::{NodeId, Role};
use etcd_wire::error::{ClientError, KnownError};
use etcd_wire::kv::ResponseHeaderWithoutRevision;
use keyspace::{KeyspaceError, KeyspaceResponse, StreamId};
use replica::Rejection;
use std::future::ready;
use std::sync::{Arc, Mutex};
use std::time::Instant;
use tokio::sync::mpsc::UnboundedReceiver;
use tonic::Status;
use tonic::metadata::MetadataMap;

/// Metadata keys for the client's API version and its require-leader flag.
pub(super) const API_VERSION: &str = "client-api-version";
pub(super) const HAS_LEADER: &str = "hasleader";

/// The client port's view of the member. Clones share all state.
///
/// It has no method that runs a command or a query, because those need the identity of a
/// [`super::caller::CallerContext`].
#[derive(Clone)]
pub(crate) struct ClientServiceContext {
    pub(super) config: Arc<Config>,
    pub(super) member_id: NodeId,
    cluster: u64,
    pub(super) handle: ReplicaHandle,
    pub(super) views: Arc<PublishedView>,
    pub(super) workers: Arc<Workers>,
    pub(super) usage: Arc<MemberUsage>,
    pub(super) membership: MembershipChangeHandle,
    pub(super) version: ClusterVersionHandle,
    pub(super) watches: WatchHandle,
    pub(super) status: SharedStatus,
    pub(super) lessor: LeaseQueryForwarder,
    pub(super) granted_locks: Arc<GrantedLocks>,
    pub(super) diagnosis: Arc<Diagnosis>,
    pub(super) snapshotting: Arc<SnapshotTransfers>,
    pub(super) metrics: Arc<Metrics>,
    /// The accounts of the client's connection: see [`Self::for_connection`].
    pub(super) budgets: Arc<Budgets>,
    /// Likewise, the connection's entry in `connections`.
    pub(super) activity: Activity,
    pub(super) connections: Arc<OpenConnections>,
    pub(super) rejected_peers: RejectedPeers,
    pub(super) authenticator: Arc<Authenticator>,
    pub(super) passwords: Arc<PasswordWorkers>,
    /// When the rejection of an anonymous request for cluster information was last logged.
    pub(super) anonymous_warning_at: Arc<Mutex<Option<Instant>>>,
    quota: Arc<Quota>,
    pub(super) audit: Option<Arc<AuditLog>>,
}

/// Which members may serve a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum VoterRequirement {
    /// Voting members only.
    Voter,
    /// Any member.
    AnyMember,
}

impl ClientServiceContext {
    pub(crate) fn new(config: Arc<Config>, member: &MemberHandles) -> ClientServiceContext {
        let shared = &member.transport.shared;
        ClientServiceContext {
            member_id: shared.identity.me,
            cluster: shared.identity.cluster,
            handle: member.replica.clone(),
            views: member.views.clone(),
            workers: member.workers.clone(),
            usage: member.usage.clone(),
            membership: member.membership.clone(),
            version: member.version.clone(),
            watches: member.watches.clone(),
            status: member.status.clone(),
            lessor: member.lessor.clone(),
            granted_locks: Arc::new(GrantedLocks::new()),
            diagnosis: member.diagnosis.clone(),
            snapshotting: member.snapshots.clone(),
            metrics: member.metrics.clone(),
            budgets: Arc::new(Budgets::new(&config)),
            activity: Activity::default(),
            connections: Arc::new(OpenConnections::new()),
            rejected_peers: shared.rejected_peers.clone(),
            authenticator: member.authenticator.clone(),
            passwords: Arc::new(PasswordWorkers::new(config.bcrypt_cost)),
            anonymous_warning_at: Arc::default(),
            quota: member.quota.clone(),
            audit: member.audit.clone(),
            config,
        }
    }

    /// A connection's copy. Every call clones its `Arc`, so threads do not contend for one
    /// reference count either.
    pub(super) fn for_connection(
        &self,
        budgets: Arc<Budgets>,
        activity: Activity,
    ) -> ClientServiceContext {
        ClientServiceContext { budgets, activity, ..self.clone() }
    }

    /// Checks that `bytes` more fit in the storage quota. If not, raises the NOSPACE alarm (etcd:
    /// quotaAlarmer).
    ///
    /// Another member's alarm applies too, once a quorum confirms it. Rejected writes would
    /// otherwise fill that member's log.
    pub(super) async fn check_quota(&self, bytes: u64) -> Result<(), Status> {
        let is_capped = || bytes > 0 && self.quota.alarms().is_capped;
        if !self.quota.allows(bytes) {
            Box::pin(quota::raise(&self.handle, &self.quota, self.member_id)).await;
        } else if !is_capped() || Box::pin(self.wait_read_index()).await.is_err() || !is_capped() {
            return Ok(());
        }
        Err(keyspace_error_status(KeyspaceError::NoSpace))
    }

    /// Checks that this member may serve a unary request (etcd's unary interceptor).
    pub(super) fn admit(
        &self,
        metadata: &MetadataMap,
        requirement: VoterRequirement,
    ) -> Result<(), Status> {
        if self.check_admission(metadata, requirement, "unary")?
            && self.status.term_and_role().leader.is_none()
        {
            return Err(known_error(KnownError::NoLeader));
        }
        Ok(())
    }

    /// Checks that this member may serve a stream (etcd's stream interceptor). Returns whether the
    /// client requires a leader, in which case the stream ends after a prolonged leader loss.
    ///
    /// etcd rejects such a stream whenever there is no leader. Its followers take a second to
    /// detect a dead leader, and by then that leader's clients have reopened their streams
    /// elsewhere. Our followers detect it immediately, just as those clients reconnect. A client
    /// cancels a watch permanently on a "no leader" error, so new streams get the same grace period
    /// as open ones.
    pub(super) fn admit_stream(&self, metadata: &MetadataMap) -> Result<bool, Status> {
        let needs_leader = self.check_admission(metadata, VoterRequirement::Voter, "stream")?;
        if needs_leader && is_leaderless_too_long(self) {
            return Err(known_error(KnownError::NoLeader));
        }
        Ok(needs_leader)
    }

    /// Like [`Self::admit`], but an election is tolerated as for a stream. Clients authenticate
    /// before they reopen a watch, and cancel the watch if that fails with "no leader".
    pub(super) fn admit_authentication(&self, metadata: &MetadataMap) -> Result<(), Status> {
        let needs_leader = self.check_admission(metadata, VoterRequirement::Voter, "unary")?;
        if needs_leader && is_leaderless_too_long(self) {
            Err(known_error(KnownError::NoLeader))
        } else {
            Ok(())
        }
    }

    /// Checks that this member may serve a finite response stream: a snapshot or a chunked range.
    pub(super) fn admit_finite_stream(
        &self,
        metadata: &MetadataMap,
        requirement: VoterRequirement,
    ) -> Result<(), Status> {
        let needs_leader = self.check_admission(metadata, requirement, "stream")?;
        if needs_leader && is_leaderless_too_long(self) {
            Err(known_error(KnownError::NoLeader))
        } else {
            Ok(())
        }
    }

    /// Rejects a voter-only request on a learner, and records metrics. Returns whether the request
    /// requires a leader.
    fn check_admission(
        &self,
        metadata: &MetadataMap,
        requirement: VoterRequirement,
        kind: &'static str,
    ) -> Result<bool, Status> {
        let api_version = metadata
            .get(API_VERSION)
            .map_or(Ok("unknown"), |value| str::from_utf8(value.as_bytes()));
        let api_version =
            api_version.map_err(|_| known_error(KnownError::InvalidClientApiVersion))?;
        if requirement == VoterRequirement::Voter
            && matches!(self.status.term_and_role().role, Role::Learner { .. })
        {
            return Err(learner_rejection(api_version));
        }
        self.metrics.client_request(kind, api_version);
        Ok(metadata.get(HAS_LEADER).is_some_and(|value| value == "true"))
    }

    /// Opens a watch stream.
    pub(super) async fn open_watch(
        &self,
    ) -> Result<(StreamId, UnboundedReceiver<MessageToWatchStream>), Status> {
        /// Approximate memory of a stream until the replica registers it.
        const BYTES: usize = 4 << 10;
        let permit = wait_for_capacity(|| {
            ready(self.handle.permit(BYTES).map_err(|reason| replica_error_status(reason, true)))
        });
        Ok(self.watches.open(permit.await?))
    }

    /// Repeats a harmless step that a leader change interrupts, until the request timeout.
    pub(super) async fn retry_on_leader_change<T, F: Future<Output = Result<T, NoResponse>>>(
        &self,
        step: impl Fn() -> F,
    ) -> Result<T, NoResponse> {
        let deadline = Instant::now() + self.config.request_timeout();
        let mut backoff = Backoff::default();
        loop {
            match step().await {
                Err(NoResponse::Rejected(Rejection::LeaderChanged | Rejection::ConnectionLost))
                    if Instant::now() < deadline => {}
                outcome => return outcome,
            }
            backoff.wait().await;
        }
    }

    /// A response header with the current term.
    pub(super) fn header(&self) -> ResponseHeaderWithoutRevision {
        ResponseHeaderWithoutRevision {
            cluster_id: self.cluster,
            member_id: self.member_id.0,
            raft_term: self.status.term_and_role().term,
        }
    }

    /// Starts measuring an operation if it goes through the log.
    pub(super) fn time_write(&self, operation: &Operation) -> Option<RequestTimer<'_>> {
        let (Operation::Write(command) | Operation::DeferrableWrite(command, _)) = operation else {
            return None;
        };
        Some(self.metrics.time_request(RequestType::of(command)?))
    }

    /// Waits until a quorum-confirmed read index is applied, which makes subsequent local reads
    /// linearizable.
    pub(super) async fn wait_read_index(&self) -> Result<(), Status> {
        self.handle.wait_read_index().await.map_err(|reason| replica_error_status(reason, true))
    }
}

/// etcd 3.6 changed the code of this error, and a Go client tries its next endpoint only after the
/// code of its own version. Clients that report no version, such as Patroni, fail over after
/// Unavailable.
fn learner_rejection(api_version: &str) -> Status {
    let error = KnownError::NotSupportedForLearner;
    let version = api_version.split('.').map_while(|number| number.parse::<u32>().ok());
    if version.ge([3, 6]) { known_error(error) } else { Status::unavailable(error.text()) }
}

/// Converts a replica failure to a gRPC status.
pub(super) fn replica_error_status(reason: NoResponse, read: bool) -> Status {
    known_error(match reason {
        NoResponse::Stopped => KnownError::Stopped,
        NoResponse::Rejected(rejection) => match rejection {
            Rejection::TooManyRequests => return overloaded(),
            // A read is safe to retry, which this etcd error tells the client.
            Rejection::LeaderChanged if read => KnownError::LeaderChanged,
            Rejection::LeaderChanged => KnownError::TimeoutDueToLeaderFail,
            Rejection::ConnectionLost => KnownError::TimeoutDueToConnectionLost,
            Rejection::TimedOut => KnownError::Timeout,
            // Go etcd waits for a leader until the call's deadline, after which clients retry.
            // Return the same error.
            Rejection::NeverSent => return Status::deadline_exceeded("context deadline exceeded"),
            Rejection::NotLeader => KnownError::NotLeader,
            Rejection::BadTransferee => KnownError::BadLeaderTransferee,
        },
    })
}

/// Converts a well-known etcd error to a gRPC status.
pub(super) fn known_error(known_error: KnownError) -> Status {
    ClientError::from(known_error).into()
}

/// Converts a state machine error to a gRPC status.
pub(super) fn keyspace_error_status(error: KeyspaceError) -> Status {
    ClientError::from(error).into()
}

/// The internal error for a state machine response of the wrong type, which indicates a bug.
pub(super) fn unexpected_response(response: &KeyspaceResponse) -> Status {
    Status::internal(format!("quorate: unexpected response type: {response:?}"))
}

/// Whether the member has been without a leader for too long to serve streams that require one.
fn is_leaderless_too_long(ctx: &ClientServiceContext) -> bool {
    let leaderless = ctx.status.leadership().borrow().leaderless_since;
    leaderless.is_some_and(|since| {
        etcd_member::closes_require_leader_streams(since.elapsed(), ctx.config.election_timeout)
    })
}
