//! A simulated file with a page cache, which tracks visible and durable contents separately.

use consensus::Rng;
use std::sync::Arc;

/// Sector size in bytes. Sector writes are atomic.
pub(super) const SECTOR: usize = 512;

#[derive(Debug, Default)]
pub(super) struct File {
    /// Reference count of open handles.
    pub(super) open: Arc<()>,
    /// Contents as seen by a process.
    visible: Vec<u8>,
    /// Contents that survive a power failure.
    durable: Vec<u8>,
    /// The numbers of the sectors written since the last sync, in order.
    unsynced: Vec<u32>,
    /// Contents of the `unsynced` sectors, except those of the last write, which are still in
    /// `visible`.
    cached: Vec<u8>,
    /// The file has grown since the last sync.
    length_grew: bool,
    /// Lowest offset written by the last sync.
    last_synced: usize,
}

/// Which unsynced writes a power failure loses.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum UnsyncedLoss {
    /// None: all have reached the disk.
    Nothing,
    /// All of them.
    Everything,
    /// A suffix: a torn write.
    Tail,
    /// A random subset.
    Scattered,
}

impl UnsyncedLoss {
    pub(crate) fn random(rng: &mut Rng) -> UnsyncedLoss {
        match rng.below(8) {
            0 => UnsyncedLoss::Nothing,
            1..=3 => UnsyncedLoss::Everything,
            4..=5 => UnsyncedLoss::Tail,
            _ => UnsyncedLoss::Scattered,
        }
    }
}

impl File {
    pub(super) fn read_at(&self, offset: u64, buffer: &mut [u8]) -> usize {
        let Ok(offset) = usize::try_from(offset) else { return 0 };
        let Some(rest) = self.visible.get(offset..) else { return 0 };
        let length = rest.len().min(buffer.len());
        buffer[..length].copy_from_slice(&rest[..length]);
        length
    }

    pub(super) fn len(&self) -> u64 {
        self.visible.len() as u64
    }

    pub(super) fn write_at(&mut self, offset: u64, data: &[u8]) {
        if data.is_empty() {
            return;
        }
        for &sector in &self.unsynced[self.cached.len() / SECTOR..] {
            let from = sector as usize * SECTOR;
            let length = self.cached.len();
            self.cached
                .extend_from_slice(&self.visible[from..self.visible.len().min(from + SECTOR)]);
            self.cached.resize(length + SECTOR, 0);
        }
        let start = offset as usize;
        let end = offset as usize + data.len();
        if end > self.visible.len() {
            ensure_capacity(&mut self.visible, end);
            self.visible.resize(start, 0);
            self.visible.extend_from_slice(data);
            self.length_grew = true;
        } else {
            self.visible[start..end].copy_from_slice(data);
        }
        self.unsynced.extend((start / SECTOR) as u32..end.div_ceil(SECTOR) as u32);
    }

    /// Copies the durable contents to a new file.
    pub(super) fn copy(&self) -> File {
        File { visible: self.durable.clone(), durable: self.durable.clone(), ..File::default() }
    }

    /// Makes all writes durable.
    pub(super) fn sync(&mut self) {
        if let Some(&first) = self.unsynced.iter().min() {
            self.last_synced = first as usize * SECTOR;
        }
        for at in 0..self.unsynced.len() {
            self.persist(at);
        }
        self.durable.resize(self.visible.len(), 0);
        self.mark_clean();
    }

    /// Simulates a failed sync. The kernel still marks the pages clean, so some never reach the
    /// disk.
    pub(super) fn fail_sync(&mut self, rng: &mut Rng) {
        self.write_back(UnsyncedLoss::Scattered, rng);
    }

    /// Simulates a power failure. Returns the number of lost sectors.
    pub(super) fn lose_unsynced(&mut self, loss: UnsyncedLoss, rng: &mut Rng) -> usize {
        let lost = self.write_back(loss, rng);
        self.visible.clone_from(&self.durable);
        lost
    }

    fn write_back(&mut self, loss: UnsyncedLoss, rng: &mut Rng) -> usize {
        let count = self.unsynced.len();
        if count == 0 && !self.length_grew {
            return 0;
        }
        let kept_upto =
            if loss == UnsyncedLoss::Tail { rng.below(count as u64 + 1) as usize } else { 0 };
        let mut lost = 0;
        for at in 0..count {
            let kept = match loss {
                UnsyncedLoss::Nothing => true,
                UnsyncedLoss::Everything => false,
                UnsyncedLoss::Tail => at < kept_upto,
                UnsyncedLoss::Scattered => rng.one_in(1, 2),
            };
            if kept {
                self.persist(at);
            } else {
                lost += 1;
            }
        }
        // The length is separate metadata. It may reach the disk without the sectors, which then
        // read as zeros.
        if self.length_grew
            && (loss == UnsyncedLoss::Nothing
                || loss != UnsyncedLoss::Everything && rng.one_in(1, 2))
        {
            self.durable.resize(self.visible.len().max(self.durable.len()), 0);
        }
        self.mark_clean();
        lost
    }

    fn persist(&mut self, at: usize) {
        let from = self.unsynced[at] as usize * SECTOR;
        let upto = (from + SECTOR).min(self.visible.len());
        let sector = self
            .cached
            .get(at * SECTOR..at * SECTOR + upto - from)
            .unwrap_or(&self.visible[from..upto]);
        if self.durable.len() < upto {
            ensure_capacity(&mut self.durable, upto);
            self.durable.resize(from, 0);
            self.durable.extend_from_slice(sector);
        } else {
            self.durable[from..upto].copy_from_slice(sector);
        }
    }

    fn mark_clean(&mut self) {
        self.unsynced.clear();
        self.cached.clear();
        self.length_grew = false;
    }

    /// Corrupts data starting at or before the last nonzero byte. Returns false if there is none.
    pub(super) fn corrupt(&mut self, rng: &mut Rng) -> bool {
        let Some(last) = self.durable.iter().rposition(|&byte| byte != 0) else { return false };
        let at = rng.below(last as u64 + 1) as usize;
        let end = self.durable.len();
        match rng.below(4) {
            0 => self.durable[at] ^= 1 << rng.below(8),
            1 => self.durable[at..end.min(at + 40)]
                .iter_mut()
                .for_each(|byte| *byte = rng.next_u64() as u8),
            2 => {
                let sector = at / SECTOR * SECTOR;
                self.durable[sector..end.min(sector + SECTOR)].fill(0);
            }
            _ => self.durable[at..].fill(0),
        }
        self.visible.clone_from(&self.durable);
        true
    }

    /// Corrupts a few bytes before the most recently synced data. Returns false if there are too
    /// few.
    pub(super) fn corrupt_before_last_sync(&mut self, rng: &mut Rng) -> bool {
        let length = 1 + rng.below(40) as usize;
        let Some(last) = self.last_synced.min(self.durable.len()).checked_sub(length) else {
            return false;
        };
        let at = rng.below(last as u64 + 1) as usize;
        self.durable[at..at + length].iter_mut().for_each(|byte| *byte ^= 1 + rng.below(255) as u8);
        self.visible.clone_from(&self.durable);
        true
    }

    /// Whether a power failure could lose a write.
    pub(super) fn is_dirty(&self) -> bool {
        !self.unsynced.is_empty() || self.length_grew
    }
}

/// Reserves in large steps: untouched memory is free, whereas each reallocation touches new pages.
fn ensure_capacity(bytes: &mut Vec<u8>, length: usize) {
    if length > bytes.capacity() {
        bytes.reserve(8 * length - bytes.len());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_synced_data_is_durable() {
        let mut rng = Rng::new(1);
        let mut file = File::default();
        file.write_at(0, &[1; 600]);
        file.sync();
        file.write_at(600, &[2; 2_000]);
        assert_eq!(file.len(), 2_600);
        assert!(file.lose_unsynced(UnsyncedLoss::Everything, &mut rng) >= 4);
        assert_eq!(file.len(), 600);
        let mut read = [0; 700];
        assert_eq!(file.read_at(0, &mut read), 600);
        assert_eq!(read[..600], [1; 600]);
    }

    #[test]
    fn torn_write_is_sector_atomic_and_preserves_synced_data() {
        for seed in 0..200 {
            let mut rng = Rng::new(seed);
            let mut file = File::default();
            file.write_at(0, &[1; 700]);
            file.sync();
            file.write_at(700, &[2; 3_000]);
            file.lose_unsynced(
                if seed % 2 == 0 { UnsyncedLoss::Tail } else { UnsyncedLoss::Scattered },
                &mut rng,
            );
            assert_eq!(file.visible[..700], [1; 700]);
            for sector in file.visible.get(1_024..).unwrap_or(&[]).chunks(SECTOR) {
                assert!(sector.iter().all(|&byte| byte == sector[0]), "partial sector write");
            }
        }
    }
}
