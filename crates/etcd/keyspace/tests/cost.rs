//! Bounds the work and the memory of every kind of command and query.
//!
//! Each request runs on a small keyspace, and then with ten times the operations on ten times the
//! keys, leases and permissions. Any product of the two would cost a hundred times as much. The
//! generators match on the previous request, so they do not compile without an arm for a new kind.

use crate::kit::{bytes, delete, put, range, txn};
use bytes::Bytes;
use consensus::{Instant, Position, Rng, StateMachine};
use keyspace::{
    AlarmAction, AlarmKind, AlarmRequest, AuthRequest, Caller, Command, CompactRequest, Compare,
    CompareFieldAndValue, CompareOperator, DeleteRangeRequest, DowngradeState, FreezableValueStore,
    GoRelease, KeyChange, KeyValue, Keyspace, KeyspaceError, KeyspaceResponse, KeyspaceResult,
    LeaseCheckpoint, LeaseGrantRequest, Member, MemberChange, MemoryValues, Op, PasswordHash,
    Permission, PermissionKind, PermissionQuery, PutRequest, Query, RangeRequest, ReadError,
    ReadValues, Revision, SortOrder, SortTarget, TxnRequest, ValueStore,
};
use std::cell::Cell;
use std::iter::successors;

/// The numbers of keys that are compared.
const SIZES: [usize; 2] = [60, 600];
const VALUE_BYTES: usize = 8 << 10;
const KEYS_PER_STEP: usize = 32;
const INLINE_BYTES: usize = 4 * VALUE_BYTES;
const FIRST_BYTES: usize = 4 * VALUE_BYTES;
/// The lease of all keys.
const LEASE: i64 = 1;

thread_local! {
    static READS: Cell<u64> = const { Cell::new(0) };
    static VISITS: Cell<u64> = const { Cell::new(0) };
}

/// Counts its reads, and allocates every value that it returns, like a store on disk.
#[derive(Clone, Default)]
struct CopyingStore(MemoryValues);

impl ReadValues for CopyingStore {
    fn get(&self, at: Revision) -> Result<KeyChange, ReadError> {
        READS.set(READS.get() + 1);
        let mut change = self.0.get(at)?;
        if let KeyChange::Put(kv) = &mut change {
            kv.value = Bytes::copy_from_slice(&kv.value);
        }
        Ok(change)
    }

    fn scan(
        &self,
        from: Revision,
    ) -> impl Iterator<Item = Result<(Revision, KeyChange), ReadError>> {
        self.0.scan(from).inspect(|_| Self::maybe_yield())
    }

    fn maybe_yield() {
        VISITS.set(VISITS.get() + 1);
    }
}

impl ValueStore for CopyingStore {
    fn put(&mut self, at: Revision, change: KeyChange) {
        self.0.put(at, change);
    }

    fn put_repeated(&mut self, at: Revision, kv: KeyValue, previous: Revision) {
        let Ok(KeyChange::Put(previous)) = self.0.get(previous) else { panic!("{previous}") };
        assert!(previous.value == kv.value);
        self.0.put(at, KeyChange::Put(KeyValue { value: previous.value, ..kv }));
    }

    fn remove(&mut self, at: Revision) {
        self.0.remove(at);
    }

    fn bytes(&self) -> u64 {
        self.0.bytes()
    }
}

impl FreezableValueStore for CopyingStore {
    type Frozen = CopyingStore;

    fn freeze(&self) -> CopyingStore {
        self.clone()
    }
}

type Machine = Keyspace<CopyingStore>;

#[derive(Clone, Copy, Debug)]
struct Cost {
    /// Steps of a command, and keys that it visits.
    work: u64,
    reads: u64,
    allocated_bytes: u64,
    peak_bytes: u64,
}

impl Cost {
    fn of(run: impl FnOnce()) -> Cost {
        READS.set(0);
        VISITS.set(0);
        let allocations = allocation_counter::measure(run);
        Cost {
            work: VISITS.get(),
            reads: READS.get(),
            allocated_bytes: allocations.bytes_total,
            peak_bytes: allocations.bytes_max,
        }
    }

    /// The slack allows for a deeper tree and for vectors that double.
    fn is_proportional_to(self, small: Cost) -> bool {
        self.work <= 20 * (small.work + 4)
            && self.reads <= 12 * (small.reads + 1)
            && self.allocated_bytes <= 20 * (small.allocated_bytes + 1_000)
    }

    /// Whether the memory of `size` keys is far below that of their values.
    fn holds_few_values(self, size: usize) -> bool {
        self.peak_bytes <= (size * VALUE_BYTES / 4) as u64
    }
}

#[test]
fn every_command_costs_in_proportion_to_request_and_keys() {
    let [small, large] = SIZES.map(|size| {
        let mut rng = Rng::new(1);
        let first = Command::Put(PutRequest { prev_kv: true, ..touch(0) });
        let commands = successors(Some(first), |previous| next_command(previous, size, &mut rng));
        commands.collect::<Vec<_>>()
    });
    assert_eq!(small.len(), large.len());
    for (small, large) in small.into_iter().zip(large) {
        check_command([small, large]);
    }
}

#[test]
fn random_transactions_cost_in_proportion_to_request_and_keys() {
    for seed in 0..24 {
        check_command(SIZES.map(|size| Command::Txn(random_txn(&mut Rng::new(seed), size))));
    }
}

#[test]
fn comparisons_read_each_value_once() {
    let size = SIZES[1];
    let differs = |number: usize| Compare {
        key: key(number % 7),
        range_end: bytes("k0"),
        operator: CompareOperator::NotEqual,
        operand: CompareFieldAndValue::Value(key(number)),
    };
    let level = |ops| txn((0..40).map(differs).collect(), ops, Vec::new());
    let request = level(vec![Op::Txn(level(vec![Op::Txn(level(Vec::new()))])); 10]);

    let mut machine = machine(size);
    let command = as_user(&machine, Command::Txn(request));
    let (result, cost) = apply_in_steps(&mut machine, command);
    assert!(matches!(result, Ok(KeyspaceResponse::Txn(txn)) if txn.succeeded));
    assert_eq!(cost.reads, size as u64);
}

#[test]
fn every_query_costs_in_proportion_to_request_and_keys() {
    let [small, large] = SIZES.map(|size| {
        let mut machine = machine(size);
        let mut costs = Vec::new();
        for query in successors(Some(Query::Members), |previous| next_query(previous, size)) {
            let view = machine.read_view();
            let cost = Cost::of(|| match query.clone() {
                query if query.is_kv_read() => drop(view.begin_chunked(&query, size).unwrap()),
                query => drop(machine.read_mut(query).unwrap()),
            });
            costs.push((query, cost));
        }
        costs
    });
    for ((query, small), (_, large)) in small.into_iter().zip(large) {
        assert!(large.is_proportional_to(small), "{small:?} and {large:?} for {query:?}");
        assert!(large.holds_few_values(SIZES[1]), "{large:?} for {query:?}");
    }
}

/// Applies a command of each size, on a member without its client and on the one that responds.
fn check_command(commands: [Command; 2]) {
    let name = format!("{:.600}", format!("{:?}", commands[0]));
    let needs_values = needs_values(&commands[0]);
    let mut states = Vec::new();
    for is_awaited in [false, true] {
        let [small, large] = [0, 1].map(|at| {
            let mut machine = machine(SIZES[at]);
            machine.set_response_awaited(is_awaited);
            let command = as_user(&machine, commands[at].clone());
            let (result, cost) = apply_in_steps(&mut machine, command);
            assert!(matches!(result, Ok(_) | Err(KeyspaceError::Unsupported(_))), "{name}");
            if is_awaited && let Ok(KeyspaceResponse::Deferred(deferred)) = result {
                check_response(&machine, *deferred, SIZES[at]);
            }
            states.push(machine.status());
            cost
        });

        assert!(large.is_proportional_to(small), "{small:?} and {large:?} for {name}");
        assert!(large.holds_few_values(SIZES[1]), "{large:?} for {name}");
        let reads_max = if is_awaited { (INLINE_BYTES / VALUE_BYTES) as u64 } else { 0 };
        assert!(needs_values || large.reads <= reads_max, "{large:?} for {name}");
    }
    assert_eq!(states[..2], states[2..]);
}

/// The response grows with operations times keys, but its start must not.
fn check_response(machine: &Machine, mut deferred: keyspace::DeferredResponse, size: usize) {
    let view = machine.unswept_view();
    while !view.count_deferred(&mut deferred) {}
    let (_, cursors) = view.begin_deferred(&deferred, FIRST_BYTES).unwrap();
    let order_bytes: usize = cursors.iter().map(|cursor| cursor.bytes()).sum();
    assert!(order_bytes <= size * size_of::<Bytes>(), "{order_bytes} bytes of sorted keys");
}

/// A view is held meanwhile, as in a server, so that the index is copied where it changes.
fn apply_in_steps(machine: &mut Machine, command: Command) -> (KeyspaceResult, Cost) {
    let position = Position::new(1, machine.applied().index + 1);
    let _view = machine.read_view();
    let mut result = None;
    let cost = Cost::of(|| {
        result = machine.begin_apply(position, command, &mut Vec::new());
        let mut earlier_reads = 0;
        loop {
            let reads = READS.get() - earlier_reads;
            assert!(reads <= KEYS_PER_STEP as u64, "{reads} values read in one step");
            earlier_reads += reads;
            if result.is_some() {
                break;
            }
            VISITS.set(VISITS.get() + 1);
            result = machine.continue_apply(&mut Vec::new());
        }
    });
    (result.unwrap(), cost)
}

/// Whether the state depends on values. All other commands must read none without a client.
fn needs_values(command: &Command) -> bool {
    fn of_txn(txn: &TxnRequest) -> bool {
        txn.compare.iter().any(|compare| matches!(compare.operand, CompareFieldAndValue::Value(_)))
            || txn.success.iter().any(|op| match op {
                Op::Put(put) => put.ignore_value,
                Op::Txn(txn) => of_txn(txn),
                Op::Range(_) | Op::DeleteRange(_) | Op::Empty => false,
            })
    }
    match command.inner() {
        Command::Put(put) => put.ignore_value,
        Command::Txn(txn) => of_txn(txn),
        _ => false,
    }
}

/// Key operations run as the user with many permissions, and all others as `root`.
fn as_user(machine: &Machine, command: Command) -> Command {
    let user = if matches!(command, Command::Auth(_)) { "root" } else { "user" };
    let caller = Caller { user: bytes(user), revision: machine.auth().revision };
    Command::AsUser(caller, Box::new(command))
}

/// A leader with `size` live and `size` deleted keys, and a tenth as many leases and permissions.
fn machine(size: usize) -> Machine {
    let grant = |id| Command::LeaseGrant(LeaseGrantRequest { id, ttl: 60 });
    let mut commands: Vec<_> = (1..=size as i64 / 10).map(grant).collect();

    let value = Bytes::from(vec![b'v'; VALUE_BYTES]);
    let live = |number| PutRequest {
        key: key(number),
        value: value.clone(),
        lease: LEASE,
        ..PutRequest::default()
    };
    let deleted = |number| put(&format!("k/z{number:04}"), "");
    let puts = (0..size).flat_map(|number| [live(number), deleted(number)]).map(Op::Put);
    commands.push(Command::Txn(txn(Vec::new(), puts.collect(), Vec::new())));
    commands.push(Command::DeleteRange(delete("k/z", "k0")));

    let mut auth = vec![AuthRequest::RoleAdd { name: bytes("user") }];
    auth.extend((0..size / 10).map(|number| grant_permission(key(number), Bytes::new())));
    auth.push(grant_permission(bytes("k/"), bytes("l")));
    for name in ["root", "user"].map(bytes) {
        let password = Some(PasswordHash::default());
        auth.push(AuthRequest::UserAdd { name: name.clone(), password, no_password: false });
        auth.push(AuthRequest::UserGrantRole { user: name.clone(), role: name });
    }
    commands.extend(auth.into_iter().chain([AuthRequest::Enable]).map(Command::Auth));

    let mut machine = Machine::new();
    for (index, command) in (1..).zip(commands) {
        machine.apply(Position::new(1, index), command, &mut Vec::new()).unwrap();
    }
    machine.lead(Instant::ZERO);
    machine.set_keys_per_step(KEYS_PER_STEP);
    machine.defer_reads_above(INLINE_BYTES);
    machine
}

fn next_command(previous: &Command, size: usize, rng: &mut Rng) -> Option<Command> {
    let id = LEASE;
    let other = || Box::new(Command::LeaseRevoke { id });
    Some(match previous {
        Command::Put(_) => {
            Command::DeleteRange(DeleteRangeRequest { prev_kv: true, ..delete("k/", "k0") })
        }
        Command::DeleteRange(_) => Command::Txn(random_txn(rng, size)),
        Command::Txn(_) => Command::Range(range("k/", "k0")),
        Command::Range(_) => Command::Compact(CompactRequest { revision: 3, physical: true }),
        Command::Compact(_) => Command::LeaseGrant(LeaseGrantRequest { id: -1, ttl: 5 }),
        Command::LeaseGrant(_) => Command::LeaseRevoke { id },
        Command::LeaseRevoke { .. } => {
            Command::LeaseCheckpoint(vec![LeaseCheckpoint { id, remaining_ttl: 5 }; size])
        }
        Command::LeaseCheckpoint(_) => Command::Alarm(AlarmRequest {
            action: AlarmAction::Activate,
            member: 1,
            alarm: AlarmKind::NoSpace,
        }),
        Command::Alarm(_) => Command::Member(MemberChange::Add(Member {
            id: 1,
            name: String::new(),
            peer_urls: urls(size),
            client_urls: Vec::new(),
            is_learner: false,
            becomes_voter: false,
        })),
        Command::Member(_) => {
            Command::MemberAttributes { id: 1, name: String::new(), client_urls: urls(size) }
        }
        Command::MemberAttributes { .. } => Command::ClusterVersion("3.5.0".into()),
        Command::ClusterVersion(_) => Command::Downgrade(DowngradeState::default()),
        Command::Downgrade(_) => Command::SkipRevisions { to: 1_000 * size as i64 },
        Command::SkipRevisions { .. } => Command::Auth(AuthRequest::Enable),
        Command::Auth(request) => match next_auth_request(request) {
            Some(request) => Command::Auth(request),
            None => Command::AsUser(Caller::default(), other()),
        },
        Command::AsUser(..) => Command::AsRelease(GoRelease { minor: 5, patch: 16 }, other()),
        Command::AsRelease(..) => Command::Unsupported(String::new()),
        Command::Unsupported(_) => return None,
    })
}

fn next_auth_request(previous: &AuthRequest) -> Option<AuthRequest> {
    let name = bytes("user");
    let password = Some(PasswordHash::default());
    Some(match previous {
        AuthRequest::Enable => AuthRequest::Disable,
        AuthRequest::Disable => AuthRequest::Status,
        AuthRequest::Status => AuthRequest::Authenticate { user: name, token: bytes("token") },
        AuthRequest::Authenticate { .. } => {
            AuthRequest::UserAdd { name: bytes("new"), password, no_password: false }
        }
        AuthRequest::UserAdd { .. } => AuthRequest::UserDelete { name },
        AuthRequest::UserDelete { .. } => AuthRequest::UserChangePassword { name, password },
        AuthRequest::UserChangePassword { .. } => {
            AuthRequest::UserGrantRole { user: bytes("root"), role: name }
        }
        AuthRequest::UserGrantRole { .. } => {
            AuthRequest::UserRevokeRole { user: name.clone(), role: name }
        }
        AuthRequest::UserRevokeRole { .. } => AuthRequest::UserGet { name },
        AuthRequest::UserGet { .. } => AuthRequest::UserList,
        AuthRequest::UserList => AuthRequest::RoleAdd { name: bytes("new") },
        AuthRequest::RoleAdd { .. } => AuthRequest::RoleDelete { name },
        AuthRequest::RoleDelete { .. } => AuthRequest::RoleGet { name },
        AuthRequest::RoleGet { .. } => AuthRequest::RoleList,
        AuthRequest::RoleList => grant_permission(bytes("a"), bytes("b")),
        AuthRequest::RoleGrantPermission { .. } => {
            AuthRequest::RoleRevokePermission { name, key: key(0), range_end: Bytes::new() }
        }
        AuthRequest::RoleRevokePermission { .. } => return None,
    })
}

fn next_query(previous: &Query, size: usize) -> Option<Query> {
    let id = LEASE;
    let sorted = RangeRequest { sort_target: SortTarget::Mod, ..range("k/", "k0") };
    Some(match previous {
        Query::Members => Query::Range(sorted),
        Query::Range(_) => {
            let compare = holding_compare(1);
            Query::Txn(txn(vec![compare; size / 5], vec![Op::Range(sorted); size / 5], Vec::new()))
        }
        Query::Txn(_) => Query::Status,
        Query::Status => Query::Lease { id, keys: true },
        Query::Lease { .. } => Query::LeaseRenew { id },
        Query::LeaseRenew { .. } => Query::LeaseRenewBatch(vec![id; size]),
        Query::LeaseRenewBatch(_) => Query::LeaseTtls(vec![id; size]),
        Query::LeaseTtls(_) => Query::Leases,
        Query::Leases => Query::LeaseCounts,
        Query::LeaseCounts => Query::OperationCounts,
        Query::OperationCounts => Query::HashKv { revision: 0 },
        Query::HashKv { .. } => Query::CompactionHashes,
        Query::CompactionHashes => Query::Credentials(bytes("user")),
        Query::Credentials(_) => Query::CheckPermission(PermissionQuery::ReadLeases),
        Query::CheckPermission(_) => {
            Query::AsUser { user: bytes("user"), revision: None, query: Box::new(previous.clone()) }
        }
        Query::AsUser { .. } => return None,
    })
}

/// A transaction that repeats a few random operations, each on all keys, in nested transactions.
fn random_txn(rng: &mut Rng, size: usize) -> TxnRequest {
    let compares: Vec<_> = (0..rng.below(3)).map(|_| holding_compare(rng.below(5))).collect();
    let kinds: Vec<_> = (0..=rng.below(3)).map(|_| rng.below(u64::MAX)).collect();
    let nested = |number| {
        let ops = kinds.iter().map(|&seed| random_op(&mut Rng::new(seed), number));
        Op::Txn(txn(compares.clone(), ops.collect(), Vec::new()))
    };
    txn(compares.clone(), (0..size / 3).map(nested).collect(), Vec::new())
}

/// `number` selects the key of an operation on one key.
fn random_op(rng: &mut Rng, number: usize) -> Op {
    let one = RangeRequest { key: key(number), ..RangeRequest::default() };
    let all = range("k/", "k0");
    let prev_kv = rng.one_in(2, 3);
    match rng.below(10) {
        0 => Op::Range(one),
        1 => Op::Range(RangeRequest { count_only: true, revision: rng.below(3) as i64, ..all }),
        2 => Op::Range(RangeRequest { sort_order: SortOrder::Descend, ..all }),
        3 => Op::Range(RangeRequest { sort_target: SortTarget::Value, limit: 1, ..all }),
        4 => Op::Range(RangeRequest { min_mod_revision: 2, keys_only: true, ..all }),
        // The permissions of a reversed range are checked differently.
        5 => Op::Range(RangeRequest { key: key(0), range_end: key(0), ..one }),
        6 => Op::Put(PutRequest { prev_kv, ..touch(number) }),
        7 => Op::Put(PutRequest { prev_kv, lease: LEASE, key: one.key, ..PutRequest::default() }),
        8 => Op::DeleteRange(DeleteRangeRequest { prev_kv, key: one.key, range_end: bytes("") }),
        _ => Op::DeleteRange(DeleteRangeRequest { prev_kv, ..delete("k/", "k0") }),
    }
}

/// A comparison that holds for all keys, and so cannot stop early.
fn holding_compare(field: u64) -> Compare {
    let operand = match field {
        0 => CompareFieldAndValue::Version(0),
        1 => CompareFieldAndValue::Value(Bytes::new()),
        2 => CompareFieldAndValue::Create(0),
        3 => CompareFieldAndValue::Mod(0),
        _ => CompareFieldAndValue::Lease(0),
    };
    Compare {
        key: bytes("k/"),
        range_end: bytes("k0"),
        operator: CompareOperator::Greater,
        operand,
    }
}

fn grant_permission(key: Bytes, range_end: Bytes) -> AuthRequest {
    let permission = Permission { kind: PermissionKind::ReadWrite, key, range_end };
    AuthRequest::RoleGrantPermission { name: bytes("user"), permission: Some(permission) }
}

fn touch(number: usize) -> PutRequest {
    PutRequest { key: key(number), ignore_value: true, ignore_lease: true, ..PutRequest::default() }
}

fn key(number: usize) -> Bytes {
    format!("k/{number:04}").into()
}

fn urls(count: usize) -> Vec<String> {
    (0..count).map(|port| format!("http://127.0.0.1:{port}")).collect()
}
