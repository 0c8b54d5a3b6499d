//! An entry that names a Go release has the effect that it has in that release. The expected
//! results follow etcd's sources.

use crate::auth::{add_role, add_user, apply_auth, permission};
use crate::kit::{Machine, bytes, delete, put, txn};
use consensus::{Restore, StateMachine};
use keyspace::{
    AlarmAction, AlarmKind, AlarmRequest, AuthRequest, Caller, Command, GoRelease, Keyspace, Op,
    PermissionKind, PermissionQuery, PutRequest, Query,
};

const OLD: Option<GoRelease> = Some(GoRelease { minor: 5, patch: 16 });

/// `alice` may only write `own`. Lease 1 has the key `secret`.
fn machine() -> Machine {
    let mut machine = Machine::default();
    machine.grant(1, 60).unwrap();
    machine.put(PutRequest { lease: 1, ..put("secret", "") }).unwrap();
    add_role(&mut machine, "writer", &[permission(PermissionKind::Write, "own", "")]);
    add_user(&mut machine, "root", &["root"]);
    add_user(&mut machine, "alice", &["writer"]);
    apply_auth(&mut machine, AuthRequest::Enable).unwrap();
    machine
}

fn by(user: &str, command: Command) -> Command {
    Command::AsUser(Caller { user: bytes(user), revision: u64::MAX }, Box::new(command))
}

fn applies(machine: &mut Machine, release: Option<GoRelease>, command: Command) -> bool {
    let command = release
        .into_iter()
        .fold(command, |command, release| Command::AsRelease(release, Box::new(command)));
    machine.apply(command).is_ok()
}

fn in_txn(op: Op) -> Command {
    Command::Txn(txn(Vec::new(), vec![op], Vec::new()))
}

fn nested_put() -> Command {
    in_txn(Op::Txn(txn(Vec::new(), vec![Op::Put(put("secret", "x"))], Vec::new())))
}

fn forbidden_delete() -> Command {
    by("alice", Command::DeleteRange(delete("secret", "")))
}

fn alarm(action: AlarmAction, alarm: AlarmKind) -> Command {
    Command::Alarm(AlarmRequest { action, member: 1, alarm })
}

/// Asserts that the last command applies before these patch releases of 3.5, 3.6 and 3.7, and no
/// longer in them.
fn assert_rejected_since(patches: [u8; 3], commands: &[Command]) {
    for (minor, first) in (5..).zip(patches) {
        for patch in first.saturating_sub(1)..=first {
            let mut machine = machine();
            let results = commands.iter().map(|command| {
                applies(&mut machine, Some(GoRelease { minor, patch }), command.clone())
            });
            assert_eq!(
                results.collect::<Vec<_>>().pop(),
                Some(patch < first),
                "3.{minor}.{patch}: {commands:?}"
            );
        }
    }
}

#[test]
fn transaction_escapes_checks_only_in_the_log_of_an_older_release() {
    for (patches, command) in [
        ([28, 9, 0], nested_put()),
        ([30, 11, 0], in_txn(Op::Put(PutRequest { prev_kv: true, ..put("own", "") }))),
        ([30, 11, 0], in_txn(Op::Put(PutRequest { lease: 1, ..put("own", "") }))),
        ([0, 0, 0], in_txn(Op::Put(put("secret", "")))),
    ] {
        assert_rejected_since(patches, &[by("alice", command.clone())]);
        assert!(!applies(&mut machine(), None, by("alice", command.clone())));

        let query = Box::new(Query::CheckPermission(PermissionQuery::Write(Box::new(command))));
        assert!(
            machine()
                .keyspace
                .read(Query::AsUser { user: bytes("alice"), revision: None, query })
                .is_err()
        );
    }
}

#[test]
fn nospace_rejects_nested_puts_since_their_fix() {
    assert_rejected_since(
        [33, 14, 1],
        &[alarm(AlarmAction::Activate, AlarmKind::NoSpace), by("root", nested_put())],
    );
}

#[test]
fn early_releases_accept_an_empty_permission_and_reject_a_stale_root() {
    let permission = Some(permission(PermissionKind::Read, "b", "a"));
    let grant =
        Command::Auth(AuthRequest::RoleGrantPermission { name: bytes("writer"), permission });
    assert_rejected_since([8, 0, 0], &[by("root", grant)]);

    for patch in [9, 10] {
        let revoke = Command::AsUser(
            Caller { user: bytes("root"), revision: 1 },
            Box::new(Command::LeaseRevoke { id: 1 }),
        );
        assert_eq!(
            applies(&mut machine(), Some(GoRelease { minor: 5, patch }), revoke),
            patch == 10
        );
    }
}

#[test]
fn overlapping_alarms_follow_the_release_instead_of_the_cluster_version() {
    for minor in [5, 6] {
        let mut machine = machine();
        let release = Some(GoRelease { minor, patch: 0 });
        machine.apply(Command::ClusterVersion("3.5.0".into())).unwrap();
        for kind in [AlarmKind::Corrupt, AlarmKind::NoSpace] {
            assert!(applies(&mut machine, release, alarm(AlarmAction::Activate, kind)));
        }
        assert_eq!(
            applies(&mut machine, release, by("root", Command::DeleteRange(delete("own", "")))),
            minor == 5
        );
    }
}

#[test]
fn alarm_suspends_permissions_until_it_is_cleared_or_a_go_member_starts() {
    let activate = alarm(AlarmAction::Activate, AlarmKind::NoSpace);
    assert_rejected_since([36, 0, 0], &[activate.clone(), forbidden_delete()]);

    let start = Command::MemberAttributes { id: 1, name: "m1".into(), client_urls: Vec::new() };
    for (release, command, stays_suspended) in [
        (OLD, start.clone(), true),
        (None, start, false),
        (OLD, alarm(AlarmAction::Deactivate, AlarmKind::NoSpace), false),
    ] {
        let mut machine = machine();
        assert!(applies(&mut machine, OLD, activate.clone()));

        let mut cursor = machine.keyspace.begin_snapshot();
        let mut chunks =
            std::iter::from_fn(|| machine.keyspace.snapshot_chunk(&mut cursor, 1 << 20));
        machine.keyspace = Keyspace::restore(&mut chunks).unwrap();

        assert!(applies(&mut machine, release, command));
        assert_eq!(applies(&mut machine, OLD, forbidden_delete()), stays_suspended);
    }

    let mut machine = machine();
    assert!(
        applies(&mut machine, None, activate) && !applies(&mut machine, None, forbidden_delete())
    );
}
