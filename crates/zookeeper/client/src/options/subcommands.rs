//! Options of the commands that have their own syntax: `acl`, `quota`, `multi`, `config` and
//! `reconfig`.

use super::{CreateArgs, path};
use crate::{access, script};
use anyhow::{Result, anyhow};
use clap::{ArgGroup, Args, Parser, Subcommand};
use std::path::PathBuf;
use znodes::{Acl, QuotaValues};

/// An ACL, given as one argument.
#[derive(Clone, Debug)]
pub struct AclArg(pub Vec<Acl>);

pub(super) fn acl(text: &str) -> Result<AclArg> {
    access::parse(text).map(AclArg)
}

#[derive(Subcommand, Clone, Debug)]
pub enum AclAction {
    /// Print a node's ACL, one entry per line
    Get {
        /// Node path
        #[arg(value_parser = path)]
        path: String,
    },
    /// Replace a node's ACL. Permissions that are not listed are revoked
    Set {
        /// Node path
        #[arg(value_parser = path)]
        path: String,
        /// ACL entries as printed by `acl get`, such as world:anyone:r. The letters cdrwa mean
        /// create, delete, read, write, admin
        #[arg(value_name = "SCHEME:ID:PERMISSIONS", required = true, value_parser = acl)]
        acl: Vec<AclArg>,
        /// Also apply to all descendants
        #[arg(short = 'R', long, conflicts_with = "version")]
        recursive: bool,
        /// Fail unless the node has this ACL version (aclVersion)
        #[arg(long, default_value_t = -1, hide_default_value = true, allow_negative_numbers = true)]
        version: i32,
    },
}

#[derive(Subcommand, Clone, Debug)]
pub enum QuotaAction {
    /// Print quotas and current usage
    List {
        /// Root of the subtree to list
        #[arg(default_value = "/", value_parser = path)]
        path: String,
    },
    /// Set limits on a subtree. Unspecified limits are unchanged
    Set {
        /// Node path
        #[arg(value_parser = path)]
        path: String,
        #[command(flatten)]
        limits: QuotaLimits,
    },
    /// Remove the specified limits, or the entire quota if none is specified
    Delete {
        /// Node path
        #[arg(value_parser = path)]
        path: String,
        /// Remove the soft node count limit
        #[arg(short = 'n', long)]
        count: bool,
        /// Remove the soft byte limit
        #[arg(short = 'b', long)]
        bytes: bool,
        /// Remove the hard node count limit
        #[arg(short = 'N', long)]
        hard_count: bool,
        /// Remove the hard byte limit
        #[arg(short = 'B', long)]
        hard_bytes: bool,
    },
}

#[derive(Args, Clone, Debug)]
#[group(required = true, multiple = true)]
pub struct QuotaLimits {
    /// Soft limit on the node count, including the node itself. Violations are only logged
    #[arg(short = 'n', long, value_name = "NODES", value_parser = clap::value_parser!(i64).range(1..))]
    count: Option<i64>,
    /// Soft limit on the data size. Violations are only logged
    #[arg(short = 'b', long, value_name = "BYTES", value_parser = clap::value_parser!(i64).range(0..))]
    bytes: Option<i64>,
    /// Hard limit on the node count (requires enforceQuota=true on the servers)
    #[arg(short = 'N', long, value_name = "NODES", value_parser = clap::value_parser!(i64).range(1..))]
    hard_count: Option<i64>,
    /// Hard limit on the data size (requires enforceQuota=true on the servers)
    #[arg(short = 'B', long, value_name = "BYTES", value_parser = clap::value_parser!(i64).range(0..))]
    hard_bytes: Option<i64>,
}

impl QuotaLimits {
    pub fn usage(&self) -> QuotaValues {
        let mut usage = QuotaValues::default();
        let limits = [self.count, self.bytes, self.hard_count, self.hard_bytes];
        for ((_, key), limit) in crate::quota::KEYS.into_iter().zip(limits) {
            usage.set(key, limit.unwrap_or(-1));
        }
        usage
    }
}

#[derive(Args, Clone, Debug)]
pub struct ConfigArgs {
    /// Print only the version and the client addresses
    #[arg(short, long)]
    pub clients: bool,
    /// Keep running and print each new configuration
    #[arg(short, long)]
    pub watch: bool,
    /// Also print the config node's metadata
    #[arg(short, long, conflicts_with = "watch")]
    pub stat: bool,
}

#[derive(Args, Clone, Debug)]
#[command(group = ArgGroup::new("change").required(true).multiple(true).args(["add", "remove", "members", "file"]))]
pub struct ReconfigArgs {
    /// Servers to add or update: server.ID=HOST:PORT:PORT;CLIENT_PORT;SECURE_PORT, where the last
    /// two are optional
    #[arg(long, value_name = "SERVER,...", conflicts_with_all = ["members", "file"])]
    pub add: Vec<String>,
    /// IDs of the servers to remove
    #[arg(long, value_name = "ID,...", conflicts_with_all = ["members", "file"])]
    pub remove: Vec<String>,
    /// Replace the entire membership with these servers
    #[arg(long, value_name = "SERVER,...", conflicts_with = "file")]
    pub members: Vec<String>,
    /// Like --members, but read server.ID=... lines from a file
    #[arg(long)]
    pub file: Option<PathBuf>,
    /// Fail unless the current configuration has this version, as printed by `config`
    #[arg(short = 'v', long, value_name = "HEXADECIMAL")]
    pub version: Option<String>,
    /// Also print the config node's metadata
    #[arg(short, long)]
    pub stat: bool,
}

/// One operation of `multi`.
#[derive(Subcommand, Clone, Debug)]
pub enum MultiOperation {
    /// Create a node
    Create(CreateArgs),
    /// Write a node's data
    Set {
        #[arg(value_parser = path)]
        path: String,
        data: String,
        #[arg(short, long, default_value_t = -1, allow_negative_numbers = true)]
        version: i32,
    },
    /// Delete a node
    #[command(alias = "delete")]
    Rm {
        #[arg(value_parser = path)]
        path: String,
        #[arg(short, long, default_value_t = -1, allow_negative_numbers = true)]
        version: i32,
    },
    /// Abort unless the node exists and has this data version
    Check {
        #[arg(value_parser = path)]
        path: String,
        #[arg(short, long, default_value_t = -1, allow_negative_numbers = true)]
        version: i32,
    },
}

#[derive(Parser)]
#[command(no_binary_name = true, disable_help_flag = true, disable_help_subcommand = true)]
struct MultiOperationParser {
    #[command(subcommand)]
    operation: MultiOperation,
}

pub(crate) fn operation(text: &str) -> Result<MultiOperation> {
    let line = MultiOperationParser::try_parse_from(script::words(text)).map_err(|error| {
        let message = error.to_string();
        let first = message.lines().next().unwrap_or_default();
        anyhow!(
            "{}; expected create, set, rm or check with a path",
            first.trim_start_matches("error: ")
        )
    })?;
    match &line.operation {
        MultiOperation::Create(CreateArgs { parents: true, .. }) => {
            Err(anyhow!("--parents is not supported in multi"))
        }
        _ => Ok(line.operation),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn multi_operations_use_command_syntax() {
        assert!(
            matches!(operation("create /a 'two words' -s"), Ok(MultiOperation::Create(CreateArgs { data: Some(data), sequential: true, .. })) if data == "two words")
        );
        assert!(matches!(
            operation("check /a --version 3"),
            Ok(MultiOperation::Check { version: 3, .. })
        ));
        for (invalid, expected) in [
            ("", "expected create"),
            ("get /a", "'get'"),
            ("rm a", "must start with /"),
            ("create /a/b -p", "--parents"),
        ] {
            let error = operation(invalid).expect_err(invalid).to_string();
            assert!(error.contains(expected), "{invalid}: {error}");
        }
    }
}
