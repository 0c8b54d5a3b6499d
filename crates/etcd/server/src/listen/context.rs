//! Shared state and helpers for client request handlers.

use super::limits::responses::ClientBudgets;
use crate::auth::{Authenticator, PasswordWorkers};
use crate::cluster::lessor::LeaseQueryForwarder;
use crate::cluster::membership::MembershipChangeHandle;
use crate::config::Config;
use crate::disk::SnapshotTransfers;
use crate::metrics::Metrics;
use crate::peer::rejected::RejectedPeers;
use crate::shared::handle::{NoAnswer, Operation, ReplicaHandle};
use crate::shared::quota::{self, Quota};
use crate::shared::status::StatusBoard;
use crate::shared::unsent::{AnswerReservation, UnreadAnswers};
use crate::shared::views::PublishedView;
use crate::shared::watch::{MessageToWatchStream, WatchHandle};
use crate::shared::workers::Workers;
use consensus::{NodeId, Role};
use etcd_member::Options;
use etcd_wire::error::{ClientError, KnownError};
use etcd_wire::kv::ResponseHeaderWithoutRevision;
use keyspace::{Answer, KeyspaceError, Query, StreamId};
use replica::Refusal;
use std::sync::Arc;
use tokio::sync::mpsc::UnboundedReceiver;
use tonic::Status;
use tonic::metadata::MetadataMap;

/// Metadata keys for the client's API version and its require-leader flag.
pub(super) const API_VERSION: &str = "client-api-version";
pub(super) const HAS_LEADER: &str = "hasleader";

/// The client port's view of the member. Clones share all state.
#[derive(Clone)]
pub(crate) struct ClientServiceContext {
    pub(super) config: Arc<Config>,
    pub(super) me: NodeId,
    cluster: u64,
    pub(super) handle: ReplicaHandle,
    pub(super) views: Arc<PublishedView>,
    pub(super) workers: Arc<Workers>,
    pub(super) membership: MembershipChangeHandle,
    pub(super) watches: WatchHandle,
    pub(super) board: StatusBoard,
    pub(super) lessor: LeaseQueryForwarder,
    pub(super) snapshotting: Arc<SnapshotTransfers>,
    pub(super) metrics: Arc<Metrics>,
    pub(super) meter: Arc<ClientBudgets>,
    pub(super) strangers: RejectedPeers,
    pub(super) logins: Arc<Authenticator>,
    pub(super) passwords: Arc<PasswordWorkers>,
    quota: Arc<Quota>,
}

/// The components that the client port passes requests to.
pub(crate) struct ClientServiceDependencies {
    pub(crate) handle: ReplicaHandle,
    pub(crate) views: Arc<PublishedView>,
    pub(crate) workers: Arc<Workers>,
    pub(crate) membership: MembershipChangeHandle,
    pub(crate) watches: WatchHandle,
    pub(crate) board: StatusBoard,
    pub(crate) lessor: LeaseQueryForwarder,
    pub(crate) snapshotting: Arc<SnapshotTransfers>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) quota: Arc<Quota>,
    pub(crate) unsent: UnreadAnswers,
    pub(crate) strangers: RejectedPeers,
    pub(crate) logins: Arc<Authenticator>,
}

/// Which members may serve a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum VoterRequirement {
    /// Voting members only.
    Voter,
    /// Any member.
    Anyone,
}

impl ClientServiceContext {
    pub(crate) fn new(config: Arc<Config>, me: NodeId, cluster: u64, inside: ClientServiceDependencies) -> ClientServiceContext {
        let ClientServiceDependencies {
            handle,
            views,
            workers,
            membership,
            watches,
            board,
            lessor,
            snapshotting,
            metrics,
            quota,
            unsent,
            strangers,
            logins,
        } = inside;
        let meter = Arc::new(ClientBudgets::new(unsent));
        let passwords = Arc::new(PasswordWorkers::new(config.bcrypt_cost));
        ClientServiceContext {
            config,
            me,
            cluster,
            handle,
            views,
            workers,
            membership,
            watches,
            board,
            lessor,
            snapshotting,
            metrics,
            meter,
            strangers,
            logins,
            passwords,
            quota,
        }
    }

    /// Checks that `bytes` more fit in the storage quota. If not, raises the NOSPACE alarm (etcd: quotaAlarmer).
    pub(super) async fn afford(&self, bytes: u64) -> Result<(), Status> {
        if self.quota.affords(bytes) {
            return Ok(());
        }
        Box::pin(quota::raise(&self.handle, &self.quota, self.me)).await;
        Err(refused(KeyspaceError::NoSpace))
    }

    /// Checks that this member may serve a unary request (etcd's unary interceptor).
    pub(super) fn admit(&self, metadata: &MetadataMap, by: VoterRequirement) -> Result<(), Status> {
        if self.admitted(metadata, by, "unary")? && self.board.term_and_role().leader.is_none() {
            return Err(known(KnownError::NoLeader));
        }
        Ok(())
    }

    /// Checks that this member may serve a stream (etcd's stream interceptor). Returns whether the client requires a leader, in
    /// which case the stream ends after a prolonged leader loss.
    ///
    /// etcd rejects such a stream whenever there is no leader. Its followers take a second to detect a dead leader, and by then
    /// that leader's clients have reopened their streams elsewhere. Our followers detect it immediately, just as those clients
    /// reconnect. A client cancels a watch permanently on a "no leader" error, so new streams get the same grace period as open
    /// ones.
    pub(super) fn admit_stream(&self, metadata: &MetadataMap) -> Result<bool, Status> {
        let needs_leader = self.admitted(metadata, VoterRequirement::Voter, "stream")?;
        if needs_leader && is_abandoned(self) {
            return Err(known(KnownError::NoLeader));
        }
        Ok(needs_leader)
    }

    /// Like [`Self::admit`], but an election is tolerated as for a stream. Clients authenticate before they reopen a watch, and cancel the watch
    /// if that fails with "no leader".
    pub(super) fn admit_authentication(&self, metadata: &MetadataMap) -> Result<(), Status> {
        let needs_leader = self.admitted(metadata, VoterRequirement::Voter, "unary")?;
        if needs_leader && is_abandoned(self) { Err(known(KnownError::NoLeader)) } else { Ok(()) }
    }

    /// Checks that this member may serve a finite response stream: a snapshot or a chunked range.
    pub(super) fn admit_answers(&self, metadata: &MetadataMap, by: VoterRequirement) -> Result<(), Status> {
        let needs_leader = self.admitted(metadata, by, "stream")?;
        if needs_leader && is_abandoned(self) { Err(known(KnownError::NoLeader)) } else { Ok(()) }
    }

    /// Rejects a voter-only request on a learner, and records metrics. Returns whether the request requires a leader.
    fn admitted(&self, metadata: &MetadataMap, by: VoterRequirement, kind: &'static str) -> Result<bool, Status> {
        if by == VoterRequirement::Voter && matches!(self.board.term_and_role().role, Role::Learner { .. }) {
            return Err(known(KnownError::NotSupportedForLearner));
        }
        let said = |key| metadata.get(key).and_then(|value| value.to_str().ok());
        self.metrics.client_request(kind, said(API_VERSION).unwrap_or("unknown"));
        Ok(said(HAS_LEADER) == Some("true"))
    }

    /// Opens a watch stream.
    pub(super) fn open_watch(&self) -> Result<(StreamId, UnboundedReceiver<MessageToWatchStream>), Status> {
        /// Approximate memory of a stream until the replica registers it.
        const BYTES: usize = 4 << 10;
        Ok(self.watches.open(self.handle.place(BYTES).map_err(|why| no_answer(why, true))?))
    }

    /// A response header with the current term.
    pub(super) fn header(&self) -> ResponseHeaderWithoutRevision {
        ResponseHeaderWithoutRevision {
            cluster_id: self.cluster,
            member_id: self.me.0,
            raft_term: self.board.term_and_role().term,
        }
    }

    /// Submits an operation to the replica.
    pub(super) async fn ask(&self, what: Operation) -> Result<Answer, Status> {
        self.ask_for_much(what).await.map(|(answer, _)| answer)
    }

    /// Like [`Self::submit`], and also returns the response's memory reservation.
    pub(super) async fn ask_for_much(&self, what: Operation) -> Result<(Answer, AnswerReservation), Status> {
        let read = matches!(what, Operation::Read(_) | Operation::ReadHere(_));
        match self.handle.ask_for_much(what).await {
            Ok((Ok(answer), held)) => Ok((answer, held)),
            Ok((Err(error), _)) => Err(refused(error)),
            Err(why) => Err(no_answer(why, read)),
        }
    }

    /// Waits until a quorum-confirmed read index is applied, which makes subsequent local reads linearizable. `bytes` is the size
    /// of the query that the caller holds while waiting.
    pub(super) async fn confirm(&self, bytes: usize) -> Result<(), Status> {
        self.handle.confirm(bytes).await.map_err(|why| no_answer(why, true))
    }

    /// Runs a serializable or linearizable query on the replica thread.
    pub(super) async fn read(&self, query: Query, here: bool) -> Result<Answer, Status> {
        self.ask(if here { Operation::ReadHere(query) } else { Operation::Read(query) }).await
    }
}

/// Converts a replica failure to a gRPC status.
pub(super) fn no_answer(why: NoAnswer, read: bool) -> Status {
    known(match why {
        NoAnswer::Stopped => KnownError::Stopped,
        NoAnswer::Refused(refusal) => match refusal {
            Refusal::TooManyRequests => KnownError::TooManyRequests,
            // A read is safe to retry, which this etcd error tells the client.
            Refusal::LeaderChanged if read => KnownError::LeaderChanged,
            Refusal::LeaderChanged => KnownError::TimeoutDueToLeaderFail,
            Refusal::ConnectionLost => KnownError::TimeoutDueToConnectionLost,
            Refusal::TimedOut => KnownError::Timeout,
            // Go etcd waits for a leader until the call's deadline, after which clients retry. Return the same error.
            Refusal::NeverSent => return Status::deadline_exceeded("context deadline exceeded"),
            Refusal::NotLeader => KnownError::NotLeader,
            Refusal::BadTransferee => KnownError::BadLeaderTransferee,
        },
    })
}

/// Converts a well-known etcd error to a gRPC status.
pub(super) fn known(known: KnownError) -> Status {
    ClientError::from(known).into()
}

/// Converts a state machine error to a gRPC status.
pub(super) fn refused(error: KeyspaceError) -> Status {
    ClientError::from(error).into()
}

/// The internal error for a state machine response of the wrong type, which indicates a bug.
pub(super) fn mixed_up(answer: &Answer) -> Status {
    Status::internal(format!("quorate: unexpected response type: {answer:?}"))
}

/// Whether the member has been without a leader for too long to serve streams that require one.
fn is_abandoned(port: &ClientServiceContext) -> bool {
    let leaderless = port.board.leadership().borrow().leaderless;
    leaderless.is_some_and(|since| Options::default().ends_led_streams(since.elapsed(), port.config.election_timeout))
}
