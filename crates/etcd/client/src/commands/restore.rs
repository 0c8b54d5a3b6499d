//! `quorate restore`: creates a new cluster from an old cluster's folders, or from a snapshot.

use crate::args;
use etcd_server::command::log_folder;
use etcd_server::{Config, RestoreOptions, RestoreReport, RestoredFrom, restore};
use etcd_wire::bootstrap::parse_initial_cluster;
use etcd_wire::url::Url;
use std::path::PathBuf;
use std::process::ExitCode;

/// Restores one member, and says of what.
pub fn run(options: &args::RestoreFromCopiesArgs) -> ExitCode {
    match order(options).and_then(|order| restore(&order).map(|restored| tell(&order, &restored)).map_err(|why| why.to_string()))
    {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => {
            eprintln!("quorate restore: {why}");
            ExitCode::FAILURE
        }
    }
}

fn order(options: &args::RestoreFromCopiesArgs) -> Result<RestoreOptions, String> {
    let initial_cluster =
        parse_initial_cluster(&options.initial_cluster).map_err(|error| format!("--initial-cluster {error}"))?;
    let urls: Result<Vec<Url>, _> = options.initial_advertise_peer_urls.iter().map(|url| Url::parse(url)).collect();
    let data_dir = options.data_dir.clone().unwrap_or_else(|| PathBuf::from(format!("{}.etcd", options.name)));
    let wal_dir = options.wal_dir.as_deref().map_or(Ok(None), |folder| log_folder(&data_dir, folder))?;
    let member = Config {
        wal_dir,
        initial_cluster,
        initial_cluster_token: options.initial_cluster_token.clone(),
        initial_advertise_peer_urls: urls.map_err(|error| format!("--initial-advertise-peer-urls: {error}"))?,
        ..Config::new(&options.name, data_dir)
    };
    let skip_revisions = options.mark_compacted.then_some(options.bump_revision);
    Ok(RestoreOptions {
        copies: options.copies.clone(),
        skip_hash_check: options.skip_hash_check,
        without_logs: options.without_logs,
        member,
        skip_revisions,
    })
}

fn tell(order: &RestoreOptions, restored: &RestoreReport) {
    let RestoreReport { from, identity, keys, revision, hash } = restored;
    match from {
        RestoredFrom::Copies { found, taken, .. } => {
            for (number, found) in found.iter().enumerate() {
                let taken = if number == *taken { ": taken, no other goes further" } else { "" };
                let ends = if found.without_log { "without its log, whose data file ends with" } else { "whose log ends with" };
                println!("{}: {}, {ends} entry {}{taken}", found.copy.display(), found.identity, found.last);
            }
        }
        RestoredFrom::DataFile => eprintln!(
            "Warning: this is a data file without its WAL. If its member was running or had crashed, the last seconds of writes may be missing."
        ),
        RestoredFrom::Snapshot { .. } => {}
    }
    println!("{}: {identity}, with {keys} keys at revision {revision}, checksum {hash}", order.member.data_dir.display());
    if let Some(folder) = &order.member.wal_dir {
        println!("Its log is there, too. Start it with --wal-dir={}: then the log moves.", folder.display());
    }
    if let (false, RestoredFrom::Copies { voters, .. }) = (from.is_complete(), from) {
        println!(
            "Warning: these are not whole copies of a majority of the {} members that vote. What was acknowledged last may be missing.",
            voters.len()
        );
    }
    if order.member.initial_cluster.len() > 1 {
        let same = if matches!(from, RestoredFrom::Snapshot { .. }) { "snapshot" } else { "copies" };
        println!(
            "Restore the other members from the same {same} and with the same --initial-cluster: members that begin with other data would be \
             another cluster, and refuse this one."
        );
    }
}
