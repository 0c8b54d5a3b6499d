//! Reads a bbolt file that no process is writing.

use super::error::{BoltReadError, damaged};
use super::meta::Meta;
use super::page::{ELEMENT, HEADER, Header, Kind};
use super::rows::{Row, RowReader, Value};
use super::source::ReadAt;
use bytes::Bytes;

/// How much is read of a page at first. Of longer ones, which hold a few large rows, the rest is read row by row.
const HEAD_BYTES: u64 = 64 << 10;

/// The first pages: both meta pages.
const FIRST: u64 = 2;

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
    /// A page.
    Page(u64),
    /// A leaf within a row, which is on this page.
    Inline { within: u64, leaf: Bytes },
}

/// A page, which may be only partly read.
#[derive(Debug)]
pub(super) struct Page {
    /// Its number; of a leaf within a row, that of the page with the row.
    pub(super) id: u64,
    pub(super) kind: Kind,
    pub(super) count: usize,
    /// The number of its bytes, with overflow.
    length: u64,
    /// The first of them.
    head: Bytes,
    /// Where it is in the file.
    offset: u64,
}

impl<S: ReadAt> BoltFile<S> {
    /// Finds out where everything is, and whether all of the file is there.
    pub fn open(source: S) -> Result<BoltFile<S>, BoltReadError> {
        let meta = Meta::find(&source)?;
        let found = source.length()?;
        let expected =
            meta.end.checked_mul(u64::from(meta.page_bytes)).ok_or_else(|| damaged(0, "says that the file has no end"))?;
        if found < expected {
            return Err(BoltReadError::Short { found, expected });
        }
        Ok(BoltFile { source, meta })
    }

    /// The bucket that holds the others.
    pub fn root(&self) -> Bucket {
        Bucket { root: Root::Page(self.meta.root) }
    }

    /// How many bytes the pages have together. A snapshot has a checksum behind them.
    pub fn content_bytes(&self) -> u64 {
        self.meta.end * u64::from(self.meta.page_bytes)
    }

    /// Where the bytes come from.
    pub fn source(&self) -> &S {
        &self.source
    }

    /// The rows of a bucket, in order.
    pub fn rows(&self, bucket: &Bucket) -> RowReader<'_, S> {
        RowReader::new(self, bucket.clone())
    }

    /// The last row of a bucket.
    pub fn last(&self, bucket: &Bucket) -> Result<Option<Row>, BoltReadError> {
        self.rows(bucket).last()
    }

    /// A bucket of the root.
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
        if !(FIRST..self.meta.end).contains(&id) {
            return Err(damaged(id, format!("is not among the {} in use, but is referred to", self.meta.end)));
        }
        let page_bytes = u64::from(self.meta.page_bytes);
        let offset = id * page_bytes;
        let mut head = vec![0; self.meta.page_bytes as usize];
        self.source.read_exact_at(offset, &mut head)?;
        let header = Header::decode(&head);
        let pages = u64::from(header.overflow) + 1;
        if header.id != id {
            return Err(damaged(id, format!("says that it is page {}", header.id)));
        }
        if pages > self.meta.end - id {
            return Err(damaged(id, format!("goes on for {pages} pages, behind the last one")));
        }
        let length = pages * page_bytes;
        if length > page_bytes {
            head.resize(length.min(HEAD_BYTES.max(page_bytes)) as usize, 0);
            self.source.read_exact_at(offset, &mut head)?;
        }
        Page::new(id, &header, head.into(), length, offset)
    }

    /// So many bytes of a page.
    pub(super) fn bytes(&self, page: &Page, from: u64, length: u64) -> Result<Bytes, BoltReadError> {
        let Some(end) = from.checked_add(length).filter(|&end| end <= page.length) else {
            return Err(damaged(page.id, "has a row that goes beyond its end"));
        };
        if end <= page.head.len() as u64 {
            return Ok(page.head.slice(from as usize..end as usize));
        }
        let mut bytes = vec![0; length as usize];
        self.source.read_exact_at(page.offset + from, &mut bytes)?;
        Ok(bytes.into())
    }
}

impl Page {
    fn new(id: u64, header: &Header, head: Bytes, length: u64, offset: u64) -> Result<Page, BoltReadError> {
        let Some(kind @ (Kind::Branch | Kind::Leaf)) = header.kind else {
            return Err(damaged(id, "should have rows or refer to others, but is of another kind"));
        };
        if (HEADER + ELEMENT * header.count) as u64 > length {
            return Err(damaged(id, format!("says that it has {} rows, for which it is too short", header.count)));
        }
        Ok(Page { id, kind, count: header.count, length, head, offset })
    }

    /// The only leaf of a small bucket, which is within a row of page `within`.
    pub(super) fn inline(within: u64, leaf: Bytes) -> Result<Page, BoltReadError> {
        if leaf.len() < HEADER {
            return Err(damaged(within, "has a bucket without a page"));
        }
        let header = Header::decode(&leaf);
        if header.kind != Some(Kind::Leaf) {
            return Err(damaged(within, "has a small bucket whose page is no leaf"));
        }
        let length = leaf.len() as u64;
        Page::new(within, &header, leaf, length, 0)
    }
}
