//! Shutdown signals: SIGTERM and SIGINT.
//!
//! Handlers are installed before server startup, which may take minutes. Without a handler, PID 1
//! in a container would ignore the signal, and any other process would exit without logging.

use std::future::pending;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tracing::{info, warn};

/// Listeners for SIGTERM and SIGINT, or `None` if the handlers could not be installed. A signal
/// that arrives before the caller waits is not lost.
pub struct Signals(Option<[Signal; 2]>);

impl Signals {
    /// Installs the handlers. Must be called within a tokio runtime.
    pub fn listen() -> Signals {
        // SIGUSR1 and SIGUSR2 are unused, but generic log rotation rules send them. A handler keeps
        // them from terminating the process.
        for ignored in [SignalKind::user_defined1(), SignalKind::user_defined2()] {
            let _ = signal(ignored);
        }
        match (signal(SignalKind::terminate()), signal(SignalKind::interrupt())) {
            (Ok(terminate), Ok(interrupt)) => Signals(Some([terminate, interrupt])),
            (Err(error), _) | (_, Err(error)) => {
                warn!(%error, "cannot install signal handlers; a signal will terminate the process \
                     immediately");
                Signals(None)
            }
        }
    }

    /// Waits for SIGTERM or SIGINT.
    pub async fn wait_for_shutdown(&mut self) {
        let Some([terminate, interrupt]) = &mut self.0 else { return pending().await };
        tokio::select! {
            _ = terminate.recv() => info!("received SIGTERM; shutting down"),
            _ = interrupt.recv() => info!("received SIGINT; shutting down"),
        }
    }
}

/// Logs that startup was aborted. Exiting immediately is safe: there is no leadership to transfer,
/// and changes to the data directory are crash-safe.
pub fn log_startup_aborted() {
    info!("shutdown requested during startup; aborting startup");
}
