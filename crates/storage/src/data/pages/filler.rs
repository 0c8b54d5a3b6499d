//! Blocks of zeros that redb writes into free pages while space is released. They are noted, and do not reach the disk.

use super::super::release::{BLOCK_HEAD, BLOCKS};
use super::{CheckedPages, GROUP, PAGE, offset_of, place};
use std::collections::HashMap;
use std::io;
use std::ops::Range;

/// The blocks that were noted.
#[derive(Default)]
pub(in super::super) struct ElidedZeroBlocks {
    /// By where redb has put them: length and beginning. redb may read one again.
    blocks: HashMap<u64, (usize, [u8; BLOCK_HEAD])>,
    /// Where the last small one is.
    last: u64,
}

impl CheckedPages {
    /// The length that redb has set.
    pub(in super::super) fn length(&self) -> u64 {
        self.state().length
    }

    /// From now on blocks of zeros are noted.
    pub(in super::super) fn note_filler(&self) {
        self.state().filler = Some(ElidedZeroBlocks::default());
    }

    /// Where the last small block is that redb has written.
    pub(in super::super) fn last_filler(&self) -> u64 {
        self.state().filler.as_ref().map_or(0, |filler| filler.last)
    }

    /// From now on everything is written again.
    pub(in super::super) fn take_filler(&self) -> ElidedZeroBlocks {
        self.state().filler.take().unwrap_or_default()
    }

    /// Whether this is a block to be noted.
    pub(super) fn write_filler(&self, offset: u64, data: &[u8]) -> bool {
        let is_noting = BLOCKS.contains(&data.len()) && self.state().filler.is_some();
        let Some((head, zeros)) = data.split_first_chunk().filter(|_| is_noting) else { return false };
        if !zeros[..zeros.len() - BLOCK_HEAD].chunks(PAGE).all(|page| *page == [0; PAGE][..page.len()]) {
            return false;
        }
        let mut state = self.state();
        let Some(filler) = &mut state.filler else { return false };
        filler.blocks.insert(offset, (data.len(), *head));
        if data.len() < BLOCKS[0] {
            filler.last = filler.last.max(offset);
        }
        true
    }

    /// Whether this is a block that was noted.
    pub(super) fn read_filler(&self, offset: u64, out: &mut [u8]) -> bool {
        let Some(&(_, head)) = self.state().filler.as_ref().and_then(|filler| filler.blocks.get(&offset)) else { return false };
        out.fill(0);
        out[..BLOCK_HEAD].copy_from_slice(&head);
        true
    }

    /// Punches holes where blocks were noted and behind redb's first `used_bytes`. Returns how many bytes of the file they have.
    pub(in super::super) fn punch(&self, filler: ElidedZeroBlocks, used_bytes: u64) -> io::Result<u64> {
        let file = &self.0.file;
        let length = self.unless_failed(CheckedPages::write_batch).and_then(|()| file.len())?;
        let blocks = filler.blocks.iter().map(|(&offset, &(bytes, _))| offset..used_bytes.min(offset + bytes as u64));
        // redb gives up free pages at its end by shortening its length. The file stays as long as it was.
        let mut free: Vec<Range<u64>> = blocks.chain(std::iter::once(used_bytes..length)).collect();
        free.sort_unstable_by_key(|bytes| bytes.start);
        let mut holes: Vec<Range<u64>> = Vec::new();
        for bytes in free {
            let (mut page, end) = (bytes.start.div_ceil(PAGE as u64), bytes.end / PAGE as u64);
            while page < end {
                // The page of checksums between two groups stays.
                let count = (end - page).min(GROUP - place(page).1 as u64);
                let bytes = offset_of(page)..offset_of(page) + count * PAGE as u64;
                match holes.last_mut() {
                    Some(last) if last.end == bytes.start => last.end = bytes.end,
                    _ => holes.push(bytes),
                }
                page += count;
            }
        }
        let within = holes.into_iter().map(|hole| hole.start..hole.end.min(length)).filter(|hole| !hole.is_empty());
        within.map(|hole| file.punch(hole.clone()).map(|()| hole.end - hole.start)).sum()
    }
}
