//! HPACK (RFC 7541): decodes header blocks, and encodes them without compression.

use crate::head::{ClassifiedName, Header};
use httlib_huffman::encoder::table::ENCODE_TABLE;
use httlib_huffman::{DecoderSpeed, decode};
use http::{HeaderMap, StatusCode};
use std::borrow::Cow;
use std::collections::VecDeque;
use std::sync::LazyLock;

/// The default dynamic table size (RFC 9113 §6.5.2). We never advertise another.
const TABLE_BYTES: usize = 4096;

/// The indexed representation of `:status: 200`.
const OK: u8 = 0x80 | 8;
/// A dynamic table size update to zero (§6.3).
pub(crate) const EMPTY_TABLE: u8 = 0x20;

/// First byte of a `:path` literal without indexing (§6.2.2). The h2 crate encodes every path this
/// way.
const UNINDEXED_PATH: u8 = 4;
/// Maximum encoded size of a cached path.
const CACHED_PATH_BYTES_MAX: usize = 64;

/// Connection-specific HTTP/1.1 headers (RFC 9113 §8.2.2).
const HOP_BY_HOP_HEADERS: [&str; 5] =
    ["connection", "keep-alive", "proxy-connection", "transfer-encoding", "upgrade"];

/// The static table (Appendix A).
const STATIC: [(&str, &str); 61] = [
    (":authority", ""),
    (":method", "GET"),
    (":method", "POST"),
    (":path", "/"),
    (":path", "/index.html"),
    (":scheme", "http"),
    (":scheme", "https"),
    (":status", "200"),
    (":status", "204"),
    (":status", "206"),
    (":status", "304"),
    (":status", "400"),
    (":status", "404"),
    (":status", "500"),
    ("accept-charset", ""),
    ("accept-encoding", "gzip, deflate"),
    ("accept-language", ""),
    ("accept-ranges", ""),
    ("accept", ""),
    ("access-control-allow-origin", ""),
    ("age", ""),
    ("allow", ""),
    ("authorization", ""),
    ("cache-control", ""),
    ("content-disposition", ""),
    ("content-encoding", ""),
    ("content-language", ""),
    ("content-length", ""),
    ("content-location", ""),
    ("content-range", ""),
    ("content-type", ""),
    ("cookie", ""),
    ("date", ""),
    ("etag", ""),
    ("expect", ""),
    ("expires", ""),
    ("from", ""),
    ("host", ""),
    ("if-match", ""),
    ("if-modified-since", ""),
    ("if-none-match", ""),
    ("if-range", ""),
    ("if-unmodified-since", ""),
    ("last-modified", ""),
    ("link", ""),
    ("location", ""),
    ("max-forwards", ""),
    ("proxy-authenticate", ""),
    ("proxy-authorization", ""),
    ("range", ""),
    ("referer", ""),
    ("refresh", ""),
    ("retry-after", ""),
    ("server", ""),
    ("set-cookie", ""),
    ("strict-transport-security", ""),
    ("transfer-encoding", ""),
    ("user-agent", ""),
    ("vary", ""),
    ("via", ""),
    ("www-authenticate", ""),
];

static STATIC_HEADERS: LazyLock<Vec<Header>> =
    LazyLock::new(|| STATIC.iter().map(|(name, value)| Header::from_static(name, value)).collect());

/// The decoder's dynamic table (§2.3.2), newest entry first.
#[derive(Debug)]
pub(crate) struct DynamicTable {
    headers: VecDeque<Header>,
    bytes: usize,
    bytes_max: usize,
    /// The most recent [`UNINDEXED_PATH`] field, encoded and decoded.
    last_path: Option<(Vec<u8>, Header)>,
}

impl Default for DynamicTable {
    fn default() -> DynamicTable {
        DynamicTable { headers: VecDeque::new(), bytes: 0, bytes_max: TABLE_BYTES, last_path: None }
    }
}

impl DynamicTable {
    /// Decodes a complete header block. Returns `None` if it is malformed.
    pub(crate) fn read(&mut self, block: &[u8], mut on_header: impl FnMut(&Header)) -> Option<()> {
        let mut rest = Reader(block);
        while let Some(0x20..=0x3f) = rest.0.first() {
            self.bytes_max = Some(rest.integer(5)?).filter(|&size| size <= TABLE_BYTES)?;
            self.evict();
        }
        while let Some(&first) = rest.0.first() {
            // The leading bits select the field's representation (§6).
            match first {
                0x80.. => on_header(self.get(rest.integer(7)?)?),
                0x40..=0x7f => {
                    let header = self.literal(&mut rest, 6)?;
                    on_header(&header);
                    self.insert(header);
                }
                // Size updates must precede all fields (§4.2).
                0x20..=0x3f => return None,
                UNINDEXED_PATH => self.unindexed_path(&mut rest, &mut on_header)?,
                0x00..=0x1f => on_header(&self.literal(&mut rest, 4)?),
            }
        }
        Some(())
    }

    /// Decodes a path only if it differs from the last one. The bytes include its length, so a
    /// longer path does not match.
    fn unindexed_path(
        &mut self,
        rest: &mut Reader<'_>,
        on_header: &mut impl FnMut(&Header),
    ) -> Option<()> {
        if let Some((encoded, header)) = &self.last_path
            && let Some(remaining) = rest.0.strip_prefix(&encoded[..])
        {
            rest.0 = remaining;
            on_header(header);
            return Some(());
        }
        let before = rest.0;
        let header = self.literal(rest, 4)?;
        on_header(&header);
        let encoded = &before[..before.len() - rest.0.len()];
        self.last_path =
            (encoded.len() <= CACHED_PATH_BYTES_MAX).then(|| (encoded.to_vec(), header));
        Some(())
    }

    fn get(&self, index: usize) -> Option<&Header> {
        let offset = index.checked_sub(1)?;
        STATIC_HEADERS.get(offset).or_else(|| self.headers.get(offset - STATIC.len()))
    }

    fn literal(&self, rest: &mut Reader<'_>, prefix: u32) -> Option<Header> {
        let name = match rest.integer(prefix)? {
            0 => ClassifiedName::new(&rest.string()?),
            index => self.get(index)?.name.clone(),
        };
        Some(Header::new(name, &rest.string()?))
    }

    fn insert(&mut self, header: Header) {
        self.bytes += header.bytes();
        self.headers.push_front(header);
        self.evict();
    }

    /// Evicts the oldest entries until the table fits (§4.4).
    fn evict(&mut self) {
        while self.bytes > self.bytes_max
            && let Some(oldest) = self.headers.pop_back()
        {
            self.bytes -= oldest.bytes();
        }
    }
}

struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn byte(&mut self) -> Option<u8> {
        let (&first, rest) = self.0.split_first()?;
        self.0 = rest;
        Some(first)
    }

    /// Decodes an integer with a `prefix`-bit prefix (§5.1).
    fn integer(&mut self, prefix: u32) -> Option<usize> {
        let mask = (1 << prefix) - 1;
        let mut value = usize::from(self.byte()?) & mask;
        if value < mask {
            return Some(value);
        }
        for shift in [0, 7, 14, 21] {
            let byte = self.byte()?;
            value += usize::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                return Some(value);
            }
        }
        None
    }

    /// Decodes a string literal, which may be Huffman-encoded (§5.2).
    fn string(&mut self) -> Option<Cow<'a, [u8]>> {
        let is_huffman = self.0.first()? & 0x80 != 0;
        let length = self.integer(7)?;
        let (text, rest) = self.0.split_at_checked(length)?;
        self.0 = rest;
        if !is_huffman {
            return Some(Cow::Borrowed(text));
        }
        let mut plain = Vec::with_capacity(length * 2);
        decode(text, &mut plain, DecoderSpeed::FourBits).ok()?;
        // The padding is at most seven bits, all ones. The library also accepts zeros.
        let bits: usize =
            plain.iter().map(|&byte| usize::from(ENCODE_TABLE[usize::from(byte)].0)).sum();
        let ones = text.last().map_or(0, |last| last.trailing_ones().min(7) as usize);
        (length * 8 <= bits + ones).then_some(Cow::Owned(plain))
    }
}

/// An encoded header block. It does not use the dynamic table, so it can be reused across responses
/// and connections.
#[derive(Clone, Debug)]
pub struct EncodedResponseHeaders(pub(crate) Vec<u8>);

impl EncodedResponseHeaders {
    /// Encodes a response's status and headers.
    pub fn head(status: StatusCode, headers: &HeaderMap) -> EncodedResponseHeaders {
        let mut block = EncodedResponseHeaders(Vec::new());
        if status == StatusCode::OK {
            block.0.push(OK);
        } else {
            block.add(b":status", status.as_str().as_bytes());
        }
        block.with(headers)
    }

    /// Encodes a response's trailers.
    pub fn trailers(headers: &HeaderMap) -> EncodedResponseHeaders {
        EncodedResponseHeaders(Vec::new()).with(headers)
    }

    fn with(mut self, headers: &HeaderMap) -> EncodedResponseHeaders {
        for (name, value) in
            headers.iter().filter(|(name, _)| !HOP_BY_HOP_HEADERS.contains(&name.as_str()))
        {
            self.add(name.as_ref(), value.as_bytes());
        }
        self
    }

    /// Appends a literal without indexing (§6.2.2).
    fn add(&mut self, name: &[u8], value: &[u8]) {
        self.0.push(0);
        for text in [name, value] {
            write_length(text.len(), &mut self.0);
            self.0.extend_from_slice(text);
        }
    }
}

fn write_length(length: usize, block: &mut Vec<u8>) {
    let Some(mut rest) = length.checked_sub(0x7f) else { return block.push(length as u8) };
    block.push(0x7f);
    while rest >= 0x80 {
        block.push(rest as u8 | 0x80);
        rest >>= 7;
    }
    block.push(rest as u8);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::head::HeadBuilder;

    fn bytes(hex: &str) -> Vec<u8> {
        let digits: Vec<u8> = hex.bytes().filter(u8::is_ascii_hexdigit).collect();
        digits
            .chunks(2)
            .map(|pair| u8::from_str_radix(std::str::from_utf8(pair).unwrap(), 16).unwrap())
            .collect()
    }

    fn request(table: &mut DynamicTable, block: &[u8]) -> http::Request<()> {
        let mut head = HeadBuilder::new(usize::MAX);
        table.read(block, |header| head.add(header)).unwrap();
        head.finish().unwrap().into_request().unwrap()
    }

    #[test]
    fn path_cache_does_not_affect_decoding() {
        let mut table = DynamicTable::default();
        let long = "/".repeat(100);
        for path in ["/a", "/a", "/ab", "/ac", "/a", &long, &long, "/a"] {
            let block =
                [&[UNINDEXED_PATH, path.len() as u8], path.as_bytes(), &[0x83, 0x86]].concat();
            let mut head = crate::head::HeadBuilder::new(TABLE_BYTES);
            table.read(&block, |header| head.add(header)).unwrap();
            assert_eq!(head.finish().unwrap().path(), path.as_bytes());
            assert_eq!(table.read(&block[..3], |_| {}), None);
        }
    }

    #[test]
    fn decodes_rfc_examples() {
        // Appendix C.3 and C.4: the same three requests, without and with Huffman coding.
        let plain = [
            "8286 8441 0f77 7777 2e65 7861 6d70 6c65 2e63 6f6d",
            "8286 84be 5808 6e6f 2d63 6163 6865",
            "8287 85bf 400a 6375 7374 6f6d 2d6b 6579 0c63 7573 746f 6d2d 7661 6c75 65",
        ];
        let huffman = [
            "8286 8441 8cf1 e3c2 e5f2 3a6b a0ab 90f4 ff",
            "8286 84be 5886 a8eb 1064 9cbf",
            "8287 85bf 4088 25a8 49e9 5ba9 7d7f 8925 a849 e95b b8e8 b4bf",
        ];
        for blocks in [plain, huffman] {
            let mut table = DynamicTable::default();
            let [_, _, third] = blocks.map(|block| request(&mut table, &bytes(block)));
            assert_eq!((third.method().as_str(), third.uri().path()), ("GET", "/index.html"));
            assert_eq!(
                format!("{:?}", third.headers()),
                r#"{"custom-key": "custom-value", "host": "www.example.com"}"#
            );
            // The table size given in the RFC.
            assert_eq!((table.headers.len(), table.bytes), (3, 164));
        }
    }

    #[test]
    fn evicts_oldest_entries() {
        let mut table = DynamicTable::default();
        let header = |value: u8| [&[0x40, 1, b'a', 0x7f, 0x81, 0x06][..], &[value; 896]].concat(); // 896 = 127 + 1 + 6 * 128
        for value in *b"12345" {
            table.read(&header(value), |_| {}).unwrap();
        }
        assert_eq!(table.headers.len(), 4);
        assert_eq!(
            request(&mut table, &[0x82, 0x86, 0x84, 0x80 | 62]).headers()["a"].as_bytes()[0],
            b'5'
        );
        assert!(table.read(&[0x80 | 66], |_| {}).is_none(), "oldest entry was not evicted");
        // Resize to zero, which clears the table, and back to 4096.
        table.read(&[0x20, 0x3f, 0xe1, 0x1f], |_| panic!("unexpected header")).unwrap();
        assert_eq!((table.headers.len(), table.bytes, table.bytes_max), (0, 0, 4096));
        assert!(table.read(&[0x3f, 0xe2, 0x1f], |_| {}).is_none(), "oversized table was accepted");
    }

    #[test]
    fn encoded_headers_round_trip() {
        for length in [0, 1, 126, 127, 128, 254, 255, 300, 20_000] {
            let mut block = EncodedResponseHeaders(vec![0x82, 0x86, 0x84]);
            block.add(b"name", &vec![b'v'; length]);
            let mut table = DynamicTable::default();
            assert_eq!(
                request(&mut table, &block.0).headers()["name"].as_bytes(),
                vec![b'v'; length]
            );
            assert_eq!(table.headers.len(), 0);
        }
    }
}
