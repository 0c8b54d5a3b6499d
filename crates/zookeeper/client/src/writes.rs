//! Client writes on behalf of other Quorate components.

use super::actions::create_op;
use super::connection::{ClientError, Connection};
use super::{RETRY_DELAY, SESSION_TIMEOUT, show};
use anyhow::{Context, Result, bail};
use bytes::Bytes;
use std::time::{Duration, Instant};
use tokio::time::timeout;
use znodes::{CreateMode, ErrorCode, WriteOp};

/// Timeout per server.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(1);
/// Overall timeout, including retries.
const TOTAL_TIMEOUT: Duration = Duration::from_secs(10);

/// Sets a node's data on any available server, creating the node if needed. Blocks the calling
/// thread.
pub fn write_node(servers: Vec<String>, path: &str, data: &str) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.context("cannot start the async runtime")?.block_on(async {
        let deadline = Instant::now() + TOTAL_TIMEOUT;
        loop {
            let mut last_error = "no servers specified".to_owned();
            for server in &servers {
                match timeout(ATTEMPT_TIMEOUT, attempt(server, path, data)).await {
                    Ok(Ok(())) => return Ok(()),
                    Ok(Err(ClientError::Rejected(code))) => bail!(show::error(code)),
                    Ok(Err(ClientError::Connection(reason))) => last_error = reason,
                    Err(_) => {
                        last_error =
                            format!("{server}: no response within {} s", ATTEMPT_TIMEOUT.as_secs())
                    }
                }
            }
            if Instant::now() >= deadline {
                bail!(last_error);
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    })
}

async fn attempt(server: &str, path: &str, data: &str) -> Result<(), ClientError> {
    let data = Bytes::copy_from_slice(data.as_bytes());
    let mut connection = Connection::open(server, SESSION_TIMEOUT).await?;
    let set = WriteOp::SetData { path: path.to_owned(), data: Some(data.clone()), version: -1 };
    match connection.write(set).await {
        Err(ClientError::Rejected(code)) if code == ErrorCode::NoNode.number() => {
            connection
                .write(create_op(path, data, CreateMode::Persistent { sequential: false }))
                .await?;
        }
        other => drop(other?),
    }
    connection.close().await;
    Ok(())
}
