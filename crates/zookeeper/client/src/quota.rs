//! Quotas in the Java client's layout: limits and usage are stored in two nodes under
//! `/zookeeper/quota` (Java: `SetQuotaCommand`, `DelQuotaCommand`, `ListQuotaCommand`).

use super::actions::create_op;
use super::connection::{ClientError, Connection};
use bytes::Bytes;
use znodes::{CreateMode, ErrorCode, QuotaValues, WriteOp, limits_of, limits_target, stats_of};

/// Root of the tree that mirrors every path with a quota.
pub(super) const QUOTA_ROOT: &str = "/zookeeper/quota";

/// The four limits, as (Java option letter, key in the limits node).
pub(super) const KEYS: [(&str, &str); 4] =
    [("n", "count"), ("b", "bytes"), ("N", "countHardLimit"), ("B", "byteHardLimit")];

/// A quota command failure.
pub(super) enum Failure {
    /// A ready-made error message.
    Message(String),
    Client(ClientError),
}

impl From<ClientError> for Failure {
    fn from(error: ClientError) -> Failure {
        Failure::Client(error)
    }
}

/// Returns the limits and usage, or `None` if the node has no quota.
pub(super) async fn read(
    connection: &mut Connection,
    path: &str,
) -> Result<Option<(QuotaValues, QuotaValues)>, ClientError> {
    let Some(limits) = read_values(connection, &limits_of(path)).await? else { return Ok(None) };
    Ok(read_values(connection, &stats_of(path)).await?.map(|used| (limits, used)))
}

/// Updates the limits that are set in `requested` and keeps the others. Returns the limits and
/// usage.
pub(super) async fn set(
    connection: &mut Connection,
    path: &str,
    requested: &QuotaValues,
) -> Result<(QuotaValues, QuotaValues), Failure> {
    if connection.exists(path, false).await?.is_none() {
        return Err(Failure::Message(format!("{path} does not exist.")));
    }
    let quota_path = format!("{QUOTA_ROOT}{path}");
    // Reject nested quotas, because only the innermost would apply.
    for (descendant, _) in if_exists(connection.tree(&quota_path).await)?.unwrap_or_default() {
        let other = limits_target(&descendant).filter(|other| *other != path);
        if let Some(other) = other {
            return Err(Failure::Message(format!("{path} has a child {other} which has a quota")));
        }
    }
    for (end, _) in path.match_indices('/').skip(1) {
        if connection.exists(&limits_of(&path[..end]), false).await?.is_some() {
            return Err(Failure::Message(format!(
                "{path} has a parent {} which has a quota",
                &path[..end]
            )));
        }
    }
    let mut limits = read_values(connection, &limits_of(path)).await?.unwrap_or_else(unlimited);
    for (_, key) in KEYS {
        if requested.get(key) > -1 {
            limits.set(key, requested.get(key));
        }
    }
    replace(connection, path, &limits).await?;
    let used = read_values(connection, &stats_of(path)).await?.unwrap_or_default();
    Ok((limits, used))
}

/// Whether the usage exceeds any limit.
pub(super) fn is_exceeded((limits, used): &(QuotaValues, QuotaValues)) -> bool {
    let is_above =
        |used: i64, keys: [&str; 2]| keys.iter().any(|key| (0..used).contains(&limits.get(key)));
    is_above(used.count(), ["count", "countHardLimit"])
        || is_above(used.bytes(), ["bytes", "byteHardLimit"])
}

/// Removes the limits in `keys`, or the entire quota if `keys` is empty. Returns false if there is
/// no quota.
pub(super) async fn delete(
    connection: &mut Connection,
    path: &str,
    keys: &[&str],
) -> Result<bool, ClientError> {
    let Some(mut limits) = read_values(connection, &limits_of(path)).await? else {
        return Ok(false);
    };
    if !keys.is_empty() {
        keys.iter().for_each(|key| limits.set(key, -1));
        write(connection, path, &limits).await?;
        return Ok(true);
    }
    let mut quota_path = format!("{QUOTA_ROOT}{path}");
    for name in connection.children(&quota_path, false).await?.0 {
        connection.delete(&format!("{quota_path}/{name}"), -1).await?;
    }
    // Also remove ancestors that no other quota needs.
    while quota_path != QUOTA_ROOT && connection.children(&quota_path, false).await?.0.is_empty() {
        connection.delete(&quota_path, -1).await?;
        quota_path.truncate(quota_path.rfind('/').unwrap_or_default());
    }
    Ok(true)
}

/// Returns the paths at or below `path` that have a quota.
pub(super) async fn all(
    connection: &mut Connection,
    path: &str,
) -> Result<Vec<String>, ClientError> {
    let nodes =
        if_exists(connection.tree(&format!("{QUOTA_ROOT}{}", path.trim_end_matches('/'))).await)?;
    let nodes = nodes.unwrap_or_default();
    Ok(nodes.iter().filter_map(|(node, _)| limits_target(node)).map(str::to_owned).collect())
}

/// Replaces all limits, creating the quota if needed.
pub(super) async fn replace(
    connection: &mut Connection,
    path: &str,
    limits: &QuotaValues,
) -> Result<(), ClientError> {
    match read_values(connection, &limits_of(path)).await? {
        None => write_new(connection, path, limits).await,
        Some(_) => write(connection, path, limits).await,
    }
}

async fn write(
    connection: &mut Connection,
    path: &str,
    limits: &QuotaValues,
) -> Result<(), ClientError> {
    let data = Some(Bytes::from(limits.to_string()));
    connection.set(WriteOp::SetData { path: limits_of(path), data, version: -1 }).await.map(|_| ())
}

async fn write_new(
    connection: &mut Connection,
    path: &str,
    limits: &QuotaValues,
) -> Result<(), ClientError> {
    let persistent = CreateMode::Persistent { sequential: false };
    let quota_path = format!("{QUOTA_ROOT}{path}");
    let ends = quota_path.match_indices('/').map(|(end, _)| end).skip(3).chain([quota_path.len()]);
    for end in ends {
        match connection.create(create_op(&quota_path[..end], Bytes::new(), persistent)).await {
            Err(ClientError::Rejected(code)) if code == ErrorCode::NodeExists.number() => {}
            created => _ = created?,
        }
    }
    connection.create(create_op(&limits_of(path), limits.to_string().into(), persistent)).await?;
    // Creating the stats node makes the servers compute the current usage.
    connection
        .create(create_op(&stats_of(path), QuotaValues::new(0, 0).to_string().into(), persistent))
        .await?;
    Ok(())
}

fn unlimited() -> QuotaValues {
    let mut limits = QuotaValues::default();
    KEYS.iter().for_each(|(_, key)| limits.set(key, -1));
    limits
}

async fn read_values(
    connection: &mut Connection,
    path: &str,
) -> Result<Option<QuotaValues>, ClientError> {
    let data = if_exists(connection.data(path, false).await)?;
    Ok(data.map(|(data, _)| QuotaValues::parse(&data.unwrap_or_default())))
}

/// Maps `NoNode` to `None`.
fn if_exists<T>(result: Result<T, ClientError>) -> Result<Option<T>, ClientError> {
    match result {
        Err(ClientError::Rejected(code)) if code == ErrorCode::NoNode.number() => Ok(None),
        result => result.map(Some),
    }
}
