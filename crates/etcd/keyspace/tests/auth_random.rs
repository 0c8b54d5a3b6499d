//! Tests authorization against a model that probes every range boundary instead of merging ranges.

use crate::auth::{add_role, add_user, apply_as, apply_auth};
use crate::kit::Machine;
use bytes::Bytes;
use consensus::StateMachine;
use keyspace::{
    AuthError, AuthRequest, Command, Compare, CompareFieldAndValue, CompareOperator,
    DeleteRangeRequest, KeyspaceError, KeyspaceResponse, Op, Permission, PermissionKind,
    PutRequest, Query, RangeRequest, TxnRequest,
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
    let kind = prop_oneof![
        Just(PermissionKind::Read),
        Just(PermissionKind::Write),
        Just(PermissionKind::ReadWrite)
    ];
    (kind, key(), range_end()).prop_map(|(kind, key, range_end)| Permission {
        kind,
        key,
        range_end,
    })
}

/// Generates no reversed ranges: their authorization depends on more than the permission lists
/// (`auth/reversed_range.rs`).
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
        let relation = CompareOperator::Equal;
        let operand = CompareFieldAndValue::Version(0);
        Compare { key, range_end, operator: relation, operand }
    });
    let compare = compare.boxed();
    simple.prop_recursive(2, 6, 3, move |op| {
        let ops = || prop::collection::vec(op.clone(), 0..3);
        (prop::collection::vec(compare.clone(), 0..2), ops(), ops()).prop_map(
            |(compare, success, failure)| Op::Txn(TxnRequest { compare, success, failure }),
        )
    })
}

#[derive(Clone, Debug)]
enum Step {
    GrantPermission(usize, Permission),
    RevokePermission(usize, Permission),
    GrantRole(usize, usize),
    RevokeRole(usize, usize),
    Request(usize, Op),
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        3 => (0..3usize, permission()).prop_map(|(role, permission)| Step::GrantPermission(role, permission)),
        1 => (0..3usize, permission()).prop_map(|(role, permission)| Step::RevokePermission(role, permission)),
        2 => (0..3usize, 0..3usize).prop_map(|(user, role)| Step::GrantRole(user, role)),
        1 => (0..3usize, 0..3usize).prop_map(|(user, role)| Step::RevokeRole(user, role)),
        8 => (0..3usize, op()).prop_map(|(user, op)| Step::Request(user, op)),
    ]
}

/// Permissions by role, and roles by user.
#[derive(Default)]
struct Model {
    permissions: [Vec<Permission>; 3],
    roles: [Vec<usize>; 3],
}

fn successor(key: &Bytes) -> Bytes {
    [&key[..], b"\0"].concat().into()
}

fn range_contains(key: &Bytes, range_end: &Bytes, candidate: &Bytes) -> bool {
    match &range_end[..] {
        b"" => candidate == key,
        b"\0" => candidate >= key,
        end => candidate >= key && candidate[..] < *end,
    }
}

impl Model {
    fn is_range_permitted(
        &self,
        user: usize,
        is_write: bool,
        key: &Bytes,
        range_end: &Bytes,
    ) -> bool {
        let kinds = if is_write {
            [PermissionKind::Write, PermissionKind::ReadWrite]
        } else {
            [PermissionKind::Read, PermissionKind::ReadWrite]
        };
        let permissions = || {
            self.roles[user]
                .iter()
                .flat_map(|&role| &self.permissions[role])
                .filter(|granted| kinds.contains(&granted.kind))
        };
        let is_covered = |candidate: &Bytes| {
            permissions().any(|granted| range_contains(&granted.key, &granted.range_end, candidate))
        };
        // Coverage is constant between adjacent boundaries.
        let boundaries = permissions().flat_map(|granted| {
            [granted.key.clone(), successor(&granted.key), granted.range_end.clone()]
        });
        is_covered(key)
            && boundaries
                .filter(|candidate| {
                    !candidate.is_empty()
                        && candidate != "\0"
                        && range_contains(key, range_end, candidate)
                })
                .all(|candidate| is_covered(&candidate))
    }

    /// `leased`: the keys of each lease.
    fn is_op_permitted(&self, user: usize, op: &Op, leased: &[Vec<Bytes>]) -> bool {
        let no_range_end = Bytes::new();
        match op {
            Op::Put(put) => {
                let lease = usize::try_from(put.lease).unwrap();
                self.is_range_permitted(user, true, &put.key, &no_range_end)
                    && leased[lease]
                        .iter()
                        .all(|key| self.is_range_permitted(user, true, key, &no_range_end))
                    && (!put.prev_kv
                        || self.is_range_permitted(user, false, &put.key, &no_range_end))
            }
            Op::DeleteRange(DeleteRangeRequest { key, range_end, prev_kv }) => {
                self.is_range_permitted(user, true, key, range_end)
                    && (!prev_kv || self.is_range_permitted(user, false, key, range_end))
            }
            Op::Range(range) => self.is_range_permitted(user, false, &range.key, &range.range_end),
            Op::Txn(txn) => {
                txn.compare.iter().all(|compare| {
                    self.is_range_permitted(user, false, &compare.key, &compare.range_end)
                }) && txn
                    .success
                    .iter()
                    .chain(&txn.failure)
                    .all(|op| self.is_op_permitted(user, op, leased))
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
        Ok(KeyspaceResponse::Lease { lease: Some(lease), .. }) => lease.keys,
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
    apply_auth(&mut machine, AuthRequest::Enable).unwrap();
    let mut model = Model::default();
    let role = |index: usize| Bytes::from_static(ROLES[index].as_bytes());
    let user = |index: usize| Bytes::from_static(USERS[index].as_bytes());
    let root =
        |machine: &mut Machine, request| apply_as(machine, "root", Command::Auth(request)).is_ok();
    for step in steps {
        match step {
            Step::GrantPermission(index, permission) => {
                let request = AuthRequest::RoleGrantPermission {
                    name: role(index),
                    permission: Some(permission.clone()),
                };
                if root(&mut machine, request) {
                    let role_permissions = &mut model.permissions[index];
                    // etcd updates the first permission with this key in place if its range end
                    // matches too.
                    let first =
                        role_permissions.iter_mut().find(|granted| granted.key == permission.key);
                    match first {
                        Some(first) if first.range_end == permission.range_end => {
                            first.kind = permission.kind
                        }
                        _ => role_permissions.push(permission),
                    }
                }
            }
            Step::RevokePermission(index, Permission { key, range_end, .. }) => {
                model.permissions[index]
                    .retain(|granted| granted.key != key || granted.range_end != range_end);
                root(
                    &mut machine,
                    AuthRequest::RoleRevokePermission { name: role(index), key, range_end },
                );
            }
            Step::GrantRole(user_index, index) => {
                if !model.roles[user_index].contains(&index) {
                    model.roles[user_index].push(index);
                }
                assert!(root(
                    &mut machine,
                    AuthRequest::UserGrantRole { user: user(user_index), role: role(index) }
                ));
            }
            Step::RevokeRole(user_index, index) => {
                let had_role = model.roles[user_index].contains(&index);
                model.roles[user_index].retain(|&granted| granted != index);
                assert_eq!(
                    root(
                        &mut machine,
                        AuthRequest::UserRevokeRole { user: user(user_index), role: role(index) }
                    ),
                    had_role
                );
            }
            Step::Request(user_index, op) => {
                let leased = [Vec::new(), keys_of(&machine, 1), keys_of(&machine, 2)];
                let expected = model.is_op_permitted(user_index, &op, &leased);
                let before = machine.keyspace.revision();
                let response = apply_as(&mut machine, USERS[user_index], command(&op));
                let denied = response == Err(KeyspaceError::Auth(AuthError::PermissionDenied));
                assert_eq!(!denied, expected, "{} {op:?}: {response:?}", USERS[user_index]);
                assert!(
                    !denied || machine.keyspace.revision() == before,
                    "a denied request changed the revision"
                );
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 400, ..ProptestConfig::default() })]

    #[test]
    fn authorization_matches_model(steps in prop::collection::vec(step(), 1..60)) {
        run(steps);
    }
}
