//! Simulates whole clusters with faults, from one seed.
//!
//! The members run the product's own code: [`replica`], [`raft`] or [`zab`], and [`storage`]. The server's sockets, threads, files and
//! clock are simulated by a queue of events in the order of simulated time:
//!
//! ```text
//!              plan ◀── seed ──▶ chaos, workload
//!                        │
//!            ┌──────── world ────────┐         handles one event after the other
//!            │  event_queue          │
//!            └──┬────────┬───────┬───┘
//!           network    driver   log_thread      as the server's sockets and threads do
//!                        │       │
//!                     Replica   Log    the product's own code
//!                        │
//!                 CheckedCore ──▶ checker ──▶ invariants, after every step
//! ```
//!
//! A run has three parts. In the *chaos* the faults that the seed has drawn are injected. Then a core of the members is healed, and must
//! work again (*calm*). Last, the answers to clients are checked for linearizability. The same seed always gives the same run:
//! [`Outcome::hash`] covers every event.
//!
//! What differs between the protocols is behind one trait, `SystemUnderTest`: settings, links, storage and some invariants. Its
//! implementations are in `on_raft` and `on_zab`.
//!
//! See docs/VERIFICATION.md for the invariants and the faults.

#![forbid(unsafe_code)]

mod chaos;
mod checked_core;
mod checker;
pub mod cli;
mod client_calls;
mod clock;
mod codec;
mod compound_faults;
mod describe;
mod disk;
mod driver;
mod event_queue;
mod fault;
mod history;
mod invariant;
mod lifecycle;
mod linear;
mod liveness;
mod log_thread;
mod member;
mod member_change;
mod member_copy;
mod member_queues;
mod network;
mod on_raft;
mod on_zab;
mod options;
mod plan;
mod recording;
mod registers;
mod run;
mod search;
mod system_under_test;
mod topology;
mod trace;
mod trials;
mod workload;
mod world;

pub use fault::{Fault, FaultCounts};
pub use invariant::{Invariant, Violation};
#[cfg(feature = "mutants")]
pub use options::Mutant;
pub use options::{SimOptions, SimTarget, SwitchableMechanism, UnknownName};
pub use recording::film;
pub use run::{Outcome, run};
pub use search::{Summary, search};
