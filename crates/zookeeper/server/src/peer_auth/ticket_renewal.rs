//! Renews the Kerberos tickets for all peers in the background (Java: `Login`). Connections outlive
//! tickets, so an election after a stable period would otherwise need the KDC.

use kerberos::{Initiator, Renewal};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::{Duration, Instant};
use tracing::warn;

/// Minimum interval between scheduled renewals.
const INTERVAL_MIN: Duration = Duration::from_secs(1);
/// Maximum interval between renewals. A service ticket may expire before the ticket-granting
/// ticket, which sets the interval.
const INTERVAL_MAX: Duration = Duration::from_secs(3600);
/// Maximum interval after a failed renewal.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);
/// Minimum interval between renewals that rejected tickets cause.
const REJECTION_INTERVAL_MIN: Duration = Duration::from_secs(10);

/// Controls the renewal thread, which starts with the first peer and exits after this value is
/// dropped.
#[derive(Debug, Default)]
pub(super) struct TicketRenewal {
    services: Vec<String>,
    updates: Option<Sender<Vec<String>>>,
    /// When a rejected ticket last caused a renewal.
    last_rejection: Option<Instant>,
}

impl TicketRenewal {
    /// Sets the peers' service principals. A change causes a renewal.
    pub(super) fn set_services(&mut self, initiator: &Arc<Initiator>, mut services: Vec<String>) {
        services.sort();
        services.dedup();
        if services != self.services {
            self.services.clone_from(&services);
            let _ = self.updates.get_or_insert_with(|| spawn(initiator.clone())).send(services);
        }
    }

    /// Renews early, because the peer's key may have changed since its ticket was issued.
    pub(super) fn on_ticket_rejected(&mut self) {
        if let Some(updates) = &self.updates
            && self.last_rejection.is_none_or(|at| at.elapsed() >= REJECTION_INTERVAL_MIN)
        {
            self.last_rejection = Some(Instant::now());
            let _ = updates.send(self.services.clone());
        }
    }
}

fn spawn(initiator: Arc<Initiator>) -> Sender<Vec<String>> {
    let (sender, updates) = channel();
    let thread = std::thread::Builder::new().name("zk-tickets".to_owned());
    if let Err(error) = thread.spawn(move || run(&initiator, &updates)) {
        warn!(%error, "failed to start the renewal of Kerberos tickets: elections may need the KDC until \
             this server restarts");
    }
    sender
}

fn run(initiator: &Initiator, updates: &Receiver<Vec<String>>) {
    let Ok(mut services) = updates.recv() else { return };
    let mut interval = INTERVAL_MAX;
    loop {
        let renewal = initiator
            .renew(&services)
            .unwrap_or_else(|error| Renewal { interval, errors: vec![error] });
        for error in &renewal.errors {
            warn!("failed to renew a Kerberos ticket, will retry: {error}");
        }
        let interval_max = if renewal.errors.is_empty() { INTERVAL_MAX } else { RETRY_INTERVAL };
        interval = renewal.interval.clamp(INTERVAL_MIN, interval_max);

        match updates.recv_timeout(interval) {
            Ok(update) => services = updates.try_iter().last().unwrap_or(update),
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return,
        }
    }
}
