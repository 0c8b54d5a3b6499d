//! Command-line definitions. Each front end adds its [`options`] to these commands.

pub(crate) mod auth;
pub(crate) mod cluster;
pub(crate) mod connections;
pub(crate) mod etcdctl;
pub(crate) mod etcdutl;
pub(crate) mod go_flags;
pub(crate) mod kv;
pub(crate) mod options;
pub(crate) mod snapshot;
pub(crate) mod version;
pub(crate) mod words;

use clap::{Args, Parser, Subcommand};
use std::path::PathBuf;

/// The commands of both front ends.
#[derive(Subcommand)]
pub(crate) enum SharedCommand {
    /// Get a key or a range of keys
    Get(kv::GetArgs),
    /// Set the value of a key
    Put(kv::PutArgs),
    /// Delete a key or a range of keys
    Del(kv::DelArgs),
    /// Run a transaction read from standard input
    #[command(
        after_help = "The input has three sections, each ended by an empty line: comparisons, requests on \
             success, requests on failure.\n\nExample: printf 'mod(\"k\") = \"0\"\\n\\nput k \
             first\\n\\nget k\\n\\n' | quorate txn"
    )]
    Txn {
        /// Prompt for each section
        #[arg(short, long)]
        interactive: bool,
    },
    /// Manage leases
    #[command(subcommand)]
    Lease(kv::LeaseCommand),
    /// Discard the key history before a revision
    #[command(visible_alias = "compaction")]
    Compact(kv::CompactArgs),
    /// Manage cluster membership
    #[command(subcommand)]
    Member(cluster::MemberCommand),
    /// Enable or disable authentication
    #[command(subcommand)]
    Auth(auth::AuthCommand),
    /// Manage users
    #[command(subcommand)]
    User(auth::UserCommand),
    /// Manage roles and their permissions
    #[command(subcommand)]
    Role(auth::RoleCommand),
    /// Save, inspect and restore snapshots
    #[command(subcommand)]
    Snapshot(snapshot::SnapshotCommand),
}

#[derive(Subcommand)]
pub(crate) enum QuorateCommand {
    #[command(flatten)]
    Shared(SharedCommand),
    /// Watch a key or a range of keys for changes
    Watch(kv::WatchArgs),
    /// Show the status of each endpoint, and diagnose the whole cluster
    Status {
        #[arg(long, help = health::CHECK_HELP)]
        check: bool,
    },
    /// List and disarm alarms
    #[command(subcommand)]
    Alarm(cluster::AlarmCommand),
    /// Query individual endpoints
    #[command(subcommand)]
    Endpoint(cluster::EndpointCommand),
    /// Defragment members (Quorate members reclaim space automatically)
    Defrag {
        #[command(flatten)]
        scope: cluster::ScopeArgs,
    },
    /// Transfer leadership; the endpoints must include the current leader
    MoveLeader {
        /// ID or name of the new leader
        member: String,
    },
    /// Show which prefixes take the space, and which clients and prefixes make the load
    Top(usage::TopArgs),
    /// List the client connections of all members, those with the most watchers and leases first
    Connections(usage::connections::ConnectionsArgs<connections::ConnectionsCommand>),
    /// Show, upgrade or downgrade the etcd cluster version
    #[command(subcommand)]
    ClusterVersion(version::ClusterVersionCommand),
    /// Restore a cluster from a snapshot or from copies of data directories
    Restore(snapshot::RestoreArgs),
    /// Recover from quorum loss by making one stopped member the only member
    Recover(snapshot::RecoverArgs),
    /// Convert a stopped member's data directory for Go etcd
    #[command(
        after_help = "Start Go etcd with the same flags afterwards. Quorate's files are kept in a \
             subdirectory."
    )]
    ToEtcd(snapshot::DataDirArgs),
}

#[derive(Parser)]
pub(crate) struct Etcdctl {
    #[command(subcommand)]
    pub(crate) command: EtcdctlCommand,
    #[command(flatten)]
    pub(crate) options: options::EtcdctlOptions,
}

#[derive(Subcommand)]
pub(crate) enum EtcdctlCommand {
    #[command(flatten)]
    Shared(SharedCommand),
    /// Watch a key or a range of keys for changes
    Watch(etcdctl::WatchCommandArgs),
    /// Hold a named lock until interrupted, or while a command runs
    Lock(etcdctl::LockArgs),
    /// Campaign in a leader election, or observe it
    Elect(etcdctl::ElectArgs),
    /// Copy keys to another cluster, and keep them up to date
    MakeMirror(Box<etcdctl::MirrorArgs>),
    /// Run a test workload against the cluster
    #[command(subcommand)]
    Check(etcdctl::CheckCommand),
    /// Lower the cluster version
    #[command(subcommand)]
    Downgrade(etcdctl::DowngradeCommand),
    /// List and disarm alarms
    #[command(subcommand)]
    Alarm(cluster::AlarmCommand),
    /// Defragment members (Quorate members reclaim space automatically)
    Defrag {
        #[command(flatten)]
        scope: cluster::ScopeArgs,
        /// Defragment this data directory of a stopped member instead, like `etcdutl defrag`
        #[arg(long, conflicts_with = "cluster")]
        data_dir: Option<PathBuf>,
    },
    /// Query individual endpoints
    #[command(subcommand)]
    Endpoint(cluster::EndpointCommand),
    /// Transfer leadership; the endpoints must include the current leader
    MoveLeader {
        /// Hexadecimal ID of the new leader
        #[arg(value_name = "MEMBER", value_parser = cluster::member_id)]
        id: u64,
    },
    /// List the options that every command accepts
    Options,
    #[command(flatten)]
    Tool(ToolCommand),
}

/// The commands of both `etcdctl` and `etcdutl`.
#[derive(Subcommand)]
pub(crate) enum ToolCommand {
    /// Print a shell completion script
    Completion {
        /// Shell to generate the script for
        shell: clap_complete::Shell,
    },
    /// Print the version
    Version,
}

/// Returns the arguments of `T`, to be listed after a command's own arguments.
pub(crate) fn arguments_of<T: Args>() -> Vec<clap::Arg> {
    T::augment_args(clap::Command::default())
        .get_arguments()
        .map(|arg| arg.clone().display_order(None))
        .collect()
}
