//! Records a member's decisions in its status, in its log, and in its journal for later diagnosis.
//!
//! Besides the protocol's decisions it records events: leader changes, stop requests, clock jumps, and probes of a silent leader.

use crate::disk::DataCommand;
use crate::peer::Transport;
use crate::shared::status::StatusBoard;
use consensus::NodeId;
use journal::{Event, Source, StatusEvent, millis};
use raft::{CampaignReason, Decision};
use runtime::clock::wall;
use runtime::journal_queue::{BacklogAndRepeatLimiter, JournalNote};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::Sender;
use std::time::Duration;
use tracing::{info, warn};

/// Writes decisions to the log, the journal and the status. Clones share these outputs.
#[derive(Clone)]
pub(crate) struct DecisionLogger {
    me: NodeId,
    notes: Arc<BacklogAndRepeatLimiter>,
    board: StatusBoard,
    transport: Arc<Transport>,
    data: Sender<DataCommand>,
    /// Whether this member has appeared in a configuration in the Raft log.
    belongs: Arc<AtomicBool>,
}

impl DecisionLogger {
    pub(crate) fn new(me: NodeId, board: StatusBoard, transport: Arc<Transport>, data: Sender<DataCommand>) -> DecisionLogger {
        DecisionLogger { me, notes: Arc::new(BacklogAndRepeatLimiter::new()), board, transport, data, belongs: Arc::default() }
    }

    /// Records the start event, which identifies the cluster and heads every journal file.
    pub(crate) fn begin(&self, cluster: u64, election_timeout: Duration) {
        let text = format!("started in cluster {cluster:x}, with an election timeout of {} ms", election_timeout.as_millis());
        let wall = wall().0;
        let event = Event::Started { cluster: Some(format!("{cluster:x}")), timeout_ms: millis(election_timeout) };
        self.put(self.notes.heading(wall, || self.encode(&event, &text)));
        self.board.note_decision(StatusEvent { wall_ms: millis(wall), text, event });
    }

    /// Records a Raft decision.
    pub(crate) fn explain(&self, decision: &Decision) {
        if let Decision::MembersChanged { configuration, old } = decision {
            let belongs = configuration.contains(self.me) || old.contains(&self.me);
            if !self.belongs.fetch_or(belongs, Ordering::Relaxed) && !belongs {
                // A new member is replaying membership changes from before it joined.
                return;
            }
        }
        if tells_who_leads(decision) {
            self.record(decision.into(), decision.to_string());
        } else {
            self.record_throttled(decision.into(), &decision.to_string());
        }
    }

    /// Records an infrequent event, without throttling.
    pub(crate) fn record(&self, event: Event, text: String) {
        info!("{text}");
        self.write(event, text);
    }

    /// Records a problem that needs an operator's attention.
    pub(crate) fn warn(&self, event: Event, text: String) {
        warn!("{text}");
        self.write(event, text);
    }

    /// Records an event that may repeat frequently.
    pub(crate) fn record_throttled(&self, event: Event, text: &str) {
        info!("{text}");
        if let Some(text) = self.notes.worth(&event, text) {
            self.write(event, text);
        }
    }

    fn write(&self, event: Event, text: String) {
        let wall = wall().0;
        let note = self.notes.note(wall, || self.encode(&event, &text));
        self.board.note_decision(StatusEvent { wall_ms: millis(wall), text, event });
        self.put(note);
    }

    /// Encodes a journal line, with member names in place of ids.
    fn encode(&self, event: &Event, text: &str) -> String {
        let members = &self.transport.shared.known_members;
        let name = |id: &str| u64::from_str_radix(id, 16).map_or_else(|_| id.to_owned(), |id| members.short_name(NodeId(id)));
        let sentence = members.in_names(&format!("{} {text}", self.me));
        journal::encode(&Source::Member(members.short_name(self.me)), &event.map_members(&name), &sentence)
    }

    fn put(&self, note: Option<JournalNote>) {
        if let Some(note) = note {
            // If the disk thread has exited, it reports the error itself.
            let _ = self.data.send(DataCommand::Note(note));
        }
    }
}

/// These decisions are never throttled, because the leadership history is reconstructed from them.
fn tells_who_leads(decision: &Decision) -> bool {
    let stood_for_transfer = matches!(decision, Decision::Stood { why: CampaignReason::Transfer { .. }, .. });
    let changes = matches!(
        decision,
        Decision::Won { .. } | Decision::SteppedDown { .. } | Decision::HandsOver { .. } | Decision::Transfers { .. }
    );
    changes || stood_for_transfer
}
