//! The two event loops of a member: [`protocol`] drives Raft, and [`self::replica`] drives the
//! state machine.
//!
//! # The queues of a put
//!
//! A put passes five queues before it reaches the log. The first three are budgets: they count the
//! put, but do not store it.
//!
//! | Queue | Module | Scope | Holds a put until | When full |
//! |---|---|---|---|---|
//! | 1. `Budgets::writes` | `listen/limits` | Bytes, shared fairly among connections | it has a response | The put waits |
//! | 2. `Budgets::queue` | `listen/limits` | Slots, shared fairly among connections | it leaves queue 4 | The put waits |
//! | 3. `ReplicaHandle::queued` | `shared/handle` | Bytes of all requests in the replica's channel or in queue 4 | it leaves queue 4 | The put is rejected |
//! | 4. `WriteQueue` | `etcd/member/overload` | Writes in arrival order, with urgent ones first | the replica and the data file have room | Queue 3 is its limit |
//! | 5. `UnsentRequests` | `common/replica/unsent` | Writes that the replica has accepted | a leader is reachable and its log has room | The put stays in queue 4 |
//!
//! Merging any two neighbors would lose a property:
//!
//! - 1 and 2: a quiet client waits behind at most 256 writes of a flooding one, instead of the 4,096
//!   that fit in 1. If 2 also lasted until the response, 256 writes per round trip would be a distant
//!   client's throughput. Only 2 keeps counting a write whose call was canceled.
//! - 2 and 3: a connection's first write always fits in 2, so clients that write and reconnect could
//!   fill the memory. 3 has no exemption, and also counts reads and the member's own requests.
//! - 3 and 4: 3 is only the size limit of 4 and of the channel before it. Client threads check it,
//!   because they can fill that channel while the replica is busy.
//! - 4 and 5: 4 holds commands that the replica has not accepted, so it can put lease writes first
//!   and wait for etcd's data file. 5 is shared with ZooKeeper, keeps the order of accepted writes,
//!   and takes back those that a leader has returned.

mod apply_observer;
pub(crate) mod codec;
pub(crate) mod messages;
mod pending;
pub(crate) mod protocol;
mod read_batching;
pub(crate) mod replica;
mod step_budget;
mod tracked_writes;
pub(crate) mod types;
pub(crate) mod watch_streams;
