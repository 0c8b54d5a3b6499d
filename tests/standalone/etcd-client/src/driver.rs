//! The client matrix's driver for etcd-client. `tests/deployment/originals/client_matrix/driver.rs`
//! defines the protocol.

use etcd_client::{Certificate, Client, ConnectOptions, Error, Identity, TlsOptions};
use std::path::Path;
use std::{fs, io, thread};
use tokio::sync::mpsc;

pub async fn run(address: &str, certificates: Option<&Path>) -> Result<(), Error> {
    let client = match certificates {
        None => Client::connect([format!("http://{address}")], None).await?,
        Some(dir) => {
            let identity = Identity::from_pem(
                fs::read(dir.join("client.crt"))?,
                fs::read(dir.join("client.key"))?,
            );
            let tls = TlsOptions::new()
                .ca_certificate(Certificate::from_pem(fs::read(dir.join("ca.crt"))?))
                .identity(identity);
            let options = ConnectOptions::new().with_tls(tls).with_user("alice", "secret");
            Client::connect([format!("https://{address}")], Some(options)).await?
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

async fn execute(mut client: Client, line: &str) -> Result<(), Error> {
    match line.split(' ').collect::<Vec<_>>()[..] {
        ["put", key, value] => {
            client.put(key, value, None).await?;
            println!("put {key}");
        }
        ["get", key] => {
            for kv in client.get(key, None).await?.kvs() {
                println!("get {key} {}", kv.value_str()?);
            }
        }
        ["watch", key] => {
            let mut stream = client.watch(key, None).await?;
            while let Some(response) = stream.message().await? {
                if response.created() {
                    println!("watch {key}");
                }
                response.events().iter().for_each(|_| println!("event {key}"));
            }
        }
        _ => panic!("invalid request: {line}"),
    }
    Ok(())
}
