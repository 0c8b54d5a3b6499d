//! `quorate zk ls -R`, `rm -r` and `acl set -R`.

use super::{MULTI_NODES, Recursion, RecursionError, check_deletable};
use crate::actions::print;
use crate::options::{AclAction, ConnectionArgs, ZkSubcommand};
use crate::tree::TreeClient;
use crate::{Connection, show};
use anyhow::{Result, anyhow};
use serde_json::Value;
use std::fmt::Write;

pub(crate) fn is_recursive(action: &ZkSubcommand) -> bool {
    matches!(
        action,
        ZkSubcommand::Ls { recursive: true, .. }
            | ZkSubcommand::Rm { recursive: true, .. }
            | ZkSubcommand::Acl { action: AclAction::Set { recursive: true, .. } }
    )
}

/// Runs a command for which [`is_recursive`] holds.
pub(crate) async fn run(
    connection: Connection,
    args: &ConnectionArgs,
    action: &ZkSubcommand,
) -> Result<()> {
    let mut client = TreeClient::adopt(connection, args);
    let outcome = perform(&mut client, args.json, action).await;
    client.close().await;
    outcome
}

async fn perform(client: &mut TreeClient, json: bool, action: &ZkSubcommand) -> Result<()> {
    let mut recursion = Recursion::new(client);
    let (path, verb, outcome) = match action {
        ZkSubcommand::Ls { path, .. } => return list(recursion, path, json).await.map(drop),
        ZkSubcommand::Rm { path, dry_run: true, .. } => {
            check_deletable(path)?;
            let nodes = list(recursion, path, json).await?;
            if !json {
                eprintln!("dry run: would delete {}", count(nodes));
            }
            return Ok(());
        }
        ZkSubcommand::Rm { path, .. } => {
            (path, "deleted", recursion.delete(path, MULTI_NODES).await)
        }
        ZkSubcommand::Acl { action: AclAction::Set { path, acl, version, .. } } => {
            let acl: Vec<_> = acl.iter().flat_map(|list| list.0.clone()).collect();
            (path, "updated", recursion.set_acl(path, &acl, *version).await)
        }
        _ => unreachable!("the command is recursive"),
    };
    let changed_nodes = recursion.changed_nodes;
    drop(recursion);

    let Err(error) = outcome else { return print(&show::changed(path, json)) };
    let summary = match (&error, changed_nodes) {
        (RecursionError::Connection(_), _) => {
            format!("{verb} at least {}; repeat the command to continue", count(changed_nodes))
        }
        (_, 0) => format!("{verb} nothing"),
        _ => format!("{verb} {}, but not the whole subtree", count(changed_nodes)),
    };
    Err(anyhow!("{:#}\n{summary}", describe(path, error)))
}

/// Prints the paths as they arrive, and returns their number.
async fn list(mut recursion: Recursion<'_, TreeClient>, root: &str, json: bool) -> Result<u64> {
    let mut has_started = false;
    let outcome = recursion
        .list(root, false, |_, node, text| {
            let separator = if std::mem::replace(&mut has_started, true) { ',' } else { '[' };
            let _ = match json {
                true => write!(text, "{separator}{}", Value::from(node.path)),
                false => writeln!(text, "{}", node.path),
            };
        })
        .await;
    drop(recursion);

    // A list that was cut short must not parse as a complete one.
    if json && has_started && matches!(outcome, Ok(_) | Err(RecursionError::Rejected(_))) {
        print("]\n")?;
    }
    outcome.map_err(|error| describe(root, error))
}

fn describe(root: &str, error: RecursionError) -> anyhow::Error {
    match error {
        RecursionError::Rejected(rejections) => {
            anyhow!(rejections.text(|path, code| format!("{path}: {}", show::error(code))))
        }
        RecursionError::Connection(reason) => anyhow!("{root}: {reason}"),
        RecursionError::Other(error) => error,
    }
}

fn count(nodes: u64) -> String {
    format!("{nodes} node{}", if nodes == 1 { "" } else { "s" })
}
