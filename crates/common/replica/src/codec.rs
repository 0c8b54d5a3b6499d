//! The encoding of commands. The crate that knows the original system implements it.

use alloc::string::String;
use bytes::Bytes;
use consensus::{Entry, EntryKind, StateMachine};
use core::fmt;

/// The id of a client's write in the log. It is unique in the cluster and never reused. etcd: the 64-bit request id. ZooKeeper: session and cxid.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct RequestId(pub u128);

/// Converts between a state machine's types and the log's bytes.
pub trait Codec {
    /// The state machine whose commands are encoded.
    type Machine: StateMachine;

    /// The id under which `request` is to go into the log.
    fn id(&mut self, request: &<Self::Machine as StateMachine>::Request) -> RequestId;

    /// Whether [`Self::id`] gave this id, here or in an earlier life of this member. `None`: ids do not tell. Then nobody gives back what was
    /// forwarded to him.
    fn is_own(&self, _id: RequestId) -> Option<bool> {
        None
    }

    /// Who reads the entry that `request` becomes. A change of the members goes into the log one at a time.
    fn kind(&self, _request: &<Self::Machine as StateMachine>::Request) -> EntryKind {
        EntryKind::Command
    }

    /// A request, as it is forwarded to the leader.
    fn encode_request(&self, id: RequestId, request: &<Self::Machine as StateMachine>::Request) -> Bytes;

    /// A request that a follower forwarded, and who reads the entry that it becomes.
    fn decode_request(
        &self,
        kind: EntryKind,
        data: &Bytes,
    ) -> Result<(RequestId, <Self::Machine as StateMachine>::Request), Undecodable>;

    /// A command, as the log keeps it. `request` is the request that it was prepared from, as `encode_request` or another member
    /// encoded it: where the command says the same, these are its bytes.
    fn encode(&self, id: RequestId, command: &<Self::Machine as StateMachine>::Command, request: Bytes) -> Bytes;

    /// What a log entry says.
    fn decode(&self, entry: &Entry) -> Result<DecodedEntry<<Self::Machine as StateMachine>::Command>, Undecodable>;
}

/// A decoded log entry.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DecodedEntry<C> {
    /// The request that it came from, if it names one.
    pub id: Option<RequestId>,
    /// `None`: nothing for the machine to do.
    pub command: Option<C>,
}

/// The error for bytes that this version cannot decode. In the log that is fatal: skipping an entry would make members differ.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Undecodable(pub String);

impl fmt::Display for Undecodable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}
