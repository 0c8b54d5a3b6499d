//! Reconstructs a Go etcd member's view of the membership at the applied index of its database.
//!
//! Up to 3.5, only the v2 store has the complete membership. It is persisted in the newest `*.snap`
//! file, and later changes are in the WAL. Since 3.6 the database has it, and 3.7 runs without
//! `*.snap` files.

use super::wal::GoLogSummary;
use super::{ImportError, V2Keys};
use consensus::{Position, RestoreError, SmallSet, StateMachine};
use etcd_wire::backend::BackendStateWithoutKeys;
use etcd_wire::codec;
use etcd_wire::v2_store::{Membership, membership};
use keyspace::{Command, Keyspace, MemberChange, MemoryValues, SnapshotHead, row};
use std::fs;
use std::path::{Path, PathBuf};
use tracing::warn;

/// Stores the membership as of `contents.applied` in `contents`. If `is_exact`, the database's
/// member list is from the same index and must contain every member.
pub(super) fn reconstruct(
    contents: &mut BackendStateWithoutKeys,
    dir: &Path,
    log: &GoLogSummary,
    is_exact: bool,
    v2_keys: V2Keys,
) -> Result<(), ImportError> {
    let incompatible = |detail: String| ImportError::Incompatible { dir: dir.to_owned(), detail };
    let to = contents.applied.index;
    let mut recorded = log.snapshots.iter().map(|snapshot| snapshot.index);
    if let Some(received) = recorded.find(|&index| to < index && index <= log.hard_state.committed)
    {
        return Err(incompatible(format!(
            "a snapshot at index {received} was received from a peer, but the database is still at \
             index {to}; start Go etcd again, and stop it once it is healthy"
        )));
    }
    if is_exact && contents.has_authoritative_members() {
        return Ok(());
    }
    let snapshot = snapshot_membership(dir, log)?;
    let Position { index: from, .. } = snapshot.position;
    if log.position(from).is_none() {
        return Err(incompatible(format!(
            "cannot determine the membership: no snapshot reaches the start of the WAL, after \
             entry {}",
            log.base()
        )));
    }
    if snapshot.has_client_keys && v2_keys == V2Keys::Reject {
        return Err(incompatible(
            "the v2 store has keys that clients wrote through the v2 API, which Quorate does not \
             serve; copy them to the v3 API if they are needed, then start with \
             --v2-deprecation=write-only-drop-data"
                .to_owned(),
        ));
    }

    let mut machine =
        machine(&snapshot).map_err(|error| incompatible(format!("invalid membership: {error}")))?;
    let mut rejected_additions = SmallSet::new();
    let mut last_skipped = None;
    if from < to {
        log.entries(from + 1..=to, |entry| {
            let decoded = codec::decode(&entry).map_err(|error| {
                incompatible(format!("cannot decode WAL entry {}: {error}", entry.position))
            })?;
            match decoded.command {
                Some(
                    change @ (Command::Member(_)
                    | Command::MemberAttributes { .. }
                    | Command::ClusterVersion(_)),
                ) => {
                    let added = match &change {
                        Command::Member(
                            MemberChange::Add(member) | MemberChange::AddLearner { member, .. },
                        ) => Some(member.id),
                        _ => None,
                    };
                    if machine.apply(entry.position, change, &mut Vec::new()).is_err() {
                        rejected_additions.extend(added);
                    }
                }
                Some(Command::Unsupported(request)) => {
                    last_skipped = Some(request);
                    machine.skip(entry.position);
                }
                _ => machine.skip(entry.position),
            }
            Ok(())
        })?;
    }
    if snapshot.has_client_keys || last_skipped.is_some() {
        warn!(
            last_skipped,
            "data written through the v2 API is not imported; it remains only in Go etcd's files"
        );
    }

    let members: Vec<_> = machine.members().cloned().collect();
    let ids: SmallSet<u64> = members.iter().map(|member| member.id).collect();
    let db_ids: SmallSet<u64> = contents.members.keys().copied().collect();
    // The database may keep former members, which are not in Raft's configuration (etcd 3.5.26
    // removes these "zombie members"). But if this replay has rejected the addition of one, Go etcd
    // may have accepted it.
    let former: SmallSet<u64> = db_ids.iter().copied().filter(|id| !ids.contains(id)).collect();
    let is_explained = ids.iter().all(|id| db_ids.contains(id))
        && !former.iter().any(|id| rejected_additions.contains(id));
    let list =
        |ids: &SmallSet<u64>| ids.iter().map(|id| format!("{id:x}")).collect::<Vec<_>>().join(", ");
    if is_exact && !is_explained {
        return Err(incompatible(format!(
            "membership mismatch: the WAL has {}, but the database has {}",
            list(&ids),
            list(&db_ids)
        )));
    }
    if is_exact && !former.is_empty() {
        warn!(
            members = list(&former),
            "omitted former members that only Go etcd's database still lists"
        );
    }

    contents.members = members.into_iter().map(|member| (member.id, member)).collect();
    // After `etcdutl snapshot restore`, only the database has a version.
    contents.cluster_version = machine.status().cluster_version.or(contents.cluster_version.take());
    if let Ok(keyspace::KeyspaceResponse::Members(response)) =
        machine.read(keyspace::Query::Members)
    {
        contents.removed.extend(response.removed);
    }
    // A restore can assign an id that the previous cluster had removed.
    contents.removed = contents.removed.iter().copied().filter(|id| !ids.contains(id)).collect();
    Ok(())
}

/// Returns the membership in the newest `*.snap` file that the WAL records, or an empty membership
/// if there is none.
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
        let snapshot = snapshot.map_err(|error| ImportError::Incompatible {
            dir: path.clone(),
            detail: error.to_string(),
        })?;
        // Ignore snapshot files orphaned by a crash (etcd: ValidSnapshotEntries).
        if log.snapshots.contains(&snapshot.position)
            && snapshot.position.index <= log.hard_state.committed
        {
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
