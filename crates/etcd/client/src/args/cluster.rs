//! Arguments of the membership and maintenance commands.

use anyhow::anyhow;
use clap::{Args, Subcommand};

#[derive(Subcommand)]
pub(crate) enum MemberCommand {
    /// List all members
    List {
        /// Linearizable (l), or serializable and possibly stale (s), which works without a quorum
        #[arg(long, default_value = "l", value_parser = ["l", "s"])]
        consistency: String,
    },
    /// Add a member and print how to start it
    #[command(after_help = "Example: quorate member add m4 --peer-urls http://10.0.0.4:2380")]
    Add {
        /// Name of the new member
        name: String,
        /// Comma-separated peer URLs
        #[arg(long, value_name = "URLS", value_delimiter = ',', required = true)]
        peer_urls: Vec<String>,
        /// Add a learner, which does not vote until it is promoted
        #[arg(long)]
        learner: bool,
    },
    /// Remove a member permanently
    #[command(after_help = "Example: quorate member remove m3")]
    Remove {
        /// Member ID or name
        member: String,
    },
    /// Change the peer URLs of a member
    #[command(after_help = "Example: quorate member update m3 --peer-urls http://10.0.0.5:2380")]
    Update {
        /// Member ID or name
        member: String,
        /// Comma-separated peer URLs
        #[arg(long, value_name = "URLS", value_delimiter = ',', required = true)]
        peer_urls: Vec<String>,
    },
    /// Promote a learner to a voting member
    #[command(after_help = "Example: quorate member promote m4")]
    Promote {
        /// Member ID or name
        member: String,
    },
}

#[derive(Subcommand)]
pub(crate) enum AlarmCommand {
    /// List all alarms
    List,
    /// Disarm all alarms
    Disarm,
}

#[derive(Subcommand)]
pub(crate) enum EndpointCommand {
    /// Check that each endpoint serves linearizable reads and has no alarms
    Health(ScopeArgs),
    /// Show the status of each endpoint
    Status(ScopeArgs),
    /// Print the hash of each endpoint's key history
    Hashkv {
        #[command(flatten)]
        scope: ScopeArgs,
        /// Last revision to include; 0 means the latest
        #[arg(long, default_value_t = 0)]
        rev: i64,
    },
}

#[derive(Args, Clone, Copy)]
pub(crate) struct ScopeArgs {
    /// Use all endpoints from the cluster's member list
    #[arg(long)]
    pub(crate) cluster: bool,
}

pub(crate) fn member_id(text: &str) -> anyhow::Result<u64> {
    u64::from_str_radix(text, 16).map_err(|_| {
        anyhow!(
            "bad member ID arg (strconv.ParseUint: parsing {text:?}: invalid syntax), expecting ID \
             in Hex"
        )
    })
}
