//! Writes a new bbolt file sequentially.

use crate::meta::Meta;
use crate::page::{BUCKET, Kind};
use crate::tree::{BucketBuilder, PageBuilder};
use std::io::{self, BufWriter, Seek, SeekFrom, Write};

/// The size of the pages that are written. Go takes the system's for its own files, and reads any.
pub const PAGE_BYTES: usize = 4096;

/// Where the freelist is: behind both meta pages, as in a file that Go has just made. It is empty.
const FREELIST: u64 = 2;
const FIRST_FREE: u64 = 3;

/// How much is written at a time.
const BUFFER_BYTES: usize = 256 << 10;

/// Writes a file that Go's bbolt can open and update.
///
/// The caller must add buckets in order of name, and their rows in order of key. Any other order is a bug and causes a panic.
pub struct Writer<W: Write + Seek> {
    pages: PageWriter<W>,
    root: BucketBuilder,
    bucket: Option<(Vec<u8>, BucketBuilder)>,
}

/// Writes pages to the output.
pub(crate) struct PageWriter<W: Write> {
    out: BufWriter<W>,
    next: u64,
}

impl<W: Write + Seek> Writer<W> {
    /// Begins a file where there is nothing.
    pub fn new(out: W) -> io::Result<Writer<W>> {
        let mut out = BufWriter::with_capacity(BUFFER_BYTES, out);
        out.write_all(&[0; PAGE_BYTES * FIRST_FREE as usize])?;
        Ok(Writer { pages: PageWriter { out, next: FIRST_FREE }, root: BucketBuilder::default(), bucket: None })
    }

    /// Begins the next bucket.
    pub fn bucket(&mut self, name: &[u8]) -> io::Result<()> {
        self.end_bucket()?;
        self.bucket = Some((name.to_vec(), BucketBuilder::default()));
        Ok(())
    }

    /// Adds a row to the bucket.
    pub fn put(&mut self, key: &[u8], value: &[u8]) -> io::Result<()> {
        let (_, tree) = self.bucket.as_mut().expect("a row is in a bucket");
        tree.add(&mut self.pages, key, value, 0)
    }

    fn end_bucket(&mut self) -> io::Result<()> {
        let Some((name, tree)) = self.bucket.take() else { return Ok(()) };
        // The root page, and a sequence that etcd does not use.
        let mut value = vec![0; 16];
        match tree.inline() {
            Some(leaf) => value.extend(leaf),
            None => value[..8].copy_from_slice(&tree.end(&mut self.pages)?.to_le_bytes()),
        }
        self.root.add(&mut self.pages, &name, &value, BUCKET)
    }

    /// Writes what is left, and at last the first pages, without which it is no file of bbolt's. Syncs nothing.
    pub fn finish(mut self) -> io::Result<W> {
        self.end_bucket()?;
        let root = self.root.end(&mut self.pages)?;
        let PageWriter { mut out, next: end } = self.pages;
        out.seek(SeekFrom::Start(0))?;
        for transaction in 0..2 {
            out.write_all(&Meta { page_bytes: PAGE_BYTES as u32, root, freelist: FREELIST, end, transaction }.encode())?;
        }
        out.write_all(&Kind::Freelist.header(FREELIST, 0, 0))?;
        out.into_inner().map_err(io::IntoInnerError::into_error)
    }
}

impl<W: Write + Seek> PageWriter<W> {
    /// Writes a page; returns its number.
    pub(crate) fn write(&mut self, node: &PageBuilder, kind: Kind) -> io::Result<u64> {
        let id = self.next;
        let page = node.encode(kind, id);
        let pages = page.len().div_ceil(PAGE_BYTES);
        self.out.write_all(&page)?;
        self.out.write_all(&[0; PAGE_BYTES][..pages * PAGE_BYTES - page.len()])?;
        self.next += pages as u64;
        Ok(id)
    }
}
