//! The client matrix's driver for zookeeper-client.
//! `tests/deployment/originals/client_matrix/driver.rs` defines the protocol.

use std::path::Path;
use std::time::Duration;
use std::{fs, io, thread};
use tokio::sync::mpsc;
use zookeeper_client as zk;

pub async fn run(address: &str, certificates: Option<&Path>) -> Result<(), zk::Error> {
    let connector = zk::Client::connector().with_session_timeout(Duration::from_secs(30));
    let client = match certificates {
        None => connector.connect(address).await?,
        Some(dir) => {
            let read = |name| fs::read_to_string(dir.join(name)).expect("read PEM file");
            let tls = zk::TlsOptions::new()
                .with_pem_ca(&read("ca.crt"))?
                .with_pem_identity(&read("client.crt"), &read("client.key"))?;
            connector
                .with_tls(tls)
                .with_auth("digest", b"alice:secret")
                .secure_connect(address)
                .await?
        }
    };
    println!("ready");

    let (sender, mut lines) = mpsc::unbounded_channel();
    thread::spawn(move || {
        io::stdin().lines().map_while(Result::ok).try_for_each(|line| sender.send(line))
    });
    while let Some(line) = lines.recv().await {
        let client = client.clone();
        tokio::spawn(async move {
            if let Err(error) = execute(client, &line).await {
                println!("error {error:?}");
            }
        });
    }
    Ok(())
}

async fn execute(client: zk::Client, line: &str) -> Result<(), zk::Error> {
    match line.split(' ').collect::<Vec<_>>()[..] {
        ["put", key, value] => {
            client.set_data(key, value.as_bytes(), None).await?;
            println!("put {key}");
        }
        ["get", key] => {
            println!("get {key} {}", String::from_utf8_lossy(&client.get_data(key).await?.0))
        }
        ["watch", key] => {
            let (_, _, watcher) = client.get_and_watch_data(key).await?;
            println!("watch {key}");
            match watcher.changed().await {
                event if event.event_type == zk::EventType::NodeDataChanged => {
                    println!("event {key}")
                }
                event => println!("error {event:?}"),
            }
        }
        _ => panic!("invalid request: {line}"),
    }
    Ok(())
}
