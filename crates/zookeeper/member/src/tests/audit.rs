//! Audit events of writes whose client gets no reply, and the size of events.

use super::*;
use crate::AuditResult;
use zookeeper_wire::client::RequestBody;

#[test]
fn write_is_audited_after_its_client_disconnects() {
    let mut harness = Harness::new();
    harness.connections.enable_audit(Position::ZERO);
    let id = harness.client();
    harness.call(id, &RequestWithHeader::write(1, create("/a", "")));
    harness.disconnect(id);
    harness.run_iteration();
    let events = harness.connections.take_audit_events();
    assert!(
        matches!(&events[..], [event] if event.result == AuditResult::Success && event.client.is_some()),
        "{events:?}"
    );
}

#[test]
fn write_with_unknown_outcome_is_audited_as_invoked() {
    let mut harness = Harness::new();
    harness.connections.enable_audit(Position::ZERO);
    let id = harness.client();
    harness.call(id, &RequestWithHeader::write(1, create("/a", "")));
    harness.call(
        id,
        &RequestWithHeader::write(2, WriteOp::Multi(vec![create("/b", ""), set("/c", "")])),
    );
    let token = harness.connections.take_requests().writes[0].0;
    harness
        .connections
        .on_response(token, RequestResult::Rejected(replica::Rejection::LeaderChanged));
    let events = [harness.connections.take_audit_events(), harness.connections.finish_audit()];
    assert!(events.iter().flatten().all(|event| event.result == AuditResult::Invoked));
    let paths = events
        .each_ref()
        .map(|events| events.iter().filter_map(|event| event.path.as_deref()).collect::<String>());
    assert_eq!(paths, ["/a", "/b/c"]);
}

#[test]
fn long_digest_user_name_is_omitted() {
    let mut harness = Harness::new();
    harness.connections.enable_audit(Position::ZERO);
    let id = harness.client();
    for user in ["x".repeat(15_000), "bob".to_owned()] {
        let request = RequestBody::Auth {
            scheme: "digest".to_owned(),
            auth: Some(Bytes::from(format!("{user}:secret"))),
        };
        harness.call(id, &RequestWithHeader { xid: -4, op: zookeeper_wire::opcode::AUTH, request });
    }
    harness.call(id, &RequestWithHeader::write(1, create("/a", "")));
    harness.run_iteration();
    let events = harness.connections.take_audit_events();
    let users = &events[0].client.as_ref().unwrap().users;
    assert!(users.len() < 100 && users.contains("bob") && users.contains("..."), "{users}");
}

#[test]
fn credentials_without_a_colon_are_omitted() {
    let mut harness = Harness::new();
    harness.connections.enable_audit(Position::ZERO);
    let id = harness.client();
    for credentials in ["secret", "bob:secret"] {
        let request =
            RequestBody::Auth { scheme: "digest".to_owned(), auth: Some(Bytes::from(credentials)) };
        harness.call(id, &RequestWithHeader { xid: -4, op: zookeeper_wire::opcode::AUTH, request });
    }
    harness.call(id, &RequestWithHeader::write(1, create("/a", "")));
    harness.run_iteration();
    let events = harness.connections.take_audit_events();
    let users = &events[0].client.as_ref().unwrap().users;
    assert!(users.contains("bob") && !users.contains("secret"), "{users}");
}
