//! Command encoding, implemented separately for etcd and ZooKeeper.

use alloc::string::String;
use bytes::Bytes;
use consensus::{Entry, EntryKind, StateMachine};
use core::fmt;

/// The id of a client's write in the log. It is unique in the cluster and never reused. etcd: the
/// 64-bit request id. ZooKeeper: session and cxid.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct RequestId(pub u128);

/// Converts between a state machine's types and the log's bytes.
pub trait Codec {
    /// The state machine whose commands are encoded.
    type Machine: StateMachine;

    /// Assigns the id that identifies `request` in the log.
    fn id(&mut self, request: &<Self::Machine as StateMachine>::Request) -> RequestId;

    /// Whether this member issued the id, in this or an earlier process. `None` if ids do not
    /// identify their origin; forwarded requests are then never returned to their sender.
    fn is_local_id(&self, _id: RequestId) -> Option<bool> {
        None
    }

    /// The entry kind for `request`. Membership changes are proposed one at a time.
    fn kind(&self, _request: &<Self::Machine as StateMachine>::Request) -> EntryKind {
        EntryKind::Command
    }

    /// Whether `request` does no harm if it is applied twice, or after its rejection. It is then
    /// rejected as soon as the leader changes, so that its sender can repeat it.
    fn is_repeatable(&self, _request: &<Self::Machine as StateMachine>::Request) -> bool {
        false
    }

    /// Encodes a request for forwarding to the leader.
    fn encode_request(
        &self,
        id: RequestId,
        request: &<Self::Machine as StateMachine>::Request,
    ) -> Bytes;

    /// Decodes a forwarded request of the given entry kind.
    fn decode_request(
        &self,
        kind: EntryKind,
        data: &Bytes,
    ) -> Result<(RequestId, <Self::Machine as StateMachine>::Request), Undecodable>;

    /// Encodes a command for the log. `request` is the original request, encoded by
    /// `encode_request` or by a peer. Its bytes are reused if the command is identical.
    fn encode(
        &self,
        id: RequestId,
        command: &<Self::Machine as StateMachine>::Command,
        request: Bytes,
    ) -> Bytes;

    /// Decodes a log entry. With [cancelable requests](crate::Event::CancelableRequests), an empty
    /// one must be a no-op.
    fn decode(
        &self,
        entry: &Entry,
    ) -> Result<DecodedEntry<<Self::Machine as StateMachine>::Command>, Undecodable>;
}

/// A decoded log entry.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DecodedEntry<C> {
    /// The id of the originating request, if any.
    pub id: Option<RequestId>,
    /// `None` for a no-op.
    pub command: Option<C>,
}

/// The data cannot be decoded by this version. Fatal for a log entry, because skipping it would
/// make members diverge.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Undecodable(pub String);

impl fmt::Display for Undecodable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}
