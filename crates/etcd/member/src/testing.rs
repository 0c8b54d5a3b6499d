//! Test helpers: a state machine with write-behind values, and a driver that records effects.

use crate::{HousekeepingEffect, HousekeepingExecutor};
use alloc::vec::Vec;
use bytes::Bytes;
use consensus::{Entry, EntryKind, Position, StateMachine};
use keyspace::{
    Command, CompactRequest, FreezableValueStore, KeyChange, Keyspace, MemoryValues, PutRequest,
    ReadError, ReadValues, Revision, UnwrittenChanges, ValueStore,
};
use replica::{Codec, DecodedEntry, RequestId, RequestToken, Undecodable};

/// An in-memory value store that tracks unwritten bytes like a disk-backed one.
#[derive(Default)]
pub(crate) struct LaggingValues {
    values: MemoryValues,
    pending_bytes: usize,
    in_flight_bytes: usize,
    pub(crate) unreadable: bool,
}

impl ReadValues for LaggingValues {
    fn get(&self, at: Revision) -> Result<KeyChange, ReadError> {
        self.values.get(at)
    }

    fn scan(
        &self,
        from: Revision,
    ) -> impl Iterator<Item = Result<(Revision, KeyChange), ReadError>> {
        self.values.scan(from)
    }
}

impl ValueStore for LaggingValues {
    const WRITES_BEHIND: bool = true;

    fn is_intact(&self) -> bool {
        !self.unreadable
    }

    fn put(&mut self, at: Revision, change: KeyChange) {
        if let KeyChange::Put(kv) = &change {
            self.pending_bytes += kv.value.len() + 1;
        }
        self.values.put(at, change);
    }

    fn remove(&mut self, at: Revision) {
        self.values.remove(at);
    }

    fn bytes(&self) -> u64 {
        self.values.bytes()
    }

    fn take_unwritten(&mut self) -> UnwrittenChanges {
        self.in_flight_bytes = core::mem::take(&mut self.pending_bytes);
        UnwrittenChanges::default()
    }

    fn mark_durable(&mut self) {
        self.in_flight_bytes = 0;
    }

    fn unwritten_bytes(&self) -> usize {
        self.pending_bytes + self.in_flight_bytes
    }

    fn waiting_bytes(&self) -> usize {
        self.pending_bytes
    }
}

impl FreezableValueStore for LaggingValues {
    type Frozen = MemoryValues;

    fn freeze(&self) -> MemoryValues {
        self.values.clone()
    }
}

pub(crate) type Machine = Keyspace<LaggingValues>;

pub(crate) fn put(machine: &mut Machine, key: &[u8], bytes: usize) {
    let put = PutRequest {
        key: Bytes::copy_from_slice(key),
        value: alloc::vec![0; bytes].into(),
        ..PutRequest::default()
    };
    apply(machine, Command::Put(put));
}

pub(crate) fn compact(machine: &mut Machine) {
    let revision = machine.revision();
    apply(machine, Command::Compact(CompactRequest { revision, physical: false }));
}

fn apply(machine: &mut Machine, command: Command) {
    let next = Position::new(1, machine.applied().index + 1);
    machine.apply(next, command, &mut Vec::new()).expect("apply command");
}

/// A test driver that allows a fixed number of steps per iteration.
#[derive(Default)]
pub(crate) struct StepLimitedTestDriver {
    pub(crate) steps_max: usize,
    pub(crate) spent: usize,
    pub(crate) effects: Vec<HousekeepingEffect>,
    pub(crate) is_client_gone: bool,
}

impl<V: ValueStore> HousekeepingExecutor<V> for StepLimitedTestDriver {
    fn execute(&mut self, _: &Keyspace<V>, effect: HousekeepingEffect) {
        self.effects.push(effect);
    }

    fn budget(&mut self, _: bool) -> usize {
        self.steps_max
    }

    fn record_steps(&mut self, steps: usize) {
        self.spent += steps;
    }

    fn has_waiter(&self, _: RequestToken) -> bool {
        !self.is_client_gone
    }
}

/// A codec for tests that log nothing.
pub(crate) struct NoopCodec;

impl Codec for NoopCodec {
    type Machine = Machine;

    fn id(&mut self, _: &Command) -> RequestId {
        RequestId(0)
    }

    fn encode_request(&self, _: RequestId, _: &Command) -> Bytes {
        Bytes::new()
    }

    fn decode_request(&self, _: EntryKind, _: &Bytes) -> Result<(RequestId, Command), Undecodable> {
        Err(Undecodable("nothing is logged".into()))
    }

    fn encode(&self, _: RequestId, _: &Command, request: Bytes) -> Bytes {
        request
    }

    fn decode(&self, _: &Entry) -> Result<DecodedEntry<Command>, Undecodable> {
        Err(Undecodable("nothing is logged".into()))
    }
}
