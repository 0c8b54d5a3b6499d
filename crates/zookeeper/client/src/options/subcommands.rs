//! Options of the commands that have their own syntax: `acl`, `quota`, `multi`, `config` and `reconfig`.

use super::{CreateArgs, path};
use crate::{access, script};
use clap::{ArgGroup, Args, Parser, Subcommand};
use std::path::PathBuf;
use znodes::{Acl, QuotaValues};

/// An ACL, given as one argument.
#[derive(Clone, Debug)]
pub struct AccessList(pub Vec<Acl>);

pub(super) fn acl(text: &str) -> Result<AccessList, String> {
    access::parse(text).map(AccessList)
}

#[derive(Subcommand, Clone, Debug)]
pub enum AclAction {
    /// Print who may do what, an entry a line
    Get {
        /// The node
        #[arg(value_parser = path)]
        path: String,
    },
    /// Say who may do what. What is not said is forbidden
    Set {
        /// The node
        #[arg(value_parser = path)]
        path: String,
        /// Entries as `acl get` prints them, such as world:anyone:r. The letters mean create, delete, read, write, administer
        #[arg(value_name = "SCHEME:ID:PERMISSIONS", required = true, value_parser = acl)]
        acl: Vec<AccessList>,
        /// For all nodes below it, too
        #[arg(short = 'R', long, conflicts_with = "version")]
        recursive: bool,
        /// Only if the list has this version (aclVersion)
        #[arg(long, default_value_t = -1, hide_default_value = true, allow_negative_numbers = true)]
        version: i32,
    },
}

#[derive(Subcommand, Clone, Debug)]
pub enum QuotaAction {
    /// Print quotas, and what is used
    List {
        /// Of this node and those below it
        #[arg(default_value = "/", value_parser = path)]
        path: String,
    },
    /// Limit a node and all below it. Limits that are not named stay
    Set {
        /// The node
        #[arg(value_parser = path)]
        path: String,
        #[command(flatten)]
        limits: QuotaLimits,
    },
    /// Lift limits, or the whole quota if none is named
    Delete {
        /// The node
        #[arg(value_parser = path)]
        path: String,
        /// That of nodes
        #[arg(short = 'n', long)]
        count: bool,
        /// That of bytes
        #[arg(short = 'b', long)]
        bytes: bool,
        /// The hard one of nodes
        #[arg(short = 'N', long)]
        hard_count: bool,
        /// The hard one of bytes
        #[arg(short = 'B', long)]
        hard_bytes: bool,
    },
}

#[derive(Args, Clone, Debug)]
#[group(required = true, multiple = true)]
pub struct QuotaLimits {
    /// So many nodes, itself among them. The servers log what is above
    #[arg(short = 'n', long, value_name = "NODES", value_parser = clap::value_parser!(i64).range(1..))]
    count: Option<i64>,
    /// So many bytes of data. The servers log what is above
    #[arg(short = 'b', long, value_name = "BYTES", value_parser = clap::value_parser!(i64).range(0..))]
    bytes: Option<i64>,
    /// Refuse more nodes than these, if the servers have enforceQuota=true
    #[arg(short = 'N', long, value_name = "NODES", value_parser = clap::value_parser!(i64).range(1..))]
    hard_count: Option<i64>,
    /// Refuse more data than this, if the servers have enforceQuota=true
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
    /// Only what clients need: the version and the servers' addresses
    #[arg(short, long)]
    pub clients: bool,
    /// Go on and print each new list
    #[arg(short, long)]
    pub watch: bool,
    /// Print what is known of it beside its data
    #[arg(short, long, conflicts_with = "watch")]
    pub stat: bool,
}

#[derive(Args, Clone, Debug)]
#[command(group = ArgGroup::new("change").required(true).multiple(true).args(["add", "remove", "members", "file"]))]
pub struct ReconfigArgs {
    /// Servers that join, or have new addresses: server.ID=HOST:PORT:PORT;CLIENT_PORT
    #[arg(long, value_name = "SERVER,...", conflicts_with_all = ["members", "file"])]
    pub add: Vec<String>,
    /// Numbers of servers that leave
    #[arg(long, value_name = "ID,...", conflicts_with_all = ["members", "file"])]
    pub remove: Vec<String>,
    /// All servers, in place of the present list
    #[arg(long, value_name = "SERVER,...", conflicts_with = "file")]
    pub members: Vec<String>,
    /// The same, from a file with the lines server.ID=...
    #[arg(long)]
    pub file: Option<PathBuf>,
    /// Only if the present list has this version, as `config` prints it
    #[arg(short = 'v', long, value_name = "HEXADECIMAL")]
    pub version: Option<String>,
    /// Print what is known of the new list beside its data
    #[arg(short, long)]
    pub stat: bool,
}

/// A part of `multi`.
#[derive(Subcommand, Clone, Debug)]
pub enum MultiOperation {
    /// Create a node
    Create(CreateArgs),
    /// Write a node's data
    Set {
        #[arg(value_parser = path)]
        path: String,
        data: String,
        #[arg(long, default_value_t = -1, allow_negative_numbers = true)]
        version: i32,
    },
    /// Delete a node
    Rm {
        #[arg(value_parser = path)]
        path: String,
        #[arg(long, default_value_t = -1, allow_negative_numbers = true)]
        version: i32,
    },
    /// Do all this only if the node is there, and its data has this version
    Check {
        #[arg(value_parser = path)]
        path: String,
        #[arg(long, default_value_t = -1, allow_negative_numbers = true)]
        version: i32,
    },
}

#[derive(Parser)]
#[command(no_binary_name = true, disable_help_flag = true, disable_help_subcommand = true)]
struct MultiOperationParser {
    #[command(subcommand)]
    operation: MultiOperation,
}

pub(crate) fn operation(text: &str) -> Result<MultiOperation, String> {
    let line = MultiOperationParser::try_parse_from(script::words(text)).map_err(|error| {
        let whole = error.to_string();
        let first = whole.lines().next().unwrap_or_default();
        format!("{}; expected create, set, rm or check with a path", first.trim_start_matches("error: "))
    })?;
    match &line.operation {
        MultiOperation::Create(CreateArgs { parents: true, .. }) => {
            Err("--parents is not for a part of several operations".to_owned())
        }
        _ => Ok(line.operation),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn operations_are_written_as_commands() {
        assert!(
            matches!(operation("create /a 'two words' -s"), Ok(MultiOperation::Create(CreateArgs { data: Some(data), sequential: true, .. })) if data == "two words")
        );
        assert!(matches!(operation("check /a --version 3"), Ok(MultiOperation::Check { version: 3, .. })));
        for (wrong, told) in
            [("", "expected create"), ("get /a", "'get'"), ("rm a", "begins with /"), ("create /a/b -p", "--parents")]
        {
            let why = operation(wrong).expect_err(wrong);
            assert!(why.contains(told), "{wrong}: {why}");
        }
    }
}
