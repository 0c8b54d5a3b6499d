//! Type aliases for the IO-free parts of an etcd member.

use etcd_storage::Machine;
use std::convert::Infallible;

pub(crate) type Protocol = raft::Raft;
/// Converts between the state machine's commands and the log's bytes.
pub(crate) type Codec = super::codec::EtcdCodec;
/// The protocol's half of a member.
pub(crate) type ProtocolRunner = replica::ProtocolRunner<Protocol>;
/// The state machine's half of a member.
pub(crate) type Replica = replica::Replica<Machine, Codec>;
/// An input to the replica.
pub(crate) type Event = replica::Event<Machine, keyspace::Command, keyspace::Query>;
/// An action that the replica requests.
pub(crate) type Effect = replica::Effect<keyspace::KeyspaceResult, Infallible>;
