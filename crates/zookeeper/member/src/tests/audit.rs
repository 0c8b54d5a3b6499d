//! Audit events of writes whose client gets no reply.

use super::*;
use crate::AuditResult;

#[test]
fn write_is_audited_after_its_client_disconnects() {
    let mut harness = Harness::new();
    harness.connections.enable_audit(Position::ZERO);
    let id = harness.client();
    harness.call(id, &RequestWithHeader::write(1, create("/a", "")));
    harness.disconnect(id);
    harness.run_iteration();
    let events = harness.connections.take_audit_events();
    assert!(matches!(&events[..], [event] if event.result == AuditResult::Success && event.client.is_some()), "{events:?}");
}

#[test]
fn write_with_unknown_outcome_is_audited_as_invoked() {
    let mut harness = Harness::new();
    harness.connections.enable_audit(Position::ZERO);
    let id = harness.client();
    harness.call(id, &RequestWithHeader::write(1, create("/a", "")));
    harness.call(id, &RequestWithHeader::write(2, WriteOp::Multi(vec![create("/b", ""), set("/c", "")])));
    let token = harness.connections.take_requests().writes[0].0;
    harness.connections.on_response(token, RequestResult::Rejected(replica::Rejection::LeaderChanged));
    let events = [harness.connections.take_audit_events(), harness.connections.finish_audit()];
    assert!(events.iter().flatten().all(|event| event.result == AuditResult::Invoked));
    let paths = events.each_ref().map(|events| events.iter().filter_map(|event| event.path.as_deref()).collect::<String>());
    assert_eq!(paths, ["/a", "/b/c"]);
}
