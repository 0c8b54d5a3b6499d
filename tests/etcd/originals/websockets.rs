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
    let mut request = format!("{}{path}", member.client.replace("http:", "ws:")).into_client_request().expect("valid URL");
    for (name, value) in headers {
        request.headers_mut().insert(*name, HeaderValue::try_from(*value).expect("valid header value"));
    }
    tungstenite::connect(request).map(|(socket, _)| socket)
}

/// Reads the next response and removes its cluster-specific header fields.
fn next(socket: &mut Socket) -> Value {
    let message = socket.read().expect("read response");
    let mut answer: Value = serde_json::from_str(message.to_text().expect("text frame")).expect("valid JSON");
    let inner = if answer["result"].is_object() { &mut answer["result"] } else { &mut answer };
    if let Some(header) = inner["header"].as_object_mut() {
        header.retain(|name, _| name == "revision");
    }
    answer
}

#[test]
fn web_pages_hear_the_same_from_both() {
    if peer("etcd-3.5.16/etcd").is_none() {
        return;
    }
    let told = [Kind::Go, Kind::Quorate].map(|kind| {
        let cluster = Cluster::start(&[kind]);
        let member = &cluster.members[0];
        let mut watch = open(member, "/v3/watch", &[]).expect("open WebSocket");
        watch.send(Message::text(r#"{"create_request":{"key":"a2V5"}}"#)).expect("send request");
        let mut told = vec![next(&mut watch)];
        // A unary call ends after its response.
        let mut put = open(member, "/v3/kv/put", &[]).expect("open WebSocket");
        put.send(Message::text(r#"{"key":"a2V5","value":"dmFsdWU="}"#)).expect("send request");
        told.push(next(&mut put));
        told.push(next(&mut watch));
        let mut wrong = open(member, "/v3/kv/range", &[]).expect("open WebSocket");
        wrong.send(Message::text("{}")).expect("send request");
        told.push(next(&mut wrong)["message"].clone());
        // Add a second watcher to the stream.
        watch.send(Message::text(r#"{"create_request":{"key":"a2V5","start_revision":"2"}}"#)).expect("send request");
        told.extend([next(&mut watch), next(&mut watch)]);
        // A response that spans many chunks.
        let mut put = open(member, "/v3/kv/put", &[]).expect("open WebSocket");
        let large = format!(r#"{{"key":"bGFyZ2U=","value":"{}"}}"#, "eHh4".repeat(100_000));
        put.send(Message::text(large)).expect("send request");
        told.push(next(&mut put));
        let mut range = open(member, "/v3/kv/range", &[]).expect("open WebSocket");
        range.send(Message::text(r#"{"key":"bGFyZ2U="}"#)).expect("send request");
        told.push(next(&mut range));
        told
    });
    assert_eq!(told[0], told[1]);
}

#[test]
fn a_page_logs_in_with_its_token_and_others_are_refused() {
    let cluster = Cluster::start_with(&[Kind::Quorate], &["--cors=http://here.example"], &[]);
    let member = &cluster.members[0];
    let call = |path: &str, body: &str, headers: &[(&'static str, &str)]| {
        let mut socket = open(member, path, headers).expect("open WebSocket");
        socket.send(Message::text(body)).expect("send request");
        next(&mut socket)
    };
    call("/v3/auth/user/add", r#"{"name":"root","password":"secret"}"#, &[]);
    call("/v3/auth/role/add", r#"{"name":"root"}"#, &[]);
    call("/v3/auth/user/grant", r#"{"user":"root","role":"root"}"#, &[]);
    call("/v3/auth/enable", "{}", &[]);
    let token = call("/v3/auth/authenticate", r#"{"name":"root","password":"secret"}"#, &[])["token"].clone();
    let token = format!("Bearer, {}", token.as_str().expect("response has a token"));
    let range = r#"{"key":"a2V5"}"#;
    assert!(call("/v3/kv/range", range, &[])["message"].to_string().contains("user name is empty"));
    assert!(call("/v3/kv/range", range, &[("Sec-WebSocket-Protocol", &token)])["header"].is_object());
    assert!(open(member, "/v3/watch", &[("Origin", "http://here.example")]).is_ok());
    assert_eq!(call("/v3/watch", "nonsense", &[])["code"], 3, "a malformed first request must fail the stream");
    let refused = open(member, "/v3/watch", &[("Origin", "http://elsewhere.example")]);
    assert!(matches!(&refused, Err(Error::Http(answer)) if answer.status() == 403), "{refused:?}");
    let old = open(member, "/v3/watch", &[("Sec-WebSocket-Version", "8")]);
    assert!(matches!(&old, Err(Error::Http(answer)) if answer.status() == 426), "{old:?}");
}
