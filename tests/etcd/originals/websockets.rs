//! The JSON gateway over WebSockets, as used by browsers.

use crate::support::{Cluster, Kind, Member, peer};
use serde_json::Value;
use std::net::TcpStream;
use tungstenite::client::IntoClientRequest;
use tungstenite::http::HeaderValue;
use tungstenite::stream::MaybeTlsStream;
use tungstenite::{Error, Message, WebSocket};

type Socket = WebSocket<MaybeTlsStream<TcpStream>>;

fn open(member: &Member, path: &str, headers: &[(&'static str, &str)]) -> Result<Socket, Error> {
    let mut request = format!("{}{path}", member.client.replace("http:", "ws:"))
        .into_client_request()
        .expect("valid URL");
    for (name, value) in headers {
        request
            .headers_mut()
            .insert(*name, HeaderValue::try_from(*value).expect("valid header value"));
    }
    tungstenite::connect(request).map(|(socket, _)| socket)
}

/// Reads the next response and removes its cluster-specific header fields.
fn read_response(socket: &mut Socket) -> Value {
    let message = socket.read().expect("read response");
    let mut response: Value =
        serde_json::from_str(message.to_text().expect("text frame")).expect("valid JSON");
    let inner =
        if response["result"].is_object() { &mut response["result"] } else { &mut response };
    if let Some(header) = inner["header"].as_object_mut() {
        header.retain(|name, _| name == "revision");
    }
    response
}

#[test]
fn websocket_responses_match_go_etcd() {
    if peer("etcd-3.5.16/etcd").is_none() {
        return;
    }
    let responses = [Kind::Go, Kind::Quorate].map(|kind| {
        let cluster = Cluster::start(&[kind]);
        let member = &cluster.members[0];
        let mut watch = open(member, "/v3/watch", &[]).expect("open WebSocket");
        watch.send(Message::text(r#"{"create_request":{"key":"a2V5"}}"#)).expect("send request");
        let mut responses = vec![read_response(&mut watch)];
        // A unary call ends after its response.
        let mut put = open(member, "/v3/kv/put", &[]).expect("open WebSocket");
        put.send(Message::text(r#"{"key":"a2V5","value":"dmFsdWU="}"#)).expect("send request");
        responses.push(read_response(&mut put));
        responses.push(read_response(&mut watch));
        let mut invalid = open(member, "/v3/kv/range", &[]).expect("open WebSocket");
        invalid.send(Message::text("{}")).expect("send request");
        responses.push(read_response(&mut invalid)["message"].clone());
        // Add a second watcher to the stream.
        watch
            .send(Message::text(r#"{"create_request":{"key":"a2V5","start_revision":"2"}}"#))
            .expect("send request");
        responses.extend([read_response(&mut watch), read_response(&mut watch)]);
        // A response that spans many chunks.
        let mut put = open(member, "/v3/kv/put", &[]).expect("open WebSocket");
        let large = format!(r#"{{"key":"bGFyZ2U=","value":"{}"}}"#, "eHh4".repeat(100_000));
        put.send(Message::text(large)).expect("send request");
        responses.push(read_response(&mut put));
        let mut range = open(member, "/v3/kv/range", &[]).expect("open WebSocket");
        range.send(Message::text(r#"{"key":"bGFyZ2U="}"#)).expect("send request");
        responses.push(read_response(&mut range));
        responses
    });
    assert_eq!(responses[0], responses[1]);
}

#[test]
fn websocket_checks_token_origin_and_version() {
    let cluster = Cluster::start_with(&[Kind::Quorate], &["--cors=http://here.example"], &[]);
    let member = &cluster.members[0];
    let call = |path: &str, body: &str, headers: &[(&'static str, &str)]| {
        let mut socket = open(member, path, headers).expect("open WebSocket");
        socket.send(Message::text(body)).expect("send request");
        read_response(&mut socket)
    };
    call("/v3/auth/user/add", r#"{"name":"root","password":"secret"}"#, &[]);
    call("/v3/auth/role/add", r#"{"name":"root"}"#, &[]);
    call("/v3/auth/user/grant", r#"{"user":"root","role":"root"}"#, &[]);
    call("/v3/auth/enable", "{}", &[]);
    let token =
        call("/v3/auth/authenticate", r#"{"name":"root","password":"secret"}"#, &[])["token"]
            .clone();
    let token = format!("Bearer, {}", token.as_str().expect("response has a token"));
    let range = r#"{"key":"a2V5"}"#;
    assert!(call("/v3/kv/range", range, &[])["message"].to_string().contains("user name is empty"));
    assert!(
        call("/v3/kv/range", range, &[("Sec-WebSocket-Protocol", &token)])["header"].is_object()
    );
    assert!(open(member, "/v3/watch", &[("Origin", "http://here.example")]).is_ok());
    assert_eq!(
        call("/v3/watch", "nonsense", &[])["code"],
        3,
        "a malformed first request must fail the stream"
    );
    let rejected = open(member, "/v3/watch", &[("Origin", "http://elsewhere.example")]);
    assert!(
        matches!(&rejected, Err(Error::Http(response)) if response.status() == 403),
        "{rejected:?}"
    );
    let old = open(member, "/v3/watch", &[("Sec-WebSocket-Version", "8")]);
    assert!(matches!(&old, Err(Error::Http(response)) if response.status() == 426), "{old:?}");
}
