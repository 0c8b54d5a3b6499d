//! The messages between the two loops.

use crate::disk::DataEvent;
use crate::peer::member_list::StoredMemberList;
use consensus::NodeId;
use etcd_member::PeerKind;
use replica::{ProtocolCommand, ProtocolReport};
use storage::DurablePosition;

/// A message from the replica loop to the protocol loop.
pub(crate) enum MessageFromReplica {
    /// See [`ProtocolCommand`].
    Command(ProtocolCommand),
    /// The data file's durable position. Sent before each [`ProtocolCommand::Durable`].
    Flushed(Option<DurablePosition>),
    /// The membership and the removed members as of `index`.
    Members { cluster: StoredMemberList, removed: Vec<NodeId>, index: u64 },
    /// Whether the data file lags far enough that the loop must stop reading peer messages.
    DataFileLags(bool),
}

/// A message from the protocol loop to the replica loop.
pub(crate) enum MessageFromProtocol {
    /// See [`ProtocolReport`].
    Report(ProtocolReport),
    /// See [`DataEvent`].
    Data(DataEvent),
    /// A peer connected. See [`etcd_member::PeerKinds::on_connected`].
    Connected { peer: NodeId, kind: PeerKind },
}
