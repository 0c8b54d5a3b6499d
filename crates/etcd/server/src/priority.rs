//! Lowers the priority of background threads.

/// On busy cores such a thread gets a third of the time of a normal one. With less, long lists starve beside many writes.
#[cfg(target_os = "linux")]
const NICENESS: i32 = 5;

/// Gives other threads more processor time than this one, for as long as this one lives. On Linux that is for this thread alone; where it would be for the process,
/// nothing changes.
pub(crate) fn give_way() {
    #[cfg(target_os = "linux")]
    if let Err(error) = rustix::process::nice(NICENESS) {
        let thread = std::thread::current();
        tracing::debug!(error = %std::io::Error::from(error), thread = thread.name(), "a thread is as urgent as all others");
    }
}
