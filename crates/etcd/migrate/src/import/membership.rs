//! Reconstructs a Go etcd member's view of the membership at the applied index of its database.
//!
//! Up to 3.5, only the v2 store has the complete membership. It is persisted in the newest `*.snap` file, and later changes are
//! in the WAL. Since 3.6 the database has it, and 3.7 runs without `*.snap` files.

use super::ImportError;
use super::wal::GoLogSummary;
use consensus::{Position, RestoreError, SmallSet, StateMachine};
use etcd_wire::backend::BackendStateWithoutKeys;
use etcd_wire::v2_store::{Membership, membership};
use etcd_wire::{Malformed, codec};
use keyspace::{Command, Keyspace, MemoryValues, SnapshotHead, row};
use std::fs;
use std::path::{Path, PathBuf};

/// Stores the membership as of `contents.applied` in `contents`. If `is_exact`, the database's member list is from the same index
/// and must match.
pub(super) fn reconstruct(
    contents: &mut BackendStateWithoutKeys,
    dir: &Path,
    log: &GoLogSummary,
    is_exact: bool,
) -> Result<(), ImportError> {
    let incompatible = |detail: String| ImportError::Incompatible { dir: dir.to_owned(), detail };
    let to = contents.applied.index;
    let mut recorded = log.snapshots.iter().map(|snapshot| snapshot.index);
    if let Some(received) = recorded.find(|&index| to < index && index <= log.hard_state.committed) {
        return Err(incompatible(format!(
            "a snapshot at index {received} was received from a peer, but the database is still at index {to}; start Go etcd \
             again, and stop it once it is healthy"
        )));
    }
    if is_exact && contents.has_authoritative_members() {
        return Ok(());
    }
    let snapshot = snapshot_membership(dir, log)?;
    let Position { index: from, .. } = snapshot.position;
    if log.position(from).is_none() {
        return Err(incompatible(format!(
            "cannot determine the membership: no snapshot reaches the start of the WAL, after entry {}",
            log.base()
        )));
    }
    let mut machine = machine(&snapshot).map_err(|error| incompatible(format!("invalid membership: {error}")))?;
    if from < to {
        log.entries(from + 1..=to, |entry| {
            let command = match codec::decode(&entry) {
                Ok(decoded) => decoded.command,
                // An unsupported command whose effect is already in the database.
                Err(Malformed::Unsupported(_)) => None,
                Err(error) => return Err(incompatible(format!("cannot decode WAL entry {}: {error}", entry.position))),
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
    let db_ids: SmallSet<u64> = contents.members.keys().copied().collect();
    if is_exact && db_ids != ids {
        let list = |ids: &SmallSet<u64>| ids.iter().map(|id| format!("{id:x}")).collect::<Vec<_>>().join(", ");
        return Err(incompatible(format!(
            "membership mismatch: the WAL has {}, but the database has {}",
            list(&ids),
            list(&db_ids)
        )));
    }
    contents.members = members.into_iter().map(|member| (member.id, member)).collect();
    // After `etcdutl snapshot restore`, only the database has a version.
    contents.cluster_version = machine.status().cluster_version.or(contents.cluster_version.take());
    if let Ok(keyspace::KeyspaceResponse::Members(response)) = machine.read(keyspace::Query::Members) {
        contents.removed.extend(response.removed);
    }
    Ok(())
}

/// Returns the membership in the newest `*.snap` file that the WAL records, or an empty membership if there is none.
fn snapshot_membership(dir: &Path, log: &GoLogSummary) -> Result<Membership, ImportError> {
    let io_error = |path: &Path| {
        let path = path.to_owned();
        move |source| ImportError::Io { detail: "read", path, source }
    };
    let mut paths: Vec<PathBuf> = Vec::new();
    for entry in fs::read_dir(dir).map_err(io_error(dir))? {
        let path = entry.map_err(io_error(dir))?.path();
        if path.extension().is_some_and(|extension| extension == "snap") {
            paths.push(path);
        }
    }
    // File names start with the term, so this sorts the newest first.
    paths.sort_unstable_by(|a, b| b.cmp(a));
    for path in paths {
        let snapshot = membership(fs::read(&path).map_err(io_error(&path))?.into());
        let snapshot = snapshot.map_err(|error| ImportError::Incompatible { dir: path.clone(), detail: error.to_string() })?;
        // Ignore snapshot files orphaned by a crash (etcd: ValidSnapshotEntries).
        if log.snapshots.contains(&snapshot.position) && snapshot.position.index <= log.hard_state.committed {
            return Ok(snapshot);
        }
    }
    Ok(Membership::default())
}

/// Creates a keyspace with this membership and no keys.
fn machine(cluster: &Membership) -> Result<Keyspace<MemoryValues>, RestoreError> {
    let mut head = SnapshotHead::new(cluster.position, 1, -1, SmallSet::new());
    head.members = cluster.members.values().cloned().collect();
    head.removed = cluster.removed.clone();
    head.cluster_version = cluster.cluster_version.clone();
    let mut snapshot = head.encode();
    row::snapshot_end(crc32c::crc32c(&snapshot), &mut snapshot);
    Keyspace::restore_into(MemoryValues::default(), &mut std::iter::once(snapshot.into()))
}
