//! Tests of SASL client authentication.

use super::Harness;
use crate::{KerberosOutcome, LoginSettings};
use bytes::Bytes;
use std::collections::BTreeMap;
use std::string::String;
use std::{borrow::ToOwned, vec};
use zookeeper_wire::client::{RequestBody, RequestWithHeader};
use zookeeper_wire::digest_md5::CLIENTS;
use zookeeper_wire::opcode;

fn sasl(xid: i32, token: &[u8]) -> RequestWithHeader {
    RequestWithHeader {
        xid,
        op: opcode::SASL,
        request: RequestBody::Sasl { token: Bytes::copy_from_slice(token) },
    }
}

fn logins() -> LoginSettings {
    let users = ["bob", "ann"].map(|user| (user.to_owned(), "secret".to_owned()));
    LoginSettings {
        users: Some(BTreeMap::from(users)),
        super_users: vec!["ann".to_owned()],
        ..LoginSettings::default()
    }
}

/// Returns the token of a SASL reply as a string.
fn token_text(output: &[u8]) -> String {
    String::from_utf8(output[24..].to_vec()).expect("token is UTF-8")
}

/// Runs a DIGEST-MD5 exchange and returns the server's final reply.
fn authenticate(
    harness: &mut Harness,
    id: crate::ConnectionId,
    user: &str,
    password: &str,
) -> vec::Vec<u8> {
    harness.call(id, &sasl(1, b""));
    let challenge = token_text(&harness.output(id));
    let response =
        CLIENTS.respond(challenge.as_bytes(), "c", user, password).expect("valid challenge");
    harness.call(id, &sasl(2, &response.text));
    harness.output(id).to_vec()
}

fn auth_schemes(harness: &Harness, id: crate::ConnectionId) -> vec::Vec<String> {
    harness
        .connections
        .table
        .get(id)
        .map(|connection| connection.ids.iter().map(|id| id.scheme.clone()).collect())
        .unwrap_or_default()
}

#[test]
fn client_authenticates_only_once() {
    let mut harness = Harness::with(|settings| settings.logins = logins());
    let id = harness.client();
    assert!(token_text(&authenticate(&mut harness, id, "bob", "secret")).starts_with("rspauth="));
    assert_eq!(auth_schemes(&harness, id), ["ip", "sasl"]);
    harness.call(id, &sasl(3, b""));
    assert_eq!(
        harness.output(id)[16..],
        [0xff, 0xff, 0xff, 0x8d, 0xff, 0xff, 0xff, 0xff],
        "expected AUTHFAILED with a null token"
    );
    assert!(harness.is_closed(id));

    let other = harness.client();
    authenticate(&mut harness, other, "ann", "secret");
    assert_eq!(auth_schemes(&harness, other), ["ip", "sasl", "super"]);
}

#[test]
fn challenge_is_unique_per_connection() {
    let mut harness = Harness::with(|settings| settings.logins = logins());
    let mut challenge = || {
        let id = harness.client();
        harness.call(id, &sasl(1, b""));
        let challenge = token_text(&harness.output(id));
        harness.disconnect(id);
        challenge
    };
    assert_ne!(challenge(), challenge());
}

#[test]
fn failed_client_is_disconnected_unless_allowed() {
    for (allow_failed_clients, required, error) in [
        (false, "", Some(-115_i32)),
        (false, "sasl", Some(-124)),
        (true, "", None),
        (true, "sasl", Some(-124)),
    ] {
        let required =
            Some(required.to_owned()).filter(|scheme| !scheme.is_empty()).into_iter().collect();
        let mut harness = Harness::with(|settings| {
            settings.logins = LoginSettings { allow_failed_clients, required, ..logins() }
        });
        let id = harness.client();
        let output = authenticate(&mut harness, id, "bob", "wrong");
        assert_eq!(output[16..20], error.unwrap_or(0).to_be_bytes());
        assert_eq!(
            (harness.is_closed(id), auth_schemes(&harness, id).contains(&"sasl".to_owned())),
            (error.is_some(), false)
        );
    }
}

/// Sets up a server that requires SASL, and a client that has pipelined two tokens and a ping.
fn pipelining_client() -> (Harness, crate::ConnectionId) {
    let required = vec!["sasl".to_owned()];
    let mut harness = Harness::with(|settings| {
        settings.logins = LoginSettings { use_kerberos: true, required, ..LoginSettings::default() }
    });
    let id = harness.client();
    for call in [
        sasl(1, b"ticket"),
        sasl(2, b"choice"),
        RequestWithHeader { xid: -2, op: opcode::PING, request: RequestBody::Ping },
    ] {
        harness.call(id, &call);
    }
    assert_eq!(harness.connections.take_tokens(), [(id, Bytes::from_static(b"ticket"))]);
    assert!(harness.output(id).is_empty() && !harness.connections.wants_input(id));
    (harness, id)
}

fn finish_verification(harness: &mut Harness, id: crate::ConnectionId, outcome: KerberosOutcome) {
    harness.with_view(|connections, view| connections.on_token_verified(view, id, outcome));
}

#[test]
fn requests_wait_for_ticket_verification() {
    let (mut harness, id) = pipelining_client();
    finish_verification(&mut harness, id, KerberosOutcome::Challenge(b"offer".to_vec()));
    assert_eq!(token_text(&harness.output(id)), "offer");
    assert_eq!(harness.connections.take_tokens(), [(id, Bytes::from_static(b"choice"))]);
    finish_verification(&mut harness, id, KerberosOutcome::Authenticated("bob@HOME".to_owned()));
    assert_eq!(harness.received(id), ["2 ok", "-2 ok"]);
    assert_eq!(auth_schemes(&harness, id), ["ip", "sasl"]);
}

#[test]
fn invalid_ticket_discards_later_requests() {
    let (mut harness, id) = pipelining_client();
    finish_verification(&mut harness, id, KerberosOutcome::Rejected("expired".to_owned()));
    assert_eq!(harness.received(id), ["1 error -124"]);
    assert!(harness.is_closed(id) && !harness.connections.has_tokens());
}

#[test]
fn stale_outcome_does_not_apply_to_reused_slot() {
    let (mut harness, id) = pipelining_client();
    harness.disconnect(id);
    let next = harness.client();
    harness.call(next, &sasl(1, b"another ticket"));
    finish_verification(&mut harness, id, KerberosOutcome::Authenticated("bob@HOME".to_owned()));
    assert_eq!(auth_schemes(&harness, next), ["ip"]);
}

#[test]
fn enforced_auth_rejects_anonymous_requests() {
    let required = vec!["digest".to_owned()];
    let mut harness = Harness::with(|settings| {
        settings.logins = LoginSettings { required, ..LoginSettings::default() }
    });
    let ping = RequestWithHeader { xid: -2, op: opcode::PING, request: RequestBody::Ping };
    let digest = RequestBody::Auth {
        scheme: "digest".to_owned(),
        auth: Some(Bytes::from_static(b"bob:secret")),
    };
    let authenticated = harness.client();
    harness.call(authenticated, &RequestWithHeader { xid: -4, op: opcode::AUTH, request: digest });
    harness.call(authenticated, &ping);
    assert_eq!(harness.received(authenticated), ["-4 ok", "-2 ok"]);
    let anonymous = harness.client();
    harness.call(anonymous, &ping);
    assert_eq!(harness.received(anonymous), ["-2 error -124"]);
    assert!(harness.is_closed(anonymous));
}
