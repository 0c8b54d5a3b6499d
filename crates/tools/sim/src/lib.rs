//! Deterministic cluster simulation with fault injection.
//!
//! Members run the production code: [`replica`], [`raft`] or [`zab`], and [`storage`]. Sockets,
//! threads, files and clocks are replaced by an event queue ordered by simulated time:
//!
//! ```text
//!              plan ◀── seed ──▶ chaos, workload
//!                        │
//!            ┌──────── world ────────┐         handles events sequentially
//!            │  timeline             │
//!            └──┬────────┬───────┬───┘
//!           network    driver   log_thread      simulated sockets and threads
//!                        │       │
//!                     Replica   Log    production code
//!                        │
//!                 CheckedCore ──▶ checker ──▶ invariants, after every step
//! ```
//!
//! A run has three phases. The *chaos* phase injects the faults selected by the seed. The *calm*
//! phase heals a subset of the members, the *core*, which must become available again. Finally, the
//! client history is checked for linearizability. The same seed always produces the same run:
//! [`Outcome::hash`] covers every event.
//!
//! Each seed also runs the *recovery* scenario on a separate cluster, which bounds the outage after
//! single faults.
//!
//! The `World` consists of parts, such as the `Timeline`, the `Members` and the `FaultInjector`. A
//! function borrows only the parts that it uses. It takes the whole world if it runs a member's
//! code, calls the `SystemUnderTest` or coordinates many parts.
//!
//! The `SystemUnderTest` trait covers everything protocol-specific: settings, links and storage. It
//! is implemented in `on_raft` and `on_zab`. The [`checker`] crate has the protocols' invariants.
//!
//! tests/README.md lists what is not simulated.

#![forbid(unsafe_code)]

mod aimed_faults;
mod chaos;
pub mod cli;
mod client_calls;
mod clock;
mod codec;
mod compound_faults;
mod describe;
mod disk;
mod disk_space;
mod driver;
mod event_queue;
mod fault;
mod feature;
mod healed_core;
mod hosts;
mod lifecycle;
mod linear;
mod liveness;
mod log_thread;
mod member;
mod member_copy;
mod member_queues;
mod members;
mod network;
mod on_raft;
mod on_zab;
mod options;
mod pacing;
mod plan;
mod priority;
mod protocol_io;
mod recording;
mod recovery;
mod registers;
mod run;
mod search;
mod shutdown;
mod system_under_test;
mod tcp;
mod timeline;
mod topology;
mod trace;
mod trials;
mod wal_corruption;
mod workload;
mod world;

pub use checker::{Coverage, Invariant, RareState, Violation};
pub use fault::{Fault, FaultCounts};
pub use options::{Scenario, SimOptions, SimTarget, SwitchableMechanism, UnknownName};
pub use recording::record;
pub use run::{Outcome, run};
pub use search::{Summary, search};
