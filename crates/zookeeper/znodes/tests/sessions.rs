//! Tests of the session lifecycle, and of automatic deletion of containers and TTL nodes.

use crate::support::{Leader, ME, SESSION, create, create_as, delete, ephemeral, set};
use consensus::{Instant, NodeId, SessionMessage, StateMachine};
use core::time::Duration;
use znodes::{
    Change, CreateMode, ErrorCode, Event, NodeEventKind, OpResponse, QueryOp, Settings, Tree,
    WriteOp,
};

const OTHER: NodeId = NodeId(2);

fn leader() -> Leader {
    Leader::new(Settings {
        tick: Duration::from_secs(2),
        extended_types: true,
        ..Settings::default()
    })
}

fn ttl(ttl: i64) -> CreateMode {
    CreateMode::Ttl { ttl, sequential: false }
}

#[test]
fn closing_session_deletes_ephemerals() {
    let mut leader = leader();
    leader.create_session(7);
    leader.execute(create("/a", "")).unwrap();
    for path in ["/a/1", "/a/2", "/3"] {
        leader.execute_as(7, &[], ephemeral(path)).unwrap();
    }
    leader.execute_as(7, &[], delete("/a/1", -1)).unwrap();
    assert_eq!(leader.stat("/3").ephemeral_owner, 7);
    assert_eq!(leader.tree.ephemerals_count(), 2);
    leader.events.clear();
    // One create and one delete are still pending when closeSession is prepared.
    let request = leader.request(7, &[], ephemeral("/a/4"));
    let pending_create = leader.prepare(ME, request);
    let request = leader.request(7, &[], delete("/a/2", -1));
    let pending_delete = leader.prepare(ME, request);
    let request = leader.request(7, &[], WriteOp::CloseSession);
    let close = leader.prepare(ME, request);
    assert_eq!(close.change, Change::CloseSession { paths: vec!["/3".into(), "/a/4".into()] });
    for txn in [pending_create, pending_delete] {
        leader.apply(txn).unwrap();
    }
    leader.events.clear();
    assert_eq!(leader.apply(close), Ok(OpResponse::SessionClosed));
    let events: Vec<String> = leader.events.iter().map(|event| event.to_string()).collect();
    assert_eq!(events, ["/3 was deleted", "/a/4 was deleted", "session 0x7 ended"]);
    assert_eq!(leader.tree.ephemerals_count(), 0);
    assert_eq!(leader.tree.sessions().keys().collect::<Vec<_>>(), [&SESSION]);
    assert_eq!(leader.tree.digest_mismatches(), (0, None));
    assert_eq!(leader.execute(delete("/a", -1)), Ok(OpResponse::Deleted));
}

#[test]
fn second_close_keeps_nodes_of_other_sessions() {
    let mut leader = leader();
    leader.create_session(7);
    leader.execute_as(7, &[], ephemeral("/e")).unwrap();
    let mut prepare = |session, op| {
        let request = leader.request(session, &[], op);
        leader.prepare(ME, request)
    };
    let txns = [
        prepare(7, WriteOp::CloseSession),
        prepare(SESSION, ephemeral("/e")),
        prepare(7, WriteOp::CloseSession),
    ];
    assert_eq!(txns[2].change, Change::CloseSession { paths: vec![] });
    for txn in txns {
        leader.apply(txn).unwrap();
    }
    assert_eq!(leader.stat("/e").ephemeral_owner, SESSION);
}

#[test]
fn closing_session_rejects_requests() {
    let mut leader = leader();
    let request = leader.request(SESSION, &[], WriteOp::CloseSession);
    let close = leader.prepare(ME, request);
    let request = leader.request(SESSION, &[], create("/late", ""));
    let late = leader.prepare(ME, request);
    leader.apply(close).unwrap();
    assert_eq!(leader.apply(late), Err(ErrorCode::SessionExpired));
    assert_eq!(leader.execute(create("/later", "")), Err(ErrorCode::SessionExpired));
    assert_eq!(leader.execute(ephemeral("/later")), Err(ErrorCode::SessionExpired));
    // closeSession is idempotent, because a client may retry it.
    assert_eq!(leader.execute(WriteOp::CloseSession), Ok(OpResponse::SessionClosed));
}

#[test]
fn revalidation_moves_session_ownership() {
    let mut leader = leader();
    let request = leader.request(SESSION, &[], create("/stray", ""));
    let stray = leader.prepare(OTHER, request);
    assert_eq!(leader.apply(stray), Err(ErrorCode::SessionMoved));
    let revalidate = SessionMessage::Revalidate { session: SESSION, timeout: 10_000 };
    assert_eq!(
        leader.on_session_note(OTHER, revalidate),
        Some(SessionMessage::Revalidated { session: SESSION, valid: true })
    );
    let record = leader.tree.take_session_request().unwrap();
    let record = leader.prepare(OTHER, record);
    assert!(record.moves_session_to(OTHER) && !record.moves_session_to(ME));
    assert_eq!(leader.apply(record), Err(ErrorCode::SessionMoved));
    let request = leader.request(SESSION, &[], create("/a", ""));
    let moved = leader.prepare(OTHER, request);
    assert!(leader.apply(moved).is_ok());
    assert_eq!(leader.execute(create("/b", "")), Err(ErrorCode::SessionMoved));
    // Even inside a multi, SessionMoved fails the whole request.
    assert_eq!(
        leader.execute(WriteOp::Multi(vec![create("/b", "")])),
        Err(ErrorCode::SessionMoved)
    );
    let revalidate = SessionMessage::Revalidate { session: 99, timeout: 10_000 };
    assert_eq!(
        leader.on_session_note(OTHER, revalidate),
        Some(SessionMessage::Revalidated { session: 99, valid: false })
    );
    assert_eq!(leader.tree.take_session_request(), None);
}

#[test]
fn queued_writes_fail_even_if_the_session_has_returned() {
    let mut leader = leader();
    let revalidate = |leader: &mut Leader, server| {
        leader.on_session_note(
            server,
            SessionMessage::Revalidate { session: SESSION, timeout: 10_000 },
        );
        leader.tree.take_session_request().unwrap()
    };
    let away = revalidate(&mut leader, OTHER);
    assert_eq!(leader.execute(create("/first", "")), Err(ErrorCode::SessionMoved));
    let back = revalidate(&mut leader, ME);
    for (server, record) in [(OTHER, away), (ME, back)] {
        assert_eq!(leader.execute(create("/queued", "")), Err(ErrorCode::SessionMoved));
        let record = leader.prepare(server, record);
        leader.apply(record).unwrap_err();
    }
    assert!(leader.execute(create("/new", "")).is_ok());
    // A reconnect to the same server fails no queued write.
    revalidate(&mut leader, ME);
    assert!(leader.execute(create("/queued", "")).is_ok());
}

#[test]
fn standalone_server_records_no_moves() {
    let mut leader = Leader::new(Settings { standalone: true, ..Settings::default() });
    leader.on_session_note(ME, SessionMessage::Revalidate { session: SESSION, timeout: 10_000 });
    assert_eq!(leader.tree.take_session_request(), None);
    assert!(leader.execute(create("/a", "")).is_ok());
}

#[test]
fn idle_session_expires_at_first_tick_after_timeout() {
    let mut leader = leader();
    leader.execute(ephemeral("/e")).unwrap();
    leader.advance_clock(9_000);
    leader.on_session_note(OTHER, SessionMessage::Touched(vec![(SESSION, 10_000), (99, 10_000)]));
    // The session's bucket is due at 12 s, but the session has been touched since.
    leader.advance_clock(10_000);
    assert_eq!(leader.run_timers(), vec![]);
    assert_eq!(leader.tree.deadline(), Instant::from_nanos(20_000_000_000));
    leader.advance_clock(1_000);
    assert_eq!(leader.run_timers(), vec![Ok(OpResponse::SessionClosed)]);
    assert_eq!(leader.tree.stat("/e"), None);
    assert!(matches!(leader.events.last(), Some(Event::SessionClosed(SESSION))));
}

#[test]
fn new_leader_restarts_session_timeouts() {
    let mut leader = leader();
    leader.advance_clock(9_999);
    leader.tree.on_step_down();
    assert_eq!(leader.tree.deadline(), Instant::NEVER);
    assert_eq!(
        leader
            .on_session_note(ME, SessionMessage::Revalidate { session: SESSION, timeout: 10_000 }),
        None
    );
    leader.tree.lead(leader.now);
    leader.advance_clock(10_000);
    assert_eq!(leader.run_timers(), vec![]);
    // The first server to send a request becomes the session's owner.
    let request = leader.request(SESSION, &[], create("/a", ""));
    let txn = leader.prepare(OTHER, request);
    assert!(leader.apply(txn).is_ok());
    leader.advance_clock(2_000);
    assert_eq!(leader.run_timers(), vec![Ok(OpResponse::SessionClosed)]);
}

#[test]
fn losing_leadership_discards_pending_changes() {
    let mut leader = leader();
    let request = leader.request(SESSION, &[], create("/a", ""));
    let lost = leader.prepare(ME, request);
    leader.tree.on_step_down();
    leader.tree.lead(leader.now);
    leader.next = lost.header.position;
    assert!(leader.execute(create("/a", "")).is_ok());
    assert_eq!(leader.tree.digest_mismatches(), (0, None));
}

#[test]
fn ephemerals_are_listed_by_session_and_prefix() {
    let mut leader = leader();
    leader.create_session(7);
    for (session, path) in [(SESSION, "/ab"), (SESSION, "/b"), (7, "/abc")] {
        leader.execute_as(session, &[], ephemeral(path)).unwrap();
    }
    let list = |prefix: &str| leader.read(QueryOp::GetEphemerals { prefix: prefix.into() });
    assert_eq!(list("/"), Ok(OpResponse::Paths(vec!["/ab".into(), "/b".into()])));
    assert_eq!(list(" "), Ok(OpResponse::Paths(vec!["/ab".into(), "/b".into()])));
    assert_eq!(list("/a"), Ok(OpResponse::Paths(vec!["/ab".into()])));
}

#[test]
fn container_is_deleted_after_last_child() {
    let mut leader = leader();
    leader.execute(create_as("/c", "", CreateMode::Container)).unwrap();
    leader.execute(create_as("/new", "", CreateMode::Container)).unwrap();
    assert_eq!(leader.stat("/c").ephemeral_owner, 0, "the container marker is hidden from clients");
    leader.execute(create("/c/x", "")).unwrap();
    let keep_alive = |leader: &mut Leader| {
        for _ in 0..12 {
            leader.advance_clock(5_000);
            leader.on_session_note(ME, SessionMessage::Touched(vec![(SESSION, 10_000)]));
        }
    };
    keep_alive(&mut leader);
    assert_eq!(leader.run_timers(), vec![]);
    leader.execute(delete("/c/x", -1)).unwrap();
    keep_alive(&mut leader);
    assert_eq!(leader.run_timers(), vec![Ok(OpResponse::Deleted)]);
    assert_eq!(leader.tree.stat("/c"), None);
    // This container never had a child.
    assert!(leader.tree.stat("/new").is_some());
}

#[test]
fn delete_container_rechecks_node() {
    let mut leader = leader();
    leader.execute(create_as("/c", "", CreateMode::Container)).unwrap();
    leader.execute(create("/p", "")).unwrap();
    leader.execute(create("/c/x", "")).unwrap();
    assert_eq!(
        leader.execute_as(0, &[], WriteOp::DeleteContainer { path: "/c".into() }),
        Err(ErrorCode::NotEmpty)
    );
    assert_eq!(
        leader.execute_as(0, &[], WriteOp::DeleteContainer { path: "/p".into() }),
        Err(ErrorCode::BadVersion)
    );
    assert_eq!(
        leader.execute_as(0, &[], WriteOp::DeleteContainer { path: "/q".into() }),
        Err(ErrorCode::NoNode)
    );
}

#[test]
fn ttl_counts_from_last_modification() {
    let mut leader = leader();
    for bad in [0, -1, 1 << 40] {
        assert_eq!(
            leader.execute(create_as("/t", "", ttl(bad))),
            Err(ErrorCode::BadArguments),
            "{bad}"
        );
    }
    leader.execute(create_as("/t", "", ttl(70_000))).unwrap();
    leader.execute(create_as("/u", "", ttl(70_000))).unwrap();
    assert_eq!(leader.tree.ttl_count(), 2);
    let advance_minute = |leader: &mut Leader| {
        leader.advance_clock(60_000);
        leader.on_session_note(ME, SessionMessage::Touched(vec![(SESSION, 100_000)]));
        leader.run_timers()
    };
    leader.on_session_note(ME, SessionMessage::Touched(vec![(SESSION, 100_000)]));
    assert_eq!(advance_minute(&mut leader), vec![]);
    leader.execute(set("/u", "", -1)).unwrap();
    assert_eq!(advance_minute(&mut leader), vec![Ok(OpResponse::Deleted)]);
    assert_eq!((leader.tree.stat("/t"), leader.tree.ttl_count()), (None, 1));
    assert_eq!(advance_minute(&mut leader), vec![Ok(OpResponse::Deleted)]);
}

#[test]
fn ttl_node_that_is_modified_after_the_scan_is_kept() {
    let container_check_interval = Duration::from_secs(3);
    let mut leader = Leader::new(Settings {
        containers_per_minute: 60,
        container_check_interval,
        extended_types: true,
        ..Settings::default()
    });
    for path in ["/a", "/b"] {
        leader.execute(create_as(path, "", ttl(2_000))).unwrap();
    }
    leader.advance_clock(3_000);
    assert_eq!(leader.run_timers(), [Ok(OpResponse::Deleted)]);
    leader.execute(set("/b", "renewed", -1)).unwrap();
    leader.advance_clock(1_000);
    assert_eq!(leader.run_timers(), [Err(ErrorCode::BadVersion)]);
    assert!(leader.tree.stat("/b").is_some());
}

#[test]
fn container_deletions_are_rate_limited() {
    let settings = Settings {
        containers_per_minute: 60,
        container_check_interval: Duration::from_secs(1),
        ..Settings::default()
    };
    let mut leader = Leader::new(settings);
    for path in ["/a", "/b", "/c"] {
        leader.execute(create_as(path, "", CreateMode::Container)).unwrap();
        leader.execute(create(&format!("{path}/x"), "")).unwrap();
        leader.execute(delete(&format!("{path}/x"), -1)).unwrap();
    }
    leader.advance_clock(1_000);
    assert_eq!(leader.run_timers().len(), 1);
    assert_eq!(leader.run_timers().len(), 0);
    leader.advance_clock(999);
    assert_eq!(leader.run_timers().len(), 0);
    leader.advance_clock(1);
    assert_eq!(leader.run_timers().len(), 1);
}

#[test]
fn container_deletion_emits_event() {
    let mut leader = leader();
    leader.execute(create_as("/c", "", CreateMode::Container)).unwrap();
    leader.execute(create("/c/x", "")).unwrap();
    leader.execute(delete("/c/x", -1)).unwrap();
    leader.events.clear();
    leader.execute_as(0, &[], WriteOp::DeleteContainer { path: "/c".into() }).unwrap();
    assert!(matches!(leader.events[..], [Event::Node { kind: NodeEventKind::Deleted, .. }]));
}

#[test]
fn internal_requests_have_unique_cxids() {
    let mut leader = leader();
    for session in 1..=50 {
        leader.create_session(session);
    }
    leader.advance_clock(60_000);
    let mut cxids: Vec<i32> =
        leader.tree.due(leader.now).into_iter().map(|request| request.cxid).collect();
    assert_eq!(cxids.len(), 51);
    cxids.dedup();
    assert_eq!(cxids.len(), 51);
    assert!(cxids.iter().all(|&cxid| cxid < 0));
}

#[test]
fn ttl_marker_reads_as_session_without_extended_types() {
    let mut leader = leader();
    leader.execute(create_as("/t", "", ttl(1))).unwrap();
    let chunks = crate::support::snapshot(&mut leader.tree, 1_000);
    let plain = Tree::restore_with(Settings::default(), &mut chunks.into_iter()).unwrap();
    assert_eq!(plain.stat("/t").unwrap().ephemeral_owner as u64, 0xff00_0000_0000_0001);
}

/// Regression test: a leader that mistook the TTL marker for a dead session deleted the nodes on
/// all servers.
#[test]
fn leader_does_not_expire_ttl_marker_as_session() {
    let mut leader = leader();
    leader.execute(create_as("/year", "", ttl(365 * 86_400_000))).unwrap();
    leader.execute(create_as("/longest", "", ttl(0xff_ffff_ffff))).unwrap();
    assert_eq!(leader.tree.unrecognized_ttl(), None);
    let chunks = crate::support::snapshot(&mut leader.tree, 1_000);
    let plain = Tree::restore_with(Settings::default(), &mut chunks.into_iter()).unwrap();
    assert_eq!(plain.unrecognized_ttl(), Some("/year"));
    let mut leader = Leader::with(plain);
    leader.advance_clock(3_600_000);
    // Only the idle session expires.
    assert_eq!(leader.run_timers().len(), 1);
    assert!(leader.tree.stat("/year").is_some() && leader.tree.stat("/longest").is_some());
}

#[test]
fn local_session_can_write() {
    const LOCAL: i64 = 0x0200_0000_0000_0007;
    let settings = || Settings { me: ME, local_sessions: true, ..Settings::default() };
    let mut leader = Leader::new(settings());
    leader.execute_as(LOCAL, &[], create("/a", "")).unwrap();
    leader.execute_as(LOCAL, &[], set("/a", "1", 0)).unwrap();
    // An ephemeral node requires a global session.
    assert_eq!(leader.execute_as(LOCAL, &[], ephemeral("/e")), Err(ErrorCode::SessionExpired));
    leader.create_session(LOCAL);
    leader.execute_as(LOCAL, &[], ephemeral("/e")).unwrap();
    // A closed global session stays closed, even if a lagging server still forwards its requests.
    leader.execute_as(LOCAL, &[], WriteOp::CloseSession).unwrap();
    assert_eq!(leader.execute_as(LOCAL, &[], create("/late", "")), Err(ErrorCode::SessionExpired));
    // The leader can have local sessions too. With the setting disabled, no server can.
    leader.execute_as(0x0100_0000_0000_0007, &[], create("/b", "")).unwrap();
    let mut leader = Leader::new(Settings { local_sessions: false, ..settings() });
    assert_eq!(leader.execute_as(LOCAL, &[], create("/a", "")), Err(ErrorCode::SessionExpired));
}
