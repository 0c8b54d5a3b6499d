//! A minimal register map state machine, and the traits that let the simulator use any state
//! machine as a set of registers.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use checker::{MemberChange, Rules, SharedChecker, mix};
use consensus::{
    Configuration, Instant, NodeId, Position, Restore, RestoreError, SmallMap, StateMachine,
    WallTime,
};
use std::convert::Infallible;
use std::marker::PhantomData;
use std::rc::Rc;

/// A client write.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Command {
    /// Unique operation number, starting at 1.
    pub(crate) op: u64,
    pub(crate) key: u16,
    pub(crate) change: Change,
    /// Bytes of padding, to fill messages and log segments.
    pub(crate) padding: u16,
    /// Log position, set when the leader prepares the command.
    pub(crate) position: Position,
}

/// A change of a register.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Change {
    /// Store a value.
    Put(u64),
    /// Store `new` if the register holds `old`.
    CompareAndSwap {
        /// The expected value.
        old: u64,
        /// The new value.
        new: u64,
    },
    /// Change the Raft membership. No register is affected.
    Members(MemberChange),
    /// Change the ZooKeeper membership. No register is affected.
    Servers(ServerList),
}

/// A ZooKeeper membership as bitmaps, where bit n is server n + 1. Servers in neither bitmap are
/// non-members.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct ServerList {
    pub(crate) voters: u64,
    pub(crate) observers: u64,
}

impl ServerList {
    pub(crate) fn configuration(self) -> Configuration {
        let ids = |bits: u64| {
            (0..u64::BITS)
                .filter(move |bit| bits >> bit & 1 == 1)
                .map(|bit| NodeId(u64::from(bit) + 1))
        };
        Configuration {
            learners: ids(self.observers).collect(),
            ..Configuration::of(ids(self.voters))
        }
    }
}

/// The response to a write or a read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Response {
    /// The value of the register (before a write); 0 if it was never written.
    Value(u64),
}

/// A map of registers. `F` is the format of its snapshots.
pub(crate) struct RegisterMap<F> {
    /// Shared with snapshots in progress. Copied if it changes during one.
    registers: Rc<SmallMap<u16, u64>>,
    applied: Position,
    /// A hash of all applied commands, in order.
    digest: u64,
    /// The membership, if it changes through the log. Stored in a snapshot's configuration, not its
    /// data.
    members: Option<Configuration>,
    /// The owning member and the checker.
    listener: Option<(usize, Rc<dyn ApplyListener>)>,
    format: PhantomData<F>,
}

/// A state machine that clients can use as registers.
pub(crate) trait RegisterMachine: StateMachine + 'static {
    const SUPPORTS_SWAP: bool;

    /// Reports everything that is applied to `listener` from now on.
    fn set_listener(&mut self, member: usize, listener: Rc<dyn ApplyListener>);
    /// Sets the membership as of the current applied position.
    fn set_members(&mut self, _members: &Configuration) {}
    /// A digest that is equal on all members that have applied the same entries. `None` while the
    /// state is fuzzy: see [`StateMachine::begin_snapshot`].
    fn digest(&self) -> Option<u64>;
    /// Marks the state as consistent, after restoring a peer's snapshot and applying the entries
    /// sent with it.
    fn settle(&mut self) {}
    /// Converts a client's write to a request of this machine.
    fn request(member: usize, command: Command) -> Self::Request;
    /// Converts a client's read to a query of this machine.
    fn query(member: usize, key: u16) -> Self::Query;
    /// Extracts the register state from a response, or fails if it has none.
    fn observe_register(response: &Self::Response) -> Result<RegisterObservation, String>;
}

/// An in-memory state machine that is persisted through snapshots.
pub(crate) trait InMemoryMachine: RegisterMachine + Restore {
    fn empty() -> Self;
}

impl<F: SnapshotFormat> InMemoryMachine for RegisterMap<F> {
    fn empty() -> RegisterMap<F> {
        RegisterMap::new()
    }
}

/// The register state reported in a response.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct RegisterObservation {
    /// The value read or, for a write, the previous value.
    pub(crate) value: Option<u64>,
    /// Number of writes to the register.
    pub(crate) version: Option<u64>,
}

impl<F: SnapshotFormat> RegisterMachine for RegisterMap<F> {
    const SUPPORTS_SWAP: bool = true;

    fn set_listener(&mut self, member: usize, listener: Rc<dyn ApplyListener>) {
        self.listener = Some((member, listener));
    }

    fn set_members(&mut self, members: &Configuration) {
        self.members = Some(members.clone());
    }

    fn digest(&self) -> Option<u64> {
        Some(self.digest)
    }

    fn request(_member: usize, command: Command) -> Command {
        command
    }

    fn query(_member: usize, key: u16) -> u16 {
        key
    }

    fn observe_register(&Response::Value(value): &Response) -> Result<RegisterObservation, String> {
        Ok(RegisterObservation { value: Some(value), version: None })
    }
}

/// A listener for everything that a state machine applies.
pub(crate) trait ApplyListener {
    /// The machine of `member` has applied (or skipped) the entry at `position`. `digest` is `None`
    /// while it has none.
    fn applied(&self, member: usize, position: Position, op: u64, digest: Option<u64>);
    /// The current epoch of `member`.
    fn epoch(&self, member: usize) -> u64;
    /// The simulated time.
    fn time(&self) -> Instant;
}

impl<R: Rules> ApplyListener for SharedChecker<R> {
    fn applied(&self, member: usize, position: Position, op: u64, digest: Option<u64>) {
        self.borrow_mut().machine_applied(member, position, op, digest);
    }

    fn epoch(&self, member: usize) -> u64 {
        self.borrow().members[member].term
    }

    fn time(&self) -> Instant {
        self.borrow().now
    }
}

/// A snapshot in progress: the registers at its start, and the next key to write.
#[derive(Debug)]
pub(crate) struct SnapshotWriteCursor {
    pub(crate) registers: Rc<SmallMap<u16, u64>>,
    pub(crate) applied: Position,
    pub(crate) digest: u64,
    pub(crate) header_written: bool,
    pub(crate) next: Option<u16>,
    pub(crate) end_written: bool,
}

/// The format of the map's snapshots.
pub(crate) trait SnapshotFormat: 'static {
    fn write_header(cursor: &SnapshotWriteCursor, chunk: &mut BytesMut);
    fn write_register(cursor: &SnapshotWriteCursor, key: u16, value: u64, chunk: &mut BytesMut);
    /// Maximum encoded size of a register.
    const REGISTER_BYTES_MAX: usize;
    /// Writes the trailer.
    fn write_end(chunk: &mut BytesMut);
    /// Decodes a whole snapshot.
    fn decode(bytes: Bytes) -> Result<SnapshotContent, RestoreError>;
}

/// A decoded snapshot.
pub(crate) struct SnapshotContent {
    pub(crate) applied: Position,
    pub(crate) digest: u64,
    pub(crate) registers: SmallMap<u16, u64>,
}

/// The plain format:
///
/// ```text
/// term: 8 | index: 8 | digest: 8 | (key: 2 | value: 8)*
/// ```
#[derive(Debug)]
pub(crate) struct PlainFormat;

/// Size of the plain format's header.
const HEADER_BYTES: usize = 24;

impl SnapshotFormat for PlainFormat {
    const REGISTER_BYTES_MAX: usize = 10;

    fn write_header(cursor: &SnapshotWriteCursor, chunk: &mut BytesMut) {
        chunk.put_u64(cursor.applied.epoch);
        chunk.put_u64(cursor.applied.index);
        chunk.put_u64(cursor.digest);
    }

    fn write_register(_cursor: &SnapshotWriteCursor, key: u16, value: u64, chunk: &mut BytesMut) {
        chunk.put_u16(key);
        chunk.put_u64(value);
    }

    fn write_end(_chunk: &mut BytesMut) {}

    fn decode(bytes: Bytes) -> Result<SnapshotContent, RestoreError> {
        let length = bytes.len();
        if length < HEADER_BYTES {
            return Err(restore_error(length, "a 24-byte header"));
        }
        if !(length - HEADER_BYTES).is_multiple_of(PlainFormat::REGISTER_BYTES_MAX) {
            return Err(restore_error(length, "complete 10-byte registers"));
        }
        let mut rest = bytes;
        let applied = Position::new(rest.get_u64(), rest.get_u64());
        let digest = rest.get_u64();
        let mut registers = SmallMap::new();
        while rest.has_remaining() {
            let key = rest.get_u16();
            registers.insert(key, rest.get_u64());
        }
        Ok(SnapshotContent { applied, digest, registers })
    }
}

/// The error for an invalid snapshot.
pub(crate) fn restore_error(offset: usize, expected: &str) -> RestoreError {
    RestoreError { offset: offset as u64, expected: expected.into() }
}

impl<F: SnapshotFormat> RegisterMap<F> {
    pub(crate) fn new() -> RegisterMap<F> {
        let registers = Rc::new(SmallMap::new());
        RegisterMap {
            registers,
            applied: Position::ZERO,
            digest: 0,
            members: None,
            listener: None,
            format: PhantomData,
        }
    }

    fn report_applied(&self, op: u64) {
        if let Some((member, listener)) = &self.listener {
            listener.applied(*member, self.applied, op, Some(self.digest));
        }
    }
}

/// Applies `change` to a register value. Also used by the linearizability check.
pub(crate) fn change(value: u64, change: Change) -> u64 {
    match change {
        Change::Put(new) => new,
        Change::CompareAndSwap { old, new } if old == value => new,
        Change::CompareAndSwap { .. } | Change::Members(_) | Change::Servers(_) => value,
    }
}

impl<F: SnapshotFormat> StateMachine for RegisterMap<F> {
    type Request = Command;
    type Command = Command;
    type Query = u16;
    type Response = Response;
    type Event = Infallible;
    type Cursor = SnapshotWriteCursor;

    fn prepare(
        &mut self,
        next: Position,
        _wall: WallTime,
        _from: NodeId,
        request: Command,
    ) -> Command {
        Command { position: next, ..request }
    }

    fn apply(
        &mut self,
        position: Position,
        command: Command,
        _events: &mut Vec<Infallible>,
    ) -> Response {
        let value = self.registers.get(&command.key).copied().unwrap_or(0);
        let new = change(value, command.change);
        if new != value {
            Rc::make_mut(&mut self.registers).insert(command.key, new);
        }
        if let (Change::Members(change), Some(members)) = (command.change, &mut self.members) {
            *members = change.applied_to(members);
        }
        self.applied = position;
        self.digest = mix(mix(self.digest, command.op), new);
        self.report_applied(command.op);
        Response::Value(value)
    }

    fn skip(&mut self, position: Position) {
        self.applied = position;
        self.digest = mix(self.digest, 0);
        self.report_applied(0);
    }

    fn applied(&self) -> Position {
        self.applied
    }

    fn configuration(&self) -> Option<Configuration> {
        self.members.clone()
    }

    fn read(&self, key: u16) -> Response {
        Response::Value(self.registers.get(&key).copied().unwrap_or(0))
    }

    fn begin_snapshot(&mut self) -> SnapshotWriteCursor {
        let RegisterMap { registers, applied, digest, .. } = self;
        let registers = Rc::clone(registers);
        SnapshotWriteCursor {
            registers,
            applied: *applied,
            digest: *digest,
            header_written: false,
            next: Some(0),
            end_written: false,
        }
    }

    fn snapshot_chunk(&self, cursor: &mut SnapshotWriteCursor, budget: usize) -> Option<Bytes> {
        let mut chunk = BytesMut::new();
        if !std::mem::replace(&mut cursor.header_written, true) {
            F::write_header(cursor, &mut chunk);
        }
        while let Some(first) = cursor.next
            && (chunk.is_empty() || chunk.len() + F::REGISTER_BYTES_MAX <= budget)
        {
            let Some((&key, &value)) = cursor.registers.range(first..).next() else {
                cursor.next = None;
                break;
            };
            F::write_register(cursor, key, value, &mut chunk);
            cursor.next = key.checked_add(1);
        }
        if cursor.next.is_none() && !std::mem::replace(&mut cursor.end_written, true) {
            F::write_end(&mut chunk);
        }
        (!chunk.is_empty()).then(|| chunk.freeze())
    }
}

impl<F: SnapshotFormat> Restore for RegisterMap<F> {
    fn restore(chunks: &mut dyn Iterator<Item = Bytes>) -> Result<RegisterMap<F>, RestoreError> {
        let mut bytes = BytesMut::new();
        for chunk in chunks {
            bytes.extend_from_slice(&chunk);
        }
        let SnapshotContent { applied, digest, registers } = F::decode(bytes.freeze())?;
        Ok(RegisterMap {
            registers: Rc::new(registers),
            applied,
            digest,
            members: None,
            listener: None,
            format: PhantomData,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn snapshot_is_point_in_time() {
        let mut map = RegisterMap::<PlainFormat>::new();
        let put = |op, key, value| Command {
            op,
            key,
            change: Change::Put(value),
            padding: 0,
            position: Position::ZERO,
        };
        for op in 1..=20 {
            map.apply(Position::new(1, op), put(op, op as u16, op * 10), &mut Vec::new());
        }
        let mut cursor = map.begin_snapshot();
        let applied = map.applied();
        let digest = map.digest();
        let mut chunks = vec![map.snapshot_chunk(&mut cursor, 40).unwrap()];
        map.apply(Position::new(1, 21), put(21, 20, 7), &mut Vec::new());
        while let Some(chunk) = map.snapshot_chunk(&mut cursor, 40) {
            chunks.push(chunk);
        }
        assert!(chunks.len() > 3, "{}", chunks.len());
        let restored = RegisterMap::<PlainFormat>::restore(&mut chunks.into_iter()).unwrap();
        assert_eq!((restored.applied(), restored.digest()), (applied, digest));
        assert_eq!(restored.read(20), Response::Value(200));
        assert_eq!(map.read(20), Response::Value(7));
    }
}
