//! Verifies a data file that is in use, against the checksums on the disk.
//!
//! A free page may be torn, punched or half rewritten, so only [`super::live`] pages count. A read
//! transaction would keep them stable, but would also make the file grow for the whole pass. So the
//! scan runs without one, and a mismatch is only a suspicion: a short transaction then lists the
//! live pages again, and rereads those in question.
//!
//! A failed read here does not fail the file for its other users, so a leader can still transfer
//! leadership.

use super::super::{DataFile, FILE};
use super::live::{Tables, live_pages};
use super::{
    CHECKSUM_OFFSET, CheckedPages, HEADER, HEADER_OFFSET, PAGE, PAGES_PER_GROUP, PageError, SECTOR,
    State, checksum_page_offset, group_and_slot, offset_of,
};
use rangemap::RangeSet;
use std::cell::Cell;
use std::io;
use std::ops::Range;
use std::sync::Arc;
use storage::repair::{Component, Damage};
use storage::scrub::{READ_BYTES, ScrubError, Scrubber};
use storage::{DiskOperation, File, disk_error, pace};

/// Number of pages per step of the scan. It divides [`PAGES_PER_GROUP`].
const STEP_PAGES: u64 = (READ_BYTES / PAGE) as u64;

impl DataFile {
    /// Verifies the file for as long as `active` returns it. `seed` selects the first page, so that
    /// interrupted passes cover different parts. Damage that could be rewritten from memory or from
    /// the OS cache is returned as `Ok`.
    pub fn scrub(
        &self,
        scrubber: &mut Scrubber<'_>,
        seed: u64,
        active: &dyn Fn() -> DataFile,
    ) -> Result<Option<Damage>, ScrubError> {
        let is_active = || Arc::ptr_eq(&self.pages().0, &active().pages().0);
        let file = scrubber.open(self.disk(), FILE).map_err(|error| unreadable(self, error))?;
        let scrub = FileScrub {
            data: self,
            file,
            failed_group: Cell::new(None),
            rewritten: Cell::new(None),
        };
        let result = scrub.run(scrubber, seed, &is_active);
        if is_active() { result.map(|()| scrub.rewritten.take()) } else { Ok(None) }
    }
}

struct FileScrub<'a> {
    data: &'a DataFile,
    /// The file as the next startup would open it.
    file: File,
    /// The page group of the last failed verification.
    failed_group: Cell<Option<usize>>,
    rewritten: Cell<Option<Damage>>,
}

impl FileScrub<'_> {
    fn run(
        &self,
        scrubber: &mut Scrubber<'_>,
        seed: u64,
        is_active: &dyn Fn() -> bool,
    ) -> Result<(), ScrubError> {
        self.with_rewrite(|| self.verify_superblock())?;
        self.with_rewrite(|| self.verify_system_tables())?;
        let mut live = self.verify_pinned(0..0)?;
        let steps = live.last().map_or(0, |last| last.end.div_ceil(STEP_PAGES));
        for step in (0..steps).map(|step| (step + seed % steps) % steps).take_while(|_| is_active())
        {
            let pages = 1 + step * STEP_PAGES..1 + (step + 1) * STEP_PAGES;
            // One read for the whole step, even if free pages lie between the live ones.
            if live.overlaps(&pages)
                && self.read(&self.file, pages.clone(), &|page| live.contains(&page)).is_err()
            {
                live = self.with_rewrite(|| self.verify_pinned(pages.clone()))?;
            }
            scrubber.pause()?;
        }
        Ok(())
    }

    /// Verifies the pages of `suspects` that are live, and returns all live pages.
    fn verify_pinned(&self, suspects: Range<u64>) -> Result<RangeSet<u64>, ScrubError> {
        // The view also protects the user tables of every later commit.
        let _view = self.data.view().map_err(|error| ScrubError::Incomplete(error.to_string()))?;
        let header = self.pages().state().header;
        // Branch pages come from the OS cache, to keep the transaction short. The scan reads them
        // from the disk.
        let read_cached = |pages: Range<u64>| {
            self.with_rewrite(|| self.read(&self.pages().0.file, pages.clone(), &|_| true))
        };
        let live = live_pages(&header, Tables::User, &read_cached)?;
        for pages in live.overlapping(&suspects) {
            self.verify_or_write_back(
                pages.start.max(suspects.start)..pages.end.min(suspects.end),
            )?;
        }
        Ok(live)
    }

    /// The OS cache may have the last intact copy of a page. `pages` must be pinned, and within one
    /// group.
    fn verify_or_write_back(&self, pages: Range<u64>) -> Result<(), ScrubError> {
        let read = |file: &File| self.read(file, pages.clone(), &|_| true);
        let damage = match read(&self.file) {
            Err(ScrubError::Damaged(damage)) => damage,
            result => return result.map(drop),
        };
        let cached = &self.pages().0.file;
        let written = cached.write_at(offset_of(pages.start), &read(cached)?);
        written.and_then(|()| self.file.sync()).map_err(disk_error(
            self.data.disk(),
            DiskOperation::Write,
            FILE,
        ))?;
        self.rewritten.set(Some(damage));
        read(&self.file).map(drop)
    }

    /// No transaction protects these pages, so a failure counts only if no commit intervened.
    fn verify_system_tables(&self) -> Result<(), ScrubError> {
        let header = self.pages().state().header;
        let is_current = || self.pages().state().header == header;
        let read = |pages| self.read(&self.file, pages, &|_| true);
        let verified = live_pages(&header, Tables::System, &read).and_then(|live| {
            live.into_iter()
                .take_while(|_| is_current())
                .try_for_each(|pages| read(pages).map(drop))
        });
        if is_current() { verified } else { Ok(()) }
    }

    fn verify_superblock(&self) -> Result<(), ScrubError> {
        let read_header = || {
            let mut sector = [0; SECTOR];
            self.file.read_at(0, &mut sector).map_err(|error| unreadable(self.data, error))?;
            let checksum = crc32c::crc32c_append(self.pages().0.seed, &sector[..CHECKSUM_OFFSET]);
            let is_valid = sector[CHECKSUM_OFFSET..] == checksum.to_le_bytes();
            if is_valid {
                Ok(sector[HEADER_OFFSET..][..HEADER].to_vec())
            } else {
                Err(self.corrupt(0))
            }
        };
        let before = self.pages().state().header;
        if read_header()
            .is_ok_and(|header| header == before || header == self.pages().state().header)
        {
            return Ok(());
        }
        // Exclude a concurrent commit.
        let state = self.pages().state();
        if read_header()? == state.header {
            return Ok(());
        }
        Err(ScrubError::Incomplete(format!(
            "{} was replaced, which is normal while a snapshot is installed",
            self.data.describe()
        )))
    }

    /// If `verify` finds damage, rewrites the superblock and the affected checksums, and tries
    /// again.
    fn with_rewrite<T>(&self, verify: impl Fn() -> Result<T, ScrubError>) -> Result<T, ScrubError> {
        let mut tried = Vec::new();
        loop {
            let damage = match verify() {
                Err(ScrubError::Damaged(damage)) => damage,
                result => return result,
            };
            let group = self.failed_group.take();
            // Writing to a file that was truncated to nothing would only obscure that.
            if tried.contains(&group) || self.file.len().is_ok_and(|length| length == 0) {
                return Err(damage.into());
            }
            tried.push(group);
            let rewritten =
                self.pages().unless_failed(|pages| pages.rewrite_metadata(&pages.state(), group));
            // Sync through the scrub's descriptor, so that the writer's still reports an error.
            rewritten.and_then(|()| self.file.sync()).map_err(disk_error(
                self.data.disk(),
                DiskOperation::Write,
                FILE,
            ))?;
            self.rewritten.set(Some(damage));
        }
    }

    /// Reads pages and their checksums from `file`, and verifies the live ones.
    fn read(
        &self,
        file: &File,
        pages: Range<u64>,
        is_live: &dyn Fn(u64) -> bool,
    ) -> Result<Vec<u8>, ScrubError> {
        let mut bytes = vec![0; (pages.end - pages.start) as usize * PAGE];
        let (mut first, mut rest) = (pages.start, &mut bytes[..]);
        while first < pages.end {
            let (group, slot) = group_and_slot(first);
            let count = (pages.end - first).min(PAGES_PER_GROUP - slot as u64) as usize;
            let run = rest.split_off_mut(..count * PAGE).expect("the buffer holds all pages");
            let mut checksums = vec![0; count * 4];
            self.failed_group.set(Some(group));
            let filled = file
                .read_at(checksum_page_offset(group) + slot as u64 * 4, &mut checksums)
                .and_then(|_| file.read_at(offset_of(first), run))
                .map_err(|error| unreadable(self.data, error))?;
            for ((page, bytes), checksum) in
                (first..).zip(run.chunks(PAGE)).zip(checksums.chunks(4))
            {
                let is_truncated = page - first >= (filled / PAGE) as u64;
                if is_live(page)
                    && (is_truncated
                        || self.pages().checksum(page, bytes).to_le_bytes() != checksum)
                {
                    return Err(self.corrupt(offset_of(page)));
                }
                pace(PAGE);
            }
            self.failed_group.set(None);
            first += count as u64;
        }
        Ok(bytes)
    }

    fn corrupt(&self, offset: u64) -> ScrubError {
        Damage::new(
            Component::DataFile,
            FILE,
            format!("{} is corrupt at byte {offset}", self.data.describe()),
        )
        .into()
    }

    fn pages(&self) -> &CheckedPages {
        self.data.pages()
    }
}

impl CheckedPages {
    /// Writes the checksums of `group` if they are in memory, or else the superblock. Checksums of
    /// uncommitted pages may be written at any time, because no durable commit refers to those
    /// pages.
    fn rewrite_metadata(&self, state: &State, group: Option<usize>) -> Result<(), PageError> {
        let Some(group) = group else { return self.write_superblock(state) };
        let Some(Some(checksums)) = state.groups.get(group) else { return Ok(()) };
        let bytes: Vec<u8> = checksums.iter().flat_map(|checksum| checksum.to_le_bytes()).collect();
        self.0
            .file
            .write_at(checksum_page_offset(group), &bytes)
            .map_err(|error| PageError::from_io(DiskOperation::Write, &error))
    }
}

fn unreadable(data: &DataFile, error: io::Error) -> ScrubError {
    ScrubError::of_read(Component::DataFile, data.disk(), FILE, error)
}
