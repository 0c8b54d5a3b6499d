//! `quorate zk watch`: prints changes to nodes, and fails over to another server when needed.
//!
//! A watch is lost with its connection. After a reconnect it is set again, and missed changes are reconstructed from each node's
//! czxid, mzxid and pzxid.

use super::actions::{Failure, print};
use super::connection::{ClientError, Connection, Session};
use super::options::ConnectionArgs;
use super::{SESSION, connect, connect_after, show};
use std::collections::VecDeque;
use znodes::{AddMode, OpResponse, QueryOp, Stat, WatchEventKind};
use zookeeper_wire::client::{ReplyBody, RequestBody, RequestWithHeader};
use zookeeper_wire::opcode;

/// Maximum number of nodes per batch of requests.
const NODES: usize = 1000;

pub(super) async fn watch(reach: &ConnectionArgs, path: &str, recursive: bool) -> Result<(), Failure> {
    let told = |trouble| Failure::Trouble(trouble, path.to_owned());
    let mut connection = connect(reach).await.map_err(Failure::Told)?;
    let (_, stat) = begin(&mut connection, path, recursive).await.map_err(told)?;
    let mut is_there = stat.is_some();
    if !reach.json {
        eprintln!("watching {path}; press Ctrl-C to stop");
    }
    loop {
        match connection.event().await {
            Ok(event) => tell(reach, path, &mut is_there, event.event, &event.path)?,
            Err(trouble @ ClientError::Refused(_)) => return Err(told(trouble)),
            Err(ClientError::Connection(why)) => {
                eprintln!("{why}; reconnecting");
                connection = go_on(reach, path, recursive, &mut is_there, connection.seen()).await?;
                eprintln!("watching {path} again");
            }
        }
    }
}

/// Sets the watch, which reports transactions after the returned zxid.
async fn begin(connection: &mut Connection, path: &str, recursive: bool) -> Result<(i64, Option<Stat>), ClientError> {
    let mode = if recursive { AddMode::PersistentRecursive } else { AddMode::Persistent };
    connection.request(opcode::ADD_WATCH, RequestBody::AddWatch { path: path.to_owned(), mode }).await?;
    let since = connection.seen();
    Ok((since, connection.exists(path, false).await?))
}

fn tell(reach: &ConnectionArgs, top: &str, is_there: &mut bool, event: WatchEventKind, path: &str) -> Result<(), Failure> {
    if path == top {
        match event {
            WatchEventKind::Created => *is_there = true,
            WatchEventKind::Deleted => *is_there = false,
            WatchEventKind::DataChanged | WatchEventKind::ChildrenChanged => {}
        }
    }
    print(&show::event(event, path, reach.json))
}

/// Reconnects, sets the watch again, and prints the changes since `last_zxid`.
async fn go_on(
    reach: &ConnectionArgs,
    path: &str,
    recursive: bool,
    is_there: &mut bool,
    seen: i64,
) -> Result<Connection, Failure> {
    loop {
        // Retry without a time limit: the user wants to see the events that follow.
        let mut connection = match connect_after(reach, SESSION, &Session::default(), seen).await {
            Ok(connection) => connection,
            Err(ClientError::Connection(_)) => continue,
            Err(trouble) => return Err(Failure::Trouble(trouble, path.to_owned())),
        };
        let found = match begin(&mut connection, path, recursive).await {
            Ok((_, None)) => Ok(if *is_there { vec![(WatchEventKind::Deleted, path.to_owned())] } else { Vec::new() }),
            Ok((since, Some(stat))) => {
                let meanwhile = UnwatchedZxidRange { after: seen, until: since };
                let mut changes = Vec::new();
                if *is_there && meanwhile.has(stat.czxid) {
                    changes.push((WatchEventKind::Deleted, path.to_owned()));
                }
                changed(&mut connection, path, stat, recursive, &meanwhile).await.map(|later| [changes, later].concat())
            }
            Err(trouble) => Err(trouble),
        };
        match found {
            Ok(changes) => {
                for (event, path) in changes {
                    tell(reach, path.as_str(), is_there, event, &path)?;
                }
                return Ok(connection);
            }
            Err(trouble @ ClientError::Refused(_)) => return Err(Failure::Trouble(trouble, path.to_owned())),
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
    fn has(&self, zxid: i64) -> bool {
        self.after < zxid && zxid <= self.until
    }
}

/// Reconstructs the events in `gap` from the nodes' stats.
async fn changed(
    connection: &mut Connection,
    top: &str,
    stat: Stat,
    recursive: bool,
    meanwhile: &UnwatchedZxidRange,
) -> Result<Vec<(WatchEventKind, String)>, ClientError> {
    let mut changes = Vec::new();
    let mut found = VecDeque::from([(top.to_owned(), stat)]);
    let mut names: Vec<String> = Vec::new();
    while let Some((path, stat)) = found.pop_front() {
        changes.extend(changes_of(&path, &stat, meanwhile));
        if recursive && stat.num_children > 0 {
            let prefix = if path == "/" { "" } else { &path };
            names.extend(connection.children(&path, false).await?.0.iter().map(|name| format!("{prefix}/{name}")));
        }
        while found.is_empty() && !names.is_empty() {
            let some = names.split_off(names.len().saturating_sub(NODES));
            let ask = |path: &String| RequestWithHeader::read(0, QueryOp::Exists { path: path.clone() }, false);
            let replies = connection.many(&mut some.iter().map(ask).collect::<Vec<_>>()).await?;
            found.extend(some.into_iter().zip(replies).filter_map(|(path, reply)| match reply {
                Ok(ReplyBody::Answer(OpResponse::Stat(stat))) => Some((path, stat)),
                _ => None,
            }));
        }
    }
    Ok(changes)
}

fn changes_of(path: &str, stat: &Stat, meanwhile: &UnwatchedZxidRange) -> Vec<(WatchEventKind, String)> {
    let changes = [
        (WatchEventKind::Created, meanwhile.has(stat.czxid)),
        (WatchEventKind::DataChanged, meanwhile.has(stat.mzxid) && stat.mzxid != stat.czxid),
        // The stat does not reveal which children were deleted.
        (WatchEventKind::ChildrenChanged, meanwhile.has(stat.pzxid) && stat.pzxid != stat.czxid),
    ];
    changes.into_iter().filter(|(_, has_happened)| *has_happened).map(|(event, _)| (event, path.to_owned())).collect()
}
