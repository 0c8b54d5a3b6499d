//! Records a member's decisions in its status, in its log, and in its journal for later diagnosis.
//!
//! Besides the protocol's decisions it records events: leader changes, stop requests, clock jumps,
//! and probes of silent peers.

use crate::disk::DataCommand;
use crate::peer::Transport;
use crate::shared::status::SharedStatus;
use consensus::NodeId;
use journal::{Event, Source, StatusEvent, affects_leadership, millis};
use raft::Decision;
use runtime::clock::wall;
use runtime::journal_queue::{JournalEntry, JournalLimiter};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::Sender;
use std::time::Duration;
use tracing::{info, warn};

/// Writes decisions to the log, the journal and the status. Clones share these outputs.
#[derive(Clone)]
pub(crate) struct DecisionLogger {
    local_id: NodeId,
    limiter: Arc<JournalLimiter>,
    shared_status: SharedStatus,
    transport: Arc<Transport>,
    data: Sender<DataCommand>,
    /// Whether this member has appeared in a configuration in the Raft log.
    has_joined: Arc<AtomicBool>,
}

impl DecisionLogger {
    pub(crate) fn new(
        local_id: NodeId,
        shared_status: SharedStatus,
        transport: Arc<Transport>,
        data: Sender<DataCommand>,
    ) -> DecisionLogger {
        DecisionLogger {
            local_id,
            limiter: Arc::new(JournalLimiter::new()),
            shared_status,
            transport,
            data,
            has_joined: Arc::default(),
        }
    }

    /// Records the start event, which identifies the cluster and heads every journal file.
    pub(crate) fn record_start(&self, cluster: u64, election_timeout: Duration) {
        let text = format!(
            "started in cluster {cluster:x}, with an election timeout of {} ms",
            election_timeout.as_millis()
        );
        let wall = wall().0;
        let event = Event::Started {
            cluster: Some(format!("{cluster:x}")),
            timeout_ms: millis(election_timeout),
        };
        self.enqueue(self.limiter.header_entry(wall, || self.encode(&event, &text)));
        self.shared_status.record_decision(StatusEvent { wall_ms: millis(wall), text, event });
    }

    /// Records a Raft decision.
    pub(crate) fn record_decision(&self, decision: &Decision) {
        if let Decision::MembersChanged { configuration, old } = decision {
            let has_joined = configuration.contains(self.local_id) || old.contains(&self.local_id);
            if !self.has_joined.fetch_or(has_joined, Ordering::Relaxed) && !has_joined {
                // A new member is replaying membership changes from before it joined.
                return;
            }
        }
        if affects_leadership(decision) {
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
        if let Some(text) = self.limiter.throttle(&event, text) {
            self.write(event, text);
        }
    }

    fn write(&self, event: Event, text: String) {
        let wall = wall().0;
        let record = self.limiter.entry(wall, || self.encode(&event, &text));
        self.shared_status.record_decision(StatusEvent { wall_ms: millis(wall), text, event });
        self.enqueue(record);
    }

    /// Encodes a journal line, with member names in place of ids.
    fn encode(&self, event: &Event, text: &str) -> String {
        let members = &self.transport.shared.known_members;
        let name = |id: &str| {
            u64::from_str_radix(id, 16)
                .map_or_else(|_| id.to_owned(), |id| members.short_name(NodeId(id)))
        };
        let message = members.replace_ids_with_names(&format!("{} {text}", self.local_id));
        journal::encode(
            &Source::Member(members.short_name(self.local_id)),
            &event.map_members(&name),
            &message,
        )
    }

    fn enqueue(&self, record: Option<JournalEntry>) {
        if let Some(record) = record {
            // If the disk thread has exited, it reports the error itself.
            let _ = self.data.send(DataCommand::Journal(record));
        }
    }
}
