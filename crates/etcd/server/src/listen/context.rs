//! Shared state and helpers for answering clients.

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

/// The metadata in which a client says which version it is, and that it wants no answer from a member without a leader.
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

/// Which members may answer a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum VoterRequirement {
    /// A member that votes.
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

    /// Whether there is room for so many bytes more; if not, the alarm is raised, too (etcd: quotaAlarmer).
    pub(super) async fn afford(&self, bytes: u64) -> Result<(), Status> {
        if self.quota.affords(bytes) {
            return Ok(());
        }
        Box::pin(quota::raise(&self.handle, &self.quota, self.me)).await;
        Err(refused(KeyspaceError::NoSpace))
    }

    /// Whether this member may answer a request with this metadata (etcd's unary interceptor).
    pub(super) fn admit(&self, metadata: &MetadataMap, by: VoterRequirement) -> Result<(), Status> {
        if self.admitted(metadata, by, "unary")? && self.board.term_and_role().leader.is_none() {
            return Err(known(KnownError::NoLeader));
        }
        Ok(())
    }

    /// Whether this member may serve a stream that was opened with this metadata, and whether its client wants it to end when there
    /// has been no leader for a while (etcd's stream interceptor).
    ///
    /// etcd refuses such a stream whenever there is no leader. Its followers do not notice for a second that theirs has died, and
    /// by then the streams that it had are open elsewhere; ours notice at once, just when all of those arrive. A client cancels a
    /// watch permanently on a "no leader" error, so new streams wait for a leader as long as open ones do.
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

    /// Whether this member may begin a stream of answers that ends by itself: a snapshot, or a range in pieces.
    pub(super) fn admit_answers(&self, metadata: &MetadataMap, by: VoterRequirement) -> Result<(), Status> {
        let needs_leader = self.admitted(metadata, by, "stream")?;
        if needs_leader && is_abandoned(self) { Err(known(KnownError::NoLeader)) } else { Ok(()) }
    }

    /// Whether a request that may be answered here needs a leader.
    fn admitted(&self, metadata: &MetadataMap, by: VoterRequirement, kind: &'static str) -> Result<bool, Status> {
        if by == VoterRequirement::Voter && matches!(self.board.term_and_role().role, Role::Learner { .. }) {
            return Err(known(KnownError::NotSupportedForLearner));
        }
        let said = |key| metadata.get(key).and_then(|value| value.to_str().ok());
        self.metrics.client_request(kind, said(API_VERSION).unwrap_or("unknown"));
        Ok(said(HAS_LEADER) == Some("true"))
    }

    /// Opens a stream of watches.
    pub(super) fn open_watch(&self) -> Result<(StreamId, UnboundedReceiver<MessageToWatchStream>), Status> {
        /// About what it takes while the replica has not heard of it.
        const BYTES: usize = 4 << 10;
        Ok(self.watches.open(self.handle.place(BYTES).map_err(|why| no_answer(why, true))?))
    }

    /// The header of an answer that is given now.
    pub(super) fn header(&self) -> ResponseHeaderWithoutRevision {
        ResponseHeaderWithoutRevision {
            cluster_id: self.cluster,
            member_id: self.me.0,
            raft_term: self.board.term_and_role().term,
        }
    }

    /// Asks the replica.
    pub(super) async fn ask(&self, what: Operation) -> Result<Answer, Status> {
        self.ask_for_much(what).await.map(|(answer, _)| answer)
    }

    /// The same; the answer counts for as long as what comes with it is held.
    pub(super) async fn ask_for_much(&self, what: Operation) -> Result<(Answer, AnswerReservation), Status> {
        let read = matches!(what, Operation::Read(_) | Operation::ReadHere(_));
        match self.handle.ask_for_much(what).await {
            Ok((Ok(answer), held)) => Ok((answer, held)),
            Ok((Err(error), _)) => Err(refused(error)),
            Err(why) => Err(no_answer(why, read)),
        }
    }

    /// Returns once a quorum has confirmed what is applied here: whatever is read here from now on is no older than the call. Meanwhile
    /// the caller holds a query of so many bytes.
    pub(super) async fn confirm(&self, bytes: usize) -> Result<(), Status> {
        self.handle.confirm(bytes).await.map_err(|why| no_answer(why, true))
    }

    /// Asks the replica's own thread for the state that all agree on, or the one here.
    pub(super) async fn read(&self, query: Query, here: bool) -> Result<Answer, Status> {
        self.ask(if here { Operation::ReadHere(query) } else { Operation::Read(query) }).await
    }
}

/// The error that a client gets instead of an answer.
pub(super) fn no_answer(why: NoAnswer, read: bool) -> Status {
    known(match why {
        NoAnswer::Stopped => KnownError::Stopped,
        NoAnswer::Refused(refusal) => match refusal {
            Refusal::TooManyRequests => KnownError::TooManyRequests,
            // Nothing was changed by a read, so clients may ask again, and etcd's text tells them so.
            Refusal::LeaderChanged if read => KnownError::LeaderChanged,
            Refusal::LeaderChanged => KnownError::TimeoutDueToLeaderFail,
            Refusal::ConnectionLost => KnownError::TimeoutDueToConnectionLost,
            Refusal::TimedOut => KnownError::Timeout,
            // As Go's member, which waits for a leader until the call's own time is over: clients then ask again.
            Refusal::NeverSent => return Status::deadline_exceeded("context deadline exceeded"),
            Refusal::NotLeader => KnownError::NotLeader,
            Refusal::BadTransferee => KnownError::BadLeaderTransferee,
        },
    })
}

/// An error that etcd's clients know.
pub(super) fn known(known: KnownError) -> Status {
    ClientError::from(known).into()
}

/// An error of the state machine.
pub(super) fn refused(error: KeyspaceError) -> Status {
    ClientError::from(error).into()
}

/// The state machine returned the wrong kind of answer. This is a bug, and the client gets an internal error.
pub(super) fn mixed_up(answer: &Answer) -> Status {
    Status::internal(format!("quorate: an answer of another kind than was asked for: {answer:?}"))
}

/// Whether the member has been without a leader for too long to serve streams that require one.
fn is_abandoned(port: &ClientServiceContext) -> bool {
    let leaderless = port.board.leadership().borrow().leaderless;
    leaderless.is_some_and(|since| Options::default().ends_led_streams(since.elapsed(), port.config.election_timeout))
}
