//! Snapshots: the keyspace as one byte stream, produced in chunks while commands continue to be
//! applied.
//!
//! ```text
//!   magic    16 bytes   "Quorate keyspace"
//!   version  u32        1
//!   frames, each:       kind u8 │ length u32 │ payload of that length
//!
//!   1 header   applied epoch u64, applied index u64, revision i64, compacted i64, alarm restriction u8,
//!              downgrade: enabled u8, version bytes; cluster version bytes (empty: none)        exactly one
//!   2 member   id u64, role u8, name bytes, peer URLs list, client URLs list                    by id
//!              role: 0 voter, 1 learner, 2 learner with automatic promotion
//!   3 removed  id u64                                                                           by id
//!   4 alarm    kind u8, member u64                                                              by kind, then member
//!  10 auth     enabled u8 (0 unset, 1 off, 2 on), revision u64                                  ┐ omitted for a
//!  11 role     name bytes, permissions: each kind i32, key bytes, range end bytes               │ default store;
//!  12 user     name bytes, no password u8 (like enabled), hash bytes, roles: each bytes         ┘ by name
//!   5 lease    id i64, ttl i64, remaining ttl i64                                               by id
//!   6 put      main i64, sub i64, created i64, version i64, lease i64, key bytes, value bytes   ┐
//!   7 deletion main i64, sub i64, key bytes                                                     ├ by revision
//!   8 progress main i64, sub i64: lower bound for subsequent revisions                          ┘
//!   9 end      CRC-32C of everything before this frame, u32
//! ```
//!
//! Integers are little-endian. `bytes` is a u32 length followed by the data, and `list` is a u32
//! count followed by that many `bytes`. Frames appear in the order above, with no trailing data. A
//! snapshot assembled from a data file's rows may contain compacted but unswept changes, which have
//! no effect. One produced by the state machine never does.
//!
//! The stream reflects the state at the start of the snapshot: changes are immutable, sweeps wait
//! for the snapshot, the prior TTLs of changed leases are preserved, and the remaining metadata is
//! small and copied up front.

use crate::auth::frames;
use crate::checksum::Checksum;
use crate::leases::StoredLeaseTtl;
use crate::row::ChangeRef;
use crate::{AlarmKind, Keyspace, Member, ReadError, Revision, SnapshotHead, ValueStore};
use alloc::vec::Vec;
use bytes::Bytes;

pub(crate) const MAGIC: &[u8; 16] = b"Quorate keyspace";
pub(crate) const VERSION: u32 = 1;

/// Frame kinds.
pub(crate) mod kind {
    pub(crate) const HEADER: u8 = 1;
    pub(crate) const MEMBER: u8 = 2;
    pub(crate) const REMOVED: u8 = 3;
    pub(crate) const ALARM: u8 = 4;
    pub(crate) const LEASE: u8 = 5;
    pub(crate) const PUT: u8 = 6;
    pub(crate) const DELETION: u8 = 7;
    pub(crate) const PROGRESS: u8 = 8;
    pub(crate) const END: u8 = 9;
    pub(crate) const AUTH: u8 = 10;
    pub(crate) const ROLE: u8 = 11;
    pub(crate) const USER: u8 = 12;

    /// The position of a frame kind within the head. Auth frames have higher numbers but precede
    /// the leases.
    pub(crate) fn order(kind: u8) -> u8 {
        match kind {
            HEADER..=ALARM => kind,
            AUTH..=USER => kind - AUTH + ALARM + 1,
            _ => u8::MAX,
        }
    }
}

/// Budget, in bytes, charged for skipping a compacted change.
const SKIP_COST: usize = 32;

/// A snapshot in progress.
#[derive(Debug)]
pub struct SnapshotCursor {
    /// The pin that blocks sweeps.
    pin: u64,
    /// The current revision when the snapshot started.
    revision: i64,
    /// The compaction revision when the snapshot started.
    compacted: i64,
    stage: Stage,
    checksum: Checksum,
}

/// The stage of a snapshot in progress.
#[derive(Debug)]
enum Stage {
    /// Writing the metadata copied at the start.
    Head(Vec<u8>),
    /// Writing the leases after this id.
    Leases(Option<i64>),
    /// Writing the changes from this revision on.
    Changes(Revision),
    Done,
}

impl<V: ValueStore> Keyspace<V> {
    pub(crate) fn open_snapshot(&mut self) -> SnapshotCursor {
        assert!(!self.is_unfinished(), "cannot snapshot a partially applied command");
        let pin = self.next_pin;
        self.next_pin += 1;
        self.pins.insert(pin, self.compacted);
        self.leases.pin(pin);
        let stage = Stage::Head(self.head());
        SnapshotCursor {
            pin,
            revision: self.revision,
            compacted: self.compacted,
            stage,
            checksum: Checksum::new(),
        }
    }

    pub(crate) fn close_snapshot(&mut self, cursor: SnapshotCursor) {
        self.pins.remove(&cursor.pin);
        self.leases.unpin(cursor.pin);
    }

    pub(crate) fn encode_snapshot_chunk(
        &self,
        cursor: &mut SnapshotCursor,
        budget: usize,
    ) -> Option<Bytes> {
        assert!(
            self.pins.contains_key(&cursor.pin),
            "snapshot cursor is closed or belongs to another keyspace"
        );
        // Ensure that every chunk makes progress.
        let budget = budget.max(1);
        let mut out = Vec::new();
        while out.len() < budget {
            let remaining = budget - out.len();
            match &mut cursor.stage {
                Stage::Head(head) => {
                    out.append(head);
                    cursor.stage = Stage::Leases(None);
                }
                Stage::Leases(after) => match self.leases.next_pinned(cursor.pin, *after) {
                    Some((id, lease)) => {
                        *after = Some(id);
                        lease_frame(id, lease, &mut out);
                    }
                    None => cursor.stage = Stage::Changes(Revision::default()),
                },
                Stage::Changes(from) => {
                    match self.encode_changes(
                        *from,
                        cursor.revision,
                        cursor.compacted,
                        remaining,
                        &mut out,
                    ) {
                        // Without its end frame, the snapshot is rejected.
                        Err(ReadError) => {
                            cursor.stage = Stage::Done;
                            return None;
                        }
                        Ok(Some(next)) => *from = next,
                        Ok(None) => {
                            cursor.stage = Stage::Done;
                            cursor.checksum.update(&out);
                            frame(kind::END, &mut out, |out| {
                                out.extend(cursor.checksum.value().to_le_bytes())
                            });
                            return Some(out.into());
                        }
                    }
                }
                Stage::Done => return None,
            }
        }
        cursor.checksum.update(&out);
        Some(out.into())
    }

    pub(crate) fn head(&self) -> Vec<u8> {
        let head = SnapshotHead {
            applied: self.applied,
            revision: self.revision,
            compacted: self.compacted,
            members: self.members.current().cloned().collect(),
            removed: self.members.removed().clone(),
            alarms: self.alarms.active().copied().collect(),
            restriction: self.alarms.restriction(),
            downgrade: self.downgrade.clone(),
            cluster_version: self.cluster_version.clone(),
            auth: self.auth().clone(),
        };
        head.encode()
    }

    /// Appends the changes from `from` up to `revision` until the budget is spent. Returns the
    /// revision to resume from, if unfinished.
    fn encode_changes(
        &self,
        from: Revision,
        revision: i64,
        compacted: i64,
        budget: usize,
        out: &mut Vec<u8>,
    ) -> Result<Option<Revision>, ReadError> {
        let start = out.len();
        let mut skipped = 0;
        for change in self.values.scan(from) {
            let (at, change) = change?;
            if at.main > revision {
                break;
            }
            if out.len() - start + skipped >= budget {
                if out.len() == start {
                    frame(kind::PROGRESS, out, |out| put_revision(at, out));
                }
                return Ok(Some(at));
            }
            let needed = at.main > compacted
                || self
                    .index
                    .history(change.key())
                    .is_some_and(|history| history.survives_compaction(at, compacted));
            if needed {
                ChangeRef::of(at, &change).encode_frame(out);
            } else {
                skipped += SKIP_COST;
            }
        }
        Ok(None)
    }
}

impl SnapshotHead {
    /// Encodes the start of a snapshot, up to the first lease.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::from(*MAGIC);
        out.extend(VERSION.to_le_bytes());
        frame(kind::HEADER, &mut out, |out| {
            out.extend(self.applied.epoch.to_le_bytes());
            out.extend(self.applied.index.to_le_bytes());
            out.extend(self.revision.to_le_bytes());
            out.extend(self.compacted.to_le_bytes());
            out.push(self.restriction as u8);
            out.push(u8::from(self.downgrade.enabled));
            put_bytes(self.downgrade.version.as_bytes(), out);
            put_bytes(self.cluster_version.as_deref().unwrap_or_default().as_bytes(), out);
        });
        for member in &self.members {
            member_frame(member, &mut out);
        }
        for id in &self.removed {
            frame(kind::REMOVED, &mut out, |out| out.extend(id.to_le_bytes()));
        }
        for active in &self.alarms {
            frame(kind::ALARM, &mut out, |out| {
                out.push(alarm_number(active.alarm));
                out.extend(active.member.to_le_bytes());
            });
        }
        frames::encode(&self.auth, &mut out);
        out
    }
}

pub(crate) fn alarm_number(alarm: AlarmKind) -> u8 {
    match alarm {
        AlarmKind::None => 0,
        AlarmKind::NoSpace => 1,
        AlarmKind::Corrupt => 2,
    }
}

fn member_frame(member: &Member, out: &mut Vec<u8>) {
    frame(kind::MEMBER, out, |out| {
        out.extend(member.id.to_le_bytes());
        out.push(u8::from(member.is_learner) + u8::from(member.becomes_voter));
        put_bytes(member.name.as_bytes(), out);
        for urls in [&member.peer_urls, &member.client_urls] {
            out.extend(length(urls.len()));
            urls.iter().for_each(|url| put_bytes(url.as_bytes(), out));
        }
    });
}

fn lease_frame(id: i64, lease: StoredLeaseTtl, out: &mut Vec<u8>) {
    frame(kind::LEASE, out, |out| {
        out.extend(id.to_le_bytes());
        out.extend(lease.ttl.to_le_bytes());
        out.extend(lease.remaining_ttl.to_le_bytes());
    });
}

fn put_revision(at: Revision, out: &mut Vec<u8>) {
    out.extend(at.main.to_le_bytes());
    out.extend(at.sub.to_le_bytes());
}

/// Appends a frame whose payload `fill` writes.
pub(crate) fn frame(kind: u8, out: &mut Vec<u8>, fill: impl FnOnce(&mut Vec<u8>)) {
    out.push(kind);
    let at = out.len();
    out.extend([0; 4]);
    fill(out);
    let written = length(out.len() - at - 4);
    out[at..at + 4].copy_from_slice(&written);
}

pub(crate) fn put_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    out.extend(length(bytes.len()));
    out.extend(bytes);
}

fn length(length: usize) -> [u8; 4] {
    u32::try_from(length).expect("requests are smaller than 4 GiB").to_le_bytes()
}
