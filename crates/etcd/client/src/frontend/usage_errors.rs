//! Gives a parse error the exit code and the message of Go's tools, which scripts match. clap's
//! explanation follows it.

use crate::args::go_flags::CommandLine;
use crate::error::{Error, ErrorKind};
use clap::error::{ContextKind, ErrorKind as ClapErrorKind};

pub(super) fn translate(line: &CommandLine<'_>, error: &clap::Error) -> Error {
    let (kind, summary) = match error.kind() {
        ClapErrorKind::InvalidValue | ClapErrorKind::ValueValidation => invalid_value(error),
        ClapErrorKind::ArgumentConflict => (ErrorKind::Usage, conflict(line)),
        ClapErrorKind::InvalidUtf8 => (
            ErrorKind::Usage,
            "only keys, values, commands and data paths may contain any bytes".to_owned(),
        ),
        _ => match line.path.join(" ").as_str() {
            "defrag" | "migrate" => {
                let required = line
                    .command
                    .get_arguments()
                    .filter(|flag| flag.is_required_set())
                    .filter_map(clap::Arg::get_long);
                let missing: Vec<_> =
                    required.filter(|flag| !line.flags.contains_key(flag)).collect();
                (
                    ErrorKind::Failed,
                    format!("required flag(s) \"{}\" not set", missing.join("\", \"")),
                )
            }
            "hashkv" | "completion" => (
                ErrorKind::Failed,
                format!("accepts 1 arg(s), received {}", line.positionals.len()),
            ),
            path => {
                (ErrorKind::Usage, wrong_count(path, line.positionals.len()).replace("{}", path))
            }
        },
    };
    Error::new(
        kind,
        format!("{summary}\n{}", error.to_string().trim_start_matches("error: ")).trim(),
    )
}

fn invalid_value(error: &clap::Error) -> (ErrorKind, String) {
    let [argument, value] = [ContextKind::InvalidArg, ContextKind::InvalidValue]
        .map(|kind| error.get(kind).map(ToString::to_string).unwrap_or_default());
    let syntax = format!("strconv.ParseInt: parsing {value:?}: invalid syntax");
    match argument.split(' ').next().unwrap_or_default() {
        "--write-out" => (ErrorKind::Unsupported, "unsupported output format".to_owned()),
        "--order" => (ErrorKind::Unsupported, format!("bad sort order {value}")),
        "--sort-by" => (ErrorKind::Unsupported, format!("bad sort target {value}")),
        "--consistency" => (ErrorKind::Unsupported, format!("unknown consistency flag {value:?}")),
        "--load" => (ErrorKind::Unsupported, format!("unknown load option {value}")),
        "--lease" => (ErrorKind::Usage, format!("bad lease ID ({syntax}), expecting ID in Hex")),
        "<ID>" => (ErrorKind::Usage, format!("bad lease ID arg ({syntax}), expecting ID in Hex")),
        "<TTL>" => (ErrorKind::Usage, format!("bad TTL ({syntax})")),
        "<PERMISSION>" => (ErrorKind::Usage, format!("invalid permission type: {value}")),
        "<MEMBER>" => (ErrorKind::Usage, String::new()),
        "<REVISION>" => (ErrorKind::Failed, syntax),
        flag if flag.starts_with("--") => {
            (ErrorKind::Failed, format!("invalid argument {value:?} for {flag:?} flag"))
        }
        _ => (ErrorKind::Failed, String::new()),
    }
}

fn conflict(line: &CommandLine<'_>) -> String {
    let is_set = |flag: &str| line.flags.contains_key(flag);
    let pairs = [
        ("prefix", "from-key"),
        ("keys-only", "count-only"),
        ("dest-prefix", "no-dest-prefix"),
        ("cluster", "data-dir"),
    ];
    match (line.path[0], pairs.into_iter().find(|(first, second)| is_set(first) && is_set(second)))
    {
        ("role", Some(_)) => "--from-key and --prefix flags are mutually exclusive".to_owned(),
        ("role", None) => {
            format!(
                "unexpected endkey argument with --{} flag",
                if is_set("prefix") { "prefix" } else { "from-key" }
            )
        }
        (_, Some((first, second))) => {
            format!("`--{first}` and `--{second}` cannot be set at the same time, choose one")
        }
        ("put", None) => "put command needs only 1 argument when 'ignore-value' is set".to_owned(),
        (_, None) => {
            "too many arguments, only accept one argument when `--prefix` or `--from-key` is set"
                .to_owned()
        }
    }
}

/// Returns the message for a missing or surplus argument. `{}` stands for the command.
fn wrong_count(path: &str, given: usize) -> &'static str {
    match path {
        "get" | "del" => {
            "{} command needs one argument as key and an optional argument as range_end"
        }
        "put" => "put command needs 1 argument and input from stdin or 2 arguments",
        "txn" => "txn command does not accept argument",
        "compact" => "compaction command needs 1 argument",
        "lease revoke" | "move-leader" => "{} command needs 1 argument",
        "lease grant" => "lease grant command needs TTL argument",
        "lease ttl" => "lease timetolive command needs lease ID as argument",
        "lease keep-alive" => "lease keep-alive command needs lease ID as argument",
        "member add" | "downgrade validate" | "downgrade enable" if given > 1 => {
            "too many arguments"
        }
        "member add" | "member update" if given == 1 => "member peer urls not provided",
        "member add" => "member name not provided",
        "member remove" | "member update" | "member promote" => "member ID is not provided",
        "downgrade validate" | "downgrade enable" => "TARGET_VERSION not provided",
        "alarm list" | "alarm disarm" => "{} command accepts no arguments",
        "auth enable" | "auth disable" | "auth status" => {
            "{} command does not accept any arguments"
        }
        "user list" | "role list" => "{} command requires no arguments",
        "user add" | "user delete" | "user get" | "user passwd" => {
            "{} command requires user name as its argument"
        }
        "user grant-role" => "user grant command requires user name and role name as its argument",
        "user revoke-role" => "user revoke-role requires user name and role name as its argument",
        "role add" | "role delete" | "role get" => "{} command requires role name as its argument",
        "role grant-permission" => {
            "role grant command requires role name, permission type, and key [endkey] as its \
             argument"
        }
        "role revoke-permission" => {
            "{} command requires role name and key [endkey] as its argument"
        }
        "snapshot save" => "snapshot save expects one argument <filename>",
        "snapshot status" | "snapshot restore" => "{} requires exactly one argument",
        "lock" => "lock takes a lock name argument and an optional command to execute",
        "elect" => "elect takes one election name argument and an optional proposal argument",
        "make-mirror" => "make-mirror takes one destination argument",
        _ => "",
    }
}
