//! The key range of a request.

use bytes::Bytes;

/// A range of keys, as etcd's requests spell it with `key` and `range_end`:
///
/// | range_end | means                          |
/// |-----------|--------------------------------|
/// | empty     | the key alone                  |
/// | `"\0"`    | the key and all that follow it |
/// | else      | from the key to before the end |
///
/// So `key = "\0"`, `range_end = "\0"` means all keys.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum KeyRange<'a> {
    /// One key.
    One(&'a Bytes),
    /// From the first, included, to the second, excluded; to the end of all keys if there is no second.
    Span(&'a Bytes, Option<&'a Bytes>),
}

impl<'a> KeyRange<'a> {
    /// The range that `key` and `range_end` spell.
    pub fn new(key: &'a Bytes, range_end: &'a Bytes) -> KeyRange<'a> {
        match &range_end[..] {
            b"" => KeyRange::One(key),
            b"\0" => KeyRange::Span(key, None),
            _ => KeyRange::Span(key, Some(range_end)),
        }
    }
}
