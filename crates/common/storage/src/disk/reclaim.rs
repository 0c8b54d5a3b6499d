//! Frees the space of removed files on a background thread. The kernel does that work when the last
//! descriptor is closed.

use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::sync::LazyLock;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread::Builder;

/// Maximum number of files that wait to be closed.
const QUEUED_MAX: usize = 64;

static CLOSER: LazyLock<SyncSender<File>> = LazyLock::new(|| {
    let (sender, files) = sync_channel(QUEUED_MAX);
    let _ =
        Builder::new().name("reclaim".to_owned()).spawn(move || files.into_iter().for_each(drop));
    sender
});

/// Removes the file's name at once. Without a descriptor, a thread or queue space, the caller also
/// frees its space.
pub(super) fn remove(path: &Path) -> io::Result<()> {
    remove_with(path, &CLOSER)
}

fn remove_with(path: &Path, closer: &SyncSender<File>) -> io::Result<()> {
    let file = File::open(path);
    fs::remove_file(path)?;
    if let Ok(file) = file {
        let _ = closer.try_send(file);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn removal_hands_over_the_file_and_never_waits_for_the_queue() {
        let dir = tempfile::tempdir().unwrap();
        let (closer, files) = sync_channel(1);
        let path = dir.path().join("segment");
        for content in ["queued", "closed at once"] {
            fs::write(&path, content).unwrap();
            remove_with(&path, &closer).unwrap();
            assert_eq!(remove_with(&path, &closer).unwrap_err().kind(), io::ErrorKind::NotFound);
        }
        assert_eq!(
            files.try_iter().map(|file| io::read_to_string(file).unwrap()).collect::<Vec<_>>(),
            ["queued"]
        );
    }
}
