//! `quorate zk connections`. Like `top`, it opens a session on each server.

use crate::status::{Survey, probe_all};
use crate::top::{STEP_TIMEOUT, open};
use crate::{ClientError, Connection, ConnectionArgs, show};
use anyhow::{Result, anyhow, bail};
use tokio::time::timeout;
use usage::connections::{Action, ConnectionsArgs, ConnectionsReport, Request, VIRTUAL_NODE};
use znodes::{ErrorCode, WriteOp};

const MAY_NOT_LIST: &str = "not authorized: authenticate as the super user, or with all \
     permissions on / (if / is open to everyone, also read and admin on every protected node). \
     Without the admin server, only the super user is authorized, unless 4lw.commands.whitelist \
     has cons";
const MAY_NOT_ACT: &str =
    "not authorized: authenticate as the super user, or with all permissions on a restricted /";

pub(crate) async fn run(args: &ConnectionArgs, options: &ConnectionsArgs<Action>) -> Result<()> {
    let mut report = ConnectionsReport::new(options)?;
    let mut addresses = crate::servers(args);
    if let Some(survey) = Survey::run(&probe_all(&addresses, args).await, args).await {
        for member in &survey.cluster.members {
            if !survey.addresses.contains_key(&member.id) {
                let reason = "no reachable client address; add it to --servers";
                report.add_failure(format!("server {}", member.id), reason);
            }
        }
        addresses = survey.addresses.into_values().collect();
    }

    for address in addresses {
        match open(&address, args).await {
            Ok(mut connection) => {
                let send = async |request| send(&mut connection, request).await;
                report.add(address, args.request_timeout(), send).await;
                let _ = timeout(STEP_TIMEOUT, connection.close()).await;
            }
            Err(error) => report.add_failure(address, error),
        }
        if report.is_finished() {
            break;
        }
    }
    Ok(report.print(args.json)?)
}

/// Returns `None` if the server does not know the target of an action.
async fn send(connection: &mut Connection, request: Request) -> Result<Option<Vec<u8>>> {
    let path = format!("{VIRTUAL_NODE}{request}");
    let is = |code: i32, error: ErrorCode| code == error.number();
    if let Request::Act(_) = request {
        return match connection.write(WriteOp::SetData { path, data: None, version: -1 }).await {
            Ok(_) => Ok(Some(Vec::new())),
            Err(ClientError::Rejected(code)) if is(code, ErrorCode::NoNode) => Ok(None),
            Err(ClientError::Rejected(code)) if is(code, ErrorCode::NoAuth) => bail!(MAY_NOT_ACT),
            Err(ClientError::Rejected(code)) => bail!(show::error(code)),
            Err(ClientError::Connection(reason)) => {
                bail!("{reason}; the request may still take effect")
            }
        };
    }

    let (data, stat) = connection.data(&path, false).await.map_err(|error| match error {
        ClientError::Rejected(code) if is(code, ErrorCode::NoAuth) => anyhow!(MAY_NOT_LIST),
        ClientError::Rejected(code) if is(code, ErrorCode::NoNode) => {
            anyhow!("it runs Java ZooKeeper, which cannot report its connections")
        }
        ClientError::Rejected(code) => anyhow!(show::error(code)),
        ClientError::Connection(reason) => anyhow!(reason),
    })?;
    // By default, any client can create nodes below /zookeeper.
    if stat.czxid != 0 {
        bail!(
            "the node {path} hides the server's report: delete it, and restrict the ACL of \
             /zookeeper"
        );
    }
    Ok(data.map(Vec::from))
}
