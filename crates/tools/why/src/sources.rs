//! Finds journals, and groups them by cluster.

use super::entry::Entry;
use super::journals::{Journals, parse};
use super::running;
use cli::text;
use journal::Event;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

/// Journal file names, with the rotated file first.
const NAMES: [[&str; 2]; 3] =
    [["member/journal.old", "member/journal"], ["journal.old", "journal"], ["quorate.journal.old", "quorate.journal"]];

/// A member's journal and the path or URL it was loaded from.
struct LoadedJournal {
    place: String,
    entries: Vec<Entry>,
}

/// The cluster that a journal belongs to.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum ClusterIdentity {
    /// The etcd cluster id, which earlier versions did not record.
    Etcd(Option<String>),
    /// ZooKeeper ensembles have no id.
    ZooKeeper,
}

/// Loads journals from files, data directories, their parent directories and member URLs, and groups them by cluster. Each group
/// has a title if there are several.
pub(super) fn read(places: &[PathBuf], tls: &etcd_client::TlsArgs) -> Result<Vec<(Option<String>, Journals)>, String> {
    let urls: Vec<&str> = places.iter().filter_map(|place| url(place)).collect();
    let mut sources: Vec<LoadedJournal> = Vec::new();
    if !urls.is_empty() {
        sources.extend(running::ask(&urls, tls)?.into_iter().map(|(url, entries)| LoadedJournal { place: url, entries }));
    }
    for place in places.iter().filter(|place| url(place).is_none()) {
        let journals = if place.is_dir() { journals(place) } else { vec![vec![place.clone()]] };
        if journals.is_empty() {
            return Err(format!("no journal found in {} or its subdirectories", place.display()));
        }
        for files in journals {
            sources.push(read_files(&files)?);
        }
    }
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
    let mut told = Vec::new();
    for (cluster, sources) in clusters {
        if cluster == ClusterIdentity::ZooKeeper {
            refuse_two_ensembles(&sources)?;
        }
        let journals = Journals::of(renumbered(sources));
        told.push((several.then(|| name(&cluster, &journals)), journals));
    }
    Ok(told)
}

fn read_files(files: &[PathBuf]) -> Result<LoadedJournal, String> {
    let mut journal = String::new();
    for file in files {
        let bytes = text::read(file).map_err(|error| format!("cannot read {}: {error}", file.display()))?;
        let read = String::from_utf8_lossy(&bytes);
        if !bytes.is_empty() && parse(&read).is_empty() {
            return Err(format!("invalid journal {}: expected lines that start with a timestamp and a member name", file.display()));
        }
        journal += &read;
    }
    let place = files.last().map_or_else(String::new, |file| file.display().to_string());
    Ok(LoadedJournal { place, entries: parse(&journal) })
}

/// Returns the argument if it is an HTTP or HTTPS URL.
fn url(place: &Path) -> Option<&str> {
    place.to_str().filter(|place| place.starts_with("http://") || place.starts_with("https://"))
}

/// Returns the files of each journal in `dir`, or else in its immediate subdirectories.
fn journals(folder: &Path) -> Vec<Vec<PathBuf>> {
    let own = |folder: &Path| {
        let files = |names: [&str; 2]| names.map(|name| folder.join(name)).into_iter().filter(|file| file.is_file()).collect();
        NAMES.map(files).into_iter().filter(|files: &Vec<PathBuf>| !files.is_empty()).collect::<Vec<_>>()
    };
    let found = own(folder);
    if !found.is_empty() {
        return found;
    }
    let mut within: Vec<PathBuf> = fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path()).collect();
    within.sort();
    let found: Vec<Vec<PathBuf>> = within.iter().flat_map(|folder| own(folder)).collect();
    if !found.is_empty() {
        return found;
    }
    // Copied journals have user-chosen names.
    let is_copy =
        |file: &PathBuf| file.is_file() && file.file_name().is_some_and(|name| name.to_string_lossy().contains("journal"));
    within.into_iter().filter(is_copy).map(|file| vec![file]).collect()
}

fn cluster(entries: &[Entry]) -> ClusterIdentity {
    if entries.iter().any(|entry| entry.is_zookeeper) {
        return ClusterIdentity::ZooKeeper;
    }
    let id = |entry: &Entry| if let Event::Started { cluster, .. } = &entry.event { cluster.clone() } else { None };
    ClusterIdentity::Etcd(entries.iter().rev().find_map(id))
}

/// Returns the etcd cluster id if the journals contain exactly one.
fn only_cluster(sources: &[LoadedJournal]) -> Option<String> {
    let ids: BTreeSet<String> = sources
        .iter()
        .filter_map(|source| if let ClusterIdentity::Etcd(id) = cluster(&source.entries) { id } else { None })
        .collect();
    ids.into_iter().next_back().filter(|only| sources.iter().all(|source| !is_of_another(source, only)))
}

fn is_of_another(source: &LoadedJournal, id: &str) -> bool {
    matches!(cluster(&source.entries), ClusterIdentity::Etcd(Some(other)) if other != id)
}

fn name(cluster: &ClusterIdentity, journals: &Journals) -> String {
    let members = journals.members().collect::<Vec<_>>().join(", ");
    match cluster {
        ClusterIdentity::Etcd(Some(id)) => format!("etcd cluster {id} ({members})"),
        ClusterIdentity::Etcd(None) => format!("etcd cluster with unknown id ({members})"),
        ClusterIdentity::ZooKeeper => format!("ZooKeeper ensemble ({members})"),
    }
}

/// Server ids are not unique across ensembles. Two journals with the same id that overlap in time but share no entry come from
/// different ensembles and cannot be merged.
fn refuse_two_ensembles(sources: &[LoadedJournal]) -> Result<(), String> {
    for (place, one) in sources.iter().enumerate() {
        for other in &sources[place + 1..] {
            let (Some(begin), Some(first)) = (one.entries.first(), other.entries.first()) else { continue };
            let (Some(end), Some(last)) = (one.entries.last(), other.entries.last()) else { continue };
            let overlap = begin.at <= last.at && first.at <= end.at;
            let share =
                || one.entries.iter().any(|entry| other.entries.iter().any(|it| (it.at, &it.event) == (entry.at, &entry.event)));
            if begin.member == first.member && overlap && !share() {
                return Err(format!(
                    "{} and {} are conflicting journals of {} from different ensembles; specify the journals of one \
                     ensemble only",
                    one.place, other.place, begin.member
                ));
            }
        }
    }
    Ok(())
}

/// Concatenates all entries and makes their clock ids unique across journals.
fn renumbered(sources: Vec<LoadedJournal>) -> Vec<Entry> {
    let (mut all, mut used) = (Vec::new(), 0);
    for source in sources {
        let most = source.entries.iter().map(|entry| entry.clock).max().unwrap_or(0);
        all.extend(source.entries.into_iter().map(|entry| Entry { clock: entry.clock + used, ..entry }));
        used += most + 1;
    }
    all
}

// FROZEN: the journal lines below are in the legacy format. Do not reword them.
#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::tls;

    #[test]
    fn journals_of_different_clusters_are_told_apart() {
        let root = tempfile::tempdir().expect("create temp dir");
        let put = |path: &str, text: &str| {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().expect("parent directory")).and_then(|()| fs::write(path, text)).expect("write journal");
        };
        let at = "2026-12-22T04:58:00Z";
        put("a/m1/journal", &format!("{at} m1 began in cluster aa, with an election timeout of 1000 ms\n"));
        put("a/m2/journal", &format!("{at} m2 began in cluster aa, with an election timeout of 1000 ms\n"));
        put("b/m1/journal", &format!("{at} m1 began in cluster bb, with an election timeout of 1000 ms\n"));
        put("c/z1/quorate.journal", &format!("{at} server 1 leads epoch 1: 2 of 3 have its history up to 0x0\n"));
        put("d/z1/quorate.journal", &format!("{at} server 1 left 2: its quorum link is gone\n"));
        let read = |names: &[&str]| read(&names.iter().map(|name| root.path().join(name)).collect::<Vec<_>>(), &tls());
        let names = |names: &[&str]| read(names).expect("read journals").into_iter().map(|(name, _)| name).collect::<Vec<_>>();
        assert_eq!(names(&["a"]), [None]);
        let expected = ["etcd cluster aa (m1, m2)", "etcd cluster bb (m1)", "ZooKeeper ensemble (server 1)"];
        assert_eq!(names(&["a", "b", "c"]), expected.map(|name| Some(name.to_owned())));
        let Err(refused) = read(&["c", "d"]) else { panic!("journals of two ensembles should be rejected") };
        assert!(refused.contains("from different ensembles; specify the journals of one ensemble only"), "{refused}");
    }
}
