//! `restore`: creates a member of a new cluster from a snapshot or from copies of data directories.

use crate::args::snapshot::RestoreArgs;
use crate::dialect::Dialect;
use crate::error::{Error, Result};
use anyhow::anyhow;
use etcd_migrate::backend::GoFileError;
use etcd_migrate::data_dir::resolve_wal_dir;
use etcd_migrate::restore::{
    RestoreError, RestoreOptions, RestoreReport, RestoreTarget, RestoredFrom, restore,
};
use etcd_wire::bootstrap::parse_initial_cluster;
use etcd_wire::url::Url;
use std::path::PathBuf;

pub(crate) fn run(args: &RestoreArgs, dialect: Dialect) -> Result {
    if dialect == Dialect::Etcdctl && args.mark_compacted != (args.bump_revision > 0) {
        return Err(Error::usage(
            "--mark-compacted required if --revision-bump > 0\nUse --bump-revision and \
             --mark-compacted together.",
        ));
    }
    let options = restore_options(args).map_err(Error::failed)?;
    print_report(
        &options,
        &cli::progress::with_progress("restoring", || restore(&options))
            .map_err(|error| describe(&error, dialect))?,
    );
    Ok(())
}

/// Starts with etcdutl's message for the errors that scripts match.
fn describe(error: &RestoreError, dialect: Dialect) -> Error {
    Error::failed(match error {
        _ if dialect == Dialect::Quorate => error.to_string(),
        RestoreError::Exists(path) => {
            format!("data-dir {path:?} not empty or could not be read\n{error}")
        }
        RestoreError::Snapshot(GoFileError::MissingChecksum(_)) => {
            format!("snapshot missing hash but --skip-hash-check=false\n{error}")
        }
        RestoreError::Snapshot(GoFileError::ChecksumMismatch(_)) => {
            format!("expected sha256 does not match\n{error}")
        }
        _ => error.to_string(),
    })
}

fn restore_options(args: &RestoreArgs) -> anyhow::Result<RestoreOptions> {
    let initial_cluster = parse_initial_cluster(&args.initial_cluster)
        .map_err(|error| anyhow!("--initial-cluster {error}"))?;
    let urls: Result<Vec<Url>, _> =
        args.initial_advertise_peer_urls.iter().map(|url| Url::parse(url)).collect();
    let data_dir =
        args.data_dir.clone().unwrap_or_else(|| PathBuf::from(format!("{}.etcd", args.name)));
    let wal_dir = match &args.wal_dir {
        Some(directory) => resolve_wal_dir(&data_dir, directory)?,
        None => None,
    };
    let member = RestoreTarget {
        wal_dir,
        initial_cluster,
        initial_cluster_token: args.initial_cluster_token.clone(),
        initial_advertise_peer_urls: urls
            .map_err(|error| anyhow!("--initial-advertise-peer-urls: {error}"))?,
        name: args.name.clone(),
        data_dir,
    };
    let bump_revision = args.mark_compacted.then_some(args.bump_revision);
    Ok(RestoreOptions {
        copies: args.copies.clone(),
        skip_hash_check: args.skip_hash_check,
        without_logs: args.without_logs,
        member,
        bump_revision,
    })
}

fn print_report(options: &RestoreOptions, report: &RestoreReport) {
    let RestoreReport { from, identity, keys, revision, hash } = report;
    match from {
        RestoredFrom::Copies { summaries: found, selected, .. } => {
            for (index, found) in found.iter().enumerate() {
                let selected = if index == *selected { " (selected: most recent)" } else { "" };
                let description =
                    if found.without_log { "no WAL, data file ends with" } else { "log ends with" };
                println!(
                    "{}: {}, {description} entry {}{selected}",
                    found.path.display(),
                    found.identity,
                    found.last
                );
            }
        }
        RestoredFrom::DataFile => eprintln!(
            "Warning: this is a data file without its WAL. If its member was running or had \
             crashed, the last seconds of writes may be missing."
        ),
        RestoredFrom::Snapshot { .. } => {}
    }
    println!(
        "{}: {identity}, with {keys} keys at revision {revision}, checksum {hash}",
        options.member.data_dir.display()
    );
    if options.bump_revision.is_none() {
        println!(
            "At its first start, the cluster continues above every revision that a client can have \
             seen."
        );
    }
    if let Some(directory) = &options.member.wal_dir {
        println!(
            "The WAL is in the data directory. Start the member with --wal-dir={} to move it.",
            directory.display()
        );
    }
    if let (false, RestoredFrom::Copies { voters, .. }) = (from.is_complete(), from) {
        println!(
            "Warning: complete copies from a majority of the {} voting members were not provided. \
             The most recent acknowledged writes may be missing.",
            voters.len()
        );
    }
    if options.member.initial_cluster.len() > 1 {
        let source =
            if matches!(from, RestoredFrom::Snapshot { .. }) { "snapshot" } else { "copies" };
        println!(
            "Restore the other members from the same {source} and with the same --initial-cluster: \
             members restored from different data form a different cluster and reject this member."
        );
    }
}
