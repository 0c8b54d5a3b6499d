//! The commands in the log.

use crate::{
    AuthRequest, Caller, CompactRequest, DeleteRangeRequest, GoRelease, Member, PutRequest,
    RangeRequest, TxnRequest,
};
use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;

/// The decoded content of an etcd log entry. A client request is its own command (`prepare` is the
/// identity).
///
/// The server validates client requests first ([`crate::check_put`] and related functions). Like
/// etcd, the state machine applies log entries whether or not they were validated.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Command {
    /// Writes one key.
    Put(PutRequest),
    /// Deletes one key or a range.
    DeleteRange(DeleteRangeRequest),
    /// A transaction.
    Txn(TxnRequest),
    /// A read that a Go member sent through the log.
    Range(RangeRequest),
    /// Discards the history before a revision.
    Compact(CompactRequest),
    /// Grants a lease.
    LeaseGrant(LeaseGrantRequest),
    /// Revokes a lease and deletes its attached keys in one revision.
    LeaseRevoke {
        /// The lease id.
        id: i64,
    },
    /// Records remaining lease TTLs for the next leader.
    LeaseCheckpoint(Vec<LeaseCheckpoint>),
    /// Activates, deactivates or lists alarms.
    Alarm(AlarmRequest),
    /// A membership change, from a raftpb.ConfChange.
    Member(MemberChange),
    /// Publishes a member's name and client URLs at startup.
    MemberAttributes {
        /// The member id.
        id: u64,
        /// The member name.
        name: String,
        /// The advertised client URLs.
        client_urls: Vec<String>,
    },
    /// Sets the cluster version, such as `3.5.0`.
    ClusterVersion(String),
    /// Enables or cancels a cluster downgrade. The keyspace only stores this state.
    Downgrade(DowngradeState),
    /// Makes a restored cluster continue at a higher revision. It has no effect once a member has
    /// served clients, nor ever on Go members.
    SkipRevisions {
        /// The new revision.
        to: i64,
    },
    /// Reads or changes users and roles.
    Auth(AuthRequest),
    /// A command on behalf of a user. Permissions are checked when it is applied. Never nested.
    AsUser(Caller, Box<Command>),
    /// A command of a mixed cluster, to be applied as its Go members apply it. Always the outermost
    /// wrapper.
    AsRelease(GoRelease, Box<Command>),
    /// Describes a Go member's request that changes none of this state, such as a v2 API write. It
    /// fails with [`crate::KeyspaceError::Unsupported`] and has no effect.
    Unsupported(String),
}

impl Command {
    /// The command without its [`Command::AsRelease`] and [`Command::AsUser`] wrappers.
    pub fn inner(&self) -> &Command {
        match self {
            Command::AsRelease(_, command) => command.inner(),
            Command::AsUser(_, command) => command,
            command => command,
        }
    }

    /// The user on whose behalf the command runs.
    pub fn caller(&self) -> Option<&Caller> {
        match self {
            Command::AsRelease(_, command) => command.caller(),
            Command::AsUser(caller, _) => Some(caller),
            _ => None,
        }
    }
}

/// A request to grant a lease.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct LeaseGrantRequest {
    /// The lease id, chosen by the proposer. Never 0.
    pub id: i64,
    /// Time to live without a keep-alive, in seconds.
    pub ttl: i64,
}

/// A checkpoint of a lease's remaining TTL.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct LeaseCheckpoint {
    /// The lease id.
    pub id: i64,
    /// The remaining TTL in seconds.
    pub remaining_ttl: i64,
}

/// A request to activate, deactivate or list alarms.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct AlarmRequest {
    /// The action to perform.
    pub action: AlarmAction,
    /// The member id. When listing, 0 means all members.
    pub member: u64,
    /// The kind of alarm.
    pub alarm: AlarmKind,
}

/// The action of an alarm request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AlarmAction {
    /// List active alarms.
    Get,
    /// Raise the alarm.
    Activate,
    /// Clear the alarm.
    Deactivate,
}

/// The kind of an alarm.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum AlarmKind {
    /// Unspecified. When listing, matches all kinds.
    None,
    /// A member is out of space. Commands that add data are rejected.
    NoSpace,
    /// The members' data has diverged. All key operations are rejected.
    Corrupt,
}

/// An active alarm.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Alarm {
    /// The kind of alarm.
    pub alarm: AlarmKind,
    /// The id of the affected member.
    pub member: u64,
}

/// The state of a cluster downgrade.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct DowngradeState {
    /// Whether a downgrade is enabled.
    pub enabled: bool,
    /// The target version, such as `3.5.0`. The keyspace retains it after the downgrade, until the
    /// cluster version changes again.
    pub version: String,
}

impl DowngradeState {
    /// The target version of a downgrade in progress.
    pub fn target(&self) -> Option<&str> {
        self.enabled.then_some(&self.version)
    }
}

/// A membership change.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum MemberChange {
    /// AddNode or AddLearnerNode.
    Add(Member),
    /// AddLearnerNode with the proposer's learner limit, which applies instead of each member's own
    /// setting.
    AddLearner {
        /// The new learner.
        member: Member,
        /// Maximum number of learners, including this one.
        learners_max: usize,
    },
    /// AddNode with `isPromote`: a learner becomes a voter.
    Promote {
        /// The member id.
        id: u64,
    },
    /// UpdateNode: replaces the peer URLs.
    Update {
        /// The member id.
        id: u64,
        /// The new peer URLs.
        peer_urls: Vec<String>,
        /// The flag as logged. etcd always writes `false`, regardless of the member's role.
        is_learner: bool,
    },
    /// RemoveNode. The id is never reused.
    Remove {
        /// The member id.
        id: u64,
    },
}

impl MemberChange {
    /// The id of the affected member.
    pub fn member(&self) -> u64 {
        match self {
            MemberChange::Add(member) | MemberChange::AddLearner { member, .. } => member.id,
            MemberChange::Promote { id }
            | MemberChange::Update { id, .. }
            | MemberChange::Remove { id } => *id,
        }
    }
}
