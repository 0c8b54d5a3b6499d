//! Finds the end of a snapshot's body, which has no length field.
//!
//! ```text
//!   sessions   count i32, { id i64, timeout i32 }*
//!   ACLs       count i32, { key i64, count i32, { permissions i32, scheme string, id string }* }*
//!   nodes      { path string, data buffer, ACL key i64, stat 60 bytes }*, depth-first
//!   end        path "/"                                (the root itself has the path "")
//! ```
//!
//! Strings and buffers have an i32 length prefix, which is −1 for null. Integers are big-endian.
//! The scanner interprets only lengths, and buffers only an integer that spans two chunks.

/// The error for invalid content at some offset of a snapshot.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct FormatError {
    /// Offset from the start of the body.
    pub(super) offset: u64,
    /// A description of the expected field.
    pub(super) expected: &'static str,
}

/// The next field to parse.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum NextField {
    SessionCount,
    AclCount,
    AclKey,
    AclLength,
    Permissions,
    Scheme,
    Id,
    PathLength,
    ShortPath,
    Data,
    End,
}

impl NextField {
    /// Size of the field in bytes.
    fn size(self) -> usize {
        match self {
            NextField::AclKey => 8,
            NextField::ShortPath => 1,
            NextField::End => 0,
            _ => 4,
        }
    }
}

/// Size of the ACL key and stat that follow a node's data.
const NODE_TRAILER_BYTES: u64 = 8 + 60;

/// An incremental scanner for the end of a snapshot body.
pub(super) struct BodyScanner {
    next: NextField,
    /// Bytes to skip before the next field.
    skip: u64,
    /// A partially received field.
    field: [u8; 8],
    buffered: usize,
    /// Number of ACL lists left; `acls` is the number of entries left in the current list.
    lists: u32,
    acls: u32,
    offset: u64,
}

impl BodyScanner {
    pub(super) fn new() -> BodyScanner {
        BodyScanner {
            next: NextField::SessionCount,
            skip: 0,
            field: [0; 8],
            buffered: 0,
            lists: 0,
            acls: 0,
            offset: 0,
        }
    }

    /// Whether the end of the body has been reached.
    pub(super) fn is_complete(&self) -> bool {
        self.next == NextField::End
    }

    /// Scans `bytes` and returns how many belong to the body: all of them, unless the body ends
    /// there.
    pub(super) fn feed(&mut self, bytes: &[u8]) -> Result<usize, FormatError> {
        let mut at = 0;
        while !self.is_complete() {
            let skipped = usize::try_from(self.skip)
                .map_or(bytes.len() - at, |skip| skip.min(bytes.len() - at));
            self.skip -= skipped as u64;
            at += skipped;
            let field_size = self.next.size();
            let part = (field_size - self.buffered).min(bytes.len() - at);
            if self.skip == 0 {
                self.field[self.buffered..self.buffered + part]
                    .copy_from_slice(&bytes[at..at + part]);
                self.buffered += part;
                at += part;
            }
            if self.skip > 0 || self.buffered < field_size {
                break;
            }
            self.buffered = 0;
            self.step().map_err(|expected| FormatError {
                offset: self.offset + at as u64 - field_size as u64,
                expected,
            })?;
        }
        self.offset += at as u64;
        Ok(at)
    }

    /// Processes a complete field.
    fn step(&mut self) -> Result<(), &'static str> {
        let number = i32::from_be_bytes(self.field[..4].try_into().expect("slice is 4 bytes"));
        let count = u32::try_from(number).ok();
        // Null is treated as empty.
        let length = if number == -1 { Some(0) } else { count.map(u64::from) };
        self.next = match self.next {
            NextField::SessionCount => {
                self.skip = 12 * u64::from(count.ok_or("the number of sessions")?);
                NextField::AclCount
            }
            NextField::AclCount => {
                self.lists = count.ok_or("the number of ACL lists")?;
                self.next_list()
            }
            NextField::AclKey => NextField::AclLength,
            NextField::AclLength => {
                self.acls = count.ok_or("the number of ACLs")?;
                self.next_acl()
            }
            NextField::Permissions => NextField::Scheme,
            NextField::Scheme => {
                self.skip = length.ok_or("the length of an ACL's scheme")?;
                NextField::Id
            }
            NextField::Id => {
                self.skip = length.ok_or("the length of an ACL's id")?;
                self.next_acl()
            }
            NextField::PathLength => match count.ok_or("the length of a path")? {
                1 => NextField::ShortPath,
                length => {
                    self.skip = u64::from(length);
                    NextField::Data
                }
            },
            NextField::ShortPath if self.field[0] == b'/' => NextField::End,
            NextField::ShortPath => return Err("a path"),
            NextField::Data => {
                self.skip = NODE_TRAILER_BYTES + length.ok_or("the length of a node's data")?;
                NextField::PathLength
            }
            NextField::End => NextField::End,
        };
        Ok(())
    }

    fn next_list(&mut self) -> NextField {
        match self.lists.checked_sub(1) {
            Some(remaining) => {
                self.lists = remaining;
                NextField::AclKey
            }
            None => NextField::PathLength,
        }
    }

    fn next_acl(&mut self) -> NextField {
        match self.acls.checked_sub(1) {
            Some(remaining) => {
                self.acls = remaining;
                NextField::Permissions
            }
            None => self.next_list(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Two sessions, one list of two ACLs, three nodes.
    fn body() -> Vec<u8> {
        let mut body = Vec::new();
        let string = |body: &mut Vec<u8>, text: &str| {
            body.extend((text.len() as i32).to_be_bytes());
            body.extend(text.as_bytes());
        };
        body.extend(2i32.to_be_bytes());
        body.extend([7; 24]);
        body.extend(1i32.to_be_bytes());
        body.extend(1i64.to_be_bytes());
        body.extend(2i32.to_be_bytes());
        for (scheme, id) in [("world", "anyone"), ("digest", "super:x")] {
            body.extend(31i32.to_be_bytes());
            string(&mut body, scheme);
            string(&mut body, id);
        }
        for (path, data) in [("", None), ("/a", Some(&b"datum"[..])), ("/a/b", Some(b""))] {
            string(&mut body, path);
            body.extend(data.map_or(-1, |data| data.len() as i32).to_be_bytes());
            body.extend(data.unwrap_or_default());
            body.extend([0xff; 68]);
        }
        string(&mut body, "/");
        body
    }

    #[test]
    fn finds_end_for_any_chunk_size() {
        let body = body();
        let mut with_trailer = body.clone();
        with_trailer.extend(b"what follows");
        for size in 1..=with_trailer.len() {
            let mut scanner = BodyScanner::new();
            let mut consumed = 0;
            for chunk in with_trailer.chunks(size) {
                consumed += scanner.feed(chunk).unwrap();
            }
            assert!(scanner.is_complete());
            assert_eq!(consumed, body.len(), "chunks of {size} bytes");
        }
        let mut scanner = BodyScanner::new();
        assert_eq!(scanner.feed(&body[..body.len() - 1]).unwrap(), body.len() - 1);
        assert!(!scanner.is_complete());
    }

    #[test]
    fn invalid_length_is_reported_with_offset() {
        let mut body = body();
        let offset = body.len() - 5 - 68 - 4;
        body[offset] = 0x80;
        let error = BodyScanner::new().feed(&body).unwrap_err();
        assert_eq!(
            error,
            FormatError { offset: offset as u64, expected: "the length of a node's data" }
        );
        // The error must not depend on chunk boundaries.
        let mut scanner = BodyScanner::new();
        let bytewise_error = body.chunks(1).find_map(|chunk| scanner.feed(chunk).err());
        assert_eq!(bytewise_error, Some(error));
    }
}
