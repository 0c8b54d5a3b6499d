//! How etcdctl's command line differs from the shared definitions.

use crate::args::options::{EtcdctlOptions, go_duration};
use crate::args::{EtcdctlCommand, arguments_of};
use crate::connection::endpoint::DEFAULT_ENDPOINT;
use crate::error::{Error, ErrorKind, Result};
use crate::frontend::go_flags::CommandLine;
use clap::builder::Resettable::Reset;
use clap::error::{ContextKind, ErrorKind as ClapErrorKind};
use clap::{Arg, ArgAction, Command, FromArgMatches, Subcommand, value_parser};

/// The commands that need no cluster, and the only ones that `etcdutl` runs.
const OFFLINE_COMMANDS: [&str; 3] = ["snapshot status", "snapshot restore", "version"];

/// Commands of Go's etcdctl that are not implemented, with an alternative.
const UNSUPPORTED_COMMANDS: [(&str, &str); 5] = [
    ("check", "use `quorate bench etcd`"),
    ("completion", "`quorate completion` covers the quorate commands"),
    ("elect", "use Go's etcdctl or the v3election API"),
    ("lock", "use Go's etcdctl or the v3lock API"),
    ("make-mirror", "use Go's etcdctl"),
];

/// Flags that are rejected, as (command, flag, advice).
const UNSUPPORTED_FLAGS: [(&str, &str, &str); 2] = [
    ("defrag", "data-dir", "members reclaim space automatically"),
    ("watch", "interactive", "start one watch per key or prefix"),
];

/// Commands that ignore surplus positional arguments, as Go's do.
const LENIENT_COMMANDS: [&str; 11] = [
    "defrag",
    "endpoint hashkv",
    "endpoint health",
    "endpoint status",
    "get",
    "lease list",
    "member list",
    "put",
    "role grant-permission",
    "role revoke-permission",
    "version",
];

/// Flags that a command recognizes but does not implement. The empty path stands for the global flags.
fn placeholder_flags(path: &str) -> Vec<Arg> {
    let flag = |name: &'static str| Arg::new(name).long(name).help("Ignored");
    let switch = |name| flag(name).action(ArgAction::SetTrue);
    match path {
        "" => vec![
            switch("debug"),
            switch("insecure-discovery"),
            flag("discovery-srv").short('d').help("Not supported; use --endpoints"),
            flag("discovery-srv-name"),
            flag("keepalive-time").value_parser(go_duration),
            flag("keepalive-timeout").value_parser(go_duration),
        ],
        "defrag" => vec![flag("data-dir").help("Not supported")],
        "del" => vec![switch("range")],
        "elect" => vec![switch("listen").short('l')],
        "lock" => vec![flag("ttl")],
        "snapshot restore" => vec![flag("initial-memory-map-size").value_parser(value_parser!(i64))],
        "txn" => vec![switch("interactive").short('i')],
        "watch" => vec![switch("interactive").short('i').help("Not supported")],
        _ => Vec::new(),
    }
}

/// Adjusts a shared argument to etcdctl's rules. Hiding a flag removes it.
fn adapt_argument(path: &str, arg: Arg) -> Arg {
    match (path, arg.get_id().as_str()) {
        ("", "endpoints") => arg.env(None).global(true).default_value(DEFAULT_ENDPOINT).help("Comma-separated endpoints"),
        ("", _) => arg.env(None).global(true),
        ("watch", "from_key" | "puts_only" | "deletes_only" | "limit") | (_, "without_logs") => arg.hide(true),
        ("get", "keys_only") => arg.conflicts_with(Reset).conflicts_with("count_only"),
        ("get", "count_only") => arg.help("Print only the number of keys; requires -w fields"),
        ("put", "ignore_lease") | ("user add", "new_user_password") => arg.conflicts_with(Reset),
        ("compact", "revision") | ("lease grant", "ttl") | ("watch", "rev") => arg.value_parser(value_parser!(i64)),
        ("snapshot restore", "copies") => arg.action(ArgAction::Set).num_args(1).value_name("FILE").help("Snapshot file"),
        ("snapshot restore", "bump_revision") => arg.requires(Reset).value_parser(value_parser!(i64)),
        ("snapshot restore", "mark_compacted") => arg.requires(Reset),
        (_, "member") => arg.help("Hexadecimal member ID"),
        _ => arg,
    }
}

/// Classifies a parse error, so that the exit code matches Go's.
fn error_kind(error: &clap::Error) -> ErrorKind {
    if !matches!(error.kind(), ClapErrorKind::InvalidValue | ClapErrorKind::ValueValidation) {
        return ErrorKind::Usage;
    }
    let argument = error.get(ContextKind::InvalidArg).map(ToString::to_string).unwrap_or_default();
    match argument.split(' ').next().unwrap_or_default() {
        "--write-out" | "--order" | "--sort-by" | "--consistency" => ErrorKind::Unsupported,
        "--lease" | "<ID>" | "<TTL>" | "<PERMISSION>" => ErrorKind::Usage,
        _ => ErrorKind::Failed,
    }
}

fn adapt(path: &str, command: Command) -> Command {
    // The examples in `after_help` are written for `quorate`.
    let command = command.after_help(None).args(placeholder_flags(path)).mut_args(|arg| adapt_argument(path, arg));
    command.mut_subcommands(|child| adapt(format!("{path} {}", child.get_name()).trim_start(), child))
}

pub(super) fn definition(program: &'static str) -> Command {
    let root = EtcdctlCommand::augment_subcommands(Command::new(program))
        .subcommands(UNSUPPORTED_COMMANDS.map(|(name, advice)| Command::new(name).about(format!("Not supported; {advice}"))))
        .args(arguments_of::<EtcdctlOptions>());
    adapt("", root)
        .about(format!("{program} of quorate {}", cli::version::version()))
        .after_help("Each option above can also be set in the environment, for example --endpoints as ETCDCTL_ENDPOINTS.")
        .bin_name(program)
        .no_binary_name(true)
        .disable_help_subcommand(true)
        .max_term_width(120)
}

pub(super) enum Parsed {
    Help(String),
    Command(EtcdctlCommand, Box<EtcdctlOptions>),
}

/// Parses a command line. `env` returns environment variables that are set and not empty.
pub(super) fn parse(program: &'static str, arguments: &[String], env: impl Fn(&str) -> Option<String>) -> Result<Parsed> {
    let root = definition(program);
    let mut line =
        CommandLine::split(&root, arguments, |flag| env(&format!("ETCDCTL_{}", flag.to_uppercase().replace('-', "_"))))?;
    let path = line.path.join(" ");
    if !line.wants_help {
        if env("ETCDCTL_API").is_some_and(|api| api != "3") {
            return Err(Error::failed("ETCDCTL_API must be 3: the v2 API is not supported"));
        }
        check_supported(program, &path, &line)?;
    }
    if LENIENT_COMMANDS.contains(&path.as_str()) {
        line.positionals.truncate(line.command.get_positionals().count());
    }
    if path == "watch" && line.positionals.is_empty() {
        line.positionals.extend(["ETCDCTL_WATCH_KEY", "ETCDCTL_WATCH_RANGE_END"].into_iter().filter_map(env));
    }
    let arguments = line.to_clap();
    let parsed = root.try_get_matches_from(arguments).and_then(|matches| {
        Ok(Parsed::Command(EtcdctlCommand::from_arg_matches(&matches)?, Box::new(EtcdctlOptions::from_arg_matches(&matches)?)))
    });
    parsed.or_else(|error| match error.kind() {
        ClapErrorKind::DisplayHelp => Ok(Parsed::Help(error.to_string())),
        _ => Err(Error::new(error_kind(&error), error.to_string().trim_start_matches("error: ").trim_end())),
    })
}

fn check_supported(program: &str, path: &str, line: &CommandLine<'_>) -> Result {
    let is_set = |flag: &str| line.flags.contains_key(flag);
    if OFFLINE_COMMANDS.contains(&path) {
        Ok(())
    } else if program == "etcdutl" {
        Err(Error::failed(format!("etcdutl supports only {}; use etcdctl for other commands", OFFLINE_COMMANDS.join(", "))))
    } else if let Some((_, advice)) = UNSUPPORTED_COMMANDS.iter().find(|(name, _)| *name == path) {
        Err(Error::unsupported(format!("{path} is not supported; {advice}")))
    } else if let Some((_, flag, advice)) = UNSUPPORTED_FLAGS.iter().find(|(name, flag, _)| *name == path && is_set(flag)) {
        Err(Error::unsupported(format!("{path} --{flag} is not supported; {advice}")))
    } else if is_set("discovery-srv") {
        Err(Error::unsupported("--discovery-srv is not supported; use --endpoints"))
    } else if path == "watch" && line.positionals.len() > 2 {
        Err(Error::usage("watch takes KEY [RANGE_END]; running a command for each event is not supported"))
    } else {
        Ok(())
    }
}
