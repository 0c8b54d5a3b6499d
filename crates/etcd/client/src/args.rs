//! Command-line arguments.

mod client;
mod login;
mod recover;
mod restore;
mod snapshot;
mod tls;

pub use self::tls::TlsArgs;
pub use client::{
    ClientArgs, CompactArgs, DelArgs, GetArgs, KeyRangeArgs, LeaseCommand, LeaseIdArg, MemberCommand, Order, OutputForm, PutArgs,
    SortBy, TxnArgs, WatchArgs, lease_id,
};
pub use login::{AuthCommand, LoginArgs, Permission, RoleCommand, Secret, UserCommand};
pub use recover::{RecoverArgs, ToEtcdArgs};
pub use restore::RestoreFromCopiesArgs;
pub use snapshot::{SnapshotCommand, SnapshotSaveArgs, SnapshotStatusArgs};
