//! Damages one block of one file.

use consensus::Rng;
use std::fs::{self, File};
use std::io::Read;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

const BLOCK: usize = 4096;
/// The names and extensions of [`Files::Data`].
const DATA_NAMES: [&str; 6] = ["db", "segment", "manifest", "log", "wal", "snapshot"];

/// The files that may be damaged.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Files {
    All,
    /// Logs, snapshots and data files. They are most of a directory's bytes, but few of its files.
    Data,
}

pub struct Damage {
    pub member: usize,
    pub file_name: String,
    pub description: String,
}

/// Picks a file below `dir`, then one of its nonzero blocks, both uniformly.
pub fn inflict(member: usize, dir: &Path, eligible: Files, rng: &mut Rng) -> Damage {
    loop {
        let files = files(dir);
        let path = &files[rng.below(files.len() as u64) as usize];
        let file_name = path.file_name().expect("file has a name").to_string_lossy().into_owned();
        if eligible == Files::Data && !file_name.split('.').any(|part| DATA_NAMES.contains(&part)) {
            continue;
        }
        // A running member may have removed the file.
        let Ok(mut file) = File::options().read(true).write(true).open(path) else { continue };
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes).expect("read file");
        let blocks: Vec<_> = bytes
            .chunks(BLOCK)
            .enumerate()
            .filter(|(_, block)| **block != [0; BLOCK][..block.len()])
            .collect();
        if blocks.is_empty() {
            continue;
        }
        let [(number, block), (_, other)] =
            [(); 2].map(|()| blocks[rng.below(blocks.len() as u64) as usize]);
        let (kind, offset, replacement) = match rng.below(4) {
            0 => {
                let offset = rng.below(block.len() as u64) as usize;
                ("flipped bit", offset, vec![block[offset] ^ (1 << rng.below(8))])
            }
            1 => ("zeros", 0, vec![0; block.len()]),
            2 if other != block => {
                ("misplaced block", 0, other[..other.len().min(block.len())].to_vec())
            }
            _ => ("random bytes", 0, block.iter().map(|_| rng.next_u64() as u8).collect()),
        };
        let offset = number * BLOCK + offset;
        file.write_all_at(&replacement, offset as u64).expect("damage file");
        let last = blocks[blocks.len() - 1].0;
        let description =
            format!("{kind} in {file_name} at byte {offset} (block {number} of 0..={last})");
        return Damage { member, file_name, description };
    }
}

/// All files below `dir`, sorted.
pub fn files(dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path());
    let mut paths: Vec<_> =
        entries.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect();
    paths.sort();
    paths
}
