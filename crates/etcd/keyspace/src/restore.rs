//! Restores a keyspace from a snapshot. See [`crate::snapshot`] for the layout.
//!
//! The input comes from disk or a peer and is untrusted. Memory is allocated only for bytes
//! actually received, and inconsistent histories are rejected.

use crate::alarms::{AlarmRestriction, Alarms};
use crate::auth::frames;
use crate::checksum::Checksum;
use crate::history::KeyRevision;
use crate::leases::StoredLeaseTtl;
use crate::members::Members;
use crate::snapshot::{MAGIC, VERSION, alarm_number, kind};
use crate::{
    Alarm, AlarmKind, AuthStore, DowngradeState, KeyChange, KeyValue, Keyspace, Member, Revision,
    ValueStore,
};
use alloc::string::String;
use alloc::vec::Vec;
use bytes::{Buf, Bytes};
use consensus::{Position, RestoreError, SmallSet};

/// Maximum restored revision or version. Leaves headroom for further increments.
pub(crate) const COUNTER_MAX: i64 = i64::MAX / 2;

impl<V: ValueStore> Keyspace<V> {
    /// Restores a keyspace from a snapshot's chunks, which may be split at any boundary. Changes
    /// are streamed into `values`.
    pub fn restore_into(
        values: V,
        chunks: &mut dyn Iterator<Item = Bytes>,
    ) -> Result<Keyspace<V>, RestoreError> {
        let mut source = ChunkReader::begin(chunks)?;
        let (head, mut frame, mut checksum) = SnapshotHead::read(&mut source)?;
        let mut keyspace = Keyspace::with_values(values);
        head.install_into(&mut keyspace);
        let mut restoring = RestoreInProgress {
            keyspace,
            last_lease: None,
            last_change: 0,
            next: Revision::default(),
        };
        let mut last_kind = kind::LEASE;
        loop {
            // The three kinds of history frame may be interleaved.
            let stage = frame.kind.clamp(kind::HEADER, kind::PUT);
            if stage < last_kind {
                return Err(expected(frame.offset, "frames ordered by kind"));
            }
            last_kind = stage;
            match frame.kind {
                kind::LEASE => restoring.lease(&mut frame)?,
                kind::PUT => restoring.put(&mut frame)?,
                kind::DELETION => restoring.deletion(&mut frame)?,
                kind::PROGRESS => restoring.advance(&mut frame)?,
                kind::END => {
                    if frame.u32()? != checksum {
                        return Err(expected(frame.offset, "a matching checksum"));
                    }
                    frame.expect_end()?;
                    if !source.is_at_end() {
                        return Err(expected(source.offset, "no trailing data"));
                    }
                    let RestoreInProgress { mut keyspace, .. } = restoring;
                    let attached = keyspace.attach_keys();
                    attached
                        .map_err(|()| expected(source.offset, "every attached lease to exist"))?;
                    return Ok(keyspace);
                }
                _ => return Err(expected(frame.offset, "a known frame kind")),
            }
            frame.expect_end()?;
            checksum = source.checksum.value();
            frame = source.frame()?;
        }
    }
}

/// The metadata at the start of a snapshot.
#[derive(Clone, Debug)]
pub struct SnapshotHead {
    /// The last entry included in the snapshot.
    pub applied: Position,
    /// The current revision.
    pub revision: i64,
    /// The compaction revision.
    pub compacted: i64,
    /// The members, ordered by id.
    pub members: Vec<Member>,
    /// The ids of removed members.
    pub removed: SmallSet<u64>,
    /// The cluster version, once agreed.
    pub cluster_version: Option<String>,
    /// Users and roles.
    pub auth: AuthStore,
    pub(crate) alarms: SmallSet<Alarm>,
    pub(crate) restriction: AlarmRestriction,
    /// The state of a cluster downgrade.
    pub downgrade: DowngradeState,
}

impl SnapshotHead {
    /// Creates a head with no members.
    pub fn new(
        applied: Position,
        revision: i64,
        compacted: i64,
        alarms: SmallSet<Alarm>,
    ) -> SnapshotHead {
        let restriction = AlarmRestriction::at_startup(&alarms);
        let (members, removed, downgrade, cluster_version, auth) = Default::default();
        SnapshotHead {
            applied,
            revision,
            compacted,
            members,
            removed,
            alarms,
            restriction,
            downgrade,
            cluster_version,
            auth,
        }
    }

    /// The active alarms.
    pub fn alarms(&self) -> impl Iterator<Item = &Alarm> {
        self.alarms.iter()
    }

    /// Decodes a standalone head.
    pub fn decode(bytes: &Bytes) -> Result<SnapshotHead, RestoreError> {
        // Append an end frame to terminate the head.
        let mut chunks = [bytes.clone(), Bytes::from_static(&[kind::END, 0, 0, 0, 0])].into_iter();
        let mut source = ChunkReader::begin(&mut chunks)?;
        let (head, end, _) = SnapshotHead::read(&mut source)?;
        end.check(end.offset == bytes.len() as u64 && source.is_at_end(), "no trailing data")?;
        Ok(head)
    }

    /// Returns the head, the next frame, and the checksum of all bytes before that frame.
    fn read(source: &mut ChunkReader<'_>) -> Result<(SnapshotHead, Frame, u32), RestoreError> {
        let mut header = source.frame()?;
        if header.kind != kind::HEADER {
            return Err(expected(header.offset, "a header"));
        }
        let mut head = SnapshotHead::read_header(&mut header)?;
        header.expect_end()?;
        let mut last_order = kind::HEADER;
        loop {
            let checksum = source.checksum.value();
            let mut frame = source.frame()?;
            let order = kind::order(frame.kind);
            if order <= kind::HEADER || order < last_order {
                return Err(expected(frame.offset, "frames ordered by kind"));
            }
            last_order = order;
            match frame.kind {
                kind::MEMBER => head.member(&mut frame)?,
                kind::REMOVED => head.removed(&mut frame)?,
                kind::ALARM => head.alarm(&mut frame)?,
                kind::AUTH..=kind::USER => frames::decode(&mut head.auth, &mut frame)?,
                _ => return Ok((head, frame, checksum)),
            }
            frame.expect_end()?;
        }
    }

    fn read_header(header: &mut Frame) -> Result<SnapshotHead, RestoreError> {
        let applied = Position::new(header.u64()?, header.u64()?);
        let revision = header.i64()?;
        let compacted = header.i64()?;
        header.check((1..=COUNTER_MAX).contains(&revision), "a revision within range")?;
        header.check(
            (-1..=revision).contains(&compacted),
            "a compaction revision between -1 and the current revision",
        )?;
        let restriction = match header.u8()? {
            0 => AlarmRestriction::Unrestricted,
            1 => AlarmRestriction::Capped,
            2 => AlarmRestriction::Corrupt,
            3 => AlarmRestriction::CappedWithoutAuth,
            4 => AlarmRestriction::CorruptWithoutAuth,
            _ => return Err(expected(header.offset, "a valid alarm restriction")),
        };
        let downgrade = DowngradeState { enabled: header.flag()?, version: header.string()? };
        let cluster_version = Some(header.string()?).filter(|version| !version.is_empty());
        let members = Vec::new();
        let removed = SmallSet::new();
        let alarms = SmallSet::new();
        let auth = AuthStore::default();
        Ok(SnapshotHead {
            applied,
            revision,
            compacted,
            members,
            removed,
            alarms,
            restriction,
            downgrade,
            cluster_version,
            auth,
        })
    }

    fn member(&mut self, frame: &mut Frame) -> Result<(), RestoreError> {
        let id = frame.u64()?;
        frame.check(self.members.last().is_none_or(|last| last.id < id), "members sorted by id")?;
        let (is_learner, becomes_voter) = match frame.u8()? {
            0 => (false, false),
            1 => (true, false),
            2 => (true, true),
            _ => return Err(expected(frame.offset, "a valid member role")),
        };
        let name = frame.string()?;
        let peer_urls = frame.strings()?;
        let client_urls = frame.strings()?;
        self.members.push(Member { id, name, peer_urls, client_urls, is_learner, becomes_voter });
        Ok(())
    }

    fn removed(&mut self, frame: &mut Frame) -> Result<(), RestoreError> {
        let id = frame.u64()?;
        frame.check(
            self.removed.last().is_none_or(|&last| last < id),
            "removed members sorted by id",
        )?;
        frame.check(
            self.members.binary_search_by_key(&id, |member| member.id).is_err(),
            "a removed id that is not a current member",
        )?;
        self.removed.insert(id);
        Ok(())
    }

    fn alarm(&mut self, frame: &mut Frame) -> Result<(), RestoreError> {
        let number = frame.u8()?;
        let known = [AlarmKind::NoSpace, AlarmKind::Corrupt]
            .into_iter()
            .find(|&kind| alarm_number(kind) == number);
        let Some(alarm) = known else { return Err(expected(frame.offset, "a valid alarm kind")) };
        let alarm = Alarm { alarm, member: frame.u64()? };
        frame.check(self.alarms.last().is_none_or(|&last| last < alarm), "sorted alarms")?;
        self.alarms.insert(alarm);
        Ok(())
    }

    pub(crate) fn install_into<V: ValueStore>(self, keyspace: &mut Keyspace<V>) {
        let SnapshotHead {
            applied,
            revision,
            compacted,
            members,
            removed,
            alarms,
            restriction,
            downgrade,
            cluster_version,
            auth,
        } = self;
        keyspace.applied = applied;
        keyspace.revision = revision;
        keyspace.compacted = compacted;
        keyspace.members = Members::from_parts(members, removed);
        keyspace.alarms = Alarms::from_parts(alarms, restriction);
        keyspace.downgrade = downgrade;
        keyspace.cluster_version = cluster_version;
        keyspace.auth.store = auth.into();
    }
}

/// A keyspace that is being restored.
struct RestoreInProgress<V> {
    keyspace: Keyspace<V>,
    last_lease: Option<i64>,
    /// The revision of the last change, or 0.
    last_change: i64,
    /// Lower bound on the revision of the next change.
    next: Revision,
}

impl<V: ValueStore> RestoreInProgress<V> {
    fn lease(&mut self, frame: &mut Frame) -> Result<(), RestoreError> {
        let id = frame.i64()?;
        frame.check(
            id != 0 && self.last_lease.is_none_or(|last| last < id),
            "nonzero lease ids in ascending order",
        )?;
        self.last_lease = Some(id);
        self.keyspace
            .leases
            .restore(id, StoredLeaseTtl { ttl: frame.i64()?, remaining_ttl: frame.i64()? });
        Ok(())
    }

    fn put(&mut self, frame: &mut Frame) -> Result<(), RestoreError> {
        let at = self.revision(frame)?;
        let key_rev = KeyRevision { at, created: frame.i64()?, version: frame.i64()? };
        frame.check(
            (1..=at.main).contains(&key_rev.created),
            "a create revision between 1 and the mod revision",
        )?;
        frame.check((1..=COUNTER_MAX).contains(&key_rev.version), "a key version within range")?;
        let lease = frame.i64()?;
        let key = self.change(frame, key_rev, lease)?;
        let value = Bytes::copy_from_slice(&frame.bytes()?);
        let create_revision = key_rev.created;
        let mod_revision = at.main;
        let version = key_rev.version;
        let kv = KeyValue { key, create_revision, mod_revision, version, value, lease };
        self.keyspace.values.put(at, KeyChange::Put(kv));
        Ok(())
    }

    fn deletion(&mut self, frame: &mut Frame) -> Result<(), RestoreError> {
        let at = self.revision(frame)?;
        let key = self.change(frame, KeyRevision::deletion(at), 0)?;
        self.keyspace.values.put(at, KeyChange::Delete { key });
        Ok(())
    }

    /// Reads the key from `frame` and adds the change to the index.
    fn change(
        &mut self,
        frame: &mut Frame,
        key_rev: KeyRevision,
        lease: i64,
    ) -> Result<Bytes, RestoreError> {
        let key = frame.bytes()?;
        let indexed_key =
            self.keyspace.index.restore(&key, key_rev, lease, self.keyspace.compacted);
        if key.is_empty() {
            self.keyspace.index.gaps.push(self.last_change, key_rev.at.main);
        }
        self.last_change = key_rev.at.main;
        self.next = Revision::new(key_rev.at.main, key_rev.at.sub + 1);
        indexed_key
            .ok_or_else(|| expected(frame.offset, "a change consistent with the key's history"))
    }

    fn advance(&mut self, frame: &mut Frame) -> Result<(), RestoreError> {
        self.next = self.revision(frame)?;
        Ok(())
    }

    fn revision(&self, frame: &mut Frame) -> Result<Revision, RestoreError> {
        let at = Revision::new(frame.i64()?, frame.i64()?);
        let in_range =
            (1..=self.keyspace.revision).contains(&at.main) && (0..COUNTER_MAX).contains(&at.sub);
        frame.check(in_range && at >= self.next, "an increasing revision within range")?;
        Ok(at)
    }
}

/// Reads a snapshot's chunks as one stream.
struct ChunkReader<'a> {
    chunks: &'a mut dyn Iterator<Item = Bytes>,
    current: Bytes,
    offset: u64,
    checksum: Checksum,
}

impl<'a> ChunkReader<'a> {
    fn begin(chunks: &'a mut dyn Iterator<Item = Bytes>) -> Result<ChunkReader<'a>, RestoreError> {
        let mut source =
            ChunkReader { chunks, current: Bytes::new(), offset: 0, checksum: Checksum::new() };
        if source.take(MAGIC.len())? != MAGIC[..] {
            return Err(expected(0, "a snapshot of a Quorate keyspace"));
        }
        if source.read_u32()? != VERSION {
            return Err(expected(MAGIC.len() as u64, "version 1"));
        }
        Ok(source)
    }

    fn frame(&mut self) -> Result<Frame, RestoreError> {
        let offset = self.offset;
        let kind = self.take(1)?[0];
        let length = self.read_u32()?;
        let payload = self.take(length as usize)?;
        Ok(Frame { kind, offset, payload })
    }

    fn read_u32(&mut self) -> Result<u32, RestoreError> {
        Ok(self.take(4)?.get_u32_le())
    }

    /// Reads `length` bytes. Allocates only as data arrives, since `length` is untrusted.
    fn take(&mut self, length: usize) -> Result<Bytes, RestoreError> {
        let mut buffer = Vec::new();
        let taken = loop {
            let missing = length - buffer.len();
            if buffer.is_empty() && self.current.len() >= missing {
                break self.current.split_to(missing);
            }
            let part = self.current.split_to(missing.min(self.current.len()));
            buffer.extend_from_slice(&part);
            if buffer.len() == length {
                break buffer.into();
            }
            match self.chunks.next() {
                Some(chunk) => self.current = chunk,
                None => return Err(expected(self.offset + buffer.len() as u64, "more bytes")),
            }
        };
        self.offset += length as u64;
        self.checksum.update(&taken);
        Ok(taken)
    }

    fn is_at_end(&mut self) -> bool {
        while self.current.is_empty() {
            match self.chunks.next() {
                Some(chunk) => self.current = chunk,
                None => return true,
            }
        }
        false
    }
}

/// A frame whose payload is consumed as it is read.
pub(crate) struct Frame {
    pub(crate) kind: u8,
    offset: u64,
    payload: Bytes,
}

impl Frame {
    fn take(&mut self, length: usize) -> Result<Bytes, RestoreError> {
        self.check(length <= self.payload.len(), "a longer frame")?;
        Ok(self.payload.split_to(length))
    }

    pub(crate) fn u8(&mut self) -> Result<u8, RestoreError> {
        Ok(self.take(1)?[0])
    }

    fn flag(&mut self) -> Result<bool, RestoreError> {
        Ok(self.u8()? != 0)
    }

    pub(crate) fn u32(&mut self) -> Result<u32, RestoreError> {
        Ok(self.take(4)?.get_u32_le())
    }

    pub(crate) fn u64(&mut self) -> Result<u64, RestoreError> {
        Ok(self.take(8)?.get_u64_le())
    }

    fn i64(&mut self) -> Result<i64, RestoreError> {
        Ok(self.take(8)?.get_i64_le())
    }

    pub(crate) fn bytes(&mut self) -> Result<Bytes, RestoreError> {
        let length = self.u32()?;
        self.take(length as usize)
    }

    fn string(&mut self) -> Result<String, RestoreError> {
        let bytes = self.bytes()?;
        String::from_utf8(bytes.to_vec()).map_err(|_| expected(self.offset, "text"))
    }

    fn strings(&mut self) -> Result<Vec<String>, RestoreError> {
        (0..self.u32()?).map(|_| self.string()).collect()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.payload.is_empty()
    }

    fn expect_end(&self) -> Result<(), RestoreError> {
        self.check(self.payload.is_empty(), "a shorter frame")
    }

    pub(crate) fn check(&self, condition: bool, description: &str) -> Result<(), RestoreError> {
        if condition { Ok(()) } else { Err(expected(self.offset, description)) }
    }
}

fn expected(offset: u64, description: &str) -> RestoreError {
    RestoreError { offset, expected: description.into() }
}
