//! Records events in the `tracing` log, and in the journal that `quorate why` reads. There, member
//! 1 is `m1`.

use crate::NodeError;
use journal::{Event, Journal, Source, affects_leadership};
use raft::Decision;
use runtime::clock::wall;
use runtime::journal_queue::{JournalEntry, JournalLimiter, JournalWriter};
use std::sync::Arc;
use std::sync::mpsc::{Sender, channel};
use std::thread::{Builder, JoinHandle};
use storage::Disk;
use tracing::{info, warn};

#[derive(Clone)]
pub(crate) struct Recorder {
    id: u64,
    limiter: Arc<JournalLimiter>,
    entries: Sender<JournalEntry>,
}

impl Recorder {
    /// The thread syncs the journal and exits once all clones are dropped.
    pub(crate) fn start(id: u64, disk: &Disk) -> Result<(Recorder, JoinHandle<()>), NodeError> {
        let mut writer = JournalWriter::new(Journal::open(disk).map_err(NodeError::disk)?);
        let (entries, queue) = channel();
        let thread = Builder::new()
            .name(format!("raft-{id}-journal"))
            .spawn(move || writer.drain_after_failure(&queue, Some));
        Ok((
            Recorder { id, limiter: Arc::new(JournalLimiter::new()), entries },
            thread.map_err(NodeError::thread)?,
        ))
    }

    pub(crate) fn record(&self, event: Event, text: &str) {
        info!(member = self.id, "{text}");
        self.write(&event, text);
    }

    pub(crate) fn record_decision(&self, decision: &Decision) {
        let event = decision.into();
        let text = decision.to_string();
        if affects_leadership(decision) {
            self.record(event, &text);
        } else if let Some(text) = self.limiter.throttle(&event, &text) {
            self.record(event, &text);
        }
    }

    /// Records a problem. Repeats are throttled.
    pub(crate) fn warn(&self, event: Event, text: &str) {
        if let Some(text) = self.limiter.throttle(&event, text) {
            warn!(member = self.id, "{}", storage::escape_controls(&text, &[]));
            self.write(&event, &text);
        }
    }

    fn write(&self, event: &Event, text: &str) {
        let name = |id: &str| {
            u64::from_str_radix(id, 16).map_or_else(|_| id.to_owned(), |id| format!("m{id}"))
        };
        let source = Source::Member(format!("m{}", self.id));
        let line =
            || journal::encode(&source, &event.map_members(&name), &format!("{source} {text}"));
        let entry = match event {
            Event::Started { .. } => self.limiter.header_entry(wall().0, line),
            _ => self.limiter.entry(wall().0, line),
        };
        if let Some(entry) = entry {
            let _ = self.entries.send(entry);
        }
    }
}
