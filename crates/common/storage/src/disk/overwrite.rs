//! Overwrites existing bytes of a file. Recovery uses this to make a tail durable, or to erase it.

use super::File;
use std::io;

/// Rewrites `from..end` with its current contents.
pub fn rewrite_range(file: &File, from: u64, end: u64) -> io::Result<()> {
    let mut buffer = vec![0; 1 << 16];
    let mut offset = from;
    while offset < end {
        let chunk_len = usize::try_from(end - offset)
            .map_or(buffer.len(), |remaining| remaining.min(buffer.len()));
        let count = file.read_at(offset, &mut buffer[..chunk_len])?;
        if count == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        file.write_at(offset, &buffer[..count])?;
        offset += count as u64;
    }
    Ok(())
}

/// Overwrites `from..end` with zeros.
pub fn write_zeros(file: &File, from: u64, end: u64) -> io::Result<()> {
    let zeros = vec![0; 1 << 16];
    let mut offset = from;
    while offset < end {
        let count = usize::try_from(end - offset)
            .map_or(zeros.len(), |remaining| remaining.min(zeros.len()));
        file.write_at(offset, &zeros[..count])?;
        offset += count as u64;
    }
    Ok(())
}
