//! Type aliases for the IO-free parts of a ZooKeeper server.

pub(crate) mod codec;

pub(crate) type Protocol = zab::Zab;
pub(crate) type Tree = znodes::Tree;
/// Converts between the state machine's transactions and the log's bytes.
pub(crate) type Codec = codec::ZooKeeperCodec;
/// The protocol half of a member.
pub(crate) type ProtocolRunner = replica::ProtocolRunner<Protocol>;
/// The state machine half of a member.
pub(crate) type Replica = replica::Replica<Tree, Codec>;
/// An input to the replica.
pub(crate) type Event = replica::Event<Tree, znodes::ClientWriteRequest, znodes::Query>;
/// An action that the replica requests.
pub(crate) type Effect = replica::Effect<znodes::Response, znodes::Event>;
