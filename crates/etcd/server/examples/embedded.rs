//! Embeds an etcd member in a Rust test. Any etcd client can connect to it; this example uses the
//! generated gRPC client.
//!
//! Run it with `cargo run -p etcd-server --example embedded`. The crate's integration tests include
//! this file.

use etcd_server::{Config, Server};
use etcd_wire::pb::etcdserverpb::kv_client::KvClient;
use etcd_wire::pb::etcdserverpb::{PutRequest, RangeRequest};
use std::error::Error;
use std::path::Path;
use tonic::transport::{Channel, Endpoint};

/// Starts a member on free ports, so that tests can run in parallel, and connects to it.
async fn start(data_dir: &Path) -> Result<(Server, KvClient<Channel>), Box<dyn Error>> {
    let mut server = Server::start(Config::standalone(data_dir)).await?;
    assert!(server.ready().await, "the member exited: {:?}", server.stopped().await);
    let channel = Endpoint::from_shared(format!("http://{}", server.client_addresses()[0]))?
        .connect()
        .await?;
    Ok((server, KvClient::new(channel)))
}

// In your own test, `#[tokio::test]` replaces both attributes.
#[cfg_attr(test, tokio::test)]
#[cfg_attr(not(test), tokio::main(flavor = "current_thread"))]
async fn main() -> Result<(), Box<dyn Error>> {
    let data_dir = tempfile::tempdir()?;
    let get = RangeRequest { key: "greeting".into(), ..RangeRequest::default() };

    let (server, mut client) = start(data_dir.path()).await?;
    client
        .put(PutRequest { key: "greeting".into(), value: "hello".into(), ..PutRequest::default() })
        .await?;
    assert_eq!(client.range(get.clone()).await?.into_inner().kvs[0].value, "hello");
    server.stop().await?;

    let (server, mut client) = start(data_dir.path()).await?;
    assert_eq!(client.range(get).await?.into_inner().kvs[0].value, "hello");
    server.stop().await?;

    println!("the key survived a restart");
    Ok(())
}
