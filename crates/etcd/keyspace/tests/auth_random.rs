//! Tests authorization against a model that probes every range boundary instead of merging ranges.

use crate::auth::{add_role, add_user, ask, by};
use crate::kit::Machine;
use bytes::Bytes;
use consensus::StateMachine;
use keyspace::{
    Answer, AuthError, AuthRequest, Command, Compare, CompareFieldAndValue, CompareOperator, DeleteRangeRequest, KeyspaceError,
    Op, Permission, PermissionKind, PutRequest, Query, RangeRequest, TxnRequest,
};
use proptest::prelude::*;

const USERS: [&str; 3] = ["u0", "u1", "u2"];
const ROLES: [&str; 3] = ["r0", "r1", "r2"];

/// Keys that sort close together.
fn key() -> impl Strategy<Value = Bytes> {
    prop_oneof![Just("a"), Just("a\0"), Just("b"), Just("ba"), Just("c"), Just("d")]
        .prop_map(|key| Bytes::from_static(key.as_bytes()))
}

fn range_end() -> impl Strategy<Value = Bytes> {
    prop_oneof![3 => Just(Bytes::new()), 1 => Just(Bytes::from_static(b"\0")), 5 => key()]
}

fn permission() -> impl Strategy<Value = Permission> {
    let kind = prop_oneof![Just(PermissionKind::Read), Just(PermissionKind::Write), Just(PermissionKind::ReadWrite)];
    (kind, key(), range_end()).prop_map(|(kind, key, range_end)| Permission { kind, key, range_end })
}

/// Generates no reversed ranges: their authorization depends on more than the permission lists (`auth/reversed_range.rs`).
fn range() -> impl Strategy<Value = (Bytes, Bytes)> {
    (key(), range_end()).prop_map(|(key, end)| match &end[..] {
        b"" | b"\0" => (key, end),
        _ if end < key => (end, key),
        _ if end == key => (key, Bytes::new()),
        _ => (key, end),
    })
}

fn op() -> impl Strategy<Value = Op> {
    let lease = prop_oneof![2 => Just(0i64), 1 => 1..3i64];
    let put = (key(), lease, any::<bool>()).prop_map(|(key, lease, prev_kv)| PutRequest {
        key,
        lease,
        prev_kv,
        ..PutRequest::default()
    });
    let delete = (range(), any::<bool>());
    let simple = prop_oneof![
        3 => put.prop_map(Op::Put),
        2 => delete.prop_map(|((key, range_end), prev_kv)| Op::DeleteRange(DeleteRangeRequest { key, range_end, prev_kv })),
        3 => range().prop_map(|(key, range_end)| Op::Range(RangeRequest { key, range_end, ..RangeRequest::default() })),
    ];
    let compare = range().prop_map(|(key, range_end)| {
        let (relation, operand) = (CompareOperator::Equal, CompareFieldAndValue::Version(0));
        Compare { key, range_end, relation, operand }
    });
    let compare = compare.boxed();
    simple.prop_recursive(2, 6, 3, move |op| {
        let ops = || prop::collection::vec(op.clone(), 0..3);
        (prop::collection::vec(compare.clone(), 0..2), ops(), ops())
            .prop_map(|(compare, success, failure)| Op::Txn(TxnRequest { compare, success, failure }))
    })
}

#[derive(Clone, Debug)]
enum Step {
    Permit(usize, Permission),
    Forbid(usize, Permission),
    Give(usize, usize),
    Take(usize, usize),
    Ask(usize, Op),
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        3 => (0..3usize, permission()).prop_map(|(role, permission)| Step::Permit(role, permission)),
        1 => (0..3usize, permission()).prop_map(|(role, permission)| Step::Forbid(role, permission)),
        2 => (0..3usize, 0..3usize).prop_map(|(user, role)| Step::Give(user, role)),
        1 => (0..3usize, 0..3usize).prop_map(|(user, role)| Step::Take(user, role)),
        8 => (0..3usize, op()).prop_map(|(user, op)| Step::Ask(user, op)),
    ]
}

/// Permissions by role, and roles by user.
#[derive(Default)]
struct Model {
    permissions: [Vec<Permission>; 3],
    roles: [Vec<usize>; 3],
}

fn next(key: &Bytes) -> Bytes {
    [&key[..], b"\0"].concat().into()
}

fn holds(key: &Bytes, range_end: &Bytes, at: &Bytes) -> bool {
    match &range_end[..] {
        b"" => at == key,
        b"\0" => at >= key,
        end => at >= key && at[..] < *end,
    }
}

impl Model {
    fn may(&self, user: usize, writes: bool, key: &Bytes, range_end: &Bytes) -> bool {
        let kinds = if writes {
            [PermissionKind::Write, PermissionKind::ReadWrite]
        } else {
            [PermissionKind::Read, PermissionKind::ReadWrite]
        };
        let permissions =
            || self.roles[user].iter().flat_map(|&role| &self.permissions[role]).filter(|one| kinds.contains(&one.kind));
        let is_covered = |at: &Bytes| permissions().any(|one| holds(&one.key, &one.range_end, at));
        // Coverage is constant between adjacent boundaries.
        let places = permissions().flat_map(|one| [one.key.clone(), next(&one.key), one.range_end.clone()]);
        is_covered(key) && places.filter(|at| !at.is_empty() && at != "\0" && holds(key, range_end, at)).all(|at| is_covered(&at))
    }

    /// `leased`: the keys of each lease.
    fn may_do(&self, user: usize, op: &Op, leased: &[Vec<Bytes>]) -> bool {
        let one = Bytes::new();
        match op {
            Op::Put(put) => {
                let lease = usize::try_from(put.lease).unwrap();
                self.may(user, true, &put.key, &one)
                    && leased[lease].iter().all(|key| self.may(user, true, key, &one))
                    && (!put.prev_kv || self.may(user, false, &put.key, &one))
            }
            Op::DeleteRange(DeleteRangeRequest { key, range_end, prev_kv }) => {
                self.may(user, true, key, range_end) && (!prev_kv || self.may(user, false, key, range_end))
            }
            Op::Range(range) => self.may(user, false, &range.key, &range.range_end),
            Op::Txn(txn) => {
                txn.compare.iter().all(|compare| self.may(user, false, &compare.key, &compare.range_end))
                    && txn.success.iter().chain(&txn.failure).all(|op| self.may_do(user, op, leased))
            }
            Op::Empty => true,
        }
    }
}

fn command(op: &Op) -> Command {
    match op.clone() {
        Op::Put(put) => Command::Put(put),
        Op::DeleteRange(delete) => Command::DeleteRange(delete),
        Op::Range(range) => Command::Range(range),
        Op::Txn(txn) => Command::Txn(txn),
        Op::Empty => unreachable!("empty ops are not generated"),
    }
}

fn keys_of(machine: &Machine, id: i64) -> Vec<Bytes> {
    match machine.keyspace.read(Query::Lease { id, keys: true }) {
        Ok(Answer::Lease { lease: Some(lease), .. }) => lease.keys,
        other => panic!("{other:?}"),
    }
}

fn run(steps: Vec<Step>) {
    let mut machine = Machine::default();
    ROLES.iter().for_each(|role| add_role(&mut machine, role, &[]));
    USERS.iter().for_each(|user| add_user(&mut machine, user, &[]));
    add_user(&mut machine, "root", &["root"]);
    for id in [1, 2] {
        machine.grant(id, 10).unwrap();
    }
    ask(&mut machine, AuthRequest::Enable).unwrap();
    let mut model = Model::default();
    let role = |number: usize| Bytes::from_static(ROLES[number].as_bytes());
    let user = |number: usize| Bytes::from_static(USERS[number].as_bytes());
    let root = |machine: &mut Machine, request| by(machine, "root", Command::Auth(request)).is_ok();
    for step in steps {
        match step {
            Step::Permit(number, permission) => {
                let request = AuthRequest::RoleGrantPermission { name: role(number), permission: Some(permission.clone()) };
                if root(&mut machine, request) {
                    let of_role = &mut model.permissions[number];
                    // etcd updates the first permission with this key in place if its range end matches too.
                    let first = of_role.iter_mut().find(|one| one.key == permission.key);
                    match first {
                        Some(first) if first.range_end == permission.range_end => first.kind = permission.kind,
                        _ => of_role.push(permission),
                    }
                }
            }
            Step::Forbid(number, Permission { key, range_end, .. }) => {
                model.permissions[number].retain(|one| one.key != key || one.range_end != range_end);
                root(&mut machine, AuthRequest::RoleRevokePermission { name: role(number), key, range_end });
            }
            Step::Give(who, number) => {
                if !model.roles[who].contains(&number) {
                    model.roles[who].push(number);
                }
                assert!(root(&mut machine, AuthRequest::UserGrantRole { user: user(who), role: role(number) }));
            }
            Step::Take(who, number) => {
                let had = model.roles[who].contains(&number);
                model.roles[who].retain(|&has| has != number);
                assert_eq!(root(&mut machine, AuthRequest::UserRevokeRole { user: user(who), role: role(number) }), had);
            }
            Step::Ask(who, op) => {
                let leased = [Vec::new(), keys_of(&machine, 1), keys_of(&machine, 2)];
                let expected = model.may_do(who, &op, &leased);
                let before = machine.keyspace.revision();
                let answer = by(&mut machine, USERS[who], command(&op));
                let denied = answer == Err(KeyspaceError::Auth(AuthError::PermissionDenied));
                assert_eq!(!denied, expected, "{} {op:?}: {answer:?}", USERS[who]);
                assert!(!denied || machine.keyspace.revision() == before, "a denied request changed the revision");
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 400, ..ProptestConfig::default() })]

    #[test]
    fn rights_are_what_lists_of_permissions_say(steps in prop::collection::vec(step(), 1..60)) {
        run(steps);
    }
}
