//! Users, roles and permissions: the auth state that etcd members replicate.

use crate::kit::{Machine, bytes, compare, delete, put, range, txn};
use bytes::Bytes;
use consensus::{Restore, StateMachine};
use keyspace::{
    AuthError, AuthRequest, AuthResponse, Caller, Command, CompareFieldAndValue, CompareOperator,
    Keyspace, KeyspaceError, KeyspaceResponse, KeyspaceResult, LoginEvent, Op, PasswordHash,
    Permission, PermissionKind, PermissionQuery, PutRequest, Query, RangeRequest, SnapshotHead,
    TxnRequest,
};

pub(crate) fn permission(kind: PermissionKind, key: &str, range_end: &str) -> Permission {
    Permission { kind, key: bytes(key), range_end: bytes(range_end) }
}

pub(crate) fn apply_auth(
    machine: &mut Machine,
    request: AuthRequest,
) -> Result<AuthResponse, AuthError> {
    match machine.apply(Command::Auth(request)) {
        Ok(KeyspaceResponse::Auth { response, .. }) => Ok(response),
        Err(KeyspaceError::Auth(error)) => Err(error),
        other => panic!("{other:?}"),
    }
}

pub(crate) fn add_user(machine: &mut Machine, name: &str, roles: &[&str]) {
    let password = Some(PasswordHash(bytes("hash")));
    apply_auth(machine, AuthRequest::UserAdd { name: bytes(name), password, no_password: false })
        .unwrap();
    for role in roles {
        apply_auth(machine, AuthRequest::UserGrantRole { user: bytes(name), role: bytes(role) })
            .unwrap();
    }
}

pub(crate) fn add_role(machine: &mut Machine, name: &str, permissions: &[Permission]) {
    apply_auth(machine, AuthRequest::RoleAdd { name: bytes(name) }).unwrap();
    for permission in permissions {
        let permission = Some(permission.clone());
        apply_auth(machine, AuthRequest::RoleGrantPermission { name: bytes(name), permission })
            .unwrap();
    }
}

pub(crate) fn apply_as(machine: &mut Machine, user: &str, command: Command) -> KeyspaceResult {
    let caller = Caller { user: bytes(user), revision: machine.keyspace.auth().revision };
    machine.apply(Command::AsUser(caller, Box::new(command)))
}

fn read_as(machine: &Machine, user: &str, query: Query) -> KeyspaceResult {
    machine.keyspace.read(Query::AsUser {
        user: bytes(user),
        revision: None,
        query: Box::new(query),
    })
}

const DENIED: KeyspaceResult = Err(KeyspaceError::Auth(AuthError::PermissionDenied));
const UNAUTHENTICATED: KeyspaceResult = Err(KeyspaceError::Auth(AuthError::UserEmpty));

/// Auth is enabled, with users `root`, `alice` (reads a to c, writes b) and `bob` (no permissions).
fn machine() -> Machine {
    let mut machine = Machine::default();
    add_role(
        &mut machine,
        "letters",
        &[
            permission(PermissionKind::Read, "a", "d"),
            permission(PermissionKind::ReadWrite, "b", ""),
        ],
    );
    add_user(&mut machine, "root", &["root"]);
    add_user(&mut machine, "alice", &["letters"]);
    add_user(&mut machine, "bob", &[]);
    apply_auth(&mut machine, AuthRequest::Enable).unwrap();
    machine
}

#[test]
fn changes_bump_auth_revision_and_errors_match_etcd() {
    let mut machine = Machine::default();
    let revision = |machine: &Machine| machine.keyspace.auth().revision;
    assert_eq!(apply_auth(&mut machine, AuthRequest::Enable), Err(AuthError::RootUserNotExist));
    let root =
        |no_password| AuthRequest::UserAdd { name: bytes("root"), password: None, no_password };
    assert_eq!(apply_auth(&mut machine, root(false)), Err(AuthError::NoPasswordUser));
    assert_eq!(apply_auth(&mut machine, root(true)), Ok(AuthResponse::Done));
    assert_eq!(apply_auth(&mut machine, root(true)), Err(AuthError::UserAlreadyExist));
    assert_eq!(apply_auth(&mut machine, AuthRequest::Enable), Err(AuthError::RootRoleNotExist));
    let grant = |role| AuthRequest::UserGrantRole { user: bytes("root"), role: bytes(role) };
    assert_eq!(apply_auth(&mut machine, grant("nothing")), Err(AuthError::RoleNotFound));
    assert_eq!(revision(&machine), 2);
    apply_auth(&mut machine, grant("root")).unwrap();
    apply_auth(&mut machine, grant("root")).unwrap();
    assert_eq!(revision(&machine), 3, "granting a role twice is a no-op");
    apply_auth(&mut machine, AuthRequest::Enable).unwrap();
    apply_as(&mut machine, "root", Command::Auth(AuthRequest::Enable)).unwrap();
    assert_eq!(revision(&machine), 3);

    let mut as_root = |request| apply_as(&mut machine, "root", Command::Auth(request)).map(drop);
    let invalid = Err(KeyspaceError::Auth(AuthError::InvalidManagement));
    assert_eq!(as_root(AuthRequest::UserDelete { name: bytes("root") }), invalid);
    assert_eq!(as_root(AuthRequest::RoleDelete { name: bytes("root") }), invalid);
    assert_eq!(
        as_root(AuthRequest::UserRevokeRole { user: bytes("root"), role: bytes("root") }),
        invalid
    );
    as_root(AuthRequest::RoleAdd { name: bytes("r") }).unwrap();
    let reversed = Some(permission(PermissionKind::Read, "b", "a"));
    assert_eq!(
        as_root(AuthRequest::RoleGrantPermission { name: bytes("r"), permission: reversed }),
        invalid
    );
    as_root(AuthRequest::Disable).unwrap();
    assert_eq!(revision(&machine), 5);
    apply_auth(&mut machine, AuthRequest::Disable).unwrap();
    assert_eq!(revision(&machine), 5, "auth was already disabled");
}

#[test]
fn range_can_span_several_permissions() {
    let mut machine = machine();
    assert!(read_as(&machine, "alice", Query::Range(range("a", "d"))).is_ok());
    assert_eq!(read_as(&machine, "alice", Query::Range(range("a", "d\0"))), DENIED);
    let extra = Some(permission(PermissionKind::Read, "d", "\0"));
    apply_as(
        &mut machine,
        "root",
        Command::Auth(AuthRequest::RoleGrantPermission {
            name: bytes("letters"),
            permission: extra,
        }),
    )
    .unwrap();
    assert!(read_as(&machine, "alice", Query::Range(range("a", "\0"))).is_ok());
    assert_eq!(read_as(&machine, "alice", Query::Range(range("A", "\0"))), DENIED);
}

#[test]
fn every_part_of_a_request_is_authorized() {
    let mut machine = machine();
    machine.keyspace.set_min_lease_ttl(1);
    for id in [1, 2] {
        machine.grant(id, 10).unwrap();
    }
    let leased = |key, lease| PutRequest { lease, ..put(key, "x") };
    apply_as(&mut machine, "root", Command::Put(leased("z", 2))).unwrap();
    let is_permitted = |machine: &mut Machine, user: &str, command: Command| match apply_as(
        machine, user, command,
    ) {
        Ok(_) => true,
        response => {
            assert_eq!(response, DENIED);
            false
        }
    };
    let nested =
        |op| Command::Txn(txn(vec![], vec![Op::Txn(txn(vec![], vec![], vec![op]))], vec![]));
    let compares = |key| {
        Command::Txn(txn(
            vec![compare(key, CompareFieldAndValue::Version(0), CompareOperator::Equal)],
            vec![],
            vec![],
        ))
    };
    let deletes = |key, end, prev_kv| keyspace::DeleteRangeRequest { prev_kv, ..delete(key, end) };
    for (command, alice) in [
        (Command::Put(put("b", "x")), true),
        (Command::Put(put("a", "x")), false),
        (Command::Put(leased("b", 1)), true),
        (Command::Put(leased("b", 2)), false),
        (Command::Put(PutRequest { prev_kv: true, ..put("b", "x") }), true),
        (Command::DeleteRange(deletes("b", "", true)), true),
        (Command::DeleteRange(deletes("b", "c", false)), false),
        (Command::Range(range("c", "")), true),
        (Command::Range(range("d", "")), false),
        (nested(Op::Put(put("b", "x"))), true),
        (nested(Op::Put(put("a", "x"))), false),
        (nested(Op::Put(leased("b", 2))), false),
        (nested(Op::Range(range("d", ""))), false),
        (compares("c"), true),
        (compares("e"), false),
        (Command::Put(leased("b", 1)), true),
        (Command::LeaseRevoke { id: 1 }, true),
        (Command::LeaseRevoke { id: 2 }, false),
    ] {
        assert!(!is_permitted(&mut machine, "bob", command.clone()), "{command:?}");
        assert_eq!(is_permitted(&mut machine, "alice", command.clone()), alice, "{command:?}");
    }
    assert_eq!(machine.apply(Command::Put(put("b", "x"))), UNAUTHENTICATED);
    assert!(is_permitted(&mut machine, "root", Command::LeaseRevoke { id: 2 }));
}

#[test]
fn stale_auth_revision_is_rejected() {
    let mut machine = machine();
    let before = Caller { user: bytes("alice"), revision: machine.keyspace.auth().revision };
    apply_as(&mut machine, "root", Command::Auth(AuthRequest::RoleAdd { name: bytes("more") }))
        .unwrap();
    let old = Err(KeyspaceError::Auth(AuthError::OldRevision));
    assert_eq!(
        machine.apply(Command::AsUser(before.clone(), Box::new(Command::Put(put("b", "x"))))),
        old
    );
    let query = |revision| Query::AsUser {
        user: bytes("alice"),
        revision,
        query: Box::new(Query::Range(range("b", ""))),
    };
    assert_eq!(machine.keyspace.read(query(Some(before.revision))), old);
    assert_eq!(
        machine.keyspace.read(query(Some(before.revision + 2))),
        old,
        "the member's auth revision lags the token's"
    );
    assert!(machine.keyspace.read(query(None)).is_ok());
    // Only key access checks the auth revision, so root's old token still works here.
    let permission_query = Query::AsUser {
        user: bytes("root"),
        revision: Some(before.revision),
        query: Box::new(Query::CheckPermission(PermissionQuery::Root)),
    };
    assert!(machine.keyspace.read(permission_query).is_ok());
    let anonymous = Query::AsUser {
        user: Bytes::new(),
        revision: Some(0),
        query: Box::new(Query::Range(range("b", ""))),
    };
    assert_eq!(machine.keyspace.read(anonymous), UNAUTHENTICATED);
}

#[test]
fn users_can_read_only_their_own_user_and_roles() {
    let mut machine = machine();
    let mut as_alice = |request| apply_as(&mut machine, "alice", Command::Auth(request));
    assert!(as_alice(AuthRequest::UserGet { name: bytes("alice") }).is_ok());
    assert!(as_alice(AuthRequest::RoleGet { name: bytes("letters") }).is_ok());
    assert!(as_alice(AuthRequest::Status).is_ok());
    for request in [
        AuthRequest::UserGet { name: bytes("bob") },
        AuthRequest::RoleGet { name: bytes("root") },
        AuthRequest::UserList,
        AuthRequest::RoleList,
        AuthRequest::Disable,
    ] {
        assert_eq!(as_alice(request), DENIED);
    }
}

#[test]
fn permissions_can_be_queried() {
    let mut machine = machine();
    machine.keyspace.set_min_lease_ttl(1);
    machine.grant(1, 10).unwrap();
    apply_as(&mut machine, "root", Command::Put(PutRequest { lease: 1, ..put("c", "x") })).unwrap();
    let txn = TxnRequest { success: vec![Op::Put(put("b", ""))], ..TxnRequest::default() };
    let queries = [
        PermissionQuery::Authenticated,
        PermissionQuery::ReadLease(1),
        PermissionQuery::ReadLeases,
        PermissionQuery::Write(Box::new(Command::Txn(txn))),
        PermissionQuery::RenewLease(1),
        PermissionQuery::Root,
    ];
    let permissions_of = |user: &str| {
        let is_permitted = |query: &PermissionQuery| {
            read_as(&machine, user, Query::CheckPermission(query.clone()))
                == Ok(KeyspaceResponse::Done)
        };
        queries.iter().map(is_permitted).collect::<Vec<_>>()
    };
    assert_eq!(permissions_of("root"), [true; 6]);
    assert_eq!(permissions_of("alice"), [true, true, true, true, false, false]);
    assert_eq!(permissions_of("bob"), [true, false, false, false, false, false]);
    let anonymous = |query| Query::AsUser {
        user: Bytes::new(),
        revision: Some(0),
        query: Box::new(Query::CheckPermission(query)),
    };
    for query in [
        PermissionQuery::Authenticated,
        PermissionQuery::ReadLease(7),
        PermissionQuery::RenewLease(7),
        PermissionQuery::ReadLeases,
        PermissionQuery::Root,
    ] {
        assert_eq!(machine.keyspace.read(anonymous(query)), UNAUTHENTICATED);
    }
}

#[test]
fn replayed_login_revives_no_token() {
    let mut machine = machine();
    let applied = machine.keyspace.applied();
    machine.keyspace.take_login_events();
    machine
        .keyspace
        .ignore_logins_through(consensus::Position { index: applied.index + 1, ..applied });
    for token in ["replayed", "new"] {
        apply_auth(
            &mut machine,
            AuthRequest::Authenticate { user: bytes("alice"), token: bytes(token) },
        )
        .unwrap();
    }
    assert_eq!(
        machine.keyspace.take_login_events(),
        [LoginEvent::TokenIssued { user: bytes("alice"), token: bytes("new") }]
    );
}

#[test]
fn login_events_are_reported() {
    let mut machine = machine();
    let login = |user: &str| AuthRequest::Authenticate { user: bytes(user), token: bytes("token") };
    apply_auth(&mut machine, login("alice")).unwrap();
    assert_eq!(
        machine.keyspace.take_login_events(),
        [],
        "events are recorded only after the first poll"
    );
    let revision = machine.keyspace.auth().revision;
    let prev_index = machine.keyspace.applied().index;
    assert_eq!(
        apply_auth(&mut machine, login("alice")),
        Ok(AuthResponse::Authenticated { revision, prev_index })
    );
    assert_eq!(apply_auth(&mut machine, login("carol")), Err(AuthError::Failed));
    let password = Some(PasswordHash(bytes("another")));
    apply_as(
        &mut machine,
        "root",
        Command::Auth(AuthRequest::UserChangePassword { name: bytes("alice"), password }),
    )
    .unwrap();
    apply_as(&mut machine, "root", Command::Auth(AuthRequest::Disable)).unwrap();
    assert_eq!(
        machine.keyspace.take_login_events(),
        [
            LoginEvent::TokenIssued { user: bytes("alice"), token: bytes("token") },
            LoginEvent::TokensRevoked { user: bytes("alice") },
            LoginEvent::AllTokensRevoked
        ]
    );
    assert_eq!(apply_auth(&mut machine, login("alice")), Err(AuthError::NotEnabled));
}

#[test]
fn leader_revokes_expired_leases_as_root() {
    let mut machine = machine();
    machine.grant(1, 10).unwrap();
    apply_as(&mut machine, "root", Command::Put(PutRequest { lease: 1, ..put("z", "x") })).unwrap();
    let begin = consensus::Instant::ZERO;
    machine.keyspace.lead(begin);
    let due = machine.keyspace.due(begin + std::time::Duration::from_secs(60));
    assert!(
        matches!(&due[..], [Command::AsUser(caller, _)] if caller.user == bytes("root")),
        "{due:?}"
    );
    // The auth revision changes before the revocation is applied.
    apply_as(&mut machine, "root", Command::Auth(AuthRequest::RoleAdd { name: bytes("more") }))
        .unwrap();
    due.into_iter().for_each(|command| drop(machine.apply(command).unwrap()));
    assert_eq!(machine.keyspace.leases().count(), 0);
}

#[test]
fn auth_state_is_in_snapshots_and_data_file_head() {
    let mut machine = machine();
    let mut cursor = machine.keyspace.begin_snapshot();
    let chunks: Vec<Bytes> =
        std::iter::from_fn(|| machine.keyspace.snapshot_chunk(&mut cursor, 7)).collect();
    machine.keyspace.end_snapshot(cursor);
    let restored: Keyspace = Keyspace::restore(&mut chunks.iter().cloned()).unwrap();
    assert_eq!(restored.auth(), machine.keyspace.auth());
    let head = machine.keyspace.flush().head;
    assert_eq!(&SnapshotHead::decode(&head).unwrap().auth, machine.keyspace.auth());
    for length in 0..head.len() {
        // Truncation at a frame boundary can yield a valid head of a smaller store. The storage
        // layer's checksum detects that.
        let truncated = SnapshotHead::decode(&head.slice(..length));
        assert!(
            truncated.is_err()
                || truncated.is_ok_and(|truncated| truncated.auth != *machine.keyspace.auth()),
            "truncated to {length} bytes"
        );
    }
}

#[test]
fn empty_auth_state_adds_no_bytes_to_head() {
    let mut machine = Machine::default();
    machine.put(put("key", "value")).unwrap();
    let head = machine.keyspace.flush().head;
    let header = 8 + 8 + 8 + 8 + 1 + 1 + 4 + 4;
    assert_eq!(head.len(), 16 + 4 + 5 + header);
}

#[test]
fn incremental_read_is_authorized_at_start() {
    let mut machine = machine();
    let query = |user: &str| Query::AsUser {
        user: bytes(user),
        revision: None,
        query: Box::new(Query::Range(RangeRequest { serializable: true, ..range("a", "d") })),
    };
    assert!(matches!(
        machine.keyspace.begin_read(query("alice")),
        Ok(Ok(KeyspaceResponse::Range(_)))
    ));
    assert!(
        matches!(machine.keyspace.begin_read(query("bob")), Ok(response) if response == DENIED)
    );
}

/// Expected results are from Go etcd 3.6.14 and 3.7.1.
#[test]
fn permission_for_a_reversed_range_follows_the_cluster_version() {
    for (version, is_denied) in [("3.6.0", true), ("3.7.0", false)] {
        let mut machine = Machine::default();
        machine.apply(Command::ClusterVersion(version.into())).unwrap();
        for (role, key, range_end) in [("1", "c", "f"), ("2", "c", "d"), ("3", "x", "y")] {
            add_role(&mut machine, role, &[permission(PermissionKind::Write, key, range_end)]);
        }
        add_user(&mut machine, "root", &["root"]);
        add_user(&mut machine, "alice", &["1", "2", "3"]);
        apply_auth(&mut machine, AuthRequest::Enable).unwrap();
        let result = apply_as(&mut machine, "alice", Command::DeleteRange(delete("e", "b")));
        assert_eq!(result == DENIED, is_denied, "{version}: {result:?}");
    }
}
