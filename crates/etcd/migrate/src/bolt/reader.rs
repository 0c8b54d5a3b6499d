//! Reads a bbolt file that no process is writing.

use super::error::{BoltReadError, corrupt};
use super::meta::Meta;
use super::page::{ELEMENT_BYTES, HEADER_BYTES, Header, Kind};
use super::rows::{Row, RowReader, Value};
use super::source::ReadAt;
use bytes::Bytes;

/// Maximum size of the initial read of a page. Longer pages hold a few large rows, which are read
/// on demand.
const HEAD_BYTES: u64 = 64 << 10;

/// Pages 0 and 1 are the meta pages.
const FIRST_DATA_PAGE: u64 = 2;

/// A bbolt file: a closed database or a snapshot. Bytes after its last page are ignored.
#[derive(Debug)]
pub struct BoltFile<S> {
    source: S,
    meta: Meta,
}

/// The location of a bucket.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Bucket {
    pub(super) root: Root,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Root {
    Page(u64),
    /// A leaf embedded in a row of `parent_page`.
    Inline {
        parent_page: u64,
        leaf: Bytes,
    },
}

/// A page, which may be only partly read.
#[derive(Debug)]
pub(super) struct Page {
    /// The page ID. For an inline leaf, the ID of the containing page.
    pub(super) id: u64,
    pub(super) kind: Kind,
    pub(super) count: usize,
    /// Size in bytes, including overflow pages.
    length: u64,
    /// The prefix of the page that is in memory.
    head: Bytes,
    /// Offset of the page in the file.
    offset: u64,
}

impl<S: ReadAt> BoltFile<S> {
    /// Reads the meta pages and checks that the file is not truncated.
    pub fn open(source: S) -> Result<BoltFile<S>, BoltReadError> {
        let meta = Meta::find(&source)?;
        let found = source.length()?;
        let expected = meta
            .page_count
            .checked_mul(u64::from(meta.page_bytes))
            .ok_or_else(|| corrupt(0, "has a page count that overflows the file size"))?;
        if found < expected {
            return Err(BoltReadError::Truncated { found, expected });
        }
        Ok(BoltFile { source, meta })
    }

    /// Returns the root bucket, which contains all other buckets.
    pub fn root(&self) -> Bucket {
        Bucket { root: Root::Page(self.meta.root) }
    }

    /// Returns the total size of the pages, which excludes a snapshot's trailing checksum.
    pub fn content_bytes(&self) -> u64 {
        self.meta.page_count * u64::from(self.meta.page_bytes)
    }

    pub fn source(&self) -> &S {
        &self.source
    }

    /// Iterates over the rows of a bucket in key order.
    pub fn rows(&self, bucket: &Bucket) -> RowReader<'_, S> {
        RowReader::new(self, bucket.clone())
    }

    /// Returns the last row of a bucket.
    pub fn last(&self, bucket: &Bucket) -> Result<Option<Row>, BoltReadError> {
        self.rows(bucket).last()
    }

    /// Looks up a top-level bucket.
    pub fn bucket(&self, name: &[u8]) -> Result<Option<Bucket>, BoltReadError> {
        let mut rows = self.rows(&self.root());
        while let Some(row) = rows.next()? {
            if let Value::Bucket(bucket) = row.value
                && row.key == name
            {
                return Ok(Some(bucket));
            }
        }
        Ok(None)
    }

    pub(super) fn page(&self, id: u64) -> Result<Page, BoltReadError> {
        if !(FIRST_DATA_PAGE..self.meta.page_count).contains(&id) {
            return Err(corrupt(
                id,
                format!("is out of range (page count {})", self.meta.page_count),
            ));
        }
        let page_bytes = u64::from(self.meta.page_bytes);
        let offset = id * page_bytes;
        let mut head = vec![0; self.meta.page_bytes as usize];
        self.source.read_exact_at(offset, &mut head)?;
        let header = Header::decode(&head);
        let pages = u64::from(header.overflow) + 1;
        if header.id != id {
            return Err(corrupt(id, format!("has page ID {} in its header", header.id)));
        }
        if pages > self.meta.page_count - id {
            return Err(corrupt(id, format!("spans {pages} pages, past the end of the file")));
        }
        let length = pages * page_bytes;
        if length > page_bytes {
            head.resize(length.min(HEAD_BYTES.max(page_bytes)) as usize, 0);
            self.source.read_exact_at(offset + page_bytes, &mut head[page_bytes as usize..])?;
        }
        Page::new(id, &header, head.into(), length, offset)
    }

    /// Reads `length` bytes at offset `start` within the page.
    pub(super) fn bytes(
        &self,
        page: &Page,
        start: u64,
        length: u64,
    ) -> Result<Bytes, BoltReadError> {
        let Some(end) = start.checked_add(length).filter(|&end| end <= page.length) else {
            return Err(corrupt(page.id, "has a row that extends past the end of the page"));
        };
        if end <= page.head.len() as u64 {
            return Ok(page.head.slice(start as usize..end as usize));
        }
        let mut bytes = vec![0; length as usize];
        self.source.read_exact_at(page.offset + start, &mut bytes)?;
        Ok(bytes.into())
    }
}

impl Page {
    fn new(
        id: u64,
        header: &Header,
        head: Bytes,
        length: u64,
        offset: u64,
    ) -> Result<Page, BoltReadError> {
        let Some(kind @ (Kind::Branch | Kind::Leaf)) = header.kind else {
            return Err(corrupt(id, "is neither a leaf nor a branch"));
        };
        if (HEADER_BYTES + ELEMENT_BYTES * header.count) as u64 > length {
            return Err(corrupt(id, format!("is too short for its {} elements", header.count)));
        }
        Ok(Page { id, kind, count: header.count, length, head, offset })
    }

    /// Parses the leaf of an inline bucket stored on `parent_page`.
    pub(super) fn inline(parent_page: u64, leaf: Bytes) -> Result<Page, BoltReadError> {
        if leaf.len() < HEADER_BYTES {
            return Err(corrupt(parent_page, "has a truncated inline bucket"));
        }
        let header = Header::decode(&leaf);
        if header.kind != Some(Kind::Leaf) {
            return Err(corrupt(parent_page, "has an inline bucket that is not a leaf"));
        }
        let length = leaf.len() as u64;
        Page::new(parent_page, &header, leaf, length, 0)
    }
}
