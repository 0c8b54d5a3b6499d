//! The real member, as the uploader sees it.

use super::{Backup, Source};
use crate::{ProductError, Store};
use archivist::{LogLookup, Member, Now, Progress, SEGMENT_BYTES};
use consensus::{Entry, Position};
use identity::History;
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::fs;
use std::ops::{DerefMut, RangeInclusive};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;
use std::time::UNIX_EPOCH;
use tls::crypto::Sha256;

const BOOT_ID_FILE: &str = "/proc/sys/kernel/random/boot_id";

pub(super) struct LocalMember {
    pub(super) backup: Backup,
    pub(super) source: Arc<dyn Source>,
    pub(super) store: Option<Arc<dyn Store>>,
    /// The last known site.
    pub(super) site: RefCell<Option<BTreeSet<u64>>>,
}

impl Member for LocalMember {
    type Error = ProductError;

    fn now(&self) -> Now {
        self.backup.now()
    }

    fn archive_clock_ms(&self) -> Option<RangeInclusive<u64>> {
        self.store.as_ref()?.clock_ms()
    }

    fn progress(&self) -> impl DerefMut<Target = Progress> {
        self.backup.progress()
    }

    /// A stopping member may no longer answer.
    fn site(&self) -> Option<BTreeSet<u64>> {
        let addresses = if self.backup.is_stopping() { None } else { self.source.addresses() };
        let mut site = self.site.borrow_mut();
        *site = addresses
            .map(|addresses| addresses.iter().map(|address| hash_address(address)).collect())
            .or(site.take());
        site.clone()
    }

    fn history(&self) -> History {
        self.source.history()
    }

    fn find(&self, position: Position) -> Result<LogLookup, ProductError> {
        self.source.find(position)
    }

    fn read(&self, after: Position, last: Position) -> Result<Vec<Entry>, ProductError> {
        self.source.read(after, last, SEGMENT_BYTES)
    }
}

/// Identifies the directory of `file`. A copy has another inode, a cloned volume another device,
/// and a cloned machine another boot id.
pub(super) fn directory_id(file: &Path) -> Option<u64> {
    let boot_id = fs::read_to_string(BOOT_ID_FILE).ok()?;
    let dir = fs::metadata(file.parent()?).ok()?;
    let created_ns = dir
        .created()
        .ok()
        .and_then(|time| time.duration_since(UNIX_EPOCH).ok())
        .unwrap_or_default()
        .as_nanos();
    Some(hash(&format!("{boot_id} {} {} {created_ns}", dir.dev(), dir.ino())))
}

pub(crate) fn hash_address(address: &str) -> u64 {
    hash(address)
}

fn hash(text: &str) -> u64 {
    let mut state = Sha256::new();
    state.update(text.as_bytes());
    u64::from_le_bytes(*state.finish().first_chunk().expect("a digest has 32 bytes"))
}
