//! The membership of a Go member's cluster at the time its keys were last written.
//!
//! Up to 3.5 only the old store has all that is known of them, and that is on disk as of the newest `*.snap`. What came after it is in the log.

use super::ImportError;
use super::wal::GoLogSummary;
use consensus::{Position, RestoreError, SmallSet, StateMachine};
use etcd_wire::backend::BackendStateWithoutKeys;
use etcd_wire::v2_store::{Membership, membership};
use etcd_wire::{Malformed, codec};
use keyspace::{Command, Keyspace, MemoryValues, SnapshotHead, row};
use std::fs;
use std::path::{Path, PathBuf};

/// Puts the members as of `contents.applied` into `contents`. `is_exact`: those that the keys' file has are of that moment, and have to be the same.
pub(super) fn complete(
    contents: &mut BackendStateWithoutKeys,
    folder: &Path,
    log: &GoLogSummary,
    is_exact: bool,
) -> Result<(), ImportError> {
    let unfit = |what: String| ImportError::Unfit { folder: folder.to_owned(), what };
    let before = newest(folder, log)?;
    let Position { index: from, .. } = before.position;
    let to = contents.applied.index;
    if from > to {
        return Err(unfit(format!(
            "a snapshot of entry {from} had just come from another member, but the keys are those of entry {to}; start Go etcd once more, and \
             stop it when it is healthy"
        )));
    }
    if log.position(from).is_none() {
        return Err(unfit(format!("nothing says who was in the cluster: the log begins after entry {}", log.base())));
    }
    let mut machine = machine(&before).map_err(|error| unfit(format!("its members: {error}")))?;
    if from < to {
        log.entries(from + 1..=to, |entry| {
            let command = match codec::decode(&entry) {
                Ok(decoded) => decoded.command,
                // What is not built here, and whose effect is in the keys.
                Err(Malformed::Unsupported(_)) => None,
                Err(why) => return Err(unfit(format!("entry {} of its log: {why}", entry.position))),
            };
            match command {
                Some(change @ (Command::Member(_) | Command::MemberAttributes { .. } | Command::ClusterVersion(_))) => {
                    drop(machine.apply(entry.position, change, &mut Vec::new()));
                }
                _ => machine.skip(entry.position),
            }
            Ok(())
        })?;
    }
    let members: Vec<_> = machine.members().cloned().collect();
    let ids: SmallSet<u64> = members.iter().map(|member| member.id).collect();
    let in_keys: SmallSet<u64> = contents.members.keys().copied().collect();
    if is_exact && in_keys != ids {
        let list = |ids: &SmallSet<u64>| ids.iter().map(|id| format!("{id:x}")).collect::<Vec<_>>().join(", ");
        return Err(unfit(format!("its log says that the members are {}, and its keys say {}", list(&ids), list(&in_keys))));
    }
    contents.members = members.into_iter().map(|member| (member.id, member)).collect();
    contents.cluster_version = machine.status().cluster_version;
    if let Ok(keyspace::Answer::Members(answer)) = machine.read(keyspace::Query::Members) {
        contents.removed.extend(answer.removed);
    }
    Ok(())
}

/// What the newest `*.snap` says that the log knows of; nobody, before the first.
fn newest(folder: &Path, log: &GoLogSummary) -> Result<Membership, ImportError> {
    let disk = |path: &Path| {
        let path = path.to_owned();
        move |source| ImportError::Disk { what: "read", path, source }
    };
    let mut paths: Vec<PathBuf> = Vec::new();
    for entry in fs::read_dir(folder).map_err(disk(folder))? {
        let path = entry.map_err(disk(folder))?.path();
        if path.extension().is_some_and(|extension| extension == "snap") {
            paths.push(path);
        }
    }
    // Their names begin with the term.
    paths.sort_unstable_by(|a, b| b.cmp(a));
    for path in paths {
        let found = membership(fs::read(&path).map_err(disk(&path))?.into());
        let found = found.map_err(|why| ImportError::Unfit { folder: path.clone(), what: why.to_string() })?;
        // One that was written when the member died counts for nothing (etcd: ValidSnapshotEntries).
        if log.snapshots.contains(&found.position) && found.position.index <= log.promise.committed {
            return Ok(found);
        }
    }
    Ok(Membership::default())
}

/// A machine that knows the members, and no keys.
fn machine(known: &Membership) -> Result<Keyspace<MemoryValues>, RestoreError> {
    let mut head = SnapshotHead::new(known.position, 1, -1, SmallSet::new());
    head.members = known.members.values().cloned().collect();
    head.removed = known.removed.clone();
    head.cluster_version = known.cluster_version.clone();
    let mut snapshot = head.encode();
    row::snapshot_end(crc32c::crc32c(&snapshot), &mut snapshot);
    Keyspace::restore_into(MemoryValues::default(), &mut std::iter::once(snapshot.into()))
}
