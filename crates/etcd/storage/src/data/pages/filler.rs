//! Intercepts the zero-filled blocks that redb writes during a free space probe. They are recorded
//! instead of written to disk.

use super::{BLOCK_OVERHEAD, BLOCK_SIZES, CheckedPages, PAGE};
use std::collections::HashMap;
use std::ops::Range;

/// The intercepted filler blocks.
#[derive(Default)]
pub(super) struct ElidedZeroBlocks {
    /// Maps each block's offset to its length and leading bytes, because redb may read it back.
    blocks: HashMap<u64, (usize, [u8; BLOCK_OVERHEAD])>,
    /// Highest offset of a small block.
    last: u64,
}

impl CheckedPages {
    /// The logical file length set by redb.
    pub(in super::super) fn length(&self) -> u64 {
        self.state().length
    }

    /// Starts intercepting filler blocks.
    pub(in super::super) fn intercept_filler(&self) {
        self.state().filler = Some(ElidedZeroBlocks::default());
    }

    /// Highest offset at which redb has written a small filler block.
    pub(in super::super) fn last_filler(&self) -> u64 {
        self.state().filler.as_ref().map_or(0, |filler| filler.last)
    }

    /// Stops intercepting and returns the byte ranges of the filler blocks.
    pub(in super::super) fn take_filler(&self) -> impl Iterator<Item = Range<u64>> + use<> {
        let filler = self.state().filler.take().unwrap_or_default();
        filler.blocks.into_iter().map(|(offset, (bytes, _))| offset..offset + bytes as u64)
    }

    /// Intercepts the write if it is a filler block. Returns whether it did.
    pub(super) fn write_filler(&self, offset: u64, data: &[u8]) -> bool {
        let is_intercepting = BLOCK_SIZES.contains(&data.len()) && self.state().filler.is_some();
        let Some((head, zeros)) = data.split_first_chunk().filter(|_| is_intercepting) else {
            return false;
        };
        if !zeros[..zeros.len() - BLOCK_OVERHEAD]
            .chunks(PAGE)
            .all(|page| *page == [0; PAGE][..page.len()])
        {
            return false;
        }
        let mut state = self.state();
        let Some(filler) = &mut state.filler else { return false };
        filler.blocks.insert(offset, (data.len(), *head));
        if data.len() < BLOCK_SIZES[0] {
            filler.last = filler.last.max(offset);
        }
        true
    }

    /// Serves the read if it is for an intercepted block. Returns whether it did.
    pub(super) fn read_filler(&self, offset: u64, out: &mut [u8]) -> bool {
        let Some(&(_, head)) =
            self.state().filler.as_ref().and_then(|filler| filler.blocks.get(&offset))
        else {
            return false;
        };
        out.fill(0);
        out[..BLOCK_OVERHEAD].copy_from_slice(&head);
        true
    }
}
