//! The arguments of `quorate bench failover --hosts`.

use clap::{Args, ValueEnum};
use std::path::PathBuf;

#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Host and network failures")]
pub(crate) struct HostsArgs {
    /// Run each member in its own network namespace, and print a Markdown table. Requires Linux,
    /// root and iproute2
    #[arg(long, conflicts_with = "hang")]
    pub(crate) hosts: bool,
    /// Comma-separated scenarios [default: all except delay, cpu and snapshot]
    #[arg(long, value_delimiter = ',', requires = "hosts")]
    pub(crate) scenario: Vec<Scenario>,
    /// Whether members use mutual TLS with each other, comma-separated
    #[arg(long, value_delimiter = ',', default_value = "off,on", requires = "hosts")]
    pub(crate) peer_tls: Vec<PeerTls>,
    /// Seconds to run each scenario. A failure is repeated until this time or --kills is reached
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u64).range(1..=86_400), requires = "hosts")]
    pub(crate) duration: u64,
    /// Maximum number of clusters that run in parallel
    #[arg(long, default_value_t = 9, value_parser = clap::value_parser!(u16).range(1..), requires = "hosts")]
    pub(crate) jobs: u16,
    /// Keep the members' data, logs and journals even if no check fails
    #[arg(long, requires = "hosts")]
    pub(crate) keep: bool,
    /// Internal: execute the run that this directory is named after.
    #[arg(long, hide = true, requires = "hosts")]
    pub(crate) worker: Option<PathBuf>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub(crate) enum PeerTls {
    Off,
    On,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub(crate) enum Scenario {
    /// All packets from and to the leader are lost
    Silent,
    /// The leader's host loses power, and returns with another address
    NewAddress,
    /// The leader's host loses power, and returns within 3 s
    Reboot,
    /// Packets to the leader are lost
    Deaf,
    /// Packets from the leader are lost
    Mute,
    /// The leader is killed (SIGKILL)
    Kill,
    /// The leader is killed behind a TCP proxy that keeps accepting connections
    ProxyKill,
    /// The leader is paused (SIGSTOP)
    Hang,
    /// The leader is partitioned for 0.8 s
    Outage,
    /// Three of five members reach each other, and only one of them reaches the leader
    LeaseTrap,
    /// Four of five members, including the leader, reach only the fifth
    QuorumLoss,
    /// The leader is partitioned for 20 s; measures the time until it serves again
    Heal,
    /// All links lose 10% of their packets; an election is an error
    Loss,
    /// Round trips take 60 to 100 ms; an election is an error
    Delay,
    /// Two busy threads per CPU saturate the machine; an election is an error
    Cpu,
    /// A follower repeatedly needs a snapshot; an election is an error
    Snapshot,
}

impl Scenario {
    pub(crate) fn is_default(self) -> bool {
        !matches!(self, Scenario::Delay | Scenario::Cpu | Scenario::Snapshot)
    }

    /// Whether the leader stays healthy, so that any election is needless.
    pub(crate) fn forbids_elections(self) -> bool {
        matches!(self, Scenario::Loss | Scenario::Delay | Scenario::Cpu | Scenario::Snapshot)
    }
}
