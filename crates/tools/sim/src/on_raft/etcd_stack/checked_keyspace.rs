//! etcd's keyspace with checks around each call.

use super::auth_clients::as_root;
use super::keyspace_checker::{KeyspaceChecker, SharedKeyspaceChecker};
use super::lease_audit::LeaseAudit;
use crate::registers::{
    ApplyListener, Change, Command as RegisterCommand, RegisterMachine, RegisterObservation,
};
use bytes::{BufMut, Bytes, BytesMut};
use checker::{MemberChange, mix, mix_bytes};
use consensus::{Configuration, Instant, LongQueryId, NodeId, Position, StateMachine, WallTime};
use etcd_storage::DataValues;
use etcd_wire::request_id::RequestIdGenerator;
use keyspace::{
    Command, Compare, CompareFieldAndValue, CompareOperator, DeleteRangeRequest, KeyspaceResponse,
    KeyspaceResult, Member, MembersResult, Op, PutRequest, Query, RangeRequest, ReadValues,
    Revision, TxnRequest,
};
use std::convert::Infallible;
use std::fmt;
use std::rc::Rc;

/// A command with the id of its request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct KeyspaceRequest {
    pub(crate) id: u64,
    pub(crate) command: Command,
}

/// Number of entries between digest comparisons. Digests are expensive to compute.
const DIGEST_INTERVAL: u64 = 32;

/// The keyspace of a member.
pub(crate) struct CheckedKeyspace {
    pub(super) inner: etcd_storage::Machine,
    member: usize,
    initial_members: Configuration,
    listener: Option<Rc<dyn ApplyListener>>,
    keyspace_checker: SharedKeyspaceChecker,
    now: Instant,
    /// Generates ids for the leader's timer-driven commands.
    ids: Option<RequestIdGenerator>,
    lease_audit: LeaseAudit,
    in_progress: Option<ApplyInProgress>,
}

/// A command that is being applied, possibly in several parts.
struct ApplyInProgress {
    position: Position,
    request: KeyspaceRequest,
    /// The newest revision before the command.
    before: i64,
    /// Number of values read before this part.
    values_read: u64,
}

/// Small, so that many deletes are applied in several parts.
const KEYS_PER_PART: usize = 2;
/// About three small keys, so that many reads are deferred.
const UNDEFERRED_BYTES_MAX: usize = 400;

impl CheckedKeyspace {
    pub(super) fn new(mut inner: etcd_storage::Machine) -> CheckedKeyspace {
        inner.set_keys_per_step(KEYS_PER_PART);
        inner.defer_reads_above(UNDEFERRED_BYTES_MAX);
        CheckedKeyspace {
            inner,
            member: 0,
            initial_members: Configuration::default(),
            listener: None,
            keyspace_checker: SharedKeyspaceChecker::default(),
            now: Instant::ZERO,
            ids: None,
            lease_audit: LeaseAudit::default(),
            in_progress: None,
        }
    }

    /// Sets the keyspace checker, which also observes every applied entry.
    pub(super) fn set_checker(&mut self, keyspace_checker: SharedKeyspaceChecker) {
        self.keyspace_checker = keyspace_checker;
    }

    /// Sets the membership that applies until the state machine has recorded one.
    pub(super) fn set_initial_members(&mut self, initial_members: Configuration) {
        self.initial_members = initial_members;
    }

    /// False after a failed read of the data file, which invalidates the state machine's responses.
    fn is_intact(&self) -> bool {
        keyspace::ValueStore::is_intact(self.inner.values())
    }

    fn with_checker(&self, f: impl FnOnce(&mut KeyspaceChecker)) {
        if self.is_intact() {
            f(&mut self.keyspace_checker.borrow_mut());
        }
    }

    /// Checks that no values were read for a request that the index can serve. Reading them would
    /// block all other requests, which in etcd can cost the leader its leadership.
    fn check_values_read(&self, before: u64, request: &dyn fmt::Debug) {
        let values_read = self.inner.values().lookups() - before;
        if values_read > 0 {
            self.with_checker(|keyspace_checker| {
                keyspace_checker.violate_unneeded_read(format!(
                    "{values_read} values were read for {request:?}"
                ))
            });
        }
    }

    /// Checks a part of a command. The checkers see only complete commands.
    fn record_applied(
        &mut self,
        in_progress: ApplyInProgress,
        response: Option<KeyspaceResult>,
    ) -> Option<KeyspaceResult> {
        if needs_no_values(&in_progress.request.command) {
            self.check_values_read(in_progress.values_read, &in_progress.request.command);
        }
        let Some(response) = response else {
            self.in_progress = Some(in_progress);
            return None;
        };
        // The server completes a deferred response on another thread, from the same view.
        let response = match response {
            Ok(KeyspaceResponse::Deferred(deferred)) => self
                .inner
                .unswept_view()
                .begin_deferred(&deferred, usize::MAX)
                .map(|(result, _)| result),
            complete => complete,
        };
        let ApplyInProgress { position, request: KeyspaceRequest { id, command }, before, .. } =
            in_progress;
        let after = self.inner.revision();
        let changes = if after > before {
            self.inner.values().scan(Revision::new(before + 1, 0)).map_while(Result::ok).collect()
        } else {
            Vec::new()
        };
        self.lease_audit.applied(self.now, &command, &response);
        let time = self.time();
        self.with_checker(|keyspace_checker| {
            keyspace_checker.applied(self.member, time, position, id, &command, &response, &changes)
        });
        if let Some(listener) = &self.listener {
            let digest =
                if position.index.is_multiple_of(DIGEST_INTERVAL) { self.digest() } else { None };
            listener.applied(self.member, position, op_of(id), digest);
        }
        Some(response)
    }

    fn term(&self) -> u64 {
        self.listener.as_ref().map_or(0, |listener| listener.epoch(self.member))
    }

    fn time(&self) -> Instant {
        self.listener.as_ref().map_or(Instant::ZERO, |listener| listener.time())
    }

    fn full_digest(&self) -> u64 {
        let status = self.inner.status();
        let mut digest = mix(mix(1, status.revision as u64), status.compacted as u64);
        digest = mix(digest, status.keys);
        digest = mix_bytes(
            digest,
            format!("{:?}", (self.inner.auth(), &status.alarms, &status.cluster_version))
                .as_bytes(),
        );
        digest = self
            .inner
            .auth()
            .users
            .values()
            .fold(digest, |digest, user| mix_bytes(digest, &user.password.0));
        if let Ok(KeyspaceResponse::HashKv(hash)) = self.inner.read(Query::HashKv { revision: 0 }) {
            digest = mix(mix(digest, u64::from(hash.hash)), hash.hash_revision as u64);
        }
        if let Ok(KeyspaceResponse::Leases { mut ids, .. }) = self.inner.read(Query::Leases) {
            // A leader lists the leases by expiry, so they are sorted here.
            ids.sort_unstable();
            for id in ids {
                let Ok(KeyspaceResponse::Lease { lease: Some(lease), .. }) =
                    self.inner.read(Query::Lease { id, keys: true })
                else {
                    continue;
                };
                digest = mix(
                    mix(mix(digest, id as u64), lease.granted_ttl as u64),
                    lease.remaining_ttl as u64,
                );
                let bytes = lease.keys.iter().flat_map(|key| key.iter());
                digest = bytes.fold(digest, |digest, &byte| mix(digest, u64::from(byte)));
            }
        }
        digest
    }
}

/// Ids below this are operation numbers of register clients. All other requests have larger ids.
const OPERATION_MAX: u64 = 1 << 40;

/// The operation number in a request id, or 0 if there is none.
pub(super) fn op_of(id: u64) -> u64 {
    if id < OPERATION_MAX { id } else { 0 }
}

impl RegisterMachine for CheckedKeyspace {
    const SUPPORTS_SWAP: bool = true;

    fn set_listener(&mut self, member: usize, listener: Rc<dyn ApplyListener>) {
        self.member = member;
        self.listener = Some(listener);
    }

    fn digest(&self) -> Option<u64> {
        if self.inner.applied() == Position::ZERO {
            return Some(0);
        }
        if self.inner.is_unfinished() {
            return None;
        }
        let digest = self.full_digest();
        self.is_intact().then_some(digest)
    }

    /// A register is a key. Padding is stored under a second key, so that values stay comparable.
    /// Both keys are written in one transaction.
    fn request(_member: usize, register_command: RegisterCommand) -> KeyspaceRequest {
        let key = register_key(register_command.key);
        let read = || Op::Range(RangeRequest { key: key.clone(), ..RangeRequest::default() });
        let put = |value: u64| PutRequest {
            key: key.clone(),
            value: encode_value(value),
            prev_kv: true,
            ..PutRequest::default()
        };
        let mut padding = BytesMut::new();
        padding.put_bytes(register_command.op as u8, usize::from(register_command.padding));
        let put_padding = Op::Put(PutRequest {
            key: padding_key(register_command.key),
            value: padding.freeze(),
            ..PutRequest::default()
        });
        let command = match register_command.change {
            Change::Put(new) if register_command.padding == 0 => Command::Put(put(new)),
            Change::Put(new) => {
                let success = vec![read(), Op::Put(put(new)), put_padding];
                Command::Txn(TxnRequest { success, ..TxnRequest::default() })
            }
            Change::Members(change) => Command::Member(member_change(change)),
            Change::Servers(_) => unreachable!("server lists are specific to ZooKeeper"),
            Change::CompareAndSwap { old, new } => Command::Txn(TxnRequest {
                compare: vec![Compare {
                    key: key.clone(),
                    range_end: Bytes::new(),
                    operator: CompareOperator::Equal,
                    // A register that was never written counts as 0, but a missing key has no value
                    // to compare.
                    operand: if old == 0 {
                        CompareFieldAndValue::Create(0)
                    } else {
                        CompareFieldAndValue::Value(encode_value(old))
                    },
                }],
                success: vec![read(), Op::Put(put(new)), put_padding],
                failure: vec![read()],
            }),
        };
        KeyspaceRequest { id: register_command.op, command: as_root(command) }
    }

    fn query(_member: usize, key: u16) -> Query {
        Query::Range(RangeRequest { key: register_key(key), ..RangeRequest::default() })
    }

    fn observe_register(response: &KeyspaceResult) -> Result<RegisterObservation, String> {
        let observed = match response {
            Ok(KeyspaceResponse::Put(put)) => {
                put.prev_kv.as_ref().map_or(Some(0), |kv| value(&kv.value))
            }
            Ok(KeyspaceResponse::Range(range)) => {
                range.kvs.first().map_or(Some(0), |kv| value(&kv.value))
            }
            Ok(KeyspaceResponse::Txn(txn)) => match txn.responses.first() {
                Some(keyspace::OpResult::Range(range)) => {
                    range.kvs.first().map_or(Some(0), |kv| value(&kv.value))
                }
                _ => None,
            },
            _ => None,
        };
        observed
            .map(|observed| RegisterObservation { value: Some(observed), version: None })
            .ok_or_else(|| format!("{response:?}"))
    }
}

fn member_change(change: MemberChange) -> keyspace::MemberChange {
    let member = |id: NodeId, is_learner| {
        // An initial member may have announced its name before it is registered.
        let name = if is_learner { String::new() } else { format!("m{}", id.0) };
        keyspace::MemberChange::Add(Member {
            id: id.0,
            name,
            peer_urls: peer_urls(id),
            is_learner,
            ..Member::default()
        })
    };
    match change {
        MemberChange::RegisterInitial(id) => member(id, false),
        MemberChange::Add(id) => member(id, true),
        MemberChange::Promote(id) => keyspace::MemberChange::Promote { id: id.0 },
        MemberChange::Remove(id) => keyspace::MemberChange::Remove { id: id.0 },
    }
}

pub(super) fn peer_urls(id: NodeId) -> Vec<String> {
    vec![format!("http://m{}:2380", id.0)]
}

fn register_key(key: u16) -> Bytes {
    format!("r/{key:05}").into()
}

fn padding_key(key: u16) -> Bytes {
    format!("s/{key:05}").into()
}

fn encode_value(value: u64) -> Bytes {
    Bytes::copy_from_slice(&value.to_be_bytes())
}

fn value(bytes: &[u8]) -> Option<u64> {
    bytes.try_into().ok().map(u64::from_be_bytes)
}

impl etcd_member::HasKeyspace for CheckedKeyspace {
    type Values = DataValues;

    fn keyspace(&self) -> &etcd_storage::Machine {
        &self.inner
    }

    fn keyspace_mut(&mut self) -> &mut etcd_storage::Machine {
        &mut self.inner
    }
}

fn needs_no_values(command: &Command) -> bool {
    matches!(command.inner(), Command::DeleteRange(DeleteRangeRequest { prev_kv: false, .. }))
}

impl StateMachine for CheckedKeyspace {
    type Request = KeyspaceRequest;
    type Command = KeyspaceRequest;
    type Query = Query;
    type Response = KeyspaceResult;
    type Event = Infallible;
    type Cursor = keyspace::SnapshotCursor;

    fn set_time(&mut self, now: Instant, wall: WallTime) {
        if let Some(detail) = self.lease_audit.overdue(self.now) {
            self.with_checker(|keyspace_checker| keyspace_checker.violate_lease_ttl(detail));
        }
        self.lease_audit.observe_time(self.now, now);
        self.now = now;
        self.inner.set_time(now, wall);
    }

    fn prepare(
        &mut self,
        next: Position,
        wall: WallTime,
        from: NodeId,
        request: KeyspaceRequest,
    ) -> KeyspaceRequest {
        if let Command::LeaseRevoke { id } = *request.command.inner() {
            self.lease_audit.on_revoke(id);
        }
        let command = self.inner.prepare(next, wall, from, request.command);
        KeyspaceRequest { id: request.id, command }
    }

    fn on_step_down(&mut self) {
        self.lease_audit.on_step_down();
        self.inner.on_step_down();
    }

    fn apply(
        &mut self,
        position: Position,
        request: KeyspaceRequest,
        events: &mut Vec<Infallible>,
    ) -> KeyspaceResult {
        let mut response = self.begin_apply(position, request, events);
        loop {
            match response {
                Some(response) => return response,
                None => response = self.continue_apply(events),
            }
        }
    }

    fn begin_apply(
        &mut self,
        position: Position,
        request: KeyspaceRequest,
        events: &mut Vec<Infallible>,
    ) -> Option<KeyspaceResult> {
        let before = self.inner.revision();
        let values_read = self.inner.values().lookups();
        let response = self.inner.begin_apply(position, request.command.clone(), events);
        self.record_applied(ApplyInProgress { position, request, before, values_read }, response)
    }

    fn continue_apply(&mut self, events: &mut Vec<Infallible>) -> Option<KeyspaceResult> {
        let in_progress = self.in_progress.take().expect("a command is in progress");
        // Exclude values that other requests have read since the previous part.
        let values_read = self.inner.values().lookups();
        let response = self.inner.continue_apply(events);
        self.record_applied(ApplyInProgress { values_read, ..in_progress }, response)
    }

    fn skip(&mut self, position: Position) {
        self.inner.skip(position);
        self.with_checker(|keyspace_checker| keyspace_checker.skipped(position));
        if let Some(listener) = &self.listener {
            listener.applied(self.member, position, 0, None);
        }
    }

    fn applied(&self) -> Position {
        self.inner.applied()
    }

    /// In the simulation, the stored membership starts empty. It takes effect once every initial
    /// member is listed or removed.
    fn configuration(&self) -> Option<Configuration> {
        let Ok(KeyspaceResponse::Members(MembersResult { members, removed })) =
            self.inner.read(Query::Members)
        else {
            return None;
        };
        let is_listed =
            |id: &NodeId| removed.contains(&id.0) || members.iter().any(|member| member.id == id.0);
        let ids = |learners| {
            members
                .iter()
                .filter(move |member| member.is_learner == learners)
                .map(|member| NodeId(member.id))
        };
        let listed =
            Configuration { learners: ids(true).collect(), ..Configuration::of(ids(false)) };
        self.initial_members.voters.iter().all(is_listed).then_some(listed)
    }

    fn read(&self, query: Query) -> KeyspaceResult {
        self.inner.read(query)
    }

    fn read_mut(&mut self, query: Query) -> KeyspaceResult {
        let mut result = self.begin_read(query);
        loop {
            match result {
                Ok(response) => return response,
                Err(query_id) => result = self.continue_read(query_id).ok_or(query_id),
            }
        }
    }

    fn begin_read(&mut self, query: Query) -> Result<KeyspaceResult, LongQueryId> {
        let renewed_lease = if let Query::LeaseRenew { id } = query { Some(id) } else { None };
        // A count must read no values.
        let count_query =
            matches!(query.inner(), Query::Range(range) if range.count_only).then(|| query.clone());
        let values_read = self.inner.values().lookups();
        let response = self.inner.begin_read(query);
        if let Some(query) = count_query {
            self.check_values_read(values_read, &query);
        }
        if let (
            Some(id),
            Ok(Ok(KeyspaceResponse::LeaseRenewal(keyspace::Renewal::Renewed { ttl, .. }))),
        ) = (renewed_lease, &response)
        {
            self.lease_audit.renewed(self.now, id, *ttl);
        }
        response
    }

    fn continue_read(&mut self, query: LongQueryId) -> Option<KeyspaceResult> {
        self.inner.continue_read(query)
    }

    fn end_read(&mut self, query: LongQueryId) {
        self.inner.end_read(query);
    }

    fn stalled(&mut self, time: std::time::Duration) {
        self.inner.stalled(time);
    }

    fn lead(&mut self, now: Instant) {
        self.inner.lead(now);
        if let Some(detail) = self.lease_audit.on_elected(now, &self.inner) {
            self.with_checker(|keyspace_checker| keyspace_checker.violate_lease_ttl(detail));
        }
        let term = self.inner.applied().epoch;
        self.with_checker(|keyspace_checker| keyspace_checker.on_timers_started(term));
    }

    fn deadline(&self) -> Instant {
        self.inner.deadline()
    }

    fn due(&mut self, now: Instant) -> Vec<KeyspaceRequest> {
        let due = self.inner.due(now);
        let member = NodeId(self.member as u64 + 1);
        let term = self.term();
        let time = self.time();
        let mut requests = Vec::new();
        for command in due {
            if let Some(detail) = self.lease_audit.check_issued(now, &command) {
                self.with_checker(|keyspace_checker| keyspace_checker.violate_early_expiry(detail));
            }
            let ids = self
                .ids
                .get_or_insert_with(|| RequestIdGenerator::new(member, now.since(Instant::ZERO)));
            let id = ids.next_request();
            self.with_checker(|keyspace_checker| keyspace_checker.issued(id, term, time));
            requests.push(KeyspaceRequest { id, command });
        }
        requests
    }

    fn begin_snapshot(&mut self) -> keyspace::SnapshotCursor {
        self.inner.begin_snapshot()
    }

    fn snapshot_chunk(
        &self,
        cursor: &mut keyspace::SnapshotCursor,
        budget: usize,
    ) -> Option<Bytes> {
        self.inner.snapshot_chunk(cursor, budget)
    }

    fn end_snapshot(&mut self, cursor: keyspace::SnapshotCursor) {
        self.inner.end_snapshot(cursor);
    }
}
