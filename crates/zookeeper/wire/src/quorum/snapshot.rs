//! Finds the end of a snapshot on the wire. The length is not sent, so the stream is parsed
//! incrementally.
//!
//! ```text
//! │ count │ session: long, timeout: int │ … │ count │ key: long, ACL │ … │ path │ data │ key: long │ 60 bytes │ … │ "/" │ "BenWasHere" │
//! └─────────────── sessions ────────────────┴─────────── ACLs ───────────┴──────────────── nodes ─────────────────┘ end    signature
//! ```
//!
//! The body, including the end marker, is identical to the part of a snapshot file between its
//! header and its first seal.

use crate::Malformed;
use bytes::Bytes;

const SIGNATURE: &[u8] = b"\0\0\0\x0aBenWasHere";

/// The signature that follows a snapshot's body on the wire (Java: `LearnerHandler.run`).
pub fn signature() -> Bytes {
    Bytes::from_static(SIGNATURE)
}

/// Size of the ACL key and the Stat that follow a node's data.
const NODE_TAIL: usize = 68;

/// Scans a snapshot stream in chunks of any size.
#[derive(Debug)]
pub struct SnapshotEndFinder {
    limit: usize,
    state: State,
    /// Bytes to skip before the next parsed field.
    skip: u64,
    /// The part of the current field received so far.
    field: Vec<u8>,
    offset: u64,
}

/// The result of scanning one chunk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ScanResult {
    /// Number of bytes in the chunk that belong to the body.
    pub body: usize,
    /// Number of bytes consumed as body or signature. Any remaining bytes are packets.
    pub used: usize,
    /// The signature is complete.
    pub done: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum State {
    SessionCount,
    AclCount,
    AclHeader { acls: u32 },
    EntryScheme { acls: u32, entries: u32 },
    EntryId { acls: u32, entries: u32 },
    Path,
    Root,
    Data,
    Signature,
    Done,
}

impl State {
    /// Size of the field that is parsed in this state.
    fn field(self) -> usize {
        match self {
            State::AclHeader { .. } => 12,
            State::EntryScheme { .. } => 8,
            State::Root => 1,
            State::Signature => SIGNATURE.len(),
            State::Done => 0,
            _ => 4,
        }
    }
}

impl SnapshotEndFinder {
    /// Creates a scanner at the start of a snapshot. `limit` is [`crate::jute::length_limit`].
    pub fn new(limit: usize) -> SnapshotEndFinder {
        SnapshotEndFinder {
            limit,
            state: State::SessionCount,
            skip: 0,
            field: Vec::new(),
            offset: 0,
        }
    }

    /// Scans the next chunk. On error, the caller must close the connection.
    pub fn scan(&mut self, chunk: &[u8]) -> Result<ScanResult, Malformed> {
        let mut used = 0;
        let mut body = 0;
        while self.state != State::Done {
            let remaining = &chunk[used..];
            let skipped = self.skip.min(remaining.len() as u64) as usize;
            self.skip -= skipped as u64;
            let wanted = (self.state.field() - self.field.len()).min(remaining.len() - skipped);
            self.field.extend_from_slice(&remaining[skipped..skipped + wanted]);
            used += skipped + wanted;
            self.offset += (skipped + wanted) as u64;
            if self.state != State::Signature {
                body = used;
            }
            if self.skip > 0 || self.field.len() < self.state.field() {
                break;
            }
            let field = std::mem::take(&mut self.field);
            self.state = self.parse_field(&field)?;
        }
        Ok(ScanResult { body, used, done: self.state == State::Done })
    }

    /// Parses a complete field and returns the next state.
    fn parse_field(&mut self, field: &[u8]) -> Result<State, Malformed> {
        Ok(match self.state {
            State::SessionCount => {
                self.skip = u64::from(self.count(field)?) * 12;
                State::AclCount
            }
            State::AclCount => next_acl(self.count(field)?),
            State::AclHeader { acls } => {
                let entries = self.count(&field[8..])?;
                next_entry(acls, entries)
            }
            State::EntryScheme { acls, entries } => {
                self.skip = self.length(&field[4..])?;
                State::EntryId { acls, entries }
            }
            State::EntryId { acls, entries } => {
                self.skip = self.length(field)?;
                next_entry(acls, entries - 1)
            }
            State::Path => match self.length(field)? {
                1 => State::Root,
                length => {
                    self.skip = length;
                    State::Data
                }
            },
            State::Root => match field {
                b"/" => State::Signature,
                _ => return Err(self.error("a path that begins with /", None)),
            },
            State::Data => {
                self.skip = self.length(field)? + NODE_TAIL as u64;
                State::Path
            }
            State::Signature if field == SIGNATURE => State::Done,
            State::Signature => return Err(self.error("the snapshot signature", None)),
            State::Done => State::Done,
        })
    }

    fn count(&self, field: &[u8]) -> Result<u32, Malformed> {
        match int(field) {
            -1 => Ok(0),
            count => u32::try_from(count).map_err(|_| self.error("a count", Some(count))),
        }
    }

    fn length(&self, field: &[u8]) -> Result<u64, Malformed> {
        match int(field) {
            -1 => Ok(0),
            length if length >= 0 && length as usize <= self.limit => Ok(length as u64),
            length => Err(self.error("a length within the limit", Some(length))),
        }
    }

    /// Builds an error at the offset just after the current field.
    fn error(&self, expected: &'static str, found: Option<i32>) -> Malformed {
        Malformed {
            offset: self.offset as usize,
            expected: expected.into(),
            found: found.map(i64::from),
        }
    }
}

fn next_acl(acls: u32) -> State {
    if acls == 0 { State::Path } else { State::AclHeader { acls } }
}

fn next_entry(acls: u32, entries: u32) -> State {
    if entries == 0 { next_acl(acls - 1) } else { State::EntryScheme { acls, entries } }
}

fn int(field: &[u8]) -> i32 {
    i32::from_be_bytes(*field.first_chunk().expect("field has at least 4 bytes"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::jute::Writer;

    /// Builds a snapshot with sessions, ACLs and nodes, followed by two bytes of the next packet.
    fn stream() -> (Vec<u8>, usize) {
        let mut writer = Writer::new();
        writer.int(2);
        writer.raw(&[7; 24]);
        writer.int(2);
        for entries in [1, 2] {
            writer.long(5);
            writer.int(entries);
            for _ in 0..entries {
                writer.int(31);
                writer.string("world");
                writer.string("anyone");
            }
        }
        for path in ["", "/a", "/a/b"] {
            writer.string(path);
            writer.buffer(if path == "/a" { None } else { Some(b"data") });
            writer.raw(&[1; NODE_TAIL]);
        }
        writer.string("/");
        let body = writer.len();
        writer.raw(SIGNATURE);
        writer.raw(&[9, 9]);
        (writer.finish().to_vec(), body)
    }

    #[test]
    fn end_is_found_for_any_chunk_size() {
        let (stream, body) = stream();
        for size in 1..=stream.len() {
            let mut scanner = SnapshotEndFinder::new(1 << 20);
            let mut body_bytes = 0;
            let mut used = 0;
            let mut done = false;
            for chunk in stream.chunks(size) {
                let scanned = scanner.scan(chunk).unwrap();
                body_bytes += scanned.body;
                used += scanned.used;
                done = scanned.done;
                if done {
                    break;
                }
            }
            assert!(done, "chunk size {size}");
            assert_eq!((body_bytes, used), (body, body + SIGNATURE.len()), "chunk size {size}");
        }
    }

    #[test]
    fn wrong_signature_is_rejected() {
        let (mut stream, body) = stream();
        stream[body + 5] ^= 1;
        assert!(SnapshotEndFinder::new(1 << 20).scan(&stream).is_err());
    }

    #[test]
    fn negative_length_is_rejected() {
        let bytes = [0, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xff, 0xff, 0x00];
        let error = SnapshotEndFinder::new(1 << 20).scan(&bytes).unwrap_err();
        assert_eq!(error.to_string(), "byte 12: expected a length within the limit, found -256");
    }
}
