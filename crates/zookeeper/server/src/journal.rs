//! Records the server's decisions for the status page and in the on-disk journal.

use crate::config::Config;
use crate::disk::SnapshotAndFetchCommand;
use crate::status::{SharedStatus, lock};
use journal::{Event, Source, StatusEvent, millis};
use runtime::clock::wall;
use runtime::journal_queue::{JournalEntry, JournalLimiter};
use runtime::page::push_event;
use std::sync::Arc;
use std::sync::mpsc::Sender;

/// Writes decisions to the journal and the status. Clones share both.
#[derive(Clone)]
pub(crate) struct DecisionLog {
    server: u64,
    limiter: Arc<JournalLimiter>,
    status: Arc<SharedStatus>,
    data: Sender<SnapshotAndFetchCommand>,
}

impl DecisionLog {
    /// Writes the header that identifies this server at the start of each journal file.
    pub(crate) fn start(
        config: &Config,
        status: Arc<SharedStatus>,
        data: Sender<SnapshotAndFetchCommand>,
    ) -> DecisionLog {
        let log = DecisionLog {
            server: config.me().0,
            limiter: Arc::new(JournalLimiter::new()),
            status,
            data,
        };
        let servers: Vec<String> =
            config.ensemble.servers.keys().map(|id| id.0.to_string()).collect();
        let ensemble = if servers.is_empty() {
            "in standalone mode".to_owned()
        } else {
            format!("in an ensemble of servers {}", servers.join(", "))
        };
        let timeout_ms = millis(config.tick * config.sync_limit);
        let text = format!("started {ensemble}, with a sync timeout of {timeout_ms} ms");
        let wall = wall().0;
        let event = Event::Started { cluster: None, timeout_ms };
        let entry = log.limiter.header_entry(wall, || log.encode(&event, &text));
        log.put(StatusEvent { wall_ms: millis(wall), text, event }, entry);
        log
    }

    /// Records an infrequent event.
    pub(crate) fn record(&self, event: Event, text: String) {
        let wall = wall().0;
        let entry = self.limiter.entry(wall, || self.encode(&event, &text));
        self.put(StatusEvent { wall_ms: millis(wall), text, event }, entry);
    }

    /// Records an event that may repeat, with rate limiting.
    pub(crate) fn record_throttled(&self, event: Event, text: &str) {
        if let Some(text) = self.limiter.throttle(&event, text) {
            self.record(event, text);
        }
    }

    fn encode(&self, event: &Event, text: &str) -> String {
        let source = Source::Server(self.server.to_string());
        journal::encode(&source, event, &format!("{source} {text}"))
    }

    fn put(&self, event: StatusEvent, entry: Option<JournalEntry>) {
        let mut decisions = lock(&self.status.decisions);
        push_event(&mut decisions, event);
        if let Some(entry) = entry {
            // If the data thread has exited, it reports the error itself.
            let _ = self.data.send(SnapshotAndFetchCommand::Journal(entry));
        }
    }
}
