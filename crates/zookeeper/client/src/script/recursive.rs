//! `ls -R`, `setAcl -R` and `deleteall`, with the output and the messages of Java's client.

use super::client::Client;
use super::command::Command;
use super::perform::CommandOutput;
use super::{Failure, show};
use crate::access;
use crate::connection::ClientError;
use crate::recursive::{MULTI_NODES, Recursion, RecursionError};
use crate::walk::Node;
use std::fmt::Write;

pub(super) fn is_recursive(command: &Command) -> bool {
    matches!(command.name, "deleteall" | "rmr") || command.has("R")
}

pub(super) async fn perform(
    client: &mut Client,
    command: &Command,
) -> Result<CommandOutput, Failure> {
    let client_path = command.path();
    let root = client.server_path(client_path);
    let watches = command.has("w");
    let connection = client.connection(client_path).await?;
    if watches {
        let read = connection.data(&root, true).await;
        read.map_err(|error| client.failure(error, client_path))?;
        client.watches.add_data(&root);
    }

    let mut recursion = Recursion::new(client);
    let outcome = match command.name {
        "ls" => {
            let format = |client: &mut Client, node: &Node<'_>, text: &mut String| {
                if watches && node.stat.is_ok() {
                    client.watches.add_child(node.path);
                }
                format_children(client.client_path(node.path), node, text);
            };
            recursion.list(&root, watches, format).await.map(drop)
        }
        "setAcl" => {
            let acl = access::parse(&command.args[1])?;
            recursion.set_acl(&root, &acl, command.number("v", -1)?).await
        }
        _ => {
            let multi_nodes = command.number("b", MULTI_NODES as i32)?;
            recursion.delete(&root, usize::try_from(multi_nodes).unwrap_or(0)).await
        }
    };
    drop(recursion);

    outcome.map(|()| CommandOutput::default()).map_err(|error| match error {
        RecursionError::Rejected(rejections) => {
            Failure::new(rejections.text(|path, code| show::error(code, client.client_path(path))))
        }
        RecursionError::Connection(reason) => {
            client.failure(ClientError::Connection(reason), client_path)
        }
        RecursionError::Other(error) => error.into(),
    })
}

/// Java prints all children of a node before their descendants (Java: `ZKUtil.visitSubTreeDFS`).
fn format_children(path: &str, node: &Node<'_>, text: &mut String) {
    if node.is_root {
        let _ = writeln!(text, "{path}");
    }
    for name in node.children() {
        let _ = writeln!(text, "{}/{name}", path.trim_end_matches('/'));
    }
}
