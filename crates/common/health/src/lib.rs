//! Judges the health of an etcd cluster or a ZooKeeper ensemble.
//!
//! ```text
//!   Recorders ──▶ MemberFacts ──▶ ClusterFacts ──▶ judge ──▶ Verdict ──▶ terminal, status page, exit code, metric
//!   (each member)                 (any member, or a client)
//! ```
//!
//! [`judge`] is a pure function, so the status commands and the status page agree.
//! `docs/problems.md` describes every [`Kind`].

#![forbid(unsafe_code)]

mod facts;
mod metric;
mod problem;
mod recorders;
mod terminal;
mod verdict;

pub use facts::{
    Alarm, BackupFacts, Certificate, ClusterFacts, Contact, DiskSpace, Forgotten, LinkFacts,
    Lockout, LockoutCause, Member, MemberFacts, Product, ReloadFailure, Share, SyncFacts,
    UnresolvedPeer,
};
pub use metric::{SCRAPE_DELAY_MAX, problem_metric};
pub use problem::{Kind, Problem, Severity};
pub use recorders::{
    ClientRecorder, LinkRecorder, PendingSync, Recorders, RequestPoint, RequestTotals,
    SyncRecorder, TICK_INTERVAL, TlsFailures, WATCHER_STALL_MIN,
};
pub use terminal::{CHECK_HELP, EXIT_UNKNOWN};
pub use verdict::{MemberState, MemberVerdict, Verdict, judge, round_trip_limit};
