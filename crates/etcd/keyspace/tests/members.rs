//! Members, alarms and versions.

use crate::kit::{Machine, put};
use consensus::StateMachine;
use keyspace::{
    Alarm, AlarmAction, AlarmKind, AlarmRequest, Command, DowngradeState, KeyspaceError,
    KeyspaceResponse, Member, MemberChange, Op, Query, TxnRequest,
};

fn member(id: u64, url: &str) -> Member {
    Member { id, name: format!("m{id}"), peer_urls: vec![url.to_string()], ..Member::default() }
}

fn change(machine: &mut Machine, change: MemberChange) -> Result<(), KeyspaceError> {
    let checked = machine.keyspace.check_member_change(&change);
    let applied = machine.apply(Command::Member(change)).map(drop);
    assert_eq!(checked, applied, "validation and apply disagree");
    applied
}

fn ids(machine: &Machine) -> (Vec<u64>, Vec<u64>) {
    match machine.keyspace.read(Query::Members) {
        Ok(KeyspaceResponse::Members(response)) => {
            (response.members.iter().map(|member| member.id).collect(), response.removed)
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn member_change_validation_matches_apply() {
    let mut machine = Machine::default();
    let learner = |id, url| Member { is_learner: true, ..member(id, url) };
    assert_eq!(change(&mut machine, MemberChange::Add(member(2, "http://b"))), Ok(()));
    assert_eq!(change(&mut machine, MemberChange::Add(member(1, "http://a"))), Ok(()));
    assert_eq!(
        change(&mut machine, MemberChange::Add(member(1, "http://x"))),
        Err(KeyspaceError::MemberExists)
    );
    assert_eq!(
        change(&mut machine, MemberChange::Add(member(3, "http://a"))),
        Err(KeyspaceError::PeerUrlExists)
    );
    assert_eq!(change(&mut machine, MemberChange::Add(learner(3, "http://c"))), Ok(()));
    assert_eq!(
        change(&mut machine, MemberChange::Add(learner(4, "http://d"))),
        Err(KeyspaceError::TooManyLearners)
    );
    assert_eq!(
        change(&mut machine, MemberChange::Promote { id: 1 }),
        Err(KeyspaceError::MemberNotLearner)
    );
    assert_eq!(
        change(&mut machine, MemberChange::Promote { id: 9 }),
        Err(KeyspaceError::MemberNotFound)
    );
    assert_eq!(change(&mut machine, MemberChange::Promote { id: 3 }), Ok(()));
    let update = |id, url: &str| MemberChange::Update {
        id,
        peer_urls: vec![url.to_string()],
        is_learner: false,
    };
    assert_eq!(change(&mut machine, update(1, "http://c")), Err(KeyspaceError::PeerUrlExists));
    assert_eq!(
        change(&mut machine, update(1, "http://a")),
        Ok(()),
        "a member may keep its own URL"
    );
    assert_eq!(change(&mut machine, update(9, "http://z")), Err(KeyspaceError::MemberNotFound));
    assert_eq!(change(&mut machine, MemberChange::Remove { id: 2 }), Ok(()));
    assert_eq!(
        change(&mut machine, MemberChange::Remove { id: 2 }),
        Err(KeyspaceError::MemberNotFound)
    );
    assert_eq!(
        change(&mut machine, MemberChange::Add(member(2, "http://e"))),
        Err(KeyspaceError::MemberNotFound),
        "a removed id cannot be reused"
    );
    assert_eq!(ids(&machine), (vec![1, 3], vec![2]));
}

#[test]
fn member_publishes_attributes() {
    let mut machine = Machine::default();
    change(&mut machine, MemberChange::Add(member(1, "http://a"))).unwrap();
    let attributes = |id| Command::MemberAttributes {
        id,
        name: "new".into(),
        client_urls: vec!["http://client".into()],
    };
    assert_eq!(machine.apply(attributes(1)), Ok(KeyspaceResponse::Done));
    assert_eq!(
        machine.apply(attributes(9)),
        Ok(KeyspaceResponse::Done),
        "an unknown member is ignored"
    );
    let members: Vec<_> = machine.keyspace.members().cloned().collect();
    let expected = Member {
        name: "new".into(),
        client_urls: vec!["http://client".into()],
        ..member(1, "http://a")
    };
    assert_eq!(members, [expected]);
}

#[test]
fn versions_and_alarms_are_stored() {
    let mut machine = Machine::default();
    let downgrade = DowngradeState { enabled: true, version: "3.4.0".into() };
    let alarm = |action, alarm| Command::Alarm(AlarmRequest { action, member: 1, alarm });
    machine.apply(Command::ClusterVersion("3.5.0".into())).unwrap();
    machine.apply(Command::Downgrade(downgrade.clone())).unwrap();
    machine.apply(alarm(AlarmAction::Activate, AlarmKind::Corrupt)).unwrap();
    let status = machine.keyspace.status();
    assert_eq!(status.cluster_version.as_deref(), Some("3.5.0"));
    assert_eq!(status.downgrade, downgrade);
    assert_eq!(status.alarms, [Alarm { alarm: AlarmKind::Corrupt, member: 1 }]);

    assert_eq!(machine.put(put("a", "")), Err(KeyspaceError::Corrupt));
    assert_eq!(machine.compact(1), Err(KeyspaceError::Corrupt));
    machine.apply(alarm(AlarmAction::Deactivate, AlarmKind::Corrupt)).unwrap();
    assert!(machine.put(put("a", "")).is_ok());
}

#[test]
fn alarms_follow_the_rules_of_the_cluster_version() {
    for (version, expected) in [
        ("3.5.0", Ok(())),
        ("3.6.0", Err(KeyspaceError::NoSpace)),
        ("3.7.0", Err(KeyspaceError::NoSpace)),
    ] {
        let mut machine = Machine::default();
        let alarm = |action, alarm| Command::Alarm(AlarmRequest { action, member: 1, alarm });
        let txn = |op| TxnRequest { success: vec![op], ..TxnRequest::default() };
        machine.apply(Command::ClusterVersion(version.into())).unwrap();
        machine.apply(alarm(AlarmAction::Activate, AlarmKind::NoSpace)).unwrap();
        let nested_put = Command::Txn(txn(Op::Txn(txn(Op::Put(put("a", ""))))));
        assert_eq!(machine.apply(nested_put).map(drop), expected, "nested put at {version}");
        machine.apply(alarm(AlarmAction::Activate, AlarmKind::Corrupt)).unwrap();
        machine.apply(alarm(AlarmAction::Deactivate, AlarmKind::Corrupt)).unwrap();
        assert_eq!(machine.put(put("a", "")).map(drop), expected, "remaining alarm at {version}");
    }
}

#[test]
fn downgrade_target_is_retained_until_the_version_rises() {
    let mut machine = Machine::default();
    machine
        .apply(Command::Downgrade(DowngradeState { enabled: true, version: "3.5.0".into() }))
        .unwrap();
    machine.apply(Command::ClusterVersion("3.5.0".into())).unwrap();
    machine.apply(Command::Downgrade(DowngradeState::default())).unwrap();
    assert!(
        machine.keyspace.was_downgraded() && machine.keyspace.status().downgrade.target().is_none()
    );
    machine.apply(Command::ClusterVersion("3.6.0".into())).unwrap();
    assert_eq!(machine.keyspace.status().downgrade, DowngradeState::default());
}

#[test]
fn learner_limit_comes_from_the_entry_or_else_follows_etcd() {
    let learner = |id, url| Member { is_learner: true, ..member(id, url) };
    for (version, setting, in_entry, is_accepted) in [
        ("3.6.0", 1, Some(2), true),
        ("3.6.0", 2, Some(1), false),
        ("3.6.0", 2, None, true),
        ("3.6.0", 1, None, false),
        ("3.5.0", 2, None, false),
    ] {
        let mut machine = Machine::default();
        machine.keyspace.set_learners_max(setting);
        machine.apply(Command::ClusterVersion(version.into())).unwrap();
        change(&mut machine, MemberChange::Add(learner(1, "http://a"))).unwrap();
        let second = match in_entry {
            Some(learners_max) => {
                MemberChange::AddLearner { member: learner(2, "http://b"), learners_max }
            }
            None => MemberChange::Add(learner(2, "http://b")),
        };
        assert_eq!(
            change(&mut machine, second).is_ok(),
            is_accepted,
            "{version} {setting} {in_entry:?}"
        );
    }
}
