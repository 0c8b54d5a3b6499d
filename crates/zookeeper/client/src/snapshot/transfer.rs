//! Moves a snapshot through the client port; see [`zookeeper_wire::snapshot_nodes`].

use crate::{ClientError, Connection, ConnectionArgs, RETRY_DELAY, connect, show};
use anyhow::{Context, Result, anyhow, bail};
use bytes::Bytes;
use std::fs::File;
use std::io::Read;
use std::path::Path;
use std::time::{Duration, Instant};
use znodes::{ErrorCode, QueryOp, WriteOp};
use zookeeper_wire::snapshot_nodes::{ERROR, RESTORE, SAVE};

/// Delay before a piece is sent again to a server whose disk is busy.
const THROTTLE_DELAY: Duration = Duration::from_millis(5);
/// How long the server may be unreachable while the ensemble installs the snapshot.
const INSTALL_TIMEOUT: Duration = Duration::from_secs(300);

/// Returns the state machine's snapshot, with every write that was acknowledged before the call.
pub(super) async fn download(args: &ConnectionArgs) -> Result<Vec<Bytes>> {
    let mut connection = connect(args).await?;
    connection
        .read(QueryOp::Sync { path: Some("/".to_owned()) }, false)
        .await
        .map_err(interrupted)?;
    let path = format!("{SAVE}/{}", begin(&mut connection, SAVE).await?);
    let mut pieces = Vec::new();
    while let Some(piece) = connection
        .data(&path, false)
        .await
        .map_err(interrupted)?
        .0
        .filter(|piece| !piece.is_empty())
    {
        pieces.push(piece);
    }
    connection.close().await;
    Ok(pieces)
}

/// Restores the file on the first server that responds, and returns the zxid of the result.
pub(super) async fn upload(args: &ConnectionArgs, file: &Path) -> Result<String> {
    let unreadable = || format!("cannot read {}", file.display());
    let mut source = File::open(file).with_context(unreadable)?;
    let (mut connection, args) = connect_to_one(args).await?;
    let reply = begin(&mut connection, RESTORE).await?;
    let parsed = reply
        .split_once(' ')
        .and_then(|(token, bytes)| Some((format!("{RESTORE}/{token}"), bytes.parse().ok()?)));
    let (path, piece_bytes) = parsed.context("the server's reply is invalid")?;
    loop {
        let mut piece = Vec::new();
        let is_last =
            (&mut source).take(piece_bytes).read_to_end(&mut piece).with_context(unreadable)? == 0;
        match send(&mut connection, &path, piece.into()).await {
            Ok(()) if !is_last => {}
            Err(error @ ClientError::Connection(_)) if !is_last => return Err(interrupted(error)),
            // The result has the reason for a rejection.
            _ => return wait_for_result(&args, connection, &path).await,
        }
    }
}

/// Also returns arguments that lead to the same server, which alone knows the result.
async fn connect_to_one(args: &ConnectionArgs) -> Result<(Connection, ConnectionArgs)> {
    let mut last_error = anyhow!("no servers specified");
    for server in &args.servers {
        let args = ConnectionArgs { servers: vec![server.clone()], ..args.clone() };
        match connect(&args).await {
            Ok(connection) => return Ok((connection, args)),
            Err(error) => last_error = error,
        }
    }
    Err(last_error)
}

async fn begin(connection: &mut Connection, path: &str) -> Result<String> {
    let reply = loop {
        match connection.data(path, false).await {
            Err(ClientError::Rejected(code)) if code == ErrorCode::ThrottledOp.number() => {
                tokio::time::sleep(RETRY_DELAY).await
            }
            reply => break reply,
        }
    };
    let (data, stat) = reply.map_err(|error| match error {
        ClientError::Rejected(code) if code == ErrorCode::NoNode.number() => {
            anyhow!(
                "the server runs Java ZooKeeper; choose another with --servers, or use its admin \
                 server as in docs/zookeeper/recovery.md"
            )
        }
        error => interrupted(error),
    })?;
    // By default, any client can create nodes below /zookeeper.
    if stat.czxid != 0 {
        bail!(
            "the node {path} hides the server's command: delete it, and restrict the ACL of \
             /zookeeper"
        );
    }
    parse_reply(data)
}

async fn send(connection: &mut Connection, path: &str, piece: Bytes) -> Result<(), ClientError> {
    loop {
        match connection
            .set(WriteOp::SetData { path: path.to_owned(), data: Some(piece.clone()), version: -1 })
            .await
        {
            Err(ClientError::Rejected(code)) if code == ErrorCode::ThrottledOp.number() => {
                tokio::time::sleep(THROTTLE_DELAY).await
            }
            result => return result.map(drop),
        }
    }
}

/// The restore ends every session, so this opens new ones.
async fn wait_for_result(
    args: &ConnectionArgs,
    mut connection: Connection,
    path: &str,
) -> Result<String> {
    let unknown = |reason: anyhow::Error| {
        anyhow!(
            "{reason:#}. The ensemble has either its old data or the snapshot; repeat the restore"
        )
    };
    loop {
        match connection.data(path, false).await {
            Ok((Some(result), _)) if !result.is_empty() => {
                connection.close().await;
                return parse_reply(Some(result));
            }
            Ok(_) => tokio::time::sleep(RETRY_DELAY).await,
            Err(ClientError::Rejected(_)) => {
                return Err(unknown(anyhow!("the server has restarted")));
            }
            Err(ClientError::Connection(_)) => {
                let deadline = Instant::now() + INSTALL_TIMEOUT;
                connection = loop {
                    match connect(args).await {
                        Ok(connection) => break connection,
                        Err(error) if Instant::now() > deadline => return Err(unknown(error)),
                        Err(_) => tokio::time::sleep(RETRY_DELAY).await,
                    }
                };
            }
        }
    }
}

fn parse_reply(data: Option<Bytes>) -> Result<String> {
    let text = String::from_utf8_lossy(&data.unwrap_or_default()).into_owned();
    if let Some(reason) = text.strip_prefix(ERROR) {
        bail!("{}", storage::escape_controls(reason, &[]));
    }
    Ok(text)
}

fn interrupted(error: ClientError) -> anyhow::Error {
    let reason = match error {
        ClientError::Rejected(code) => show::error(code),
        ClientError::Connection(reason) => reason,
    };
    anyhow!("the transfer failed, and nothing was changed: {reason}")
}
