//! The etcdctl commands that [`crate::client`] and the commands beside it implement, called with etcdctl's flags.

use super::arguments::ParsedCommand;
use super::cluster::{endpoints, tls};
use super::commands::CommandKind;
use super::fault::Fault;
use super::keys::lease_id;
use crate::args;
use crate::args::{OutputForm, Secret};
use crate::client;
use crate::client::EtcdClientCommand;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

/// Without --command-timeout a snapshot may take as long as it needs, and so may what is watched.
const PATIENCE: Duration = Duration::from_secs(5);

pub(super) fn perform(given: &ParsedCommand) -> Result<ExitCode, Fault> {
    let client = settings(given)?;
    let action = match given.verb {
        CommandKind::Watch => EtcdClientCommand::Watch(watch(given, client)?),
        CommandKind::Txn if given.words.is_empty() => EtcdClientCommand::Txn(args::TxnArgs { client }),
        CommandKind::Txn => return Err(Fault::bad_arguments("txn command does not accept argument")),
        CommandKind::KeepAlive => {
            let id = lease_id(only(given, "lease keep-alive command needs lease ID as argument")?)?;
            EtcdClientCommand::Lease(args::LeaseCommand::KeepAlive { lease: args::LeaseIdArg { id }, once: false, client })
        }
        _ => {
            let file = PathBuf::from(only(given, "snapshot save expects one argument")?);
            EtcdClientCommand::Save(args::SnapshotSaveArgs { file, client })
        }
    };
    Ok(client::run(action))
}

fn only<'a>(given: &'a ParsedCommand, otherwise: &str) -> Result<&'a str, Fault> {
    match &given.words[..] {
        [one] => Ok(one),
        _ => Err(Fault::bad_arguments(otherwise)),
    }
}

fn settings(given: &ParsedCommand) -> Result<args::ClientArgs, Fault> {
    let secret = |name: &str| given.has(name).then(|| Secret(given.text(name).to_owned()));
    Ok(args::ClientArgs {
        endpoints: endpoints(given),
        output: Some(form(given)?),
        timeout: if given.has("command-timeout") { given.span("command-timeout") } else { PATIENCE },
        tls: tls(given)?,
        login: args::LoginArgs { user: secret("user"), password: secret("password") },
    })
}

fn form(given: &ParsedCommand) -> Result<OutputForm, Fault> {
    match given.text("write-out") {
        "simple" => Ok(OutputForm::Simple),
        "json" => Ok(OutputForm::Json),
        other => {
            Err(Fault::bad_feature(format!("{other} not supported as output format of this command; expected simple or json")))
        }
    }
}

fn watch(given: &ParsedCommand, client: args::ClientArgs) -> Result<args::WatchArgs, Fault> {
    if given.is("interactive") {
        return Err(Fault::bad_feature("watch -i is not built; start a watch for each key or prefix"));
    }
    // Those count if the command line names no key.
    let variable = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
    let set = variable("ETCDCTL_WATCH_KEY").into_iter().chain(variable("ETCDCTL_WATCH_RANGE_END"));
    let words = if given.words.is_empty() { set.collect() } else { given.words.clone() };
    let (key, range_end) = match &words[..] {
        [key] => (key.clone(), None),
        [_, _] if given.is("prefix") => {
            return Err(Fault::bad_arguments("`range_end` and `--prefix` are mutually exclusive"));
        }
        [key, end] => (key.clone(), Some(end.clone())),
        [] => return Err(Fault::bad_arguments("bad number of arguments: expected a key")),
        _ => {
            let sentence = "watch takes KEY [RANGE_END]; to run a command for each event is not built: read the lines in a loop";
            return Err(Fault::bad_arguments(sentence));
        }
    };
    Ok(args::WatchArgs {
        keys: args::KeyRangeArgs { key, range_end, prefix: given.is("prefix"), from_key: false },
        rev: given.number("rev"),
        prev_kv: given.is("prev-kv"),
        progress_notify: given.is("progress-notify"),
        puts_only: false,
        deletes_only: false,
        limit: None,
        client,
    })
}

/// `snapshot status` and `snapshot restore`, which ask no member.
pub(super) fn snapshot(given: &ParsedCommand) -> Result<ExitCode, Fault> {
    let file = PathBuf::from(only(given, "snapshot status and restore require exactly one argument, the file")?);
    if given.verb == CommandKind::SnapshotStatus {
        let output = match given.text("write-out") {
            "table" => OutputForm::Table,
            _ => form(given)?,
        };
        return Ok(crate::snapshot::status(&args::SnapshotStatusArgs { file, output }));
    }
    let path = |name: &str| given.has(name).then(|| PathBuf::from(given.text(name)));
    let text = |name: &str| given.text(name).to_owned();
    Ok(crate::restore::run(&args::RestoreFromCopiesArgs {
        copies: vec![file],
        without_logs: false,
        skip_hash_check: given.is("skip-hash-check"),
        data_dir: path("data-dir"),
        wal_dir: path("wal-dir"),
        name: text("name"),
        initial_cluster: text("initial-cluster"),
        initial_cluster_token: text("initial-cluster-token"),
        initial_advertise_peer_urls: text("initial-advertise-peer-urls").split(',').map(str::to_owned).collect(),
        bump_revision: given.number("bump-revision"),
        mark_compacted: given.is("mark-compacted"),
    }))
}
