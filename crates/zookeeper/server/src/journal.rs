//! Records a server's decisions for its status page, and in its journal, where the operator can read them later.

use crate::config::Config;
use crate::disk::SnapshotAndFetchCommand;
use crate::status::{LoggedDecision, SharedStatus, lock};
use runtime::clock::wall;
use runtime::journal_queue::{BacklogAndRepeatLimiter, JournalNote};
use std::sync::Arc;
use std::sync::mpsc::Sender;
use std::time::Duration;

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
        let silence = (config.tick * config.sync_limit).as_millis();
        let text = format!("began {among}, with a limit of {silence} ms for silence");
        let wall = wall().0;
        log.put(wall, &text, log.notes.heading(wall, || log.with_name(&text)));
        log
    }

    /// Records something that happens rarely.
    pub(crate) fn write(&self, text: String) {
        let wall = wall().0;
        self.put(wall, &text, self.notes.note(wall, || self.with_name(&text)));
    }

    /// Records something that may happen over and over.
    pub(crate) fn write_now_and_then(&self, text: &str) {
        if let Some(text) = self.notes.worth(text) {
            self.write(text);
        }
    }

    fn with_name(&self, text: &str) -> String {
        format!("server {} {text}", self.server)
    }

    fn put(&self, wall: Duration, text: &str, note: Option<JournalNote>) {
        let wall_ms = u64::try_from(wall.as_millis()).unwrap_or(u64::MAX);
        let mut decisions = lock(&self.status.decisions);
        if decisions.len() == DECISIONS_KEPT {
            decisions.pop_front();
        }
        decisions.push_back(LoggedDecision { wall_ms, text: text.to_owned() });
        if let Some(note) = note {
            // A disk thread that is gone has said why, or is about to.
            let _ = self.data.send(SnapshotAndFetchCommand::Note(note));
        }
    }
}
