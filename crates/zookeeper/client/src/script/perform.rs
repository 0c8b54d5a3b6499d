//! Runs a command.

use super::client::Client;
use super::command::Command;
use super::{Failure, quotas, recursive, show};
use crate::actions::CONFIG_PATH;
use crate::connect_string::ConnectString;
use crate::reconfig::{ReconfigRequest, client_config};
use crate::{access, actions};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use std::path::Path;
use znodes::{
    Acl, AddMode, CreateMode, ErrorCode, OpResponse, QueryOp, Stat, WatcherType, WriteOp,
};
use zookeeper_wire::client::{ReplyBody, RequestBody};
use zookeeper_wire::opcode;

/// The output of a command. Java prints part of it to standard error, even on success.
#[derive(Default)]
pub(super) struct CommandOutput {
    pub(super) stdout: Vec<u8>,
    pub(super) stderr: String,
}

impl CommandOutput {
    pub(super) fn new(stdout: String) -> CommandOutput {
        CommandOutput { stdout: stdout.into_bytes(), stderr: String::new() }
    }

    pub(super) fn print(&self) -> Result<(), Failure> {
        if !self.stderr.is_empty() {
            super::print_stderr(&self.stderr);
        }
        super::print_stdout(&self.stdout)
    }
}

pub(super) async fn perform(
    client: &mut Client,
    command: &Command,
) -> Result<CommandOutput, Failure> {
    // Commands that are handled before connecting.
    match command.name {
        // A single command has no history. The interactive loop handles these itself.
        "history" => return Ok(CommandOutput::new("0 - null\n".to_owned())),
        "redo" => return Err(Failure::new("Command index out of range")),
        "version" => {
            return Ok(CommandOutput::new(format!(
                "ZooKeeper CLI version: {}, quorate {}\n",
                cli::version::ZOOKEEPER,
                cli::version::version()
            )));
        }
        "printwatches" => {
            if let Some(word) = command.args.first() {
                client.prints_events = word == "on";
                return Ok(CommandOutput::default());
            }
            return Ok(CommandOutput::new(format!(
                "printwatches is {}\n",
                if client.prints_events { "on" } else { "off" }
            )));
        }
        "connect" => {
            let connect_string = match command.args.first() {
                Some(text) => ConnectString::parse(text),
                None => Ok(client.connect_string.clone()),
            };
            client.close().await;
            *client = Client::new(connect_string?, client.security().clone());
            client.connection("/").await?;
            return Ok(CommandOutput::default());
        }
        "delquota" | "listquota" | "setquota" => return quotas::perform(client, command).await,
        _ if recursive::is_recursive(command) => return recursive::perform(client, command).await,
        _ => {}
    }
    // Java's reconfig errors include no path.
    let client_path = if command.name == "reconfig" { "" } else { command.path() };
    let path = client.server_path(client_path);
    let connection = client.connection(client_path).await?;
    let watches = command.has("w");
    let stat_of = |stat: &Stat| if command.has("s") { show::stat(stat) } else { String::new() };
    let result = match command.name {
        "ls" => connection
            .children(&path, watches)
            .await
            .map(|(children, stat)| show::names(&children) + &stat_of(&stat)),
        "get" => {
            let (data, stat) = connection
                .data(&path, watches)
                .await
                .map_err(|error| client.failure(error, client_path))?;
            if watches {
                client.watches.add_data(&path);
            }
            let stdout =
                [&format_data(data, command)[..], b"\n", stat_of(&stat).as_bytes()].concat();
            return Ok(CommandOutput { stdout, stderr: String::new() });
        }
        "stat" => match connection.exists(&path, watches).await {
            Ok(Some(stat)) => Ok(show::stat(&stat)),
            Ok(None) => {
                if watches {
                    client.watches.add_exist(&path);
                }
                return Err(Failure::new(show::error(ErrorCode::NoNode.number(), client_path)));
            }
            Err(error) => Err(error),
        },
        "create" => {
            let created = connection.create(create_op(path.clone(), command)?).await;
            let created = created.map_err(|error| client.failure(error, client_path))?;
            return Ok(CommandOutput {
                stdout: Vec::new(),
                stderr: format!("Created {}", client.client_path(&created)),
            });
        }
        "set" => {
            let data = if command.has("b") {
                STANDARD
                    .decode(&command.args[1])
                    .map_err(|error| Failure::new(format!("{}: {error}", command.args[1])))?
            } else {
                command.args[1].clone().into_bytes()
            };
            let op = WriteOp::SetData {
                path: path.clone(),
                data: Some(data.into()),
                version: command.number("v", -1)?,
            };
            connection.set(op).await.map(|stat| stat_of(&stat))
        }
        "setAcl" => {
            let acl = acl(&command.args[1])?;
            let version = command.number("v", -1)?;
            let op = WriteOp::SetAcl { path: path.clone(), acl, version };
            connection.set(op).await.map(|stat| stat_of(&stat))
        }
        "getAcl" => connection
            .acl(&path)
            .await
            .map(|(acl, stat)| acl.iter().map(show::acl).collect::<String>() + &stat_of(&stat)),
        "delete" => {
            connection.delete(&path, command.number("v", -1)?).await.map(|()| String::new())
        }
        "getAllChildrenNumber" => connection
            .read(QueryOp::GetAllChildrenNumber { path: path.clone() }, false)
            .await
            .map(|reply| match reply {
                ReplyBody::Response(OpResponse::Count(count)) => format!("{count}\n"),
                _ => String::new(),
            }),
        "getEphemerals" => connection
            .read(QueryOp::GetEphemerals { prefix: path.clone() }, false)
            .await
            .map(|reply| match reply {
                ReplyBody::Response(OpResponse::Paths(paths)) => show::names(&paths),
                _ => String::new(),
            }),
        "sync" => connection
            .read(QueryOp::Sync { path: Some(path.clone()) }, false)
            .await
            .map(|_| "Sync is OK\n".to_owned()),
        "whoami" => connection.who_am_i().await.map(|identities| {
            let lines: String =
                identities.iter().map(|info| format!("{}: {}\n", info.scheme, info.user)).collect();
            format!("Auth scheme: User\n{lines}")
        }),
        "addauth" => {
            client
                .authenticate(&command.args[0], command.args.get(1).map_or("", String::as_str))
                .await?;
            Ok(String::new())
        }
        "config" => connection.data(CONFIG_PATH, watches).await.map(|(data, stat)| {
            let list = String::from_utf8_lossy(data.as_deref().unwrap_or(b"null")).into_owned();
            let list = if command.has("c") { client_config(&list) } else { list };
            format!("{list}\n{}", stat_of(&stat))
        }),
        "reconfig" => {
            let request = reconfig_request(command)?;
            connection.reconfigure(request).await.map(|(list, stat)| {
                format!(
                    "Committed new configuration:\n{}\n{}",
                    String::from_utf8_lossy(&list),
                    stat_of(&stat)
                )
            })
        }
        "addWatch" => {
            let mode = mode(command)?;
            let added = connection
                .request(opcode::ADD_WATCH, RequestBody::AddWatch { path: path.clone(), mode })
                .await;
            added.map_err(|error| client.failure(error, client_path))?;
            client.watches.add(&path, mode);
            Ok(String::new())
        }
        "removewatches" => {
            let watcher_type = watcher_type(command);
            let removed = connection
                .request(
                    opcode::REMOVE_WATCHES,
                    RequestBody::RemoveWatches { path: path.clone(), watcher_type },
                )
                .await;
            removed.map_err(|error| client.failure(error, client_path))?;
            let events = client
                .watches
                .remove(&path, watcher_type)
                .into_iter()
                .map(|kind| show::watched_event(kind, client_path, -1));
            Ok(if client.prints_events { events.collect() } else { String::new() })
        }
        other => unreachable!("no handler for command {other}"),
    };
    let text = result.map_err(|error| client.failure(error, client_path))?;
    if watches {
        match command.name {
            "ls" => client.watches.add_child(&path),
            "config" => client.watches.add_data(CONFIG_PATH),
            _ => client.watches.add_data(&path),
        }
    }
    Ok(CommandOutput::new(text))
}

fn format_data(data: Option<Bytes>, command: &Command) -> Bytes {
    let data = data.unwrap_or_else(|| Bytes::from_static(b"null"));
    match (command.has("x"), command.has("b")) {
        (true, _) => show::hex_dump(&data).into(),
        (false, true) => STANDARD.encode(data).into(),
        (false, false) => data,
    }
}

fn create_op(path: String, command: &Command) -> Result<WriteOp, Failure> {
    let sequential = command.has("s");
    let mode = match (command.has("e"), command.has("c"), command.has("t")) {
        (false, false, false) => CreateMode::Persistent { sequential },
        (true, false, false) => CreateMode::Ephemeral { sequential },
        (false, true, false) if !sequential => CreateMode::Container,
        (false, false, true) => CreateMode::Ttl { ttl: command.number("t", 0)?, sequential },
        _ => {
            return Err(Failure::new(
                "-c cannot be combined with -s or -e, and -t cannot be combined with -c or -e",
            ));
        }
    };
    let mut op = actions::create_op(&path, Bytes::new(), mode);
    if let WriteOp::Create { data, acl: list, .. } = &mut op {
        *data = command.args.get(1).map(|data| Bytes::from(data.clone()));
        if let Some(text) = command.args.get(2) {
            *list = acl(text)?;
        }
    }
    Ok(op)
}

fn acl(text: &str) -> Result<Vec<Acl>, Failure> {
    Ok(access::parse(text)?)
}

fn mode(command: &Command) -> Result<AddMode, Failure> {
    match command.value("m").map(str::to_uppercase).as_deref() {
        None | Some("PERSISTENT_RECURSIVE") => Ok(AddMode::PersistentRecursive),
        Some("PERSISTENT") => Ok(AddMode::Persistent),
        Some(_) => Err(Failure::new(command.usage())),
    }
}

fn watcher_type(command: &Command) -> WatcherType {
    let kinds = [
        ("c", WatcherType::Children),
        ("d", WatcherType::Data),
        ("p", WatcherType::Persistent),
        ("r", WatcherType::PersistentRecursive),
    ];
    kinds
        .into_iter()
        .find(|(option, _)| command.has(option))
        .map_or(WatcherType::Any, |(_, watcher_type)| watcher_type)
}

/// Java: `ReconfigCommand.parse`.
fn reconfig_request(command: &Command) -> Result<zookeeper_wire::client::Reconfig, Failure> {
    let value = |option| command.value(option).map(str::to_owned);
    let [add, remove, members, file] = ["add", "remove", "members", "file"].map(value);
    let error = match (add.is_some() || remove.is_some(), members.is_some(), file.is_some()) {
        (false, false, false) => command.usage(),
        (true, false, false) | (false, true, false) | (false, false, true) => "",
        (true, _, _) => {
            "Can't use -file or -members together with -add or -remove (mixing incremental and \
             non-incremental modes is not allowed)"
        }
        (false, true, true) => {
            "Can't use -file and -members together (conflicting non-incremental modes)"
        }
    };
    if !error.is_empty() {
        return Err(Failure::new(error));
    }
    let reconfig = ReconfigRequest {
        add,
        remove,
        members,
        file: file.as_deref().map(Path::new),
        version: command.value("v"),
    };
    Ok(reconfig.request()?)
}
