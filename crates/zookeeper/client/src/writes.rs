//! Writes that other parts of this program make as a client.

use super::actions::node;
use super::connection::{ClientError, Connection};
use super::{PAUSE, SESSION, show};
use bytes::Bytes;
use std::time::{Duration, Instant};
use tokio::time::timeout;
use znodes::{CreateMode, ErrorCode, WriteOp};

/// How long one server may take.
const PATIENCE: Duration = Duration::from_secs(1);
/// How long to try in all.
const LIMIT: Duration = Duration::from_secs(10);

/// Sets a node's data, and creates the node if there is none, at whichever server serves. Blocks.
pub fn write_node(servers: Vec<String>, path: &str, data: &str) -> Result<(), String> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.map_err(|error| format!("cannot start: {error}"))?.block_on(async {
        let deadline = Instant::now() + LIMIT;
        loop {
            let mut last = "there is no server".to_owned();
            for server in &servers {
                match timeout(PATIENCE, attempt(server, path, data)).await {
                    Ok(Ok(())) => return Ok(()),
                    Ok(Err(ClientError::Refused(code))) => return Err(show::error(code).to_owned()),
                    Ok(Err(ClientError::Connection(why))) => last = why,
                    Err(_) => last = format!("{server}: no answer within {} s", PATIENCE.as_secs()),
                }
            }
            if Instant::now() >= deadline {
                return Err(last);
            }
            tokio::time::sleep(PAUSE).await;
        }
    })
}

async fn attempt(server: &str, path: &str, data: &str) -> Result<(), ClientError> {
    let data = Bytes::copy_from_slice(data.as_bytes());
    let mut connection = Connection::open(server, SESSION).await?;
    let set = WriteOp::SetData { path: path.to_owned(), data: Some(data.clone()), version: -1 };
    match connection.write(set).await {
        Err(ClientError::Refused(code)) if code == ErrorCode::NoNode.number() => {
            connection.write(node(path, data, CreateMode::Persistent { sequential: false })).await?;
        }
        other => drop(other?),
    }
    connection.close().await;
    Ok(())
}
