//! Embeds a ZooKeeper server in a Rust test. Any ZooKeeper client library can connect to it.
//!
//! Run it with `cargo test -p zookeeper-server --example embedded`.

use bytes::Bytes;
use std::path::Path;
use std::time::Duration;
use znodes::{Acl, CreateMode, Id, OpResponse, Permissions, QueryOp, WriteOp};
use zookeeper_client::Connection;
use zookeeper_server::{Config, Server};
use zookeeper_wire::client::ReplyBody;
use zookeeper_wire::opcode;

#[cfg_attr(test, tokio::test)]
#[cfg_attr(not(test), tokio::main(flavor = "current_thread"))]
async fn main() {
    let data_dir = tempfile::tempdir().expect("create the data directory");

    let (server, mut client) = start(data_dir.path()).await;
    create(&mut client, "/greeting", "hello".into()).await;
    assert_eq!(read(&mut client, "/greeting").await, "hello");
    client.close().await;
    server.stop().await.expect("stop the server");

    // The node survives a restart on the same directory.
    let (server, mut client) = start(data_dir.path()).await;
    assert_eq!(read(&mut client, "/greeting").await, "hello");
    client.close().await;
    server.stop().await.expect("stop the server");
}

/// Starts a server on a free loopback port and opens a session.
async fn start(data_dir: &Path) -> (Server, Connection) {
    let server = Server::start(Config::standalone(data_dir)).await.expect("start the server");
    assert!(server.ready().await);
    let address = server.client_addresses()[0].to_string();
    let client = Connection::open(&address, Duration::from_secs(30)).await.expect("open a session");
    (server, client)
}

async fn create(client: &mut Connection, path: &str, data: Bytes) {
    let acl = vec![Acl {
        permissions: Permissions::ALL,
        id: Id { scheme: "world".into(), id: "anyone".into() },
    }];
    let mode = CreateMode::Persistent { sequential: false };
    let request =
        WriteOp::Create { path: path.into(), data: Some(data), acl, mode, op: opcode::CREATE };
    client.write(request).await.expect("create the node");
}

async fn read(client: &mut Connection, path: &str) -> Bytes {
    match client.read(QueryOp::GetData { path: path.into() }, false).await {
        Ok(ReplyBody::Response(OpResponse::Data { data, .. })) => data.unwrap_or_default(),
        other => panic!("unexpected response: {other:?}"),
    }
}
