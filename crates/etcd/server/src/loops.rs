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
//! They differ in scope and lifetime. A client's disconnect releases 1, but 2 and 3 travel with the
//! request. The member's own requests skip 1 and 2. Queue 4 holds commands that the replica has not
//! accepted, and 5 also takes back writes that a leader has returned.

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
