//! The file `peers`, which stores a Raft member's [`PeerMemory`]. Without it, the member only lacks
//! evidence against its peers.

use raft::{PeerMemory, Raft};
use std::io;
use std::thread::JoinHandle;
use storage::{Disk, LazyFile};
use tracing::warn;

const NAME: &str = "peers";

pub struct PeersFile {
    file: LazyFile,
    stored: PeerMemory,
}

impl PeersFile {
    /// Passes the stored memory to `raft`, and starts the writer. Its thread holds `guard`, and
    /// ends once the file is dropped.
    pub fn open(
        disk: &Disk,
        raft: &mut Raft,
        guard: impl Send + 'static,
    ) -> io::Result<(PeersFile, JoinHandle<()>)> {
        let stored = LazyFile::read(disk, NAME)
            .and_then(|line| PeerMemory::parse(&line))
            .unwrap_or_default();
        raft.remember_peers(stored.clone());

        let (file, thread) = LazyFile::start(disk.clone(), NAME, guard)?;
        Ok((PeersFile { file, stored }, thread))
    }

    /// Returns whether `memory` has changed. Waits for the disk only when the member has just
    /// learned that it has forgotten, because the entries that it receives next hide the evidence.
    pub fn store(&mut self, memory: &PeerMemory) -> bool {
        if *memory == self.stored {
            return false;
        }

        self.file.set(memory.to_string());
        if memory.has_forgotten && !self.stored.has_forgotten {
            warn!(
                "this member's data directory is an earlier copy; it does not vote until it has \
                 caught up"
            );
            if let Err(error) = self.file.flush() {
                warn!(%error, "cannot write the file `{NAME}`; do not restart this member until it has \
                     caught up");
            }
        }
        self.stored.clone_from(memory);
        true
    }
}
