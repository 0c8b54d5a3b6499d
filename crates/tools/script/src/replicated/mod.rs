//! Members of a cluster with `replica=on`, which run the production replica around their protocol
//! core.
//!
//! Such a cluster forwards, resubmits and cancels requests as a server does, and is checked against
//! the simulator's invariants.
//!
//! ```text
//!   network, disk, clock ──▶ inputs ──▶ ProtocolRunner ──▶ events ──▶ Replica ──▶ calls
//!                                              ▲                         │
//!                                              └──────── commands ───────┘
//! ```
//!
//! Both queues are drained before a command ends, unless the process or its replica is paused.

mod calls;
mod driver;
mod host;
pub(crate) mod request;

pub(crate) use calls::CallState;
pub(crate) use host::Host;
