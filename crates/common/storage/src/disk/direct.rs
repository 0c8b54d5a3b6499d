//! Reads with `O_DIRECT`, which neither uses nor displaces the page cache.

use rustix::fs::{OFlags, fcntl_getfl, fcntl_setfl};
use rustix::io::{Errno, pread, retry_on_intr};
use std::fs::File;

/// Alignment of the offset, the length and the buffer.
const ALIGNMENT: usize = 4096;

/// Fails with `EINVAL` if the file system does not support direct reads.
pub(super) fn read_at(file: &File, offset: u64, buffer: &mut [u8]) -> Result<usize, Errno> {
    let skipped = (offset % ALIGNMENT as u64) as usize;
    let length = (skipped + buffer.len()).next_multiple_of(ALIGNMENT);
    let mut memory = vec![0_u8; length + ALIGNMENT];
    let padding = memory.as_ptr().addr().wrapping_neg() % ALIGNMENT;
    let blocks = &mut memory[padding..padding + length];
    let flags = fcntl_getfl(file)?;
    fcntl_setfl(file, flags | OFlags::DIRECT)?;
    let filled = fill(file, offset - skipped as u64, blocks);
    fcntl_setfl(file, flags)?;
    let count = filled?.saturating_sub(skipped).min(buffer.len());
    buffer[..count].copy_from_slice(&blocks[skipped..skipped + count]);
    Ok(count)
}

fn fill(file: &File, offset: u64, blocks: &mut [u8]) -> Result<usize, Errno> {
    let mut done = 0;
    // A partial block is the end of the file.
    while done < blocks.len() && done.is_multiple_of(ALIGNMENT) {
        match retry_on_intr(|| pread(file, &mut blocks[done..], offset + done as u64))? {
            0 => break,
            count => done += count,
        }
    }
    Ok(done)
}
