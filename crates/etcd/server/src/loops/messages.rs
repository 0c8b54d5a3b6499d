//! The messages between the two loops.

use crate::disk::DataEvent;
use crate::peer::member_list::StoredMemberList;
use consensus::NodeId;
use replica::{ProtocolCommand, ProtocolReport};
use storage::DurablePosition;

/// A message from the replica's loop to the protocol's.
pub(crate) enum MessageFromReplica {
    /// See [`ProtocolCommand`].
    Command(ProtocolCommand),
    /// The data file holds this. It comes before each [`ProtocolCommand::Durable`].
    Flushed(Option<DurablePosition>),
    /// These are the members, and those were removed, as of this index.
    Members { cluster: StoredMemberList, removed: Vec<NodeId>, index: u64 },
    /// Whether the data file lags so far behind that peers' messages are not read.
    DataFileLags(bool),
}

/// A message from the protocol's loop to the replica's.
pub(crate) enum MessageFromProtocol {
    /// See [`ProtocolReport`].
    Report(ProtocolReport),
    /// See [`DataEvent`].
    Data(DataEvent),
    /// A link to a peer stands. See [`etcd_member::PeerKinds::on_connected`].
    Connected { peer: NodeId, incarnation: u64 },
}
