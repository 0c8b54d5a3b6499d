//! Records a server's decisions for its status page, and in its journal, where the operator can read them later.

use crate::config::Config;
use crate::disk::SnapshotAndFetchCommand;
use crate::status::{SharedStatus, lock};
use journal::{Event, Source, StatusEvent, millis};
use runtime::clock::wall;
use runtime::journal_queue::{BacklogAndRepeatLimiter, JournalNote};
use std::sync::Arc;
use std::sync::mpsc::Sender;

/// How many decisions are kept in memory; the journal on the disk has more.
const DECISIONS_KEPT: usize = 64;

/// Writes decisions to the journal and the status. Clones write to the same.
#[derive(Clone)]
pub(crate) struct DecisionLog {
    server: u64,
    notes: Arc<BacklogAndRepeatLimiter>,
    status: Arc<SharedStatus>,
    data: Sender<SnapshotAndFetchCommand>,
}

impl DecisionLog {
    /// Writes what each file of the journal begins with: of whom it tells.
    pub(crate) fn begin(config: &Config, status: Arc<SharedStatus>, data: Sender<SnapshotAndFetchCommand>) -> DecisionLog {
        let log = DecisionLog { server: config.me().0, notes: Arc::new(BacklogAndRepeatLimiter::new()), status, data };
        let servers: Vec<String> = config.ensemble.servers.keys().map(|id| id.0.to_string()).collect();
        let among = if servers.is_empty() { "alone".to_owned() } else { format!("among the servers {}", servers.join(", ")) };
        let silence = millis(config.tick * config.sync_limit);
        let text = format!("began {among}, with a limit of {silence} ms for silence");
        let wall = wall().0;
        let event = Event::Started { cluster: None, timeout_ms: silence };
        let note = log.notes.heading(wall, || log.encode(&event, &text));
        log.put(StatusEvent { wall_ms: millis(wall), text, event }, note);
        log
    }

    /// Records something that happens rarely.
    pub(crate) fn record(&self, event: Event, text: String) {
        let wall = wall().0;
        let note = self.notes.note(wall, || self.encode(&event, &text));
        self.put(StatusEvent { wall_ms: millis(wall), text, event }, note);
    }

    /// Records something that may happen over and over.
    pub(crate) fn record_throttled(&self, event: Event, text: &str) {
        if let Some(text) = self.notes.worth(&event, text) {
            self.record(event, text);
        }
    }

    fn encode(&self, event: &Event, text: &str) -> String {
        let source = Source::Server(self.server.to_string());
        journal::encode(&source, event, &format!("{source} {text}"))
    }

    fn put(&self, event: StatusEvent, note: Option<JournalNote>) {
        let mut decisions = lock(&self.status.decisions);
        if decisions.len() == DECISIONS_KEPT {
            decisions.pop_front();
        }
        decisions.push_back(event);
        if let Some(note) = note {
            // A disk thread that is gone has said why, or is about to.
            let _ = self.data.send(SnapshotAndFetchCommand::Note(note));
        }
    }
}
