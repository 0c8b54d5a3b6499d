//! `quorate zk watch`: prints changes to nodes, and fails over to another server when needed.
//!
//! A watch is lost with its connection. After a reconnect it is set again, and missed changes are
//! reconstructed from each node's czxid, mzxid and pzxid.

use super::actions::{failure_at, print};
use super::connection::{ClientError, ConnectError, Connection, Session};
use super::options::ConnectionArgs;
use super::walk::Node;
use super::{SESSION_TIMEOUT, connect, connect_after, show};
use anyhow::{Result, bail};
use znodes::{AddMode, Stat, WatchEventKind};
use zookeeper_wire::client::RequestBody;
use zookeeper_wire::opcode;

pub(super) async fn watch(
    connection_args: &ConnectionArgs,
    path: &str,
    recursive: bool,
) -> Result<()> {
    let mut connection = connect(connection_args).await?;
    let (_, stat) = add_watch(&mut connection, path, recursive).await.map_err(failure_at(path))?;
    let mut root_exists = stat.is_some();
    if !connection_args.json {
        eprintln!("watching {path}; press Ctrl-C to stop");
    }
    loop {
        match connection.event().await {
            Ok(event) => {
                print_event(connection_args, path, &mut root_exists, event.event, &event.path)?
            }
            Err(error @ ClientError::Rejected(_)) => return Err(failure_at(path)(error)),
            Err(ClientError::Connection(reason)) => {
                eprintln!("{reason}; reconnecting");
                connection = resume_watch(
                    connection_args,
                    path,
                    recursive,
                    &mut root_exists,
                    connection.last_zxid(),
                )
                .await?;
                eprintln!("watching {path} again");
            }
        }
    }
}

/// Sets the watch, which reports transactions after the returned zxid.
async fn add_watch(
    connection: &mut Connection,
    path: &str,
    recursive: bool,
) -> Result<(i64, Option<Stat>), ClientError> {
    let mode = if recursive { AddMode::PersistentRecursive } else { AddMode::Persistent };
    connection
        .request(opcode::ADD_WATCH, RequestBody::AddWatch { path: path.to_owned(), mode })
        .await?;
    let since = connection.last_zxid();
    Ok((since, connection.exists(path, false).await?))
}

fn print_event(
    connection_args: &ConnectionArgs,
    root: &str,
    root_exists: &mut bool,
    event: WatchEventKind,
    path: &str,
) -> Result<()> {
    if path == root {
        match event {
            WatchEventKind::Created => *root_exists = true,
            WatchEventKind::Deleted => *root_exists = false,
            WatchEventKind::DataChanged | WatchEventKind::ChildrenChanged => {}
        }
    }
    print(&show::event(event, path, connection_args.json))
}

/// Reconnects, sets the watch again, and prints the changes since `last_zxid`.
async fn resume_watch(
    connection_args: &ConnectionArgs,
    path: &str,
    recursive: bool,
    root_exists: &mut bool,
    last_zxid: i64,
) -> Result<Connection> {
    loop {
        // Retry without a time limit: the user wants to see the events that follow.
        let mut connection =
            match connect_after(connection_args, SESSION_TIMEOUT, &Session::default(), last_zxid)
                .await
            {
                Ok(connection) => connection,
                Err(ConnectError::Unavailable(_)) => continue,
                Err(ConnectError::AuthFailed(reason)) => bail!(reason),
            };
        let found = match add_watch(&mut connection, path, recursive).await {
            Ok((_, None)) => Ok(if *root_exists {
                vec![(WatchEventKind::Deleted, path.to_owned())]
            } else {
                Vec::new()
            }),
            Ok((since, Some(stat))) => {
                let gap = UnwatchedZxidRange { after: last_zxid, until: since };
                let mut changes = Vec::new();
                if *root_exists && gap.contains(stat.czxid) {
                    changes.push((WatchEventKind::Deleted, path.to_owned()));
                }
                missed_events(&mut connection, path, stat, recursive, &gap)
                    .await
                    .map(|later| [changes, later].concat())
            }
            Err(error) => Err(error),
        };
        match found {
            Ok(changes) => {
                for (event, path) in changes {
                    print_event(connection_args, path.as_str(), root_exists, event, &path)?;
                }
                return Ok(connection);
            }
            Err(error @ ClientError::Rejected(_)) => return Err(failure_at(path)(error)),
            Err(ClientError::Connection(_)) => {}
        }
    }
}

/// A range of transactions that no watch has reported.
struct UnwatchedZxidRange {
    after: i64,
    until: i64,
}

impl UnwatchedZxidRange {
    fn contains(&self, zxid: i64) -> bool {
        self.after < zxid && zxid <= self.until
    }
}

/// Reconstructs the events in `gap` from the nodes' stats.
async fn missed_events(
    connection: &mut Connection,
    root: &str,
    stat: Stat,
    recursive: bool,
    gap: &UnwatchedZxidRange,
) -> Result<Vec<(WatchEventKind, String)>, ClientError> {
    let mut changes = changes_of(root, &stat, gap);
    if recursive {
        // A watch reports no node that the client cannot read.
        let visit = |node: Node<'_>| {
            if let (Ok(stat), false) = (node.stat, node.is_root) {
                changes.extend(changes_of(node.path, &stat, gap));
            }
            Ok(())
        };
        connection.walk(root, visit).await?;
    }
    Ok(changes)
}

fn changes_of(path: &str, stat: &Stat, gap: &UnwatchedZxidRange) -> Vec<(WatchEventKind, String)> {
    let changes = [
        (WatchEventKind::Created, gap.contains(stat.czxid)),
        (WatchEventKind::DataChanged, gap.contains(stat.mzxid) && stat.mzxid != stat.czxid),
        // The stat does not reveal which children were deleted.
        (WatchEventKind::ChildrenChanged, gap.contains(stat.pzxid) && stat.pzxid != stat.czxid),
    ];
    changes
        .into_iter()
        .filter(|(_, has_happened)| *has_happened)
        .map(|(event, _)| (event, path.to_owned()))
        .collect()
}
