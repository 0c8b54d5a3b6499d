//! The command line, except for `quorate etcd`, whose flags are etcd's and stand in `member::flags`, and `quorate zookeeper`.

mod bench;
mod client;
mod login;
mod recover;
mod restore;
mod snapshot;
mod tls;

pub(crate) use self::tls::TlsArgs;
pub(crate) use bench::{
    BenchCommand, FailoverArgs, FailoverServerKind, ZooKeeperBenchArgs, ZooKeeperServerKind, ZooKeeperWorkload, etcd,
};
pub(crate) use client::{
    ClientArgs, CompactArgs, DelArgs, GetArgs, KeyRangeArgs, LeaseCommand, LeaseIdArg, MemberCommand, Order, OutputForm, PutArgs,
    SortBy, TxnArgs, WatchArgs, lease_id,
};
pub(crate) use login::{AuthCommand, LoginArgs, Permission, RoleCommand, Secret, UserCommand};
pub(crate) use recover::{RecoverArgs, ToEtcdArgs};
pub(crate) use restore::RestoreFromCopiesArgs;
pub(crate) use snapshot::{SnapshotCommand, SnapshotSaveArgs, SnapshotStatusArgs};

use clap::{Args, CommandFactory, Parser, Subcommand};
use std::path::PathBuf;
use std::time::Duration;

/// One binary that replaces etcd and ZooKeeper.
#[derive(Parser)]
#[command(name = "quorate", version = crate::version(), max_term_width = 120, after_help = "Start here: quorate dev")]
pub(crate) struct Cli {
    #[command(subcommand)]
    pub(crate) command: Command,
}

#[derive(Subcommand)]
pub(crate) enum Command {
    /// A cluster on this machine, one process per member; shows who leads, Ctrl-C ends it
    Dev(DevArgs),
    /// Elections step by step in a browser: stories, and a cluster to break and mend
    Lab(LabArgs),
    /// Say what a server would do with a configuration, without starting one
    Check(CheckArgs),
    /// One member, with etcd's own flags, ETCD_* variables and YAML file (see quorate etcd --help)
    #[command(disable_help_flag = true)]
    Etcd {
        /// etcd's flags
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        flags: Vec<String>,
    },
    /// One ZooKeeper server, with ZooKeeper's own zoo.cfg (see quorate zookeeper --help)
    #[command(disable_help_flag = true)]
    Zookeeper {
        /// zoo.cfg
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<String>,
    },
    /// Read a key, or many
    Get(GetArgs),
    /// Write a key
    Put(PutArgs),
    /// Delete a key, or many
    Del(DelArgs),
    /// Compare, and then do one thing or the other, all at once; read from standard input
    Txn(TxnArgs),
    /// Print what happens to a key, or many, until it is stopped
    Watch(WatchArgs),
    /// Leases: keys that go when nobody keeps them alive
    Lease {
        #[command(subcommand)]
        action: LeaseCommand,
    },
    /// Forget history up to a revision
    #[command(alias = "compaction")]
    Compact(CompactArgs),
    /// Read and write a ZooKeeper tree
    Zk {
        #[command(flatten)]
        reach: crate::zk::ConnectionArgs,
        #[command(subcommand)]
        action: crate::zk::ZkSubcommand,
    },
    /// How each member is
    Status(ClientArgs),
    /// Who is in the cluster; add, remove, move and promote members
    Member {
        #[command(subcommand)]
        action: MemberCommand,
    },
    /// Whether clients have to log in
    Auth {
        #[command(subcommand)]
        action: AuthCommand,
    },
    /// Who may log in, and in which roles
    User {
        #[command(subcommand)]
        action: UserCommand,
    },
    /// What users may read and write
    Role {
        #[command(subcommand)]
        action: RoleCommand,
    },
    /// Save all keys into a file, look into it, and make new members of it
    Snapshot {
        #[command(subcommand)]
        action: SnapshotCommand,
    },
    /// Make a new cluster of what stopped members of another one left, or of a snapshot
    Restore(RestoreFromCopiesArgs),
    /// Go on with one member of a cluster that lost its majority
    Recover(RecoverArgs),
    /// Give a stopped member's folder back to Go etcd, which goes on as that member
    ToEtcd(ToEtcdArgs),
    /// Explain why the leader changed, from the members' journals
    Why(WhyArgs),
    /// Run, replay and explain simulated clusters by seed
    Sim(SimArgs),
    /// Measure, ours or theirs
    Bench {
        #[command(subcommand)]
        action: BenchCommand,
    },
    /// Print a shell's completion script
    Completion {
        /// Which shell
        shell: clap_complete::Shell,
    },
    /// Prints the table of etcd's flags, as docs/reference/ has it
    #[command(hide = true)]
    FlagTable,
    /// Prints the table of zoo.cfg's keys, as docs/reference/ has it
    #[command(hide = true)]
    KeyTable,
    /// Writes the manual pages
    #[command(hide = true)]
    Manual {
        /// Into this folder
        folder: PathBuf,
    },
    /// Writes the pages of docs/reference/
    #[command(hide = true)]
    Reference {
        /// Into this folder
        folder: PathBuf,
    },
}

impl Cli {
    /// A shell's completion script, without the commands that are hidden.
    pub(crate) fn completion(shell: clap_complete::Shell) -> Vec<u8> {
        let mut script = Vec::new();
        let all = Cli::command();
        let shown = all.get_subcommands().filter(|command| !command.is_hide_set()).cloned();
        clap_complete::generate(shell, &mut clap::Command::new("quorate").subcommands(shown), "quorate", &mut script);
        script
    }
}

#[derive(Args, Clone, Debug)]
pub(crate) struct CheckArgs {
    /// An etcd.yml, a zoo.cfg, or a file of ETCD_* variables such as /etc/default/etcd [default: the variables that are set]
    pub(crate) file: Option<PathBuf>,
    /// etcd's flags, behind --
    #[arg(last = true)]
    pub(crate) flags: Vec<String>,
}

#[derive(Args, Clone, Debug)]
pub(crate) struct WhyArgs {
    /// Members' data folders, folders of these, copies of journals, or URLs of running members [default: the folders of `quorate dev`]
    pub(crate) places: Vec<PathBuf>,
    #[command(flatten)]
    pub(crate) tls: TlsArgs,
    /// Every change of the leader, each in short, and not the last one alone
    #[arg(long)]
    pub(crate) all: bool,
}

#[derive(Args, Clone, Debug)]
pub(crate) struct DevArgs {
    /// A ZooKeeper ensemble instead of an etcd cluster
    #[arg(long)]
    pub(crate) zookeeper: bool,
    /// With TLS, and certificates of its own in its folder
    #[arg(long, conflicts_with = "zookeeper")]
    pub(crate) tls: bool,
    /// How many members
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..=9))]
    pub(crate) members: u16,
    /// How many observers besides
    #[arg(long, default_value_t = 0, requires = "zookeeper", value_parser = clap::value_parser!(u16).range(0..=9))]
    pub(crate) observers: u16,
    /// The first member's client port; the next member's is 100 higher. etcd: each peer port is one above the client port. ZooKeeper:
    /// the quorum port is 707 above it and the election port 1707, so that 2181 goes with 2888 and 3888, and the AdminServer's port is
    /// one above it [default: 2379, or 2181]
    #[arg(long)]
    pub(crate) base_port: Option<u16>,
    /// Where the members keep their data [default: quorate-dev, or quorate-dev-zookeeper]
    #[arg(long)]
    pub(crate) dir: Option<PathBuf>,
    /// Delete what an earlier dev left there and start anew
    #[arg(long)]
    pub(crate) fresh: bool,
    /// Leave a dead member dead
    #[arg(long)]
    pub(crate) no_restart: bool,
    /// One line of JSON when ready, and one for each change of role
    #[arg(long)]
    pub(crate) json: bool,
}

#[derive(Args, Clone, Debug)]
pub(crate) struct LabArgs {
    /// Where the page is; 0 takes any that is free [default: 2300, or one that is free]
    #[arg(long)]
    pub(crate) port: Option<u16>,
}

#[derive(Args, Clone, Debug)]
pub(crate) struct SimArgs {
    /// Which protocol: raft or zab [default: raft]
    #[arg(long)]
    pub(crate) protocol: Option<String>,
    /// What runs above it: map (a small map), etcd (raft; etcd's own keyspace in its data file, leases, watches and bytes), or zookeeper
    /// (zab; ZooKeeper's own tree, sessions and bytes)
    #[arg(long, default_value = "map", value_parser = ["map", "etcd", "zookeeper"])]
    pub(crate) stack: String,
    /// Many seeds: 1..2000 has both ends
    #[arg(long, value_name = "FROM..TO", conflicts_with = "seed")]
    pub(crate) seeds: Option<String>,
    /// Begin no further seed after so many seconds; without --seeds from 1 on, as far as it gets
    #[arg(long = "for", value_name = "SECONDS", value_parser = seconds, conflicts_with = "seed")]
    pub(crate) patience: Option<Duration>,
    /// One seed
    #[arg(long)]
    pub(crate) seed: Option<u64>,
    /// How many members that vote
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u8).range(1..=48))]
    pub(crate) members: u8,
    /// How many more that only follow (zab)
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(u8).range(0..=16))]
    pub(crate) observers: u8,
    /// How long the chaos lasts, in simulated seconds
    #[arg(long, default_value_t = 60)]
    pub(crate) seconds: u64,
    /// Print the run in plain words; the same seed prints the same
    #[arg(long, requires = "seed")]
    pub(crate) trace: bool,
    /// Write the run's last moments into a page that plays anywhere: up to the violated rule, if there is one
    #[arg(long, requires = "seed", value_name = "FILE.html")]
    pub(crate) film: Option<PathBuf>,
    /// Switch mechanisms off, to see the harm: prevote, check-quorum, lease, early-election, lease-reads; zab: early-finalize
    #[arg(long, value_delimiter = ',')]
    pub(crate) off: Vec<String>,
}

pub(crate) fn seconds(text: &str) -> Result<Duration, String> {
    let seconds: f64 = text.trim_end_matches('s').parse().map_err(|_| format!("{text:?} is no number of seconds"))?;
    Duration::try_from_secs_f64(seconds).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;

    #[test]
    fn the_command_line_is_consistent() {
        Cli::command().debug_assert();
    }

    #[test]
    fn seconds_may_be_fractions() {
        assert_eq!(seconds("2.5s"), Ok(Duration::from_millis(2500)));
        assert!(seconds("soon").is_err() && seconds("-1").is_err());
    }
}
