//! A checksumming layer between redb and the disk, so that redb never reads corrupt data.
//!
//! redb trusts the pages that it reads, so corruption could make it follow a bad pointer or return
//! a wrong result. This layer checksums every page and stores redb's header in a single sector,
//! which is written atomically.
//!
//! ```text
//!   page 0       superblock, in the first sector:  magic 8 │ format u32 │ redb's length u64 │ … │ redb's header 320 │ identity 16 │ … │ CRC-32C u32
//!   page 1       checksums of the next 1024 pages, u32 each; 0: never written
//!   pages 2 …    redb's pages 1 … 1024
//!   page 1026    checksums of the next 1024 pages, and so on
//! ```
//!
//! A checksum is the page's CRC-32C, seeded with the member identity and the page number to detect
//! misplaced and foreign pages. Checksums are written with the pages before each sync. redb never
//! overwrites a page that a durable commit refers to, and commits in two phases ([`super::file`]),
//! so pages and checksums torn by a power failure are never read. Rewriting a checksum sector
//! preserves the checksums of unchanged pages.
//!
//! The superblock stores redb's logical file length. The physical file only grows, but free pages
//! may become holes ([`super::release`]).

mod batch;
mod filler;
mod holes;
mod live;
mod raw;
mod scrub;

pub(super) use raw::RawPages;

use filler::ElidedZeroBlocks;
use rangemap::RangeSet;
use redb::StorageBackend;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io::{self, Read};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use storage::{DiskOperation, File, Identity};

/// Block sizes used to probe for free space. Smaller free ranges are soon reused anyway.
pub(super) const BLOCK_SIZES: [usize; 2] = [1 << 20, 16 << 10];
/// Maximum overhead at the start and end of a block that contains a single row.
pub(super) const BLOCK_OVERHEAD: usize = 64;

const PAGE: usize = 4096;
const SECTOR: usize = 512;
/// Number of data pages covered by one checksum page.
const PAGES_PER_GROUP: u64 = (PAGE / 4) as u64;
const CHECKSUMS_PER_SECTOR: usize = SECTOR / 4;

const MAGIC: &[u8; 8] = b"QUORDAT\n";
/// The current format version.
pub(super) const FORMAT: u32 = 1;
/// Size of redb's header: 64 bytes followed by two 128-byte commit slots.
const HEADER: usize = 320;
const HEADER_OFFSET: usize = 32;
/// Makes a copy of the file readable without its directory. Earlier releases write zeros there.
const IDENTITY_OFFSET: usize = HEADER_OFFSET + HEADER;
const CHECKSUM_OFFSET: usize = SECTOR - 4;

/// Whether `path` is a Quorate data file.
pub fn is_data_file(path: &Path) -> bool {
    recorded_identity(path).is_some()
}

/// Reads the identity stored in a data file. It is verified only when the file is opened.
pub(crate) fn recorded_identity(path: &Path) -> Option<Identity> {
    let mut sector = [0; SECTOR];
    std::fs::File::open(path).ok()?.read_exact(&mut sector).ok()?;
    sector[IDENTITY_OFFSET..]
        .first_chunk()
        .filter(|_| sector.starts_with(MAGIC))
        .copied()
        .map(Identity)
}

/// A shared handle to a file of checksummed pages.
pub(super) struct CheckedPages(Arc<CheckedPagesInner>);

struct CheckedPagesInner {
    file: File,
    identity: Identity,
    /// The checksum seed: the CRC-32C of the identity.
    seed: u32,
    /// The contents of the pages in `State::batched`. Locked before `state`, and held while the
    /// pages are written.
    batch: Mutex<Vec<u8>>,
    state: Mutex<State>,
    abandoned: AtomicBool,
    skips_syncs: AtomicBool,
}

struct State {
    length: u64,
    header: [u8; HEADER],
    /// The lazily loaded checksums of each page group.
    groups: Vec<Option<Box<[u32; PAGES_PER_GROUP as usize]>>>,
    /// Dirty checksum sectors, as `(group, sector)`.
    dirty: BTreeSet<(usize, usize)>,
    /// Maps each buffered page to its offset in the batch.
    batched: BTreeMap<u64, usize>,
    /// Number of batches written since the last large one.
    small_batches: u64,
    failure: Option<PageError>,
    /// Set while probing for free pages.
    filler: Option<ElidedZeroBlocks>,
    /// Free byte ranges that have not been punched yet.
    free: RangeSet<u64>,
}

/// A page-layer error. The first one fails all later operations.
#[derive(Clone, Debug)]
pub(super) enum PageError {
    /// A disk operation failed.
    Disk { operation: DiskOperation, kind: io::ErrorKind, os_error: Option<i32>, message: String },
    /// The page at this file offset is corrupt.
    Corrupt(u64),
}

pub(super) enum PagesOpenError {
    Page(PageError),
    Version(u32),
}

impl Clone for CheckedPages {
    fn clone(&self) -> CheckedPages {
        CheckedPages(Arc::clone(&self.0))
    }
}

impl fmt::Debug for CheckedPages {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("CheckedPages")
    }
}

impl CheckedPages {
    /// Wraps an empty file.
    pub(super) fn create(file: File, identity: Identity) -> CheckedPages {
        CheckedPages::new(file, identity, 0, [0; HEADER])
    }

    /// Opens an existing file and verifies its superblock.
    pub(super) fn open(file: File, identity: Identity) -> Result<CheckedPages, PagesOpenError> {
        let mut sector = [0; SECTOR];
        let count = file.read_at(0, &mut sector).map_err(|error| {
            PagesOpenError::Page(PageError::from_io(DiskOperation::Read, &error))
        })?;
        let pages = CheckedPages::new(file, identity, 0, [0; HEADER]);
        let read_u32 = |at: usize| {
            u32::from_le_bytes(sector[at..at + 4].try_into().expect("slice is 4 bytes"))
        };
        let is_valid = count == SECTOR
            && read_u32(CHECKSUM_OFFSET)
                == crc32c::crc32c_append(pages.0.seed, &sector[..CHECKSUM_OFFSET]);
        if !is_valid || sector[..8] != MAGIC[..] {
            return Err(PagesOpenError::Page(PageError::Corrupt(0)));
        }
        if read_u32(8) != FORMAT {
            return Err(PagesOpenError::Version(read_u32(8)));
        }
        let mut state = pages.state();
        state.length = u64::from_le_bytes(sector[12..20].try_into().expect("slice is 8 bytes"));
        state.header.copy_from_slice(&sector[HEADER_OFFSET..HEADER_OFFSET + HEADER]);
        drop(state);
        Ok(pages)
    }

    fn new(file: File, identity: Identity, length: u64, header: [u8; HEADER]) -> CheckedPages {
        let state = State {
            length,
            header,
            groups: Vec::new(),
            dirty: BTreeSet::new(),
            batched: BTreeMap::new(),
            small_batches: 0,
            failure: None,
            filler: None,
            free: RangeSet::new(),
        };
        let seed = crc32c::crc32c(&identity.0);
        CheckedPages(Arc::new(CheckedPagesInner {
            file,
            identity,
            seed,
            batch: Mutex::default(),
            state: Mutex::new(state),
            abandoned: AtomicBool::new(false),
            skips_syncs: AtomicBool::new(false),
        }))
    }

    /// Runs a commit without syncing it. A crash can then corrupt the file, so it must be one that
    /// the next startup deletes.
    pub(super) fn without_syncs<T>(&self, commit: impl FnOnce() -> T) -> T {
        self.0.skips_syncs.store(true, Ordering::Relaxed);
        let result = commit();
        self.0.skips_syncs.store(false, Ordering::Relaxed);
        result
    }

    /// Disables all further disk access.
    pub(super) fn abandon(&self) {
        self.0.abandoned.store(true, Ordering::Release);
    }

    /// The first error, if any.
    pub(super) fn failure(&self) -> Option<PageError> {
        self.state().failure.clone()
    }

    /// Like [`Self::failure`], but returns `None` instead of waiting for another thread's I/O.
    pub(super) fn poll_failure(&self) -> Option<PageError> {
        self.0.state.try_lock().ok()?.failure.clone()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.state.lock().expect("page state lock poisoned")
    }

    /// Runs `work` unless an earlier operation failed, and records its error.
    fn unless_failed<T>(&self, work: impl FnOnce(&Self) -> Result<T, PageError>) -> io::Result<T> {
        if self.0.abandoned.load(Ordering::Acquire) {
            return Err(io::Error::other("the file is closed"));
        }
        if let Some(failure) = &self.state().failure {
            return Err(failure.error());
        }
        work(self).map_err(|failure| {
            let error = failure.error();
            self.state().failure.get_or_insert(failure);
            error
        })
    }

    fn checksum(&self, page: u64, bytes: &[u8]) -> u32 {
        let seed = crc32c::crc32c_append(self.0.seed, &page.to_le_bytes());
        // 0 is reserved for pages that were never written.
        crc32c::crc32c_append(seed, bytes).max(1)
    }

    fn read_pages(&self, mut page: u64, mut out: &mut [u8]) -> Result<(), PageError> {
        self.write_batch_if_overlapping(page..page + (out.len() / PAGE) as u64)?;
        while !out.is_empty() {
            let (group, slot) = group_and_slot(page);
            let count = (out.len() / PAGE).min(PAGES_PER_GROUP as usize - slot);
            let (run, rest) = out.split_at_mut(count * PAGE);
            let offset = offset_of(page);
            let checksums: Vec<u32> =
                self.group(&mut self.state(), group)?[slot..slot + count].to_vec();
            let read = self
                .0
                .file
                .read_at(offset, run)
                .map_err(|error| PageError::from_io(DiskOperation::Read, &error))?;
            for ((number, bytes), checksum) in (page..).zip(run.chunks(PAGE)).zip(checksums) {
                let end = (number - page + 1) as usize * PAGE;
                if read < end || self.checksum(number, bytes) != checksum {
                    return Err(PageError::Corrupt(offset_of(number)));
                }
            }
            page += count as u64;
            out = rest;
        }
        Ok(())
    }

    fn write_pages(&self, mut page: u64, mut data: &[u8]) -> Result<(), PageError> {
        while !data.is_empty() {
            let (group, slot) = group_and_slot(page);
            let count = (data.len() / PAGE).min(PAGES_PER_GROUP as usize - slot);
            let (run, rest) = data.split_at(count * PAGE);
            self.state().free.remove(offset_of(page)..offset_of(page) + run.len() as u64);
            self.add_to_batch(page, run)?;
            let checksums: Vec<u32> = (page..)
                .zip(run.chunks(PAGE))
                .map(|(number, bytes)| self.checksum(number, bytes))
                .collect();
            let mut state = self.state();
            self.group(&mut state, group)?[slot..slot + count].copy_from_slice(&checksums);
            let sectors = slot / CHECKSUMS_PER_SECTOR..=(slot + count - 1) / CHECKSUMS_PER_SECTOR;
            state.dirty.extend(sectors.map(|sector| (group, sector)));
            page += count as u64;
            data = rest;
        }
        Ok(())
    }

    /// Returns a group's checksums, loading them on first use.
    fn group<'a>(
        &self,
        state: &'a mut State,
        group: usize,
    ) -> Result<&'a mut [u32; PAGES_PER_GROUP as usize], PageError> {
        if state.groups.len() <= group {
            state.groups.resize_with(group + 1, || None);
        }
        let cached = &mut state.groups[group];
        if cached.is_none() {
            let mut bytes = [0; PAGE];
            self.0
                .file
                .read_at(checksum_page_offset(group), &mut bytes)
                .map_err(|error| PageError::from_io(DiskOperation::Read, &error))?;
            let mut checksums = Box::new([0; PAGES_PER_GROUP as usize]);
            for (checksum, bytes) in checksums.iter_mut().zip(bytes.chunks(4)) {
                *checksum = u32::from_le_bytes(bytes.try_into().expect("chunk is 4 bytes"));
            }
            *cached = Some(checksums);
        }
        Ok(cached.as_mut().expect("group was just loaded"))
    }

    fn write_superblock(&self, state: &State) -> Result<(), PageError> {
        let mut sector = [0; SECTOR];
        sector[..8].copy_from_slice(MAGIC);
        sector[8..12].copy_from_slice(&FORMAT.to_le_bytes());
        sector[12..20].copy_from_slice(&state.length.to_le_bytes());
        sector[HEADER_OFFSET..HEADER_OFFSET + HEADER].copy_from_slice(&state.header);
        sector[IDENTITY_OFFSET..][..16].copy_from_slice(&self.0.identity.0);
        let checksum = crc32c::crc32c_append(self.0.seed, &sector[..CHECKSUM_OFFSET]);
        sector[CHECKSUM_OFFSET..].copy_from_slice(&checksum.to_le_bytes());
        self.0
            .file
            .write_at(0, &sector)
            .map_err(|error| PageError::from_io(DiskOperation::Write, &error))
    }

    fn write_checksums(&self, state: &mut State) -> Result<(), PageError> {
        for (group, sector) in std::mem::take(&mut state.dirty) {
            let checksums = self.group(state, group)?;
            let mut bytes = [0; SECTOR];
            for (bytes, checksum) in
                bytes.chunks_mut(4).zip(&checksums[sector * CHECKSUMS_PER_SECTOR..])
            {
                bytes.copy_from_slice(&checksum.to_le_bytes());
            }
            let offset = checksum_page_offset(group) + (sector * SECTOR) as u64;
            self.0
                .file
                .write_at(offset, &bytes)
                .map_err(|error| PageError::from_io(DiskOperation::Write, &error))?;
        }
        Ok(())
    }

    /// Marks the pages in `page..end` as never written.
    fn clear_checksums(&self, state: &mut State, page: u64, end: u64) -> Result<(), PageError> {
        for page in page..end {
            let (group, slot) = group_and_slot(page);
            let checksum = &mut self.group(state, group)?[slot];
            if std::mem::take(checksum) != 0 {
                state.dirty.insert((group, slot / CHECKSUMS_PER_SECTOR));
            }
        }
        Ok(())
    }
}

/// Returns the group and slot of a redb page. Not valid for page 0, the superblock.
fn group_and_slot(page: u64) -> (usize, usize) {
    let number = page - 1;
    ((number / PAGES_PER_GROUP) as usize, (number % PAGES_PER_GROUP) as usize)
}

fn offset_of(page: u64) -> u64 {
    let (group, slot) = group_and_slot(page);
    checksum_page_offset(group) + (1 + slot) as u64 * PAGE as u64
}

fn checksum_page_offset(group: usize) -> u64 {
    (1 + group as u64 * (PAGES_PER_GROUP + 1)) * PAGE as u64
}

impl PageError {
    fn from_io(operation: DiskOperation, error: &io::Error) -> PageError {
        PageError::Disk {
            operation,
            kind: error.kind(),
            os_error: error.raw_os_error(),
            message: error.to_string(),
        }
    }

    fn error(&self) -> io::Error {
        match self {
            PageError::Disk { kind, message, .. } => io::Error::new(*kind, message.clone()),
            PageError::Corrupt(offset) => {
                io::Error::new(io::ErrorKind::InvalidData, format!("corrupt page at byte {offset}"))
            }
        }
    }
}

/// The error for an access other than to whole pages or the header.
fn unsupported_access() -> PageError {
    PageError::Disk {
        operation: DiskOperation::Continue,
        kind: io::ErrorKind::Unsupported,
        os_error: None,
        message: "unsupported I/O pattern from redb".to_owned(),
    }
}

fn is_whole_pages(offset: u64, length: usize) -> bool {
    offset.is_multiple_of(PAGE as u64) && length.is_multiple_of(PAGE)
}

impl StorageBackend for CheckedPages {
    fn len(&self) -> io::Result<u64> {
        self.unless_failed(|pages| Ok(pages.state().length))
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.unless_failed(|pages| match offset {
            0 if out.len() <= HEADER => {
                out.copy_from_slice(&pages.state().header[..out.len()]);
                Ok(())
            }
            1.. if pages.read_filler(offset, out) => Ok(()),
            1.. if is_whole_pages(offset, out.len()) => pages.read_pages(offset / PAGE as u64, out),
            _ => Err(unsupported_access()),
        })
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.unless_failed(|pages| {
            let mut state = pages.state();
            let old = std::mem::replace(&mut state.length, len);
            pages.clear_checksums(
                &mut state,
                len.div_ceil(PAGE as u64).max(1),
                old.div_ceil(PAGE as u64),
            )?;
            pages.write_superblock(&state)
        })
    }

    fn sync_data(&self) -> io::Result<()> {
        self.unless_failed(|pages| {
            pages.write_batch()?;
            pages.write_checksums(&mut pages.state())?;
            if pages.0.skips_syncs.load(Ordering::Relaxed) {
                return Ok(());
            }
            pages.0.file.sync().map_err(|error| PageError::from_io(DiskOperation::Sync, &error))
        })
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.unless_failed(|pages| match offset {
            0 if data.len() == HEADER => {
                let mut state = pages.state();
                state.header.copy_from_slice(data);
                pages.write_superblock(&state)
            }
            1.. if pages.write_filler(offset, data) => Ok(()),
            1.. if is_whole_pages(offset, data.len()) => {
                pages.write_pages(offset / PAGE as u64, data)
            }
            _ => Err(unsupported_access()),
        })
    }
}
