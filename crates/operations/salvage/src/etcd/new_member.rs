//! Writes the salvaged keyspace as the only member of a new cluster.

use super::replay::Replay;
use crate::report::{LostRevision, Salvage, key_name};
use anyhow::{Result, bail};
use bytes::Bytes;
use consensus::{HardState, Position, SmallSet};
use etcd_storage::layout::Layout;
use etcd_storage::{DataFileOptions, Machine, OpenOutcome, PendingRestore, open_keyspace};
use etcd_wire::bootstrap::{FIRST_TERM, MemberSpec, bootstrap};
use etcd_wire::url::Url;
use etcd_wire::version::{MAX_CLUSTER, storage_version};
use keyspace::{
    KeyChange, LeaseTerms, Member, ReadValues, Revision, SnapshotHead, revision_after_restore, row,
};
use runtime::clock::{random_u64, wall};
use std::cell::Cell;
use std::collections::BTreeMap;
use std::iter::{once, once_with};
use std::path::Path;
use storage::{Disk, Identity, LogOptions};

pub(super) fn write(
    mut replay: Replay,
    old: Identity,
    peer_urls: Vec<Url>,
    dir: &Path,
    warnings: &mut Vec<String>,
) -> Result<Salvage> {
    let old_head = replay.flush()?;
    let spec =
        member_spec(old_head.members.iter().find(|member| member.id == old.member().0), peer_urls)?;
    // A random token gives new cluster and member IDs, so the old cluster and the new one reject
    // each other.
    let cluster = bootstrap(std::slice::from_ref(&spec), &format!("salvaged {:x}", random_u64()));
    let id = cluster.ids[&spec.name];
    let base = Position::new(FIRST_TERM, cluster.entries.len() as u64);
    let mut head = SnapshotHead::new(base, old_head.revision, old_head.compacted, SmallSet::new());
    let peer_urls = spec.peer_urls.iter().map(Url::to_string).collect();
    head.members = vec![Member { id: id.0, name: spec.name, peer_urls, ..Member::default() }];
    head.cluster_version =
        Some(storage_version(old_head.cluster_version.as_deref()).min(MAX_CLUSTER).to_string());
    head.auth = old_head.auth.clone();

    let last_lost = report_losses(&mut replay, &mut head)?;
    if replay.has_diverged || head.compacted > old_head.compacted {
        warnings.push(format!(
            "the history is compacted at revision {}; watchers must list their keys again",
            head.compacted
        ));
    }
    if old_head.alarms().next().is_some() {
        warnings.push("the old cluster's alarms were cleared".to_owned());
    }
    if old_head.members.len() > 1 {
        warnings.push(
            "the other members may have later writes, which this member never received".to_owned(),
        );
    }
    // The changes before a lost value go too, or the previous value would take its place.
    let changes = replay.machine.values().scan(Revision::default());
    let changes = changes
        .filter(|change| {
            !change.as_ref().is_ok_and(|(at, change)| {
                last_lost.get(change.key()).is_some_and(|lost| at <= lost)
            })
        })
        .map(|change| Ok(change?));
    let leases = replay.machine.leases().collect();
    let keys = create(
        dir,
        Identity::of(cluster.cluster_id, id),
        cluster.hard_state,
        &head,
        &leases,
        changes,
    )?
    .status()
    .keys;
    replay.flush()?;

    // Even complete files may be an old copy, or lack writes that other members have acknowledged.
    if !replay.has_diverged && head.revision == old_head.revision {
        PendingRestore { revision: head.revision, is_by_go: false }
            .write(&Layout::current(dir).disk(Disk::real))?;
    }
    Ok(Salvage { keys, revision: head.revision, ..replay.report })
}

/// Creates a data directory with the given contents.
pub(super) fn create(
    dir: &Path,
    identity: Identity,
    hard_state: HardState,
    head: &SnapshotHead,
    lease_ttls: &BTreeMap<i64, i64>,
    changes: impl Iterator<Item = Result<(Revision, KeyChange)>>,
) -> Result<Machine> {
    let sizes = DataFileOptions::default();
    let OpenOutcome::Blank(blank) =
        open_keyspace(Layout::current(dir).disk(Disk::real), LogOptions::default(), sizes)?
    else {
        bail!("another process has created a member in {}", dir.display());
    };
    let mut preamble = head.encode();
    for (&id, &ttl) in lease_ttls {
        row::lease_frame(
            id,
            &encoded(|out| row::encode_lease(LeaseTerms { ttl, remaining_ttl: 0 }, out)),
            &mut preamble,
        );
    }
    let mut failure = None;
    let checksum = Cell::new(0);
    let frames = changes
        .map_while(|change| change.map_err(|error| failure = Some(error)).ok())
        .map(|(at, change)| encoded(|out| row::ChangeRef::of(at, &change).encode_frame(out)));
    let body = once(preamble)
        .chain(frames)
        .inspect(|bytes| checksum.set(crc32c::crc32c_append(checksum.get(), bytes)));
    let end = once_with(|| encoded(|out| row::snapshot_end(checksum.get(), out)));
    let machine = blank.restore_keyspace(
        identity,
        hard_state,
        &mut body.chain(end).map(Bytes::from),
        sizes,
    )?;
    failure.map_or(Ok(machine), Err)
}

fn member_spec(old: Option<&Member>, mut peer_urls: Vec<Url>) -> Result<MemberSpec> {
    if peer_urls.is_empty() {
        peer_urls.extend(
            old.iter().flat_map(|old| &old.peer_urls).filter_map(|url| Url::parse(url).ok()),
        );
    }
    if peer_urls.is_empty() {
        peer_urls.push(Url::parse("http://localhost:2380")?);
    }
    peer_urls.sort_by_key(Url::to_string);
    Ok(MemberSpec { name: old.map_or("default", |old| &old.name).to_owned(), peer_urls })
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum KeyState {
    Current,
    Uncertain,
    Lost,
    Deleted,
}

/// Lists the lost and uncertain keys, and compacts `head` so that no read needs a lost value.
/// Returns each key's last lost change.
fn report_losses(
    replay: &mut Replay,
    head: &mut SnapshotHead,
) -> Result<BTreeMap<Bytes, Revision>> {
    let mut states = BTreeMap::new();
    let mut last_lost = BTreeMap::new();
    for change in replay.machine.values().scan(Revision::default()) {
        let (at, change) = change?;
        // The empty key ends a gap in the revisions, and is no client's.
        if change.key().is_empty() {
            continue;
        }
        let key = Bytes::copy_from_slice(change.key());
        let state = match &change {
            KeyChange::Put(kv) if kv.value == replay.placeholder => {
                replay
                    .report
                    .lost_revisions
                    .push(LostRevision { revision: at.main, key: key_name(&key) });
                last_lost.insert(key.clone(), at);
                KeyState::Lost
            }
            KeyChange::Put(kv) if replay.is_uncertain(kv) => KeyState::Uncertain,
            KeyChange::Put(_) => KeyState::Current,
            KeyChange::Delete { .. } => KeyState::Deleted,
        };
        if states.insert(key, state) == Some(KeyState::Lost) {
            head.compacted = head.compacted.max(at.main);
        }
    }
    let keys =
        |wanted| states.iter().filter(move |(_, state)| **state == wanted).map(|(key, _)| key);
    let never_written = replay
        .skipped_puts
        .keys()
        .filter(|key| matches!(states.get(*key), None | Some(KeyState::Deleted)));
    replay.report.lost_keys =
        keys(KeyState::Lost).chain(never_written).map(|key| key_name(key)).collect();
    replay.report.uncertain_keys = keys(KeyState::Uncertain).map(|key| key_name(key)).collect();
    if !replay.report.lost_keys.is_empty() {
        if !replay.has_diverged {
            head.revision = revision_after_restore(head.revision, wall());
        }
        head.compacted = head.revision;
    }
    Ok(last_lost)
}

fn encoded(encode: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    let mut bytes = Vec::new();
    encode(&mut bytes);
    bytes
}
