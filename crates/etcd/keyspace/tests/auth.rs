//! Users, roles and permissions: the auth state that etcd members replicate.

use crate::kit::{Machine, bytes, compare, delete, put, range, txn};
use bytes::Bytes;
use consensus::{Restore, StateMachine};
use keyspace::{
    Answer, AnswerOrError, AuthAnswer, AuthError, AuthRequest, Caller, Command, CompareFieldAndValue, CompareOperator, Keyspace,
    KeyspaceError, LoginEvent, Op, PasswordHash, Permission, PermissionKind, PermissionQuery, PutRequest, Query, RangeRequest,
    SnapshotHead, TxnRequest,
};

pub(crate) fn permission(kind: PermissionKind, key: &str, range_end: &str) -> Permission {
    Permission { kind, key: bytes(key), range_end: bytes(range_end) }
}

pub(crate) fn ask(machine: &mut Machine, request: AuthRequest) -> Result<AuthAnswer, AuthError> {
    match machine.apply(Command::Auth(request)) {
        Ok(Answer::Auth { answer, .. }) => Ok(answer),
        Err(KeyspaceError::Auth(why)) => Err(why),
        other => panic!("{other:?}"),
    }
}

pub(crate) fn add_user(machine: &mut Machine, name: &str, roles: &[&str]) {
    let password = Some(PasswordHash(bytes("hash")));
    ask(machine, AuthRequest::UserAdd { name: bytes(name), password, no_password: false }).unwrap();
    for role in roles {
        ask(machine, AuthRequest::UserGrantRole { user: bytes(name), role: bytes(role) }).unwrap();
    }
}

pub(crate) fn add_role(machine: &mut Machine, name: &str, permissions: &[Permission]) {
    ask(machine, AuthRequest::RoleAdd { name: bytes(name) }).unwrap();
    for permission in permissions {
        let permission = Some(permission.clone());
        ask(machine, AuthRequest::RoleGrantPermission { name: bytes(name), permission }).unwrap();
    }
}

pub(crate) fn by(machine: &mut Machine, user: &str, command: Command) -> AnswerOrError {
    let caller = Caller { user: bytes(user), revision: machine.keyspace.auth().revision };
    machine.apply(Command::By(caller, Box::new(command)))
}

fn read_by(machine: &Machine, user: &str, query: Query) -> AnswerOrError {
    machine.keyspace.read(Query::By { user: bytes(user), revision: None, query: Box::new(query) })
}

const DENIED: AnswerOrError = Err(KeyspaceError::Auth(AuthError::PermissionDenied));
const NOBODY: AnswerOrError = Err(KeyspaceError::Auth(AuthError::UserEmpty));

/// Auth is enabled, with users `root`, `alice` (reads a to c, writes b) and `bob` (no permissions).
fn machine() -> Machine {
    let mut machine = Machine::default();
    add_role(
        &mut machine,
        "letters",
        &[permission(PermissionKind::Read, "a", "d"), permission(PermissionKind::ReadWrite, "b", "")],
    );
    add_user(&mut machine, "root", &["root"]);
    add_user(&mut machine, "alice", &["letters"]);
    add_user(&mut machine, "bob", &[]);
    ask(&mut machine, AuthRequest::Enable).unwrap();
    machine
}

#[test]
fn changes_are_counted_and_faults_have_etcds_names() {
    let mut machine = Machine::default();
    let revision = |machine: &Machine| machine.keyspace.auth().revision;
    assert_eq!(ask(&mut machine, AuthRequest::Enable), Err(AuthError::RootUserNotExist));
    let root = |no_password| AuthRequest::UserAdd { name: bytes("root"), password: None, no_password };
    assert_eq!(ask(&mut machine, root(false)), Err(AuthError::NoPasswordUser));
    assert_eq!(ask(&mut machine, root(true)), Ok(AuthAnswer::Done));
    assert_eq!(ask(&mut machine, root(true)), Err(AuthError::UserAlreadyExist));
    assert_eq!(ask(&mut machine, AuthRequest::Enable), Err(AuthError::RootRoleNotExist));
    let grant = |role| AuthRequest::UserGrantRole { user: bytes("root"), role: bytes(role) };
    assert_eq!(ask(&mut machine, grant("nothing")), Err(AuthError::RoleNotFound));
    assert_eq!(revision(&machine), 2);
    ask(&mut machine, grant("root")).unwrap();
    ask(&mut machine, grant("root")).unwrap();
    assert_eq!(revision(&machine), 3, "granting a role twice is a no-op");
    ask(&mut machine, AuthRequest::Enable).unwrap();
    by(&mut machine, "root", Command::Auth(AuthRequest::Enable)).unwrap();
    assert_eq!(revision(&machine), 3);

    let mut as_root = |request| by(&mut machine, "root", Command::Auth(request)).map(drop);
    let invalid = Err(KeyspaceError::Auth(AuthError::InvalidManagement));
    assert_eq!(as_root(AuthRequest::UserDelete { name: bytes("root") }), invalid);
    assert_eq!(as_root(AuthRequest::RoleDelete { name: bytes("root") }), invalid);
    assert_eq!(as_root(AuthRequest::UserRevokeRole { user: bytes("root"), role: bytes("root") }), invalid);
    as_root(AuthRequest::RoleAdd { name: bytes("r") }).unwrap();
    let backwards = Some(permission(PermissionKind::Read, "b", "a"));
    assert_eq!(as_root(AuthRequest::RoleGrantPermission { name: bytes("r"), permission: backwards }), invalid);
    as_root(AuthRequest::Disable).unwrap();
    assert_eq!(revision(&machine), 5);
    ask(&mut machine, AuthRequest::Disable).unwrap();
    assert_eq!(revision(&machine), 5, "auth was already disabled");
}

#[test]
fn a_range_is_permitted_by_several_permissions_together() {
    let mut machine = machine();
    assert!(read_by(&machine, "alice", Query::Range(range("a", "d"))).is_ok());
    assert_eq!(read_by(&machine, "alice", Query::Range(range("a", "d\0"))), DENIED);
    let more = Some(permission(PermissionKind::Read, "d", "\0"));
    by(&mut machine, "root", Command::Auth(AuthRequest::RoleGrantPermission { name: bytes("letters"), permission: more }))
        .unwrap();
    assert!(read_by(&machine, "alice", Query::Range(range("a", "\0"))).is_ok());
    assert_eq!(read_by(&machine, "alice", Query::Range(range("A", "\0"))), DENIED);
}

#[test]
fn each_part_of_a_request_needs_its_right() {
    let mut machine = machine();
    machine.keyspace.set_min_lease_ttl(1);
    for id in [1, 2] {
        machine.grant(id, 10).unwrap();
    }
    let leased = |key, lease| PutRequest { lease, ..put(key, "x") };
    by(&mut machine, "root", Command::Put(leased("z", 2))).unwrap();
    let is_permitted = |machine: &mut Machine, user: &str, command: Command| match by(machine, user, command) {
        Ok(_) => true,
        answer => {
            assert_eq!(answer, DENIED);
            false
        }
    };
    let within = |op| Command::Txn(txn(vec![], vec![Op::Txn(txn(vec![], vec![], vec![op]))], vec![]));
    let compares =
        |key| Command::Txn(txn(vec![compare(key, CompareFieldAndValue::Version(0), CompareOperator::Equal)], vec![], vec![]));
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
        (within(Op::Put(put("b", "x"))), true),
        (within(Op::Put(put("a", "x"))), false),
        (within(Op::Put(leased("b", 2))), false),
        (within(Op::Range(range("d", ""))), false),
        (compares("c"), true),
        (compares("e"), false),
        (Command::Put(leased("b", 1)), true),
        (Command::LeaseRevoke { id: 1 }, true),
        (Command::LeaseRevoke { id: 2 }, false),
    ] {
        assert!(!is_permitted(&mut machine, "bob", command.clone()), "{command:?}");
        assert_eq!(is_permitted(&mut machine, "alice", command.clone()), alice, "{command:?}");
    }
    assert_eq!(machine.apply(Command::Put(put("b", "x"))), NOBODY);
    assert!(is_permitted(&mut machine, "root", Command::LeaseRevoke { id: 2 }));
}

#[test]
fn who_was_known_before_a_change_has_to_be_known_anew() {
    let mut machine = machine();
    let before = Caller { user: bytes("alice"), revision: machine.keyspace.auth().revision };
    by(&mut machine, "root", Command::Auth(AuthRequest::RoleAdd { name: bytes("more") })).unwrap();
    let old = Err(KeyspaceError::Auth(AuthError::OldRevision));
    assert_eq!(machine.apply(Command::By(before.clone(), Box::new(Command::Put(put("b", "x"))))), old);
    let query = |revision| Query::By { user: bytes("alice"), revision, query: Box::new(Query::Range(range("b", ""))) };
    assert_eq!(machine.keyspace.read(query(Some(before.revision))), old);
    assert_eq!(machine.keyspace.read(query(Some(before.revision + 2))), old, "the member's auth revision lags the token's");
    assert!(machine.keyspace.read(query(None)).is_ok());
    // Only key access checks the auth revision, so root's old token still works here.
    let may =
        Query::By { user: bytes("root"), revision: Some(before.revision), query: Box::new(Query::May(PermissionQuery::Root)) };
    assert!(machine.keyspace.read(may).is_ok());
    let everybody = Query::By { user: Bytes::new(), revision: Some(0), query: Box::new(Query::Range(range("b", ""))) };
    assert_eq!(machine.keyspace.read(everybody), NOBODY);
}

#[test]
fn everybody_may_look_at_himself() {
    let mut machine = machine();
    let mut look = |request| by(&mut machine, "alice", Command::Auth(request));
    assert!(look(AuthRequest::UserGet { name: bytes("alice") }).is_ok());
    assert!(look(AuthRequest::RoleGet { name: bytes("letters") }).is_ok());
    for others in [
        AuthRequest::UserGet { name: bytes("bob") },
        AuthRequest::RoleGet { name: bytes("root") },
        AuthRequest::UserList,
        AuthRequest::RoleList,
        AuthRequest::Status,
        AuthRequest::Disable,
    ] {
        assert_eq!(look(others), DENIED);
    }
}

#[test]
fn rights_can_be_asked_for() {
    let mut machine = machine();
    machine.keyspace.set_min_lease_ttl(1);
    machine.grant(1, 10).unwrap();
    by(&mut machine, "root", Command::Put(PutRequest { lease: 1, ..put("c", "x") })).unwrap();
    let txn = TxnRequest { success: vec![Op::Put(put("b", ""))], ..TxnRequest::default() };
    let rights = [
        PermissionQuery::LoggedIn,
        PermissionQuery::ReadLease(1),
        PermissionQuery::ReadLeases,
        PermissionQuery::Write(Box::new(Command::Txn(txn))),
        PermissionQuery::RenewLease(1),
        PermissionQuery::Root,
    ];
    let has = |user: &str| {
        let may = |right: &PermissionQuery| read_by(&machine, user, Query::May(right.clone())) == Ok(Answer::Done);
        rights.iter().map(may).collect::<Vec<_>>()
    };
    assert_eq!(has("root"), [true; 6]);
    assert_eq!(has("alice"), [true, true, true, true, false, false]);
    assert_eq!(has("bob"), [true, false, false, false, false, false]);
    let nobody = |right| Query::By { user: Bytes::new(), revision: Some(0), query: Box::new(Query::May(right)) };
    for right in [
        PermissionQuery::LoggedIn,
        PermissionQuery::ReadLease(7),
        PermissionQuery::RenewLease(7),
        PermissionQuery::ReadLeases,
        PermissionQuery::Root,
    ] {
        assert_eq!(machine.keyspace.read(nobody(right)), NOBODY);
    }
}

#[test]
fn log_ins_are_told_to_who_keeps_account() {
    let mut machine = machine();
    let login = |user: &str| AuthRequest::Authenticate { user: bytes(user), token: bytes("token") };
    ask(&mut machine, login("alice")).unwrap();
    assert_eq!(machine.keyspace.take_login_news(), [], "events are recorded only after the first poll");
    let revision = machine.keyspace.auth().revision;
    let after = machine.keyspace.applied().index;
    assert_eq!(ask(&mut machine, login("alice")), Ok(AuthAnswer::LoggedIn { revision, after }));
    assert_eq!(ask(&mut machine, login("carol")), Err(AuthError::Failed));
    let password = Some(PasswordHash(bytes("another")));
    by(&mut machine, "root", Command::Auth(AuthRequest::UserChangePassword { name: bytes("alice"), password })).unwrap();
    by(&mut machine, "root", Command::Auth(AuthRequest::Disable)).unwrap();
    assert_eq!(
        machine.keyspace.take_login_news(),
        [
            LoginEvent::In { user: bytes("alice"), token: bytes("token") },
            LoginEvent::Out { user: bytes("alice") },
            LoginEvent::AllOut
        ]
    );
    assert_eq!(ask(&mut machine, login("alice")), Err(AuthError::NotEnabled));
}

#[test]
fn a_leader_ends_leases_in_the_name_of_root() {
    let mut machine = machine();
    machine.grant(1, 10).unwrap();
    by(&mut machine, "root", Command::Put(PutRequest { lease: 1, ..put("z", "x") })).unwrap();
    let begin = consensus::Instant::ZERO;
    machine.keyspace.lead(begin);
    let due = machine.keyspace.due(begin + std::time::Duration::from_secs(60));
    assert!(matches!(&due[..], [Command::By(caller, _)] if caller.user == bytes("root")), "{due:?}");
    // The auth revision changes before the revocation is applied.
    by(&mut machine, "root", Command::Auth(AuthRequest::RoleAdd { name: bytes("more") })).unwrap();
    due.into_iter().for_each(|command| drop(machine.apply(command).unwrap()));
    assert_eq!(machine.keyspace.leases().count(), 0);
}

#[test]
fn users_and_roles_are_in_snapshots_and_in_the_head_of_a_data_file() {
    let mut machine = machine();
    let mut cursor = machine.keyspace.begin_snapshot();
    let chunks: Vec<Bytes> = std::iter::from_fn(|| machine.keyspace.snapshot_chunk(&mut cursor, 7)).collect();
    machine.keyspace.end_snapshot(cursor);
    let restored: Keyspace = Keyspace::restore(&mut chunks.iter().cloned()).unwrap();
    assert_eq!(restored.auth(), machine.keyspace.auth());
    let head = machine.keyspace.flush().head;
    assert_eq!(&SnapshotHead::decode(&head).unwrap().auth, machine.keyspace.auth());
    for length in 0..head.len() {
        // Truncation at a frame boundary can yield a valid head of a smaller store. The storage layer's checksum detects that.
        let part = SnapshotHead::decode(&head.slice(..length));
        assert!(part.is_err() || part.is_ok_and(|part| part.auth != *machine.keyspace.auth()), "truncated to {length} bytes");
    }
}

#[test]
fn a_head_without_users_is_what_it_was_before_there_were_any() {
    let mut machine = Machine::default();
    machine.put(put("key", "value")).unwrap();
    let head = machine.keyspace.flush().head;
    let header = 8 + 8 + 8 + 8 + 1 + 1 + 4 + 4;
    assert_eq!(head.len(), 16 + 4 + 5 + header);
}

#[test]
fn a_read_in_parts_is_judged_at_its_beginning() {
    let mut machine = machine();
    let query = |user: &str| Query::By {
        user: bytes(user),
        revision: None,
        query: Box::new(Query::Range(RangeRequest { serializable: true, ..range("a", "d") })),
    };
    assert!(matches!(machine.keyspace.begin_attend(query("alice")), Ok(Ok(Answer::Range(_)))));
    assert!(matches!(machine.keyspace.begin_attend(query("bob")), Ok(refused) if refused == DENIED));
}
