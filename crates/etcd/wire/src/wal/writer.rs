//! Writes a Go etcd WAL, following its encoder.go.

use super::{Metadata, RawRecord, Record, SnapshotRecord, kind};
use crate::pb::raftpb;
use crate::v2_store::Membership;
use bytes::Bytes;
use consensus::{Entry, EntryKind, NodeId, Position};
use prost::Message;
use std::io::{self, Write};

/// Number of zero bytes after the last record, where Go etcd continues writing.
const PREALLOCATED_BYTES: usize = 4096;

/// File name of the first WAL segment.
pub const FIRST_SEGMENT: &str = "0000000000000000-0000000000000000.wal";

/// Writes one segment.
#[derive(Debug)]
pub struct WalSegmentWriter<W> {
    out: W,
    /// The rolling checksum.
    checksum: u32,
}

impl<W: Write> WalSegmentWriter<W> {
    /// Starts the first segment of a member's WAL.
    pub fn new(out: W, member: NodeId, cluster: u64) -> io::Result<WalSegmentWriter<W>> {
        let mut writer = WalSegmentWriter { out, checksum: 0 };
        writer.record(kind::CHECKSUM, &[])?;
        writer.write(&Record::Owner { member, cluster })?;
        writer.write(&Record::Snapshot(Position::ZERO))?;
        Ok(writer)
    }

    /// Appends a record.
    pub fn write(&mut self, record: &Record) -> io::Result<()> {
        match record {
            Record::Owner { member, cluster } => self.record(
                kind::OWNER,
                &Metadata { member: Some(member.0), cluster: Some(*cluster) }.encode_to_vec(),
            ),
            Record::Entry(Entry { position, kind, data }) => {
                let entry = raftpb::Entry {
                    r#type: Some(u32::from(*kind == EntryKind::Configuration)),
                    term: Some(position.epoch),
                    index: Some(position.index),
                    data: Some(data.clone()),
                };
                self.record(kind::ENTRY, &entry.encode_to_vec())
            }
            Record::State(hard_state) => {
                let vote = hard_state.vote.map_or(0, |vote| vote.0);
                let state = raftpb::HardState {
                    term: Some(hard_state.epoch),
                    vote: Some(vote),
                    commit: Some(hard_state.committed),
                };
                self.record(kind::STATE, &state.encode_to_vec())
            }
            Record::Snapshot(position) => self.snapshot(*position, None),
        }
    }

    /// Appends a snapshot record with the voters and learners. etcd 3.7 reads them from this record
    /// instead of a `*.snap` file.
    pub fn write_snapshot(&mut self, cluster: &Membership) -> io::Result<()> {
        self.snapshot(cluster.position, Some(cluster.conf_state()))
    }

    /// Appends the preallocated zeros and returns the underlying writer.
    pub fn finish(mut self) -> io::Result<W> {
        self.out.write_all(&[0; PREALLOCATED_BYTES])?;
        Ok(self.out)
    }

    fn snapshot(
        &mut self,
        Position { epoch, index }: Position,
        conf_state: Option<raftpb::ConfState>,
    ) -> io::Result<()> {
        self.record(
            kind::SNAPSHOT,
            &SnapshotRecord { index: Some(index), term: Some(epoch), conf_state }.encode_to_vec(),
        )
    }

    fn record(&mut self, kind: i64, data: &[u8]) -> io::Result<()> {
        self.checksum = crc32c::crc32c_append(self.checksum, data);
        let data = (!data.is_empty()).then(|| Bytes::copy_from_slice(data));
        let record =
            RawRecord { kind: Some(kind), checksum: Some(self.checksum), data }.encode_to_vec();
        let padding = record.len().wrapping_neg() % 8;
        let padding_bits = if padding == 0 { 0 } else { (0x80 | padding as u64) << 56 };
        self.out.write_all(&(record.len() as u64 | padding_bits).to_le_bytes())?;
        self.out.write_all(&record)?;
        self.out.write_all(&[0; 8][..padding])
    }
}

#[cfg(test)]
impl WalSegmentWriter<Vec<u8>> {
    /// Begins the segment that follows one with this checksum.
    pub(super) fn after(checksum: u32) -> WalSegmentWriter<Vec<u8>> {
        let mut writer = WalSegmentWriter { out: Vec::new(), checksum };
        writer.record(kind::CHECKSUM, &[]).expect("writing to a Vec cannot fail");
        writer
    }

    /// Returns the bytes written and the rolling checksum.
    pub(super) fn into_parts(self) -> (Vec<u8>, u32) {
        (self.out, self.checksum)
    }
}
