//! Corrupts the files of an in-memory directory.

use crate::memory::MemoryDisk;

/// Applies the mutations in `data`. Each has a file index, an offset, a length and the new bytes. A
/// file index of 128 or more truncates the file instead.
pub(crate) fn corrupt_files(disk: &MemoryDisk, dir: &str, mut data: &[u8]) {
    let files = disk.files(dir);
    while let [file, high, low, length, rest @ ..] = data {
        let (bytes, rest) = rest.split_at(rest.len().min(usize::from(*length)));
        let path = &files[usize::from(*file) % files.len()];
        let at = usize::from(*high) << 8 | usize::from(*low);
        disk.corrupt(path, |content| {
            let at = at % (content.len() + 1);
            if *file >= 128 {
                content.truncate(at);
            } else {
                for (slot, byte) in content.iter_mut().skip(at).zip(bytes) {
                    *slot = *byte;
                }
            }
        });
        data = rest;
    }
}
