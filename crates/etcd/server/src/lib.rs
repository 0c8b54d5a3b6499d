//! One member of an etcd cluster: the sockets, the threads and the clock around it.

#![forbid(unsafe_code)]

#[macro_use]
extern crate cli;

mod acceptor;
mod address;
mod announce;
mod assemble;
mod auth;
mod birth;
mod budget;
mod codec;
pub mod command;
mod compactor;
mod config;
mod connection_slots;
mod corruption;
mod data_dir;
mod decision_log;
mod disk;
mod engine;
mod error;
mod handle;
mod import;
mod join;
mod last_member;
mod lessor;
mod listen;
mod member;
mod membership;
mod metrics;
mod peer;
mod priority;
mod promotion;
mod protocol_loop;
mod quota;
mod recovery_flags;
mod rejected_peers;
mod replica_loop;
mod restore;
mod same_urls;
mod staging;
mod status;
mod step_budget;
mod stopped;
mod to_etcd;
mod unread;
mod versions;
mod views;
mod waiting;
mod watch;
mod workers;

pub use auth::{JwtKeys, TokenKind, TokenOptionError};
pub use compactor::Retention;
pub use config::{ClusterState, Config};
pub use data_dir::inspect_data_dir;
pub use disk::ExportError;
pub use error::{FatalError, StartError, StartOrFatalError};
pub use import::ImportError;
pub use last_member::{RecoverError, StoppedMemberSummary, look_at_last_member, recover_last_member};
pub use member::MemberHandle;
pub use restore::{
    GoFileError, InputFolderSummary, RestoreFault, RestoreOptions, RestoreReport, RestoredFrom, SnapshotStatus, restore,
    snapshot_status,
};
pub use runtime::{cuts, page};
pub use same_urls::{are_same, unknown_host};
pub use stopped::OpenStoppedMemberError;
pub use to_etcd::{FolderConversionError, give_to_etcd};
pub use versions::check_versions;
