//! Finds journals, and groups them by cluster.

use super::entry::Entry;
use super::journals::{Journals, parse};
use super::running;
use anyhow::{Context, Result, anyhow, bail};
use cli::text;
use journal::Event;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Journal file names, with the rotated file first.
const JOURNAL_FILES: [[&str; 2]; 3] = [
    ["member/journal.old", "member/journal"],
    ["journal.old", "journal"],
    ["quorate.journal.old", "quorate.journal"],
];
const URL_ADVICE: &str = "use an etcd client URL or a ZooKeeper AdminServer URL, or the data directory if the member is \
     down. For a port with TLS, use https:// and --cacert, and add --cert and --key if it requires \
     a client certificate";

/// A member's journal and the path or URL it was loaded from.
struct LoadedJournal {
    location: String,
    entries: Vec<Entry>,
}

/// The cluster that a journal belongs to.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum ClusterIdentity {
    /// The cluster id of etcd or `raft-node`, which earlier versions did not record.
    Etcd(Option<String>),
    /// ZooKeeper ensembles have no id.
    ZooKeeper,
}

/// A path or URL that provided no journal.
pub(super) struct MissingSource {
    pub(super) location: String,
    /// A sentence that includes the location.
    pub(super) error: String,
}

pub(super) struct Sources {
    /// The journals by cluster. Each has a title if there are several.
    pub(super) clusters: Vec<(Option<String>, Journals)>,
    pub(super) missing: Vec<MissingSource>,
}

/// Loads journals from files, data directories, their parent directories and member URLs. Fails if
/// none of them provides one.
pub(super) fn read(
    locations: &[PathBuf],
    tls: &etcd_client::TlsArgs,
    timeout: Duration,
) -> Result<Sources> {
    let mut loaded = Vec::new();
    let mut missing = Vec::new();
    let mut record = |location: &Path, result: Result<LoadedJournal>| match result {
        Ok(journal) => loaded.push(journal),
        Err(error) => missing.push(MissingSource {
            location: location.display().to_string(),
            error: format!("{error:#}"),
        }),
    };

    let urls: Vec<&str> = locations.iter().filter_map(|location| url(location)).collect();
    if !urls.is_empty() {
        for (&url, result) in urls.iter().zip(running::fetch(&urls, tls, timeout)?) {
            let journal = result.map(|entries| LoadedJournal { location: url.to_owned(), entries });
            record(
                Path::new(url),
                journal.with_context(|| format!("cannot get the status of {url}")),
            );
        }
    }
    for location in locations.iter().filter(|location| url(location).is_none()) {
        let journals =
            if location.is_dir() { journals(location) } else { vec![vec![location.clone()]] };
        if journals.is_empty() {
            record(
                location,
                Err(anyhow!("no journal found in {} or its subdirectories", location.display())),
            );
        }
        for files in journals {
            record(location, read_files(&files));
        }
    }

    if loaded.is_empty() {
        let errors = missing.iter().map(|source| source.error.as_str());
        let advice = (!urls.is_empty()).then_some(URL_ADVICE);
        bail!(Vec::from_iter(errors.chain(advice)).join("\n  "));
    }
    Ok(Sources { clusters: group_by_cluster(loaded)?, missing })
}

fn group_by_cluster(mut sources: Vec<LoadedJournal>) -> Result<Vec<(Option<String>, Journals)>> {
    if sources.iter().any(|source| !source.entries.is_empty()) {
        // An empty journal belongs to no cluster.
        sources.retain(|source| !source.entries.is_empty());
    }
    let mut clusters = BTreeMap::<ClusterIdentity, Vec<LoadedJournal>>::new();
    let only = only_cluster(&sources);
    for source in sources {
        let cluster = match cluster(&source.entries) {
            ClusterIdentity::Etcd(None) => ClusterIdentity::Etcd(only.clone()),
            known => known,
        };
        clusters.entry(cluster).or_default().push(source);
    }
    let several = clusters.len() > 1;
    let mut groups = Vec::new();
    for (cluster, sources) in clusters {
        if cluster == ClusterIdentity::ZooKeeper {
            check_single_ensemble(&sources)?;
        }
        let journals = Journals::merge(renumbered(sources));
        groups.push((several.then(|| name(&cluster, &journals)), journals));
    }
    Ok(groups)
}

fn read_files(files: &[PathBuf]) -> Result<LoadedJournal> {
    let mut journal = String::new();
    for file in files {
        let bytes =
            text::read_large(file).with_context(|| format!("cannot read {}", file.display()))?;
        let content = String::from_utf8_lossy(&bytes);
        if !bytes.is_empty() && parse(&content).is_empty() {
            bail!(
                "invalid journal {}: expected lines that start with a timestamp and a member name",
                file.display()
            );
        }
        journal += &content;
    }
    let location = files.last().map_or_else(String::new, |file| file.display().to_string());
    Ok(LoadedJournal { location, entries: parse(&journal) })
}

/// Returns the argument if it is an HTTP or HTTPS URL.
fn url(location: &Path) -> Option<&str> {
    location
        .to_str()
        .filter(|location| location.starts_with("http://") || location.starts_with("https://"))
}

/// Returns the files of each journal in `dir`, or else in its immediate subdirectories.
fn journals(dir: &Path) -> Vec<Vec<PathBuf>> {
    let journals_in = |dir: &Path| {
        let files = |names: [&str; 2]| {
            names.map(|name| dir.join(name)).into_iter().filter(|file| file.is_file()).collect()
        };
        JOURNAL_FILES
            .map(files)
            .into_iter()
            .filter(|files: &Vec<PathBuf>| !files.is_empty())
            .collect::<Vec<_>>()
    };
    let found = journals_in(dir);
    if !found.is_empty() {
        return found;
    }
    let mut children: Vec<PathBuf> =
        fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path()).collect();
    children.sort();
    let found: Vec<Vec<PathBuf>> = children.iter().flat_map(|dir| journals_in(dir)).collect();
    if !found.is_empty() {
        return found;
    }
    // Copied journals have user-chosen names.
    let is_copy = |file: &PathBuf| {
        file.is_file()
            && file.file_name().is_some_and(|name| name.to_string_lossy().contains("journal"))
    };
    children.into_iter().filter(is_copy).map(|file| vec![file]).collect()
}

fn cluster(entries: &[Entry]) -> ClusterIdentity {
    if entries.iter().any(|entry| entry.is_zookeeper) {
        return ClusterIdentity::ZooKeeper;
    }
    let id = |entry: &Entry| {
        if let Event::Started { cluster, .. } = &entry.event { cluster.clone() } else { None }
    };
    ClusterIdentity::Etcd(entries.iter().rev().find_map(id))
}

/// Returns the etcd cluster id if the journals contain exactly one.
fn only_cluster(sources: &[LoadedJournal]) -> Option<String> {
    let ids: BTreeSet<String> = sources
        .iter()
        .filter_map(|source| {
            if let ClusterIdentity::Etcd(id) = cluster(&source.entries) { id } else { None }
        })
        .collect();
    ids.into_iter()
        .next_back()
        .filter(|only| sources.iter().all(|source| !belongs_to_other_cluster(source, only)))
}

fn belongs_to_other_cluster(source: &LoadedJournal, id: &str) -> bool {
    matches!(cluster(&source.entries), ClusterIdentity::Etcd(Some(other)) if other != id)
}

fn name(cluster: &ClusterIdentity, journals: &Journals) -> String {
    let members = journals.members().collect::<Vec<_>>().join(", ");
    match cluster {
        ClusterIdentity::Etcd(Some(id)) if journals.is_raft_node() => {
            format!("cluster {id} ({members})")
        }
        ClusterIdentity::Etcd(Some(id)) => format!("etcd cluster {id} ({members})"),
        ClusterIdentity::Etcd(None) => format!("etcd cluster with unknown id ({members})"),
        ClusterIdentity::ZooKeeper => format!("ZooKeeper ensemble ({members})"),
    }
}

/// Server ids are not unique across ensembles. Two journals with the same id that overlap in time
/// but share no entry come from different ensembles and cannot be merged.
fn check_single_ensemble(sources: &[LoadedJournal]) -> Result<()> {
    for (index, one) in sources.iter().enumerate() {
        for other in &sources[index + 1..] {
            let (Some(begin), Some(first)) = (one.entries.first(), other.entries.first()) else {
                continue;
            };
            let (Some(end), Some(last)) = (one.entries.last(), other.entries.last()) else {
                continue;
            };
            let overlap = begin.at <= last.at && first.at <= end.at;
            let share = || {
                one.entries.iter().any(|entry| {
                    other.entries.iter().any(|it| (it.at, &it.event) == (entry.at, &entry.event))
                })
            };
            if begin.member == first.member && overlap && !share() {
                bail!(
                    "{} and {} are conflicting journals of {} from different ensembles; specify \
                     the journals of one ensemble only",
                    one.location,
                    other.location,
                    begin.member
                );
            }
        }
    }
    Ok(())
}

/// Concatenates all entries and makes their clock ids unique across journals.
fn renumbered(sources: Vec<LoadedJournal>) -> Vec<Entry> {
    let mut all = Vec::new();
    let mut used = 0;
    for source in sources {
        let max_clock = source.entries.iter().map(|entry| entry.clock).max().unwrap_or(0);
        all.extend(
            source.entries.into_iter().map(|entry| Entry { clock: entry.clock + used, ..entry }),
        );
        used += max_clock + 1;
    }
    all
}

// FROZEN: the journal lines below are in the legacy format. Do not reword them.
#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::tls;

    #[test]
    fn journals_are_grouped_by_cluster() {
        let root = tempfile::tempdir().expect("create temp dir");
        let put = |path: &str, text: &str| {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().expect("parent directory"))
                .and_then(|()| fs::write(path, text))
                .expect("write journal");
        };
        let at = "2026-12-22T04:58:00Z";
        put(
            "a/m1/journal",
            &format!("{at} m1 began in cluster aa, with an election timeout of 1000 ms\n"),
        );
        put(
            "a/m2/journal",
            &format!("{at} m2 began in cluster aa, with an election timeout of 1000 ms\n"),
        );
        put(
            "b/m1/journal",
            &format!("{at} m1 began in cluster bb, with an election timeout of 1000 ms\n"),
        );
        put(
            "c/z1/quorate.journal",
            &format!("{at} server 1 leads epoch 1: 2 of 3 have its history up to 0x0\n"),
        );
        put("d/z1/quorate.journal", &format!("{at} server 1 left 2: its quorum link is gone\n"));
        let read = |names: &[&str]| {
            read(
                &names.iter().map(|name| root.path().join(name)).collect::<Vec<_>>(),
                &tls(),
                Duration::ZERO,
            )
        };
        let names = |names: &[&str]| {
            read(names)
                .expect("read journals")
                .clusters
                .into_iter()
                .map(|(name, _)| name)
                .collect::<Vec<_>>()
        };
        assert_eq!(names(&["a"]), [None]);
        let expected =
            ["etcd cluster aa (m1, m2)", "etcd cluster bb (m1)", "ZooKeeper ensemble (server 1)"];
        assert_eq!(names(&["a", "b", "c"]), expected.map(|name| Some(name.to_owned())));
        let Err(error) = read(&["c", "d"]) else {
            panic!("journals of two ensembles should be rejected")
        };
        assert!(
            error
                .to_string()
                .contains("from different ensembles; specify the journals of one ensemble only"),
            "{error}"
        );
    }

    #[test]
    fn raft_node_cluster_gets_neither_the_name_nor_the_advice_of_etcd() {
        let started = Event::Started { cluster: Some("raft-node-aa".to_owned()), timeout_ms: 1000 };
        let source = journal::Source::Member("m1".to_owned());
        let lines = [started, Event::DiskFull { available_bytes: 0 }].map(|event| {
            format!("2026-12-22T04:58:00Z {}\n", journal::encode(&source, &event, "m1 text"))
        });
        let entries = parse(&lines.concat());
        let identity = cluster(&entries);
        let journals = Journals::merge(entries);

        assert_eq!(name(&identity, &journals), "cluster raft-node-aa (m1)");
        let report = crate::disks::describe_full(&journals).expect("a full disk");
        assert!(
            report.contains("What to do: delete other files, or enlarge the disk."),
            "{report}"
        );
    }
}
