//! Writes a new bbolt file sequentially.
//!
//! Its first pages depend on all the others. Where the output cannot seek, the same rows are written twice: into nothing, to learn the
//! [`FileLayout`], and then [with that](Writer::with_layout).

use super::meta::Meta;
use super::page::{BUCKET, Kind};
use super::tree::{BucketBuilder, PageBuilder};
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
pub struct Writer<W: Write> {
    pages: PageWriter<W>,
    root: BucketBuilder,
    bucket: Option<(Vec<u8>, BucketBuilder)>,
}

/// What the first pages of a file say of the rest.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FileLayout {
    root: u64,
    /// The number of pages.
    end: u64,
}

/// Writes pages to the output.
pub(super) struct PageWriter<W: Write> {
    out: BufWriter<W>,
    next: u64,
}

impl<W: Write> Writer<W> {
    /// Begins a file where there is nothing. Its first pages are empty until [`Writer::finish`].
    pub fn new(out: W) -> io::Result<Writer<W>> {
        Writer::begin(out, &[0; PAGE_BYTES * FIRST_FREE as usize])
    }

    /// Begins a file with its first pages. The rows must be those that gave this layout.
    pub fn with_layout(out: W, layout: FileLayout) -> io::Result<Writer<W>> {
        Writer::begin(out, &layout.first_pages())
    }

    fn begin(out: W, first_pages: &[u8]) -> io::Result<Writer<W>> {
        let mut out = BufWriter::with_capacity(BUFFER_BYTES, out);
        out.write_all(first_pages)?;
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

    /// Writes what is left, and leaves the first pages as they are.
    pub fn end(mut self) -> io::Result<(W, FileLayout)> {
        self.end_bucket()?;
        let root = self.root.end(&mut self.pages)?;
        let PageWriter { out, next: end } = self.pages;
        Ok((out.into_inner().map_err(io::IntoInnerError::into_error)?, FileLayout { root, end }))
    }
}

impl<W: Write + Seek> Writer<W> {
    /// Writes what is left, and at last the first pages, without which it is no file of bbolt's. Syncs nothing.
    pub fn finish(self) -> io::Result<W> {
        let (mut out, layout) = self.end()?;
        out.seek(SeekFrom::Start(0))?;
        out.write_all(&layout.first_pages())?;
        Ok(out)
    }
}

impl FileLayout {
    /// The length of the file.
    pub fn bytes(self) -> u64 {
        self.end * PAGE_BYTES as u64
    }

    fn first_pages(self) -> Vec<u8> {
        let FileLayout { root, end } = self;
        let meta = |transaction| Meta { page_bytes: PAGE_BYTES as u32, root, freelist: FREELIST, end, transaction }.encode();
        let mut pages = [&meta(0)[..], &meta(1), &Kind::Freelist.header(FREELIST, 0, 0)].concat();
        pages.resize(PAGE_BYTES * FIRST_FREE as usize, 0);
        pages
    }
}

impl<W: Write> PageWriter<W> {
    /// Writes a page; returns its number.
    pub(super) fn write(&mut self, node: &PageBuilder, kind: Kind) -> io::Result<u64> {
        let id = self.next;
        let page = node.encode(kind, id);
        let pages = page.len().div_ceil(PAGE_BYTES);
        self.out.write_all(&page)?;
        self.out.write_all(&[0; PAGE_BYTES][..pages * PAGE_BYTES - page.len()])?;
        self.next += pages as u64;
        Ok(id)
    }
}
