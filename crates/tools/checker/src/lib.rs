//! The safety invariants of Raft and Zab, for any driver that runs the production cores in one
//! process.
//!
//! A [`Checker`] holds the global view of a cluster. Each member's core is wrapped in a
//! [`CheckedCore`], which reports every step. The driver reports everything that happens outside
//! the core, and reads the result with [`SharedChecker::violation`]. A member is identified by its
//! index, which is its id minus one.
//!
//! # What a driver reports
//!
//! | When | Call |
//! |---|---|
//! | Setup | [`Checker::new`] with a [`RaftCheckerState`] or a [`ZabCheckerState`]; [`Checker::add_member`] for a later member |
//! | Setup, for each Java server | [`Checker::set_java_server`] |
//! | Startup, Raft with a corrupt WAL | [`Checker::on_corrupt_wal_opened`] |
//! | Startup, from a snapshot | [`Checker::restored`] |
//! | Startup, Zab | [`Checker::on_recovered`], with the bound of a repair |
//! | Startup, last | [`Checker::on_started`], then [`CheckedCore::new`] |
//! | Before a Raft message arrives | [`Checker::on_peer_message`] |
//! | Before Raft learns of a peer's exit | [`Checker::on_peer_exited`] |
//! | Before a Raft membership change is proposed | [`Checker::on_change_proposed`] |
//! | After a Zab step, with `reconfig` | [`Checker::on_memberships`] |
//! | After a Raft member becomes leader | [`Checker::check_leases`] |
//! | Before `Input::Persisted` | [`Checker::synced`] |
//! | Before `Input::Fetched` | [`Checker::check_fetched`] |
//! | Before `Input::Installed` | [`Checker::restored`] |
//! | For each applied entry, before `Input::Applied` | [`Checker::machine_applied`] |
//! | A local snapshot starts, and is durable | [`Checker::check_stored_state`], [`Checker::snapshot_saved`] |
//! | A client gets a response | [`Checker::check_response`] for a write, [`Checker::check_read`] for a linearizable read |
//! | A write's call ends without success | [`Checker::on_write_abandoned`] |
//! | A process exits | [`Checker::on_exit`] |
//! | Zab files are damaged | [`Checker::on_damaged`] |
//! | A disk is wiped, or put back to a copy | [`Checker::on_wiped`] or [`Checker::on_recoverable_wipe`] |
//! | A data file is corrupt, and is replaced | [`Checker::on_snapshot_lost`], [`Checker::on_snapshot_replaced`] |
//!
//! Public fields are only for reading. To fork a cluster, call [`SharedChecker::fork`], clone each
//! core, and call [`CheckedCore::attach`] on the clone.
//!
//! [`Invariant`] lists the invariants.

#![forbid(unsafe_code)]

mod checked_core;
mod checker;
mod history;
mod invariant;
mod liveness;
mod member_change;
mod on_raft;
mod on_zab;
mod rare_state;
mod real_time;
mod rules;

pub use checked_core::CheckedCore;
pub use checker::{Checker, MemberRecord, SharedChecker, id, member_index};
pub use history::{EntriesByEpoch, EntryRecord, mix, mix_bytes};
pub use invariant::durable::RecoveredState;
pub use invariant::{Invariant, Violation};
pub use liveness::{Standing, must_recover};
pub use member_change::MemberChange;
pub use on_raft::{RaftCheckerState, RaftMemberCheckerState, RaftRules};
pub use on_zab::{ZabCheckerState, ZabMemberCheckerState, ZabRules, may_lack_history};
pub use rare_state::{Coverage, MemberStates, RareState, StateSet};
pub use real_time::real_time_violations;
pub use rules::Rules;
