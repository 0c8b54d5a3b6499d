//! Tests of SASL client authentication.

use super::World;
use crate::{KerberosOutcome, LoginSettings};
use bytes::Bytes;
use std::collections::BTreeMap;
use std::string::String;
use std::{borrow::ToOwned, vec};
use zookeeper_wire::client::{RequestBody, RequestWithHeader};
use zookeeper_wire::digest_md5::CLIENTS;
use zookeeper_wire::opcode;

fn sasl(xid: i32, token: &[u8]) -> RequestWithHeader {
    RequestWithHeader { xid, op: opcode::SASL, request: RequestBody::Sasl { token: Bytes::copy_from_slice(token) } }
}

fn logins() -> LoginSettings {
    let users = ["bob", "ann"].map(|user| (user.to_owned(), "secret".to_owned()));
    LoginSettings { users: Some(BTreeMap::from(users)), super_users: vec!["ann".to_owned()], ..LoginSettings::default() }
}

/// Returns the token of a SASL reply as a string.
fn text(output: &[u8]) -> String {
    String::from_utf8(output[24..].to_vec()).expect("token is UTF-8")
}

/// Runs a DIGEST-MD5 exchange and returns the server's final reply.
fn log_in(world: &mut World, id: crate::ConnectionId, user: &str, password: &str) -> vec::Vec<u8> {
    world.call(id, &sasl(1, b""));
    let challenge = text(&world.output(id));
    let answer = CLIENTS.answer(challenge.as_bytes(), "c", user, password).expect("valid challenge");
    world.call(id, &sasl(2, &answer.text));
    world.output(id).to_vec()
}

fn known_as(world: &World, id: crate::ConnectionId) -> vec::Vec<String> {
    world.connections.get(id).map(|connection| connection.ids.iter().map(|id| id.scheme.clone()).collect()).unwrap_or_default()
}

#[test]
fn a_client_logs_in_once() {
    let mut world = World::with(|settings| settings.logins = logins());
    let id = world.client();
    assert!(text(&log_in(&mut world, id, "bob", "secret")).starts_with("rspauth="));
    assert_eq!(known_as(&world, id), ["ip", "sasl"]);
    world.call(id, &sasl(3, b""));
    assert_eq!(world.output(id)[16..], [0xff, 0xff, 0xff, 0x8d, 0xff, 0xff, 0xff, 0xff], "expected AUTHFAILED with a null token");
    assert!(world.is_closed(id));

    let other = world.client();
    log_in(&mut world, other, "ann", "secret");
    assert_eq!(known_as(&world, other), ["ip", "sasl", "super"]);
}

#[test]
fn no_two_connections_get_the_same_challenge() {
    let mut world = World::with(|settings| settings.logins = logins());
    let mut challenge = || {
        let id = world.client();
        world.call(id, &sasl(1, b""));
        let challenge = text(&world.output(id));
        world.leave(id);
        challenge
    };
    assert_ne!(challenge(), challenge());
}

#[test]
fn who_fails_to_log_in_goes_unless_it_may_stay() {
    for (failed_may_stay, required, error) in
        [(false, "", Some(-115_i32)), (false, "sasl", Some(-124)), (true, "", None), (true, "sasl", Some(-124))]
    {
        let required = Some(required.to_owned()).filter(|scheme| !scheme.is_empty()).into_iter().collect();
        let mut world = World::with(|settings| settings.logins = LoginSettings { failed_may_stay, required, ..logins() });
        let id = world.client();
        let output = log_in(&mut world, id, "bob", "wrong");
        assert_eq!(output[16..20], error.unwrap_or(0).to_be_bytes());
        assert_eq!((world.is_closed(id), known_as(&world, id).contains(&"sasl".to_owned())), (error.is_some(), false));
    }
}

/// Sets up a server that requires SASL, and a client that has pipelined two tokens and a ping.
fn hasty_client() -> (World, crate::ConnectionId) {
    let required = vec!["sasl".to_owned()];
    let mut world =
        World::with(|settings| settings.logins = LoginSettings { by_tickets: true, required, ..LoginSettings::default() });
    let id = world.client();
    for call in
        [sasl(1, b"ticket"), sasl(2, b"choice"), RequestWithHeader { xid: -2, op: opcode::PING, request: RequestBody::Ping }]
    {
        world.call(id, &call);
    }
    assert_eq!(world.connections.take_tokens(), [(id, Bytes::from_static(b"ticket"))]);
    assert!(world.output(id).is_empty() && !world.connections.is_listening_to(id));
    (world, id)
}

fn judge(world: &mut World, id: crate::ConnectionId, verdict: KerberosOutcome) {
    world.look(|connections, view| connections.judged(view, id, verdict));
}

#[test]
fn what_follows_a_ticket_waits_for_the_verdict() {
    let (mut world, id) = hasty_client();
    judge(&mut world, id, KerberosOutcome::Asks(b"offer".to_vec()));
    assert_eq!(text(&world.output(id)), "offer");
    assert_eq!(world.connections.take_tokens(), [(id, Bytes::from_static(b"choice"))]);
    judge(&mut world, id, KerberosOutcome::Proven("bob@HOME".to_owned()));
    assert_eq!(world.heard(id), ["2 ok", "-2 ok"]);
    assert_eq!(known_as(&world, id), ["ip", "sasl"]);
}

#[test]
fn a_bad_ticket_is_answered_and_nothing_after_it() {
    let (mut world, id) = hasty_client();
    judge(&mut world, id, KerberosOutcome::Refused("expired".to_owned()));
    assert_eq!(world.heard(id), ["1 error -124"]);
    assert!(world.is_closed(id) && !world.connections.has_tokens());
}

#[test]
fn a_verdict_on_a_client_that_has_left_is_not_that_of_the_next_one() {
    let (mut world, id) = hasty_client();
    world.leave(id);
    let next = world.client();
    world.call(next, &sasl(1, b"another ticket"));
    judge(&mut world, id, KerberosOutcome::Proven("bob@HOME".to_owned()));
    assert_eq!(known_as(&world, next), ["ip"]);
}

#[test]
fn a_client_that_has_to_be_known_may_only_say_who_it_is() {
    let required = vec!["digest".to_owned()];
    let mut world = World::with(|settings| settings.logins = LoginSettings { required, ..LoginSettings::default() });
    let ping = RequestWithHeader { xid: -2, op: opcode::PING, request: RequestBody::Ping };
    let digest = RequestBody::Auth { scheme: "digest".to_owned(), auth: Some(Bytes::from_static(b"bob:secret")) };
    let known = world.client();
    world.call(known, &RequestWithHeader { xid: -4, op: opcode::AUTH, request: digest });
    world.call(known, &ping);
    assert_eq!(world.heard(known), ["-4 ok", "-2 ok"]);
    let unknown = world.client();
    world.call(unknown, &ping);
    assert_eq!(world.heard(unknown), ["-2 error -124"]);
    assert!(world.is_closed(unknown));
}
