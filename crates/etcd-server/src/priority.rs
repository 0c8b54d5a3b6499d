//! Lowers the priority of background threads.

/// How far they stand back.
const NICENESS: i32 = 4;

/// Lets all other threads go first, for as long as this one lives. On Linux that is for this thread alone; where it would be for the process,
/// nothing changes.
pub(crate) fn give_way() {
    #[cfg(target_os = "linux")]
    if let Err(error) = rustix::process::nice(NICENESS) {
        let thread = std::thread::current();
        tracing::debug!(error = %std::io::Error::from(error), thread = thread.name(), "a thread is as urgent as all others");
    }
}
