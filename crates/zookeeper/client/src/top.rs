//! `quorate zk top`, and the names of a noisy client and a huge subtree for `quorate zk status`.
//!
//! Both open a session on each server, so that every authentication scheme works.

use crate::local::LocalTree;
use crate::status::{Survey, probe_all};
use crate::{ClientError, Connection, ConnectionArgs, SESSION_TIMEOUT, Session, show};
use anyhow::{Result, anyhow, bail};
use std::time::Duration;
use tokio::time::timeout;
use usage::{ClusterReport, KeySyntax, NOT_AUTHORIZED, Query, Space, TopArgs, VIRTUAL_NODE};
use znodes::ErrorCode;

/// Default timeout for opening or closing a session, and for a name in the verdict.
pub(crate) const STEP_TIMEOUT: Duration = Duration::from_secs(3);

pub(crate) async fn run(args: &ConnectionArgs, top_args: &TopArgs) -> Result<()> {
    if let Some(tree) = &args.local {
        return measure_source(tree, args, &top_args.for_source()?).await;
    }

    let mut report = ClusterReport::new(top_args, KeySyntax::Paths)?;
    let given = crate::servers(args);
    let mut addresses = given.clone();
    if let Some(survey) = Survey::run(&probe_all(&given, args).await, args).await {
        for member in survey
            .cluster
            .members
            .iter()
            .filter(|member| !survey.addresses.contains_key(&member.id))
        {
            report.add_failure(
                format!("server {}", member.id),
                "no reachable client address; add it to --servers".to_owned(),
            );
        }
        addresses = survey.addresses.into_values().collect();
        addresses.sort_by_key(|address| !given.contains(address));
    }
    for address in addresses {
        match open(&address, args).await {
            Ok(mut connection) => {
                report
                    .add(address, args.request_timeout(), async |query: &Query| {
                        send(&mut connection, query).await
                    })
                    .await;
                let _ = timeout(STEP_TIMEOUT, connection.close()).await;
            }
            Err(error) => report.add_failure(address, error),
        }
    }
    Ok(report.print(args.json)?)
}

async fn measure_source(tree: &LocalTree, args: &ConnectionArgs, top_args: &TopArgs) -> Result<()> {
    let measure = async |query: &Query| {
        let path = String::from_utf8_lossy(&query.prefix);
        let path = path.strip_suffix('/').unwrap_or(&path);
        if !path.is_empty() && tree.lock().stat(path).is_none() {
            bail!("{path}: {}", show::error(ErrorCode::NoNode.number()));
        }

        let mut cursor = tree.lock().space_cursor(path);
        Ok(usage::measure(KeySyntax::Paths, query, |add| {
            let mut visit =
                |path: &str, bytes| add(path.as_bytes(), Space::of_revision(bytes, true));
            cursor.step(usize::MAX, &mut visit)
        }))
    };

    let mut report = ClusterReport::new(top_args, KeySyntax::Paths)?;
    report.add(args.servers.join(","), Duration::MAX, measure).await;
    Ok(report.print(args.json)?)
}

/// Adds the names that the caller may see. On any failure, the facts stay anonymous.
pub(crate) async fn name_dominants(survey: &mut Survey, args: &ConnectionArgs) {
    let limit = args.timeout.unwrap_or(STEP_TIMEOUT);
    let mut needs_prefix = true;
    for member in &mut survey.cluster.members {
        if let Some(facts) = member
            .facts
            .as_mut()
            .filter(|facts| facts.leader.is_some() && usage::needs_names(facts, needs_prefix))
            && let Some(address) = survey.addresses.get(&member.id)
            && let Ok(mut connection) = open(address, args).await
        {
            usage::name_dominants(facts, &mut needs_prefix, limit, async |query: &Query| {
                send(&mut connection, query).await
            })
            .await;
            let _ = timeout(limit, connection.close()).await;
        }
    }
}

pub(crate) async fn open(address: &str, args: &ConnectionArgs) -> Result<Connection> {
    let limit = args.timeout.unwrap_or(STEP_TIMEOUT);
    let opened =
        timeout(limit, crate::open(address, args, SESSION_TIMEOUT, &Session::default(), 0)).await;
    match opened {
        Ok(Ok(connection)) => Ok(connection),
        Ok(Err(error)) => {
            Err(anyhow!("{}", error.message().trim_start_matches(&format!("{address}: "))))
        }
        Err(_) => Err(anyhow!("no session within {} ms", limit.as_millis())),
    }
}

async fn send(connection: &mut Connection, query: &Query) -> Result<Vec<u8>> {
    let path = format!("{VIRTUAL_NODE}{query}");
    let (data, stat) = connection.data(&path, false).await.map_err(|error| match error {
        ClientError::Rejected(code) if code == ErrorCode::NoAuth.number() => {
            anyhow!(NOT_AUTHORIZED)
        }
        ClientError::Rejected(code) if code == ErrorCode::NoNode.number() => {
            anyhow!("it runs Java ZooKeeper, which records no usage")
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
    Ok(data.unwrap_or_default().into())
}
