//! The command line of `quorate zk`.

mod subcommands;

pub(crate) use subcommands::{AclAction, ConfigArgs, MultiOperation, QuotaAction, ReconfigArgs, operation};

use super::copy::CopyArgs;
use super::encryption::ZkTlsArgs;
use clap::{Args, Subcommand};
use std::time::Duration;

/// How to reach the servers, and how to print.
#[derive(Args, Clone, Debug)]
pub struct ConnectionArgs {
    /// Servers to ask, apart by commas [default: those of a running `quorate dev --zookeeper`, else 127.0.0.1:2181]
    #[arg(long, value_delimiter = ',', global = true)]
    pub servers: Vec<String>,
    /// Be somebody: "user:password", for nodes that ask for it
    #[arg(long, value_name = "USER:PASSWORD", global = true)]
    pub digest: Option<String>,
    /// Be somebody in any scheme, such as "digest:user:password"; may be given several times
    #[arg(long, value_name = "SCHEME:CREDENTIALS", value_parser = identity, global = true)]
    pub auth: Vec<AuthCredentials>,
    /// Print JSON
    #[arg(long, global = true)]
    pub json: bool,
    /// How long to try, in seconds
    #[arg(long, value_name = "SECONDS", default_value = "8", value_parser = cli::units::seconds, global = true)]
    pub timeout: Duration,
    #[command(flatten)]
    pub encryption: ZkTlsArgs,
}

/// A client's auth scheme and credentials.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AuthCredentials {
    pub scheme: String,
    pub(crate) credentials: String,
}

/// What to do.
#[derive(Subcommand, Clone, Debug)]
pub enum ZkSubcommand {
    /// List the names of a node's children
    Ls {
        /// The node
        #[arg(default_value = "/", value_parser = path)]
        path: String,
        /// All nodes below it, with their paths
        #[arg(short = 'R', long)]
        recursive: bool,
    },
    /// Read a node's data
    Get {
        /// The node
        #[arg(value_parser = path)]
        path: String,
    },
    /// Create a node and print its path
    Create(CreateArgs),
    /// Write a node's data
    Set {
        /// The node
        #[arg(value_parser = path)]
        path: String,
        /// Its data; read from standard input if absent
        data: Option<String>,
        /// Only if the data has this version
        #[arg(long, default_value_t = -1, hide_default_value = true, allow_negative_numbers = true)]
        version: i32,
    },
    /// Delete a node
    Rm {
        /// The node
        #[arg(value_parser = path)]
        path: String,
        /// And all below it
        #[arg(short, long, conflicts_with = "version")]
        recursive: bool,
        /// Only if the data has this version
        #[arg(long, default_value_t = -1, hide_default_value = true, allow_negative_numbers = true)]
        version: i32,
    },
    /// Print what is known of a node beside its data
    Stat {
        /// The node
        #[arg(value_parser = path)]
        path: String,
    },
    /// Print what happens to a node and its children, until it is stopped
    Watch {
        /// The node, which need not be there yet
        #[arg(value_parser = path)]
        path: String,
        /// And to all below it
        #[arg(short, long)]
        recursive: bool,
    },
    /// Who may do what with a node
    Acl {
        #[command(subcommand)]
        action: AclAction,
    },
    /// How much may be below a node
    Quota {
        #[command(subcommand)]
        action: QuotaAction,
    },
    /// Create, set, rm and check nodes: all at once, or nothing
    Multi {
        /// Operations, each in quotation marks, such as 'create /a data', 'set /b data', 'rm /c', 'check /d --version 3';
        /// read from standard input if absent, one a line
        #[arg(value_parser = operation)]
        operations: Vec<MultiOperation>,
    },
    /// Print who the server takes this client for
    Whoami,
    /// Print the list of servers
    Config(ConfigArgs),
    /// Change the list of servers, which need reconfigEnabled=true
    Reconfig(ReconfigArgs),
    /// Copy a tree to another ensemble, while both serve
    Copy(CopyArgs),
    /// How each server is
    Status,
}

#[derive(Args, Clone, Debug)]
pub struct CreateArgs {
    /// The node
    #[arg(value_parser = path)]
    pub path: String,
    /// Its data
    pub data: Option<String>,
    /// Append a counter to its name
    #[arg(short, long, conflicts_with = "container")]
    pub sequential: bool,
    /// Delete it when its last child is
    #[arg(short, long)]
    pub container: bool,
    /// Delete it when it has no children and was not changed for so many milliseconds
    #[arg(short, long, value_name = "MILLISECONDS", conflicts_with = "container")]
    pub ttl: Option<i64>,
    /// Who may do what with it [default: world:anyone:cdrwa]
    #[arg(long, value_name = "SCHEME:ID:PERMISSIONS,...", value_parser = subcommands::acl)]
    pub acl: Option<subcommands::AccessList>,
    /// Create the nodes above it, too
    #[arg(short, long)]
    pub parents: bool,
}

/// A path as ZooKeeper takes it, or what it should have been.
fn path(text: &str) -> Result<String, String> {
    if text == "/" {
        return Ok(text.to_owned());
    }
    let right = format!("/{}", text.trim_matches('/'));
    match text {
        _ if text == right => Ok(right),
        "" => Err("a path begins with /, the root".to_owned()),
        _ if !text.starts_with('/') => Err(format!("a path begins with /; is it meant to be {right}?")),
        _ => Err(format!("a path does not end with /; is it meant to be {right}?")),
    }
}

fn identity(text: &str) -> Result<AuthCredentials, String> {
    match text.split_once(':') {
        Some((scheme, credentials)) if !scheme.is_empty() => {
            Ok(AuthCredentials { scheme: scheme.to_owned(), credentials: credentials.to_owned() })
        }
        _ => Err("it should begin with a scheme, as in digest:user:password".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wrong_path_is_told_what_would_be_right() {
        for good in ["/", "/a", "/a/b"] {
            assert_eq!(path(good).as_deref(), Ok(good));
        }
        for (wrong, right) in [("a", "/a"), ("a/b/", "/a/b"), ("/a/", "/a")] {
            assert!(path(wrong).is_err_and(|why| why.ends_with(&format!("is it meant to be {right}?"))), "{wrong}");
        }
        assert!(path("").is_err());
    }

    #[test]
    fn credentials_may_have_colons() {
        let wanted = AuthCredentials { scheme: "digest".to_owned(), credentials: "bob:a:b".to_owned() };
        assert_eq!(identity("digest:bob:a:b"), Ok(wanted));
        assert!(identity("bob").is_err() && identity(":x").is_err());
    }
}
