//! Writes a new bbolt file sequentially.
//!
//! The header pages (meta and freelist) depend on the rest of the file. If the output cannot seek,
//! write the rows twice: to a sink to compute the [`FileLayout`], and then through
//! [`Writer::with_layout`].

use super::meta::Meta;
use super::page::{BUCKET_FLAG, Kind};
use super::tree::{BucketBuilder, PageBuilder};
use std::io::{self, BufWriter, Seek, SeekFrom, Write};

/// Page size of written files. bbolt creates files with the OS page size, but reads any size.
pub const PAGE_BYTES: usize = 4096;

/// The empty freelist follows the two meta pages, as in a new bbolt file.
const FREELIST_PAGE: u64 = 2;
const FIRST_FREE_PAGE: u64 = 3;

const BUFFER_BYTES: usize = 256 << 10;

/// Writes a file that Go's bbolt can open and update.
///
/// The caller must add buckets in order of name, and their rows in order of key. Any other order is
/// a bug and causes a panic.
pub struct Writer<W: Write> {
    pages: PageWriter<W>,
    root: BucketBuilder,
    bucket: Option<(Vec<u8>, BucketBuilder)>,
}

/// The root page and page count, which the meta pages record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FileLayout {
    root: u64,
    page_count: u64,
}

/// Writes pages to the output.
pub(super) struct PageWriter<W: Write> {
    out: BufWriter<W>,
    next: u64,
}

impl<W: Write> Writer<W> {
    /// Starts a file in an empty output. The header pages are zeroed until [`Writer::finish`].
    pub fn new(out: W) -> io::Result<Writer<W>> {
        Writer::with_header(out, &[0; PAGE_BYTES * FIRST_FREE_PAGE as usize])
    }

    /// Starts a file with its final header pages. The caller must write the same rows that produced
    /// `layout`.
    pub fn with_layout(out: W, layout: FileLayout) -> io::Result<Writer<W>> {
        Writer::with_header(out, &layout.header_pages())
    }

    fn with_header(out: W, header_pages: &[u8]) -> io::Result<Writer<W>> {
        let mut out = BufWriter::with_capacity(BUFFER_BYTES, out);
        out.write_all(header_pages)?;
        Ok(Writer {
            pages: PageWriter { out, next: FIRST_FREE_PAGE },
            root: BucketBuilder::default(),
            bucket: None,
        })
    }

    /// Starts the next bucket.
    pub fn bucket(&mut self, name: &[u8]) -> io::Result<()> {
        self.end_bucket()?;
        self.bucket = Some((name.to_vec(), BucketBuilder::default()));
        Ok(())
    }

    /// Adds a row to the current bucket.
    pub fn put(&mut self, key: &[u8], value: &[u8]) -> io::Result<()> {
        let (_, tree) = self.bucket.as_mut().expect("a bucket has been started");
        tree.add(&mut self.pages, key, value, 0)
    }

    fn end_bucket(&mut self) -> io::Result<()> {
        let Some((name, tree)) = self.bucket.take() else { return Ok(()) };
        // The bucket header: the root page ID, and a sequence number that etcd does not use.
        let mut value = vec![0; 16];
        match tree.inline() {
            Some(leaf) => value.extend(leaf),
            None => value[..8].copy_from_slice(&tree.finish(&mut self.pages)?.to_le_bytes()),
        }
        self.root.add(&mut self.pages, &name, &value, BUCKET_FLAG)
    }

    /// Writes the remaining pages without updating the header pages.
    pub fn end(mut self) -> io::Result<(W, FileLayout)> {
        self.end_bucket()?;
        let root = self.root.finish(&mut self.pages)?;
        let PageWriter { out, next: end } = self.pages;
        Ok((
            out.into_inner().map_err(io::IntoInnerError::into_error)?,
            FileLayout { root, page_count: end },
        ))
    }
}

impl<W: Write + Seek> Writer<W> {
    /// Writes the remaining pages and then the header pages, which make the file valid. Does not
    /// fsync.
    pub fn finish(self) -> io::Result<W> {
        let (mut out, layout) = self.end()?;
        out.seek(SeekFrom::Start(0))?;
        out.write_all(&layout.header_pages())?;
        Ok(out)
    }
}

impl FileLayout {
    /// Returns the file size.
    pub fn bytes(self) -> u64 {
        self.page_count * PAGE_BYTES as u64
    }

    fn header_pages(self) -> Vec<u8> {
        let FileLayout { root, page_count } = self;
        let meta = |transaction| {
            Meta {
                page_bytes: PAGE_BYTES as u32,
                root,
                freelist: FREELIST_PAGE,
                page_count,
                transaction,
            }
            .encode()
        };
        let mut pages =
            [&meta(0)[..], &meta(1), &Kind::Freelist.header(FREELIST_PAGE, 0, 0)].concat();
        pages.resize(PAGE_BYTES * FIRST_FREE_PAGE as usize, 0);
        pages
    }
}

impl<W: Write> PageWriter<W> {
    /// Writes a page and returns its ID.
    pub(super) fn write(&mut self, node: &PageBuilder, kind: Kind) -> io::Result<u64> {
        let id = self.next;
        let elements = node.encode_elements(kind, id);
        let bytes = elements.len() + node.data().len();
        let pages = bytes.div_ceil(PAGE_BYTES);

        self.out.write_all(&elements)?;
        self.out.write_all(node.data())?;
        self.out.write_all(&[0; PAGE_BYTES][..pages * PAGE_BYTES - bytes])?;
        self.next += pages as u64;
        Ok(id)
    }
}
