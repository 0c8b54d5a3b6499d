//! Lowers the priority of background threads.

/// Under CPU contention, a thread at this niceness gets a third of a normal thread's time. Any less
/// starves large range reads under heavy writes.
#[cfg(target_os = "linux")]
const NICENESS: i32 = 5;

/// Permanently lowers the calling thread's priority. Does nothing outside Linux, where niceness
/// would apply to the whole process.
pub(crate) fn lower_thread_priority() {
    #[cfg(target_os = "linux")]
    if let Err(error) = rustix::process::nice(NICENESS) {
        let thread = std::thread::current();
        tracing::debug!(error = %std::io::Error::from(error), thread = thread.name(), "failed to lower thread priority");
    }
}
