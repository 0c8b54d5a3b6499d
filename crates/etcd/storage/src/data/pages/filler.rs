//! Blocks of zeros that redb writes into free pages while space is released. They are noted, and do not reach the disk.

use super::{BLOCK_HEAD, BLOCKS, CheckedPages, PAGE};
use std::collections::HashMap;
use std::ops::Range;

/// The blocks that were noted.
#[derive(Default)]
pub(super) struct ElidedZeroBlocks {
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

    /// From now on everything is written again. Returns where redb has put the blocks.
    pub(in super::super) fn take_filler(&self) -> impl Iterator<Item = Range<u64>> + use<> {
        let filler = self.state().filler.take().unwrap_or_default();
        filler.blocks.into_iter().map(|(offset, (bytes, _))| offset..offset + bytes as u64)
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
}
