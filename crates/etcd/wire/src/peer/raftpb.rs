//! Encodes raftpb exactly as etcd 3.5 does.
//!
//! Fields are in ascending order. Integers are written even if zero, `data` and `context` only if
//! non-empty, and every message has a snapshot, possibly empty. Generated encoders omit zeros,
//! hence this custom one. It computes sizes first and then writes directly, without an intermediate
//! message.

use bytes::{BufMut, Bytes};
use consensus::{Configuration, Entry, EntryKind, EntrySink, Position, Snapshot};

/// The values of raftpb.MessageType that are sent between members.
pub(super) mod kind {
    pub(in super::super) const PROP: u32 = 2;
    pub(in super::super) const APP: u32 = 3;
    pub(in super::super) const APP_RESP: u32 = 4;
    pub(in super::super) const VOTE: u32 = 5;
    pub(in super::super) const VOTE_RESP: u32 = 6;
    pub(in super::super) const SNAP: u32 = 7;
    pub(in super::super) const HEARTBEAT: u32 = 8;
    pub(in super::super) const HEARTBEAT_RESP: u32 = 9;
    pub(in super::super) const TRANSFER_LEADER: u32 = 13;
    pub(in super::super) const TIMEOUT_NOW: u32 = 14;
    pub(in super::super) const READ_INDEX: u32 = 15;
    pub(in super::super) const READ_INDEX_RESP: u32 = 16;
    pub(in super::super) const PRE_VOTE: u32 = 17;
    pub(in super::super) const PRE_VOTE_RESP: u32 = 18;
    /// Quorate only. Go members and earlier releases ignore an unknown type, so they can never
    /// append such a proposal.
    pub(in super::super) const BOUND_PROP: u32 = 102;
    /// Quorate only. A Go follower would panic when it forwards a `READ_INDEX` that has a term.
    pub(in super::super) const BOUND_READ_INDEX: u32 = 115;
}

/// A raftpb.Message with borrowed fields.
#[derive(Default)]
pub(super) struct BorrowedMessage<'a> {
    pub(super) kind: u32,
    /// 0 in a link heartbeat, as is `from`.
    pub(super) to: u64,
    pub(super) from: u64,
    pub(super) term: u64,
    pub(super) log_term: u64,
    pub(super) index: u64,
    pub(super) entries: EntriesFieldContents<'a>,
    pub(super) commit: u64,
    pub(super) snapshot: Option<&'a Snapshot>,
    pub(super) reject: bool,
    pub(super) reject_hint: u64,
    pub(super) context: &'a [u8],
}

/// The contents of the `entries` field.
#[derive(Default)]
pub(super) enum EntriesFieldContents<'a> {
    #[default]
    None,
    /// Log entries.
    Log(&'a [Entry]),
    /// Entries without a log position yet.
    Proposals(&'a [(EntryKind, Bytes)]),
    /// The context of a ReadIndex.
    Context(&'a Bytes),
}

impl EntriesFieldContents<'_> {
    fn for_each(&self, mut visit: impl FnMut(EntryKind, Position, &Bytes)) {
        match self {
            EntriesFieldContents::None => {}
            EntriesFieldContents::Log(entries) => {
                entries.iter().for_each(|entry| visit(entry.kind, entry.position, &entry.data))
            }
            EntriesFieldContents::Proposals(proposals) => {
                proposals.iter().for_each(|(kind, data)| visit(*kind, Position::ZERO, data));
            }
            EntriesFieldContents::Context(context) => {
                visit(EntryKind::Command, Position::ZERO, context)
            }
        }
    }
}

impl BorrowedMessage<'_> {
    /// Returns the encoded size in bytes.
    pub(super) fn size(&self) -> usize {
        let mut size = 10 // tags
            + varints_size([u64::from(self.kind), self.to, self.from, self.term, self.log_term, self.index])
            + varints_size([self.commit, u64::from(self.reject), self.reject_hint]);
        self.entries.for_each(|kind, position, data| {
            size += 1 + delimited_size(entry_size(kind, position, data))
        });
        size += delimited_size(snapshot_size(self.snapshot));
        if !self.context.is_empty() {
            size += 1 + delimited_size(self.context.len());
        }
        size
    }

    /// Appends the message.
    pub(super) fn write(&self, sink: &mut impl EntrySink) {
        let out = sink.buffer();
        put_varint_field(1, u64::from(self.kind), out);
        put_varint_field(2, self.to, out);
        put_varint_field(3, self.from, out);
        put_varint_field(4, self.term, out);
        put_varint_field(5, self.log_term, out);
        put_varint_field(6, self.index, out);
        self.entries.for_each(|kind, position, data| {
            put_delimited_header(7, entry_size(kind, position, data), sink.buffer());
            write_entry(kind, position, data, sink);
        });
        let out = sink.buffer();
        put_varint_field(8, self.commit, out);
        put_delimited_header(9, snapshot_size(self.snapshot), out);
        write_snapshot(self.snapshot, out);
        put_varint_field(10, u64::from(self.reject), out);
        put_varint_field(11, self.reject_hint, out);
        if !self.context.is_empty() {
            put_delimited_header(12, self.context.len(), out);
            out.put_slice(self.context);
        }
    }
}

/// Returns the encoded size of a raftpb.Entry.
pub(super) fn entry_size(kind: EntryKind, position: Position, data: &[u8]) -> usize {
    let fixed_size = 3 + varints_size([entry_type(kind), position.epoch, position.index]);
    fixed_size + if data.is_empty() { 0 } else { 1 + delimited_size(data.len()) }
}

/// Appends raftpb.Entry.
pub(super) fn write_entry(
    kind: EntryKind,
    position: Position,
    data: &Bytes,
    sink: &mut impl EntrySink,
) {
    let out = sink.buffer();
    put_varint_field(1, entry_type(kind), out);
    put_varint_field(2, position.epoch, out);
    put_varint_field(3, position.index, out);
    if !data.is_empty() {
        put_delimited_header(4, data.len(), out);
        sink.put_data(data);
    }
}

/// raftpb.EntryType.
fn entry_type(kind: EntryKind) -> u64 {
    match kind {
        EntryKind::Command => 0,
        EntryKind::Configuration => 1,
    }
}

fn snapshot_size(snapshot: Option<&Snapshot>) -> usize {
    1 + delimited_size(metadata_size(snapshot))
}

// Omits `data`, which holds etcd's v2 store. Quorate has none.
fn write_snapshot(snapshot: Option<&Snapshot>, out: &mut impl BufMut) {
    put_delimited_header(2, metadata_size(snapshot), out);
    let position = position_of(snapshot);
    put_delimited_header(1, conf_state_size(snapshot), out);
    if let Some(Snapshot { configuration, .. }) = snapshot {
        voters(configuration).for_each(|id| put_varint_field(1, id, out));
        learners(configuration).for_each(|id| put_varint_field(2, id, out));
    }
    put_varint_field(5, 0, out); // auto_leave
    put_varint_field(2, position.index, out);
    put_varint_field(3, position.epoch, out);
}

fn metadata_size(snapshot: Option<&Snapshot>) -> usize {
    let position = position_of(snapshot);
    1 + delimited_size(conf_state_size(snapshot))
        + 2
        + varints_size([position.index, position.epoch])
}

fn conf_state_size(snapshot: Option<&Snapshot>) -> usize {
    let members = snapshot.map_or(0, |Snapshot { configuration, .. }| {
        voters(configuration).chain(learners(configuration)).map(|id| 1 + varint_size(id)).sum()
    });
    members + 2
}

fn position_of(snapshot: Option<&Snapshot>) -> Position {
    snapshot.map_or(Position::ZERO, |snapshot| snapshot.position)
}

fn voters(configuration: &Configuration) -> impl Iterator<Item = u64> {
    configuration.voters.iter().map(|id| id.0)
}

fn learners(configuration: &Configuration) -> impl Iterator<Item = u64> {
    configuration.learners.iter().map(|id| id.0)
}

/// Returns the total size of the varints, excluding tags.
fn varints_size<const N: usize>(values: [u64; N]) -> usize {
    values.into_iter().map(varint_size).sum()
}

/// Returns the size of a length-delimited field, excluding its tag.
fn delimited_size(length: usize) -> usize {
    varint_size(length as u64) + length
}

/// Writes a varint field. All tags used here fit in one byte.
pub(crate) fn put_varint_field(tag: u8, value: u64, out: &mut impl BufMut) {
    out.put_u8(tag << 3);
    varint(value, out);
}

/// Writes the tag and length of a length-delimited field. The caller writes the payload.
pub(crate) fn put_delimited_header(tag: u8, length: usize, out: &mut impl BufMut) {
    out.put_u8(tag << 3 | 2);
    varint(length as u64, out);
}

fn varint(value: u64, out: &mut impl BufMut) {
    prost::encoding::encode_varint(value, out);
}

pub(crate) fn varint_size(value: u64) -> usize {
    prost::encoding::encoded_len_varint(value)
}
