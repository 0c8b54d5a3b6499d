//! How the command lines of `etcdctl` and `etcdutl` differ from the shared definitions.

use super::usage_errors;
use crate::args::go_flags::CommandLine;
use crate::args::options::go_duration;
use crate::commands::watch::RANGE_VARIABLES;
use crate::connection::endpoint::DEFAULT_ENDPOINT;
use crate::error::Result;
use clap::builder::Resettable::Reset;
use clap::{Arg, ArgAction, Command, FromArgMatches, value_parser};
use std::any::TypeId;
use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::time::Duration;

/// Commands that accept surplus positional arguments, as Go's do.
const LENIENT_COMMANDS: [&str; 15] = [
    "check datascale",
    "check perf",
    "defrag",
    "downgrade cancel",
    "endpoint hashkv",
    "endpoint health",
    "endpoint status",
    "get",
    "lease list",
    "member list",
    "migrate",
    "put",
    "role grant-permission",
    "role revoke-permission",
    "version",
];

const MEMORY_MAP_FLAG: &str = "initial-memory-map-size";
/// Flags that have no effect without the second one.
const DEPENDENT_FLAGS: [(&str, &str); 3] =
    [("password", "user"), ("dest-password", "dest-user"), ("discovery-srv-name", "discovery-srv")];
/// Flags that have no effect with the second one.
const OVERRIDDEN_FLAGS: [(&str, &str); 3] = [
    ("user", "auth-jwt-token"),
    ("endpoints", "discovery-srv"),
    ("new-user-password", "no-password"),
];
const SECRET_FLAGS: [&str; 3] = ["user", "password", "auth-jwt-token"];

pub(super) enum Parsed<T> {
    Help(String),
    Command(T),
}

pub(super) fn define(program: &'static str, root: Command) -> Command {
    adapt("", root)
        .name(program)
        .about(format!("{program} of quorate {}", cli::version::version()))
        .bin_name(program)
        .no_binary_name(true)
        .max_term_width(120)
}

fn adapt(path: &str, command: Command) -> Command {
    let memory_map = Arg::new(MEMORY_MAP_FLAG)
        .long(MEMORY_MAP_FLAG)
        .value_name("BYTES")
        .value_parser(value_parser!(usize));
    let extra = (path == "snapshot restore")
        .then(|| memory_map.help("No effect: Quorate does not map its files into memory"));
    // The examples in `after_help` are written for `quorate`.
    let command = command.after_help(None).args(extra).mut_args(|arg| adapt_argument(path, arg));
    command
        .mut_subcommands(|child| adapt(format!("{path} {}", child.get_name()).trim_start(), child))
}

/// Adjusts a shared argument to etcdctl's rules. Hiding a command's flag removes it.
fn adapt_argument(path: &str, arg: Arg) -> Arg {
    match (path, arg.get_id().as_str()) {
        ("", "endpoints") => arg
            .env(None)
            .global(true)
            .default_value(DEFAULT_ENDPOINT)
            .help("Comma-separated endpoints; may be repeated"),
        ("", _) => arg.env(None).global(true),
        (_, "without_logs") => arg.hide(true),
        ("get", "keys_only") => arg.conflicts_with(Reset).conflicts_with("count_only"),
        ("get", "count_only") => arg.help("Print only the number of keys; requires -w fields"),
        ("put", "ignore_lease") | ("user add", "new_user_password") => arg.conflicts_with(Reset),
        ("compact", "revision") | ("lease grant", "ttl") => arg.value_parser(value_parser!(i64)),
        ("snapshot restore", "copies") => {
            arg.action(ArgAction::Set).num_args(1).value_name("FILE").help("Snapshot file")
        }
        ("snapshot restore", "bump_revision" | "mark_compacted") => arg.requires(Reset),
        (_, "member") => arg.help("Hexadecimal member ID"),
        _ => arg,
    }
}

/// Parses a command line, and warns about settings without effect. `variables` are the non-empty
/// `ETCDCTL_*` variables.
pub(super) fn parse<T: FromArgMatches>(
    root: &Command,
    arguments: &[OsString],
    variables: &BTreeMap<String, OsString>,
) -> Result<Parsed<T>> {
    let mut line = CommandLine::split(root, arguments)?;
    if !line.wants_help {
        let warnings =
            [apply_variables(root, &mut line, variables)?, unused_arguments(root, &mut line)]
                .concat();
        warnings.iter().for_each(|warning| eprintln!("Warning: {warning}"));
        if line.flags.contains_key("debug") {
            print_settings(root, &line);
        }
    }
    match line.parse(root) {
        Ok(command) => Ok(Parsed::Command(command)),
        Err(error) if error.kind() == clap::error::ErrorKind::DisplayHelp => {
            Ok(Parsed::Help(error.to_string()))
        }
        Err(error) => Err(usage_errors::translate(&line, &error)),
    }
}

/// Sets the inherited flags that the command line omits. Returns warnings.
fn apply_variables<'a>(
    root: &'a Command,
    line: &mut CommandLine<'a>,
    variables: &BTreeMap<String, OsString>,
) -> Result<Vec<String>> {
    let is_endpoint_command = line.path.first() == Some(&"endpoint");
    let cluster =
        line.command.get_arguments().find(|flag| is_endpoint_command && flag.get_id() == "cluster");
    let mut warnings = Vec::new();
    for (name, value) in variables {
        match root.get_arguments().chain(cluster).find(|flag| variable_name(flag) == *name) {
            Some(flag) => match line.given.get(flag.get_long().unwrap_or_default()) {
                None if is_invalid_duration(flag, value) => {
                    warnings
                        .push(format!("ignoring {name}={value:?}: expected a duration such as 5s"));
                }
                None => line
                    .set(flag, value.clone())
                    .map_err(|error| error.reword(|message| format!("{name}: {message}")))?,
                Some(given) if given == value => {}
                Some(_) => warnings.push(format!(
                    "environment variable {name} is shadowed by the corresponding command-line flag"
                )),
            },
            None if RANGE_VARIABLES.contains(&name.as_str())
                || (name == "ETCDCTL_API" && value == "3") => {}
            None if name == "ETCDCTL_API" => {
                warnings.push("ETCDCTL_API has no effect: only the v3 API is supported".to_owned())
            }
            None => warnings.push(format!("unrecognized environment variable {name}")),
        }
    }
    Ok(warnings)
}

/// Go's etcdctl runs despite such a variable, so working scripts contain them.
fn is_invalid_duration(flag: &Arg, value: &OsStr) -> bool {
    flag.get_value_parser().type_id() == TypeId::of::<Duration>()
        && go_duration(&value.to_string_lossy()).is_err()
}

/// Removes surplus arguments. Returns a warning for them, and for each flag without effect.
fn unused_arguments(root: &Command, line: &mut CommandLine<'_>) -> Vec<String> {
    let is_set = |flag: &str| line.flags.contains_key(flag);
    let useless = root
        .get_arguments()
        .filter(|flag| flag.is_hide_set())
        .filter_map(Arg::get_long)
        .chain([MEMORY_MAP_FLAG]);
    let mut warnings: Vec<_> =
        useless.filter(|flag| is_set(flag)).map(|flag| format!("--{flag} has no effect")).collect();
    for (pairs, other_is_set, relation) in
        [(DEPENDENT_FLAGS, false, "without"), (OVERRIDDEN_FLAGS, true, "with")]
    {
        let unused =
            pairs.into_iter().filter(|(flag, other)| is_set(flag) && is_set(other) == other_is_set);
        warnings.extend(
            unused.map(|(flag, other)| format!("--{flag} has no effect {relation} --{other}")),
        );
    }
    let path = line.path.join(" ");
    let expected = line.command.get_positionals().count();
    if LENIENT_COMMANDS.contains(&path.as_str()) && line.positionals.len() > expected {
        warnings.push(format!(
            "{path} takes {expected} arguments; ignoring {} more",
            line.positionals.len() - expected
        ));
        line.positionals.truncate(expected);
    }
    warnings
}

fn print_settings(root: &Command, line: &CommandLine<'_>) {
    for flag in root.get_arguments() {
        let name = flag.get_long().unwrap_or_default();
        let value = match line.flags.get(name) {
            Some(_) if SECRET_FLAGS.contains(&name) => "(hidden)".into(),
            Some(value) => value.clone().unwrap_or_else(|| "true".into()),
            None => flag
                .get_default_values()
                .first()
                .map(|value| value.to_os_string())
                .unwrap_or_default(),
        };
        eprintln!("{}={}", variable_name(flag), value.display());
    }
}

fn variable_name(flag: &Arg) -> String {
    format!("ETCDCTL_{}", flag.get_long().unwrap_or_default().to_uppercase().replace('-', "_"))
}
