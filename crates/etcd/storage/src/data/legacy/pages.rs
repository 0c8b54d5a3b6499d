//! Presents a data file of format 3 to redb, and verifies each page. redb's writes stay in memory.
//!
//! ```text
//!   page 0       magic 8 │ version u32 │ redb's length u64 │ … │ redb's header 320 │ identity 16 │ … │ CRC-32C u32
//!   page 1       checksums of the next 1024 pages, u32 each
//!   pages 2 …    redb's pages 1 … 1024
//!   page 1026    checksums of the next 1024 pages, and so on
//! ```
//!
//! The checksums are seeded with the member's identity, and those of pages with their number too.

use super::super::record::{RecordError, Seed};
use redb::StorageBackend;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::{fmt, io};
use storage::{File, Identity};

pub(in super::super) const SECTOR_BYTES: usize = 512;
const PAGE_BYTES: usize = 4096;
const GROUP_PAGES: u64 = 1024;
const MAGIC: &[u8; 12] = b"QUORDAT\n\x01\0\0\0";
const HEADER: std::ops::Range<usize> = 32..352;

/// Reads the identity in a file's first sector. Early releases wrote zeros there.
pub(in super::super) fn recorded_identity(sector: &[u8]) -> Option<Identity> {
    let identity = sector.get(HEADER.end..)?.first_chunk()?;
    sector.starts_with(MAGIC).then_some(Identity(*identity))
}

/// A shared handle to the pages.
#[derive(Clone)]
pub(super) struct Pages(Arc<Mutex<State>>);

struct State {
    file: File,
    seed: Seed,
    length: u64,
    /// redb's header, and the pages that it has written.
    in_memory: BTreeMap<u64, Vec<u8>>,
    /// The first failed read, with its offset.
    failure: Option<(u64, RecordError)>,
}

impl Pages {
    pub(super) fn open(file: File, seed: Seed) -> Result<Pages, RecordError> {
        let mut sector = [0; SECTOR_BYTES];
        file.read_at(0, &mut sector).map_err(RecordError::Disk)?;
        let (covered, checksum) = sector.split_at(SECTOR_BYTES - 4);
        if !sector.starts_with(MAGIC) || *checksum != seed.checksum(covered).to_le_bytes() {
            return Err(RecordError::Corrupt);
        }

        let length = u64::from_le_bytes(sector[12..20].try_into().expect("slice is 8 bytes"));
        let mut first_page = sector[HEADER].to_vec();
        first_page.resize(PAGE_BYTES, 0);
        let in_memory = BTreeMap::from([(0, first_page)]);
        Ok(Pages(Arc::new(Mutex::new(State { file, seed, length, in_memory, failure: None }))))
    }

    pub(super) fn take_failure(&self) -> Option<(u64, RecordError)> {
        self.state().failure.take()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("page lock poisoned")
    }
}

impl State {
    fn read_page(&self, page: u64, out: &mut [u8]) -> Result<(), (u64, RecordError)> {
        if let Some(bytes) = self.in_memory.get(&page) {
            out.copy_from_slice(&bytes[..out.len()]);
            return Ok(());
        }

        let slot = (page - 1) % GROUP_PAGES;
        let group_offset = (1 + (page - 1) / GROUP_PAGES * (GROUP_PAGES + 1)) * PAGE_BYTES as u64;
        let offset = group_offset + (1 + slot) * PAGE_BYTES as u64;
        let mut stored = [0; 4];
        let read = self
            .file
            .read_at(offset, out)
            .and(self.file.read_at(group_offset + 4 * slot, &mut stored));
        read.map_err(|error| (offset, RecordError::Disk(error)))?;

        let checksum = crc32c::crc32c_append(self.seed.checksum(&page.to_le_bytes()), out).max(1);
        if stored == checksum.to_le_bytes() { Ok(()) } else { Err((offset, RecordError::Corrupt)) }
    }
}

/// redb accesses only its header and whole pages.
impl StorageBackend for Pages {
    fn len(&self) -> io::Result<u64> {
        Ok(self.state().length)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let mut state = self.state();
        for (page, out) in (offset / PAGE_BYTES as u64..).zip(out.chunks_mut(PAGE_BYTES)) {
            if let Err(failure) = state.read_page(page, out) {
                state.failure.get_or_insert(failure);
                return Err(io::ErrorKind::InvalidData.into());
            }
        }
        Ok(())
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        self.state().length = length;
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        let mut state = self.state();
        for (page, data) in (offset / PAGE_BYTES as u64..).zip(data.chunks(PAGE_BYTES)) {
            let mut bytes = data.to_vec();
            bytes.resize(PAGE_BYTES, 0);
            state.in_memory.insert(page, bytes);
        }
        Ok(())
    }
}

impl fmt::Debug for Pages {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Pages")
    }
}
