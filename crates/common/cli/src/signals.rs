//! Shutdown signals: SIGTERM and SIGINT.
//!
//! They are listened for before a server starts, which may take minutes. The first process of a container is not ended by a signal that it
//! does not listen for, and others would end without a word.

use std::future::pending;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tracing::{info, warn};

/// Listeners for SIGTERM and SIGINT. A signal that arrives before the caller waits is not lost. `None`: they cannot be caught.
pub struct Signals(Option<[Signal; 2]>);

impl Signals {
    /// Begins to listen. To be called within a runtime.
    pub fn listen() -> Signals {
        // SIGUSR1 and SIGUSR2 mean nothing here, but generic log rotation rules send them. Once a handler is set, they do not end the process.
        for ignored in [SignalKind::user_defined1(), SignalKind::user_defined2()] {
            let _ = signal(ignored);
        }
        match (signal(SignalKind::terminate()), signal(SignalKind::interrupt())) {
            (Ok(terminate), Ok(interrupt)) => Signals(Some([terminate, interrupt])),
            (Err(error), _) | (_, Err(error)) => {
                warn!(%error, "signals cannot be caught: they end this process at once");
                Signals(None)
            }
        }
    }

    /// Ends with SIGTERM or SIGINT.
    pub async fn asked_to_end(&mut self) {
        let Some([terminate, interrupt]) = &mut self.0 else { return pending().await };
        tokio::select! {
            _ = terminate.recv() => info!("asked to end by SIGTERM"),
            _ = interrupt.recv() => info!("asked to end by SIGINT"),
        }
    }
}

/// A server that has not started yet has nothing to hand over, and whatever it was doing to its folder may end anywhere: a power failure
/// would end it there, too.
pub fn give_up_starting() {
    info!("it has not started yet: the start is given up");
}
