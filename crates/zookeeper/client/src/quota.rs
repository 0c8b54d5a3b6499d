//! Quotas in the Java client's layout: limits and usage are stored in two nodes under `/zookeeper/quota` (Java:
//! `SetQuotaCommand`, `DelQuotaCommand`, `ListQuotaCommand`).

use super::actions::node;
use super::connection::{ClientError, Connection};
use bytes::Bytes;
use znodes::{CreateMode, ErrorCode, QuotaValues, WriteOp, limited, limits_of, stats_of};

/// Root of the tree that mirrors every path with a quota.
pub(super) const QUOTAS: &str = "/zookeeper/quota";

/// The four limits, as (Java option letter, key in the limits node).
pub(super) const KEYS: [(&str, &str); 4] = [("n", "count"), ("b", "bytes"), ("N", "countHardLimit"), ("B", "byteHardLimit")];

/// A quota command failure.
pub(super) enum Failure {
    /// A ready-made error message.
    Told(String),
    Trouble(ClientError),
}

impl From<ClientError> for Failure {
    fn from(trouble: ClientError) -> Failure {
        Failure::Trouble(trouble)
    }
}

/// Returns the limits and usage, or `None` if the node has no quota.
pub(super) async fn read(connection: &mut Connection, path: &str) -> Result<Option<(QuotaValues, QuotaValues)>, ClientError> {
    let Some(limits) = usage(connection, &limits_of(path)).await? else { return Ok(None) };
    Ok(usage(connection, &stats_of(path)).await?.map(|used| (limits, used)))
}

/// Updates the limits that are set in `requested` and keeps the others. Returns the limits and usage.
pub(super) async fn set(
    connection: &mut Connection,
    path: &str,
    wanted: &QuotaValues,
) -> Result<(QuotaValues, QuotaValues), Failure> {
    if connection.exists(path, false).await?.is_none() {
        return Err(Failure::Told(format!("{path} does not exist.")));
    }
    let at = format!("{QUOTAS}{path}");
    // Reject nested quotas, because only the innermost would apply.
    for below in present(connection.tree(&at).await)?.unwrap_or_default() {
        let other = limited(&below).filter(|other| *other != path);
        if let Some(other) = other {
            return Err(Failure::Told(format!("{path} has a child {other} which has a quota")));
        }
    }
    for (end, _) in path.match_indices('/').skip(1) {
        if connection.exists(&limits_of(&path[..end]), false).await?.is_some() {
            return Err(Failure::Told(format!("{path} has a parent {} which has a quota", &path[..end])));
        }
    }
    let mut limits = usage(connection, &limits_of(path)).await?.unwrap_or_else(nothing);
    for (_, key) in KEYS {
        if wanted.get(key) > -1 {
            limits.set(key, wanted.get(key));
        }
    }
    replace(connection, path, &limits).await?;
    let used = usage(connection, &stats_of(path)).await?.unwrap_or_default();
    Ok((limits, used))
}

/// Whether the usage exceeds any limit.
pub(super) fn is_exceeded((limits, used): &(QuotaValues, QuotaValues)) -> bool {
    let is_above = |used: i64, keys: [&str; 2]| keys.iter().any(|key| (0..used).contains(&limits.get(key)));
    is_above(used.count(), ["count", "countHardLimit"]) || is_above(used.bytes(), ["bytes", "byteHardLimit"])
}

/// Removes the limits in `keys`, or the entire quota if `keys` is empty. Returns false if there is no quota.
pub(super) async fn delete(connection: &mut Connection, path: &str, keys: &[&str]) -> Result<bool, ClientError> {
    let Some(mut limits) = usage(connection, &limits_of(path)).await? else { return Ok(false) };
    if !keys.is_empty() {
        keys.iter().for_each(|key| limits.set(key, -1));
        write(connection, path, &limits).await?;
        return Ok(true);
    }
    let mut at = format!("{QUOTAS}{path}");
    for name in connection.children(&at, false).await?.0 {
        connection.delete(&format!("{at}/{name}"), -1).await?;
    }
    // Also remove ancestors that no other quota needs.
    while at != QUOTAS && connection.children(&at, false).await?.0.is_empty() {
        connection.delete(&at, -1).await?;
        at.truncate(at.rfind('/').unwrap_or_default());
    }
    Ok(true)
}

/// Returns the paths at or below `path` that have a quota.
pub(super) async fn all(connection: &mut Connection, path: &str) -> Result<Vec<String>, ClientError> {
    let nodes = present(connection.tree(&format!("{QUOTAS}{}", path.trim_end_matches('/'))).await)?;
    let nodes = nodes.unwrap_or_default();
    Ok(nodes.iter().filter_map(|node| limited(node)).map(str::to_owned).collect())
}

/// Replaces all limits, creating the quota if needed.
pub(super) async fn replace(connection: &mut Connection, path: &str, limits: &QuotaValues) -> Result<(), ClientError> {
    match usage(connection, &limits_of(path)).await? {
        None => write_new(connection, path, limits).await,
        Some(_) => write(connection, path, limits).await,
    }
}

async fn write(connection: &mut Connection, path: &str, limits: &QuotaValues) -> Result<(), ClientError> {
    let data = Some(Bytes::from(limits.to_string()));
    connection.set(WriteOp::SetData { path: limits_of(path), data, version: -1 }).await.map(|_| ())
}

async fn write_new(connection: &mut Connection, path: &str, limits: &QuotaValues) -> Result<(), ClientError> {
    let persistent = CreateMode::Persistent { sequential: false };
    let at = format!("{QUOTAS}{path}");
    let ends = at.match_indices('/').map(|(end, _)| end).skip(3).chain([at.len()]);
    for end in ends {
        match connection.create(node(&at[..end], Bytes::new(), persistent)).await {
            Err(ClientError::Refused(code)) if code == ErrorCode::NodeExists.number() => {}
            created => _ = created?,
        }
    }
    connection.create(node(&limits_of(path), limits.to_string().into(), persistent)).await?;
    // Creating the stats node makes the servers compute the current usage.
    connection.create(node(&stats_of(path), QuotaValues::new(0, 0).to_string().into(), persistent)).await?;
    Ok(())
}

fn nothing() -> QuotaValues {
    let mut limits = QuotaValues::default();
    KEYS.iter().for_each(|(_, key)| limits.set(key, -1));
    limits
}

async fn usage(connection: &mut Connection, path: &str) -> Result<Option<QuotaValues>, ClientError> {
    let data = present(connection.data(path, false).await)?;
    Ok(data.map(|(data, _)| QuotaValues::parse(&data.unwrap_or_default())))
}

/// Maps `NoNode` to `None`.
fn present<T>(answer: Result<T, ClientError>) -> Result<Option<T>, ClientError> {
    match answer {
        Err(ClientError::Refused(code)) if code == ErrorCode::NoNode.number() => Ok(None),
        answer => answer.map(Some),
    }
}
