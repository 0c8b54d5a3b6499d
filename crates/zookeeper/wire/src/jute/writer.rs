//! Encodes jute.

use bytes::{BufMut, Bytes, BytesMut};

/// Writes fields sequentially.
#[derive(Debug, Default)]
pub struct Writer {
    out: BytesMut,
}

impl Writer {
    /// Creates an empty writer.
    pub fn new() -> Writer {
        Writer::default()
    }

    /// Creates an empty writer with `capacity` bytes preallocated.
    pub fn with_capacity(capacity: usize) -> Writer {
        Writer { out: BytesMut::with_capacity(capacity) }
    }

    /// Runs `contents` with a writer that appends to `out`.
    pub fn append(out: &mut BytesMut, contents: impl FnOnce(&mut Writer)) {
        let mut writer = Writer { out: std::mem::take(out) };
        contents(&mut writer);
        *out = writer.out;
    }

    /// Returns the encoded bytes.
    pub fn finish(self) -> Bytes {
        self.out.freeze()
    }

    /// Bytes written.
    pub fn len(&self) -> usize {
        self.out.len()
    }

    /// Whether nothing was written.
    pub fn is_empty(&self) -> bool {
        self.out.is_empty()
    }

    /// Writes a boolean.
    pub fn bool(&mut self, value: bool) {
        self.out.put_u8(value.into());
    }

    /// Writes a byte.
    pub fn byte(&mut self, value: u8) {
        self.out.put_u8(value);
    }

    /// Writes an int.
    #[inline(never)]
    pub fn int(&mut self, value: i32) {
        // `put_i32` would call `memcpy`.
        self.out.extend_from_slice(&value.to_be_bytes());
    }

    /// Writes a long.
    #[inline(never)]
    pub fn long(&mut self, value: i64) {
        self.out.extend_from_slice(&value.to_be_bytes());
    }

    /// Writes a nullable buffer.
    pub fn buffer(&mut self, value: Option<&[u8]>) {
        match value {
            Some(bytes) => {
                self.count(bytes.len());
                self.out.put_slice(bytes);
            }
            None => self.int(-1),
        }
    }

    /// Writes a string.
    pub fn string(&mut self, value: &str) {
        self.buffer(Some(value.as_bytes()));
    }

    /// Writes a vector.
    pub fn vector<T>(&mut self, items: &[T], mut item: impl FnMut(&mut Self, &T)) {
        self.count(items.len());
        for element in items {
            item(self, element);
        }
    }

    /// Writes a vector of strings.
    pub fn strings<S: AsRef<str>>(&mut self, items: &[S]) {
        self.vector(items, |writer, item| writer.string(item.as_ref()));
    }

    /// Writes bytes without a length prefix.
    pub fn raw(&mut self, bytes: &[u8]) {
        self.out.put_slice(bytes);
    }

    /// Writes the output of `contents` as a length-prefixed frame.
    pub fn framed(&mut self, contents: impl FnOnce(&mut Self)) {
        let start = self.out.len();
        self.int(0);
        contents(self);
        let length = self.out.len() - start - 4;
        let length = i32::try_from(length).expect("frame is smaller than 2 GiB");
        self.out[start..start + 4].copy_from_slice(&length.to_be_bytes());
    }

    /// Writes a length or count. It cannot reach 2 GiB, because all data arrived over connections
    /// with lower limits.
    fn count(&mut self, count: usize) {
        self.int(i32::try_from(count).expect("length fits in i32"));
    }
}
