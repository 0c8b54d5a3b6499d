//! A minimal state machine for scripts.

use crate::members::ClusterMembership;
use crate::replicated::request;
use crate::zab;
use bytes::Bytes;
use consensus::{Configuration, Entry, EntryKind, NodeId, Position, WallTime};
use std::error::Error;

/// Counts applied entries and stores the latest command, which reads return.
#[derive(Clone, Default)]
pub(crate) struct StateMachine {
    /// The last entry applied.
    pub(crate) applied: Position,
    /// Total number of applied entries.
    pub(crate) count: usize,
    /// The latest command that is neither a no-op nor a read.
    pub(crate) newest: Option<Bytes>,
    pub(crate) members: ClusterMembership,
    /// The last entry that changed `members`.
    pub(crate) changed_at: Position,
    /// The position of the last reconfig that this leader has prepared.
    prepared_reconfig: Position,
}

impl StateMachine {
    pub(crate) fn new(initial: &Configuration) -> StateMachine {
        StateMachine { members: ClusterMembership::initial(initial), ..StateMachine::default() }
    }

    pub(crate) fn apply(&mut self, entry: &Entry) -> Result<(), Box<dyn Error>> {
        self.applied = entry.position;
        self.count += 1;
        if entry.kind == EntryKind::Configuration {
            self.changed_at = entry.position;
            let (text, op) = request::decode(&entry.data);
            let Some(change) = request::member_change(text).filter(|_| op != 0) else {
                return self.members.change(text);
            };
            self.members.new = change.applied_to(&self.members.new);
            return Ok(());
        }
        if let Some(configuration) = zab::memberships::parse(&entry.data) {
            self.members = ClusterMembership::initial(&configuration);
        }
        let is_read = entry.data.starts_with(b"read ");
        if !entry.data.is_empty() && !is_read {
            self.newest = Some(entry.data.clone());
        }
        Ok(())
    }
}

/// The machine of a replica. A script copies it to take a snapshot.
impl consensus::StateMachine for StateMachine {
    type Request = Bytes;
    type Command = Entry;
    type Query = ();
    type Response = ();
    type Event = ();
    type Cursor = ();

    /// Like ZooKeeper, rejects a reconfig while another is pending.
    fn prepare(&mut self, position: Position, _: WallTime, _: NodeId, mut data: Bytes) -> Entry {
        if zab::memberships::parse(&data).is_some() {
            if self.prepared_reconfig > self.applied {
                data = [b"rejected ", &data[..]].concat().into();
            } else {
                self.prepared_reconfig = position;
            }
        }
        Entry { position, kind: EntryKind::Command, data }
    }

    fn apply(&mut self, _: Position, entry: Entry, _: &mut Vec<()>) {
        StateMachine::apply(self, &entry).expect("the change was validated");
    }

    fn skip(&mut self, _: Position) {
        unreachable!("every entry decodes to a command");
    }

    fn applied(&self) -> Position {
        self.applied
    }

    fn read(&self, (): ()) {}

    fn begin_snapshot(&mut self) {}

    fn snapshot_chunk(&self, (): &mut (), _: usize) -> Option<Bytes> {
        None
    }

    fn configuration(&self) -> Option<Configuration> {
        Some(self.members.configuration())
    }

    fn on_step_down(&mut self) {
        self.prepared_reconfig = Position::ZERO;
    }
}
