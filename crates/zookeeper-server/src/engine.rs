//! Type aliases for the IO-free parts of a ZooKeeper server.

/// The protocol.
pub(crate) type Protocol = zab::Zab;
/// The state machine.
pub(crate) type Tree = znodes::Tree;
/// Converts between the state machine's transactions and the log's bytes.
pub(crate) type Codec = super::codec::ZooKeeperCodec;
/// One member.
pub(crate) type Replica = replica::Replica<Protocol, Tree, Codec>;
/// An input to the replica.
pub(crate) type Event = replica::Event<zab::Message, Tree, znodes::Request, znodes::Query>;
/// An action that the replica requests.
pub(crate) type Effect = replica::Effect<zab::Message, zab::Decision, znodes::Response, znodes::Event>;
