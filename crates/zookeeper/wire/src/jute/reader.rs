//! Decodes jute. All input is validated, and length and count fields are never trusted for
//! allocation.

use crate::Malformed;
use bytes::Bytes;

/// Default maximum length of a string or buffer: the [`length_limit`] for Java's defaults.
pub const DEFAULT_LIMIT: usize = length_limit(0xf_ffff, 0xf_ffff);

/// Maximum length of a string or buffer, given `jute.maxbuffer` and
/// `zookeeper.jute.maxbuffer.extrasize`. The extra size is at least 1024 bytes (Java:
/// `BinaryInputArchive.checkLength`).
pub const fn length_limit(max_buffer: usize, extra: usize) -> usize {
    let limit = max_buffer.saturating_add(if extra < 1024 { 1024 } else { extra });
    if limit > i32::MAX as usize { i32::MAX as usize } else { limit }
}

/// Reads fields sequentially.
#[derive(Debug)]
pub struct Reader<'a> {
    bytes: &'a Bytes,
    offset: usize,
    limit: usize,
}

impl<'a> Reader<'a> {
    /// Creates a reader that rejects strings and buffers longer than `limit`.
    pub fn new(bytes: &'a Bytes, limit: usize) -> Reader<'a> {
        Reader { bytes, offset: 0, limit }
    }

    /// Bytes read so far.
    pub fn offset(&self) -> usize {
        self.offset
    }

    /// Bytes not read yet.
    pub fn remaining(&self) -> usize {
        self.bytes.len() - self.offset
    }

    /// Returns the unread bytes without copying.
    pub fn rest(self) -> Bytes {
        self.bytes.slice(self.offset..)
    }

    /// Reads a boolean. As in Java, any nonzero value is true.
    pub fn bool(&mut self) -> Result<bool, Malformed> {
        Ok(self.array::<1>("a boolean")?[0] != 0)
    }

    /// Reads a byte.
    pub fn byte(&mut self) -> Result<u8, Malformed> {
        Ok(self.array::<1>("a byte")?[0])
    }

    /// Reads an int.
    pub fn int(&mut self) -> Result<i32, Malformed> {
        Ok(i32::from_be_bytes(self.array("a 4-byte int")?))
    }

    /// Reads a long.
    pub fn long(&mut self) -> Result<i64, Malformed> {
        Ok(i64::from_be_bytes(self.array("an 8-byte long")?))
    }

    /// Reads a nullable buffer without copying.
    pub fn buffer(&mut self) -> Result<Option<Bytes>, Malformed> {
        let Some(length) = self.length()? else { return Ok(None) };
        let start = self.offset;
        self.offset += length;
        Ok(Some(self.bytes.slice(start..self.offset)))
    }

    /// Reads a nullable string in UTF-8 or Java's encoding. Invalid sequences are replaced as in
    /// Java; path validation rejects the replacement character later.
    pub fn string(&mut self) -> Result<Option<String>, Malformed> {
        let Some(length) = self.length()? else { return Ok(None) };
        let start = self.offset;
        self.offset += length;
        Ok(Some(znodes::text(&self.bytes[start..self.offset])))
    }

    /// Reads a non-null string.
    pub fn required_string(&mut self, expected: &'static str) -> Result<String, Malformed> {
        let offset = self.offset;
        self.string()?.ok_or_else(|| Malformed::at(offset, format!("{expected}, not null")))
    }

    /// Reads a string, treating null as empty. Some clients send every empty string as null.
    pub fn string_or_empty(&mut self) -> Result<String, Malformed> {
        Ok(self.string()?.unwrap_or_default())
    }

    /// Reads a nullable vector. Each item must occupy at least one byte.
    pub fn vector<T>(
        &mut self,
        mut item: impl FnMut(&mut Self) -> Result<T, Malformed>,
    ) -> Result<Option<Vec<T>>, Malformed> {
        let offset = self.offset;
        let count = self.int()?;
        if count == -1 {
            return Ok(None);
        }
        if count < 0 || count as usize > self.remaining() {
            return Err(Malformed::number(
                offset,
                "an item count that fits in the remaining input",
                count.into(),
            ));
        }
        let mut items = Vec::new();
        for _ in 0..count {
            items.push(item(self)?);
        }
        Ok(Some(items))
    }

    /// Reads a vector of non-null strings. A null vector is treated as empty.
    pub fn strings(&mut self, expected: &'static str) -> Result<Vec<String>, Malformed> {
        Ok(self.vector(|reader| reader.required_string(expected))?.unwrap_or_default())
    }

    /// Returns the next int without consuming it.
    pub(crate) fn peek_int(&self) -> Option<i32> {
        self.bytes[self.offset..].first_chunk().map(|int| i32::from_be_bytes(*int))
    }

    /// Returns an error at the current offset.
    pub(crate) fn fail<T>(&self, expected: &'static str) -> Result<T, Malformed> {
        Err(Malformed::at(self.offset, expected))
    }

    /// Reads a length prefix, and checks it against the limit and the remaining input.
    fn length(&mut self) -> Result<Option<usize>, Malformed> {
        let offset = self.offset;
        let length = self.int()?;
        if length == -1 {
            return Ok(None);
        }
        let valid_len = usize::try_from(length).ok().filter(|&length| length <= self.limit);
        let Some(valid_len) = valid_len else {
            return Err(Malformed::number(
                offset,
                format!("a length of at most {}", self.limit),
                length.into(),
            ));
        };
        if valid_len > self.remaining() {
            return Err(Malformed::number(
                offset,
                format!("a length within the remaining {} bytes", self.remaining()),
                length.into(),
            ));
        }
        Ok(Some(valid_len))
    }

    fn array<const N: usize>(&mut self, expected: &'static str) -> Result<[u8; N], Malformed> {
        match self.bytes[self.offset..].first_chunk::<N>() {
            Some(chunk) => {
                self.offset += N;
                Ok(*chunk)
            }
            None => self.fail(expected),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bytes(hex: &[u8]) -> Bytes {
        Bytes::copy_from_slice(hex)
    }

    #[test]
    fn negative_length_is_rejected_with_offset() {
        let bytes = bytes(&[0, 0, 0, 7, 0xff, 0xff, 0xff, 0xfe]);
        let mut reader = Reader::new(&bytes, DEFAULT_LIMIT);
        assert_eq!(reader.int(), Ok(7));
        let error = reader.buffer().unwrap_err();
        assert_eq!(error.to_string(), "byte 4: expected a length of at most 2097150, found -2");
    }

    #[test]
    fn forged_count_does_not_allocate() {
        let bytes = bytes(&[0x7f, 0xff, 0xff, 0xff, 0, 0]);
        let mut reader = Reader::new(&bytes, DEFAULT_LIMIT);
        assert_eq!(
            reader.vector(|reader| reader.required_string("a path")).unwrap_err().found,
            Some(i64::from(i32::MAX))
        );
    }

    #[test]
    fn complete_buffer_over_limit_is_rejected() {
        let bytes = bytes(&[0, 0, 0, 3, 1, 2, 3]);
        assert_eq!(Reader::new(&bytes, 3).buffer(), Ok(Some(Bytes::from_static(&[1, 2, 3]))));
        assert!(Reader::new(&bytes, 2).buffer().is_err());
    }

    #[test]
    fn limit_matches_java() {
        assert_eq!(length_limit(0xf_ffff, 0xf_ffff), 2_097_150);
        assert_eq!(length_limit(4096, 0), 5120);
        assert_eq!(length_limit(usize::MAX, 7), i32::MAX as usize);
    }

    #[test]
    fn invalid_utf8_is_replaced() {
        let bytes = bytes(&[0, 0, 0, 2, b'/', 0xff]);
        assert_eq!(Reader::new(&bytes, 9).required_string("a path"), Ok("/\u{fffd}".to_owned()));
    }
}
