//! The key range of a request.

use bytes::Bytes;

/// A key range, as etcd's requests encode it in `key` and `range_end`:
///
/// | `range_end` | Meaning                  |
/// |-------------|--------------------------|
/// | empty       | only `key`               |
/// | `"\0"`      | `key` and all later keys |
/// | otherwise   | `[key, range_end)`       |
///
/// Thus `key = "\0"` with `range_end = "\0"` selects all keys.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum KeyRange<'a> {
    /// One key.
    One(&'a Bytes),
    /// An inclusive start and an exclusive end. `None` means unbounded.
    Span(&'a Bytes, Option<&'a Bytes>),
}

impl<'a> KeyRange<'a> {
    /// Interprets a request's `key` and `range_end`.
    pub fn new(key: &'a Bytes, range_end: &'a Bytes) -> KeyRange<'a> {
        match &range_end[..] {
            b"" => KeyRange::One(key),
            b"\0" => KeyRange::Span(key, None),
            _ => KeyRange::Span(key, Some(range_end)),
        }
    }
}
