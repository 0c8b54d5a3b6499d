//! The command line of `quorate zk`.

mod subcommands;

pub(crate) use subcommands::{
    AclAction, ConfigArgs, MultiOperation, QuotaAction, ReconfigArgs, operation,
};

use super::connect_string::server;
use super::copy::CopyArgs;
use super::encryption::ZkTlsArgs;
use super::local::LocalTree;
use super::security::{Security, SecurityArgs};
use super::user::ZkUserArgs;
use super::variables;
use anyhow::{Context, Result, anyhow};
use clap::{Arg, ArgMatches, Args, Command, Subcommand};
use cli::source::SourceArgs;
use std::time::Duration;

/// Connection and output options.
#[derive(Args, Clone, Debug, Default)]
pub struct ConnectionArgs {
    /// Comma-separated servers [default: QUORATE_ZK_ENDPOINTS, else a running
    /// `quorate dev --zookeeper`, else 127.0.0.1:2181]
    #[arg(long, visible_alias = "endpoints", value_delimiter = ',', value_parser = server, global = true)]
    pub servers: Vec<String>,
    /// The servers from the environment. Unlike `servers`, they select no target for a restore.
    #[arg(skip)]
    pub(crate) default_servers: Vec<String>,
    #[command(flatten)]
    pub(crate) user: ZkUserArgs,
    /// Authenticate with these digest credentials, unchanged
    #[arg(long, value_name = "USER:PASSWORD", global = true)]
    pub digest: Option<String>,
    /// Authenticate with any scheme, such as "digest:user:password". Can be repeated
    #[arg(long, value_name = "SCHEME:CREDENTIALS", value_parser = identity, global = true)]
    pub auth: Vec<AuthCredentials>,
    /// Print JSON
    #[arg(long, global = true)]
    pub json: bool,
    /// Whether the command line has `-w simple`.
    #[arg(skip)]
    pub(crate) is_simple: bool,
    /// Timeout for each request [default: 8; for status, 2 per query]
    #[arg(long, alias = "command-timeout", value_name = "SECONDS", value_parser = cli::units::seconds, global = true)]
    pub timeout: Option<Duration>,
    /// Replaces the request timeout as the time for finding an available server.
    #[arg(skip)]
    pub(crate) reconnect_timeout: Option<Duration>,
    #[command(flatten)]
    pub encryption: ZkTlsArgs,
    #[command(flatten)]
    pub(crate) security_args: SecurityArgs,
    /// Loaded from the options above before the first connection.
    #[arg(skip)]
    pub(crate) security: Security,
    #[command(flatten)]
    pub(crate) source: SourceArgs,
    /// The tree that stands for the servers.
    #[arg(skip)]
    pub(crate) local: Option<LocalTree>,
}

const WRITE_OUT: &str = "write-out";
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(8);

impl ConnectionArgs {
    /// The timeout for connecting, and for a request.
    pub(crate) fn request_timeout(&self) -> Duration {
        self.timeout.unwrap_or(DEFAULT_TIMEOUT)
    }

    /// Adds the etcd client's `-w` to `quorate zk` and its subcommands. It cannot be global,
    /// because `config -w` watches.
    pub fn add_output_option(command: Command) -> Command {
        let is_taken = command.get_arguments().any(|arg| arg.get_short() == Some('w'));
        let option = Arg::new(WRITE_OUT)
            .long(WRITE_OUT)
            .short((!is_taken).then_some('w'))
            .value_name("FORMAT");
        let option = option
            .value_parser(["simple", "table", "json"])
            .help("Output format. json is the same as --json");
        command.arg(option).mut_subcommands(ConnectionArgs::add_output_option)
    }

    /// Applies that option from the matches of `quorate zk`.
    pub fn apply_output_option(&mut self, matches: &ArgMatches) {
        let levels = std::iter::successors(Some(matches), |matches| Some(matches.subcommand()?.1));
        let format =
            levels.filter_map(|matches| matches.get_one::<String>(WRITE_OUT).cloned()).last();
        self.is_simple = format.as_deref() == Some("simple");
        self.json |=
            format.or_else(|| variables::get("WRITE_OUT")).is_some_and(|format| format == "json");
    }

    /// Fills in the options that the command line omits. Its credentials and its TLS configuration
    /// replace the variables.
    pub(crate) fn with_variables(&self) -> Result<ConnectionArgs> {
        let mut args = self.clone();
        let SecurityArgs { client_configuration, jaas, sasl } = &self.security_args;
        if self.user.user.is_some()
            || (self.digest.is_none() && self.auth.is_empty() && jaas.is_none() && sasl.is_none())
        {
            args.user = self.user.or_variables();
        }
        if client_configuration.is_none() {
            args.encryption = self.encryption.or_variables();
        }
        if self.servers.is_empty()
            && let Some(listed) = variables::get("ENDPOINTS")
        {
            let servers = listed
                .split(',')
                .filter(|address| !address.trim().is_empty())
                .map(server)
                .collect::<Result<_>>();
            args.default_servers =
                servers.with_context(|| format!("invalid QUORATE_ZK_ENDPOINTS {listed:?}"))?;
        }
        Ok(args)
    }

    /// Reads the TLS and SASL files, which may re-execute the process, and only then prompts for a
    /// password.
    pub(crate) fn load(&self) -> Result<ConnectionArgs> {
        let security = self.security_args.load(&self.encryption)?;
        Ok(ConnectionArgs { security, digest: self.load_digest()?, ..self.clone() })
    }

    pub(crate) fn load_digest(&self) -> Result<Option<String>> {
        Ok(self.user.digest()?.or_else(|| self.digest.clone()))
    }
}

/// A client's auth scheme and credentials.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AuthCredentials {
    pub scheme: String,
    pub(crate) credentials: String,
}

/// A `quorate zk` subcommand.
#[derive(Subcommand, Clone, Debug)]
pub enum ZkSubcommand {
    /// List the names of a node's children
    Ls {
        /// Node path
        #[arg(default_value = "/", value_parser = path)]
        path: String,
        /// List the full paths of the node and all its descendants
        #[arg(short = 'R', long)]
        recursive: bool,
    },
    /// Read a node's data
    Get {
        /// Node path
        #[arg(value_parser = path)]
        path: String,
    },
    /// Create a node and print its path
    Create(CreateArgs),
    /// Write a node's data
    Set {
        /// Node path
        #[arg(value_parser = path)]
        path: String,
        /// New data [default: read from standard input]
        data: Option<String>,
        /// Fail unless the node has this data version
        #[arg(short, long, default_value_t = -1, hide_default_value = true, allow_negative_numbers = true)]
        version: i32,
    },
    /// Delete a node
    #[command(visible_alias = "delete")]
    Rm {
        /// Node path
        #[arg(value_parser = path)]
        path: String,
        /// Also delete all descendants. Deletes nothing if one of them cannot be read
        #[arg(short, long, conflicts_with = "version")]
        recursive: bool,
        /// With -r, print the paths instead of deleting them. The permission to delete is not
        /// checked
        #[arg(long, requires = "recursive", conflicts_with = "version")]
        dry_run: bool,
        /// Fail unless the node has this data version
        #[arg(short, long, default_value_t = -1, hide_default_value = true, allow_negative_numbers = true)]
        version: i32,
    },
    /// Print a node's metadata
    Stat {
        /// Node path
        #[arg(value_parser = path)]
        path: String,
    },
    /// Print changes to a node and its children until interrupted
    Watch {
        /// Node path. The node does not need to exist yet
        #[arg(value_parser = path)]
        path: String,
        /// Also watch all descendants
        #[arg(short, long)]
        recursive: bool,
    },
    /// Get or set a node's ACL
    Acl {
        #[command(subcommand)]
        action: AclAction,
    },
    /// Manage subtree quotas
    Quota {
        #[command(subcommand)]
        action: QuotaAction,
    },
    /// Run create, set, rm and check operations atomically
    Multi {
        /// Quoted operations, such as 'create /a data', 'set /b data', 'rm /c', 'check /d --version
        /// 3' [default: read from standard input, one per line]
        #[arg(value_parser = operation)]
        operations: Vec<MultiOperation>,
    },
    /// Print the client's authenticated identities
    Whoami,
    /// Print the ensemble configuration
    Config(ConfigArgs),
    /// Change the ensemble membership (requires reconfigEnabled=true)
    Reconfig(ReconfigArgs),
    /// Copy a subtree between running ensembles, or export it to a file or import it
    ///
    /// Copies data, ACLs, containers, TTLs and sequence counters. Does not copy ephemeral nodes,
    /// /zookeeper, versions, timestamps or zxids. Lists the nodes that it cannot copy, and then
    /// exits with 1. Counters are advanced by creating and deleting nodes, which is slow for values
    /// in the millions.
    ///
    /// Without --overwrite, a conflicting node aborts the copy before anything is written. Nodes
    /// that are deleted during the copy are deleted on the target too. Without --delete, that is
    /// missed if a connection was lost meanwhile.
    ///
    /// After an interruption, run the command again. Add --overwrite if nodes have changed, and
    /// --delete if some were deleted. --follow exits if either side is unreachable for a minute.
    Copy(Box<CopyArgs>),
    /// Save, verify and restore snapshots
    Snapshot {
        #[command(subcommand)]
        action: crate::snapshot::SnapshotAction,
    },
    /// Show the status of each server, and the ensemble's health
    Status {
        #[arg(long, help = health::CHECK_HELP)]
        check: bool,
    },
    /// List the client connections of all servers, those with the most watchers and ephemeral
    /// nodes first
    Connections(usage::connections::ConnectionsArgs<usage::connections::Action>),
    /// Show which subtrees take the space, and which clients and paths make the load
    Top(usage::TopArgs),
}

#[derive(Args, Clone, Debug)]
pub struct CreateArgs {
    /// Node path
    #[arg(value_parser = path)]
    pub path: String,
    /// Initial data
    pub data: Option<String>,
    /// Append a sequence number to the name
    #[arg(short, long, conflicts_with = "container")]
    pub sequential: bool,
    /// Create a container node, which is deleted after its last child is removed
    #[arg(short, long)]
    pub container: bool,
    /// Delete the node once it has no children and has not been modified for this long
    #[arg(short, long, value_name = "MILLISECONDS", conflicts_with = "container")]
    pub ttl: Option<i64>,
    /// ACL of the new node [default: world:anyone:cdrwa]
    #[arg(long, value_name = "SCHEME:ID:PERMISSIONS,...", value_parser = subcommands::acl)]
    pub acl: Option<subcommands::AclArg>,
    /// Create missing parent nodes
    #[arg(short, long)]
    pub parents: bool,
}

/// Validates a node path. The error suggests a correction.
fn path(text: &str) -> Result<String> {
    if text == "/" {
        return Ok(text.to_owned());
    }
    let normalized = format!("/{}", text.trim_matches('/'));
    match text {
        _ if text == normalized => Ok(normalized),
        "" => Err(anyhow!("path must start with /")),
        _ if !text.starts_with('/') => {
            Err(anyhow!("path must start with /; did you mean {normalized}?"))
        }
        _ => Err(anyhow!("path must not end with /; did you mean {normalized}?")),
    }
}

pub(crate) fn identity(text: &str) -> Result<AuthCredentials> {
    match text.split_once(':') {
        Some((scheme, credentials)) if !scheme.is_empty() => {
            Ok(AuthCredentials { scheme: scheme.to_owned(), credentials: credentials.to_owned() })
        }
        _ => Err(anyhow!(
            "missing scheme: expected SCHEME:CREDENTIALS, such as digest:user:password"
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_path_error_suggests_correction() {
        for valid in ["/", "/a", "/a/b"] {
            assert_eq!(path(valid).unwrap(), valid);
        }
        for (invalid, normalized) in [("a", "/a"), ("a/b/", "/a/b"), ("/a/", "/a")] {
            assert!(
                path(invalid).is_err_and(|error| error
                    .to_string()
                    .ends_with(&format!("did you mean {normalized}?"))),
                "{invalid}"
            );
        }
        assert!(path("").is_err());
    }

    #[test]
    fn credentials_may_have_colons() {
        let expected =
            AuthCredentials { scheme: "digest".to_owned(), credentials: "bob:a:b".to_owned() };
        assert_eq!(identity("digest:bob:a:b").unwrap(), expected);
        assert!(identity("bob").is_err() && identity(":x").is_err());
    }
}
