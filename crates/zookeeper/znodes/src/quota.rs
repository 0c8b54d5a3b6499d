//! Quotas: the limits and the usage of a subtree.
//!
//! The quota of `/a` is stored as text in two nodes: the limits in
//! `/zookeeper/quota/a/zookeeper_limits`, and the usage in `/zookeeper/quota/a/zookeeper_stats`.
//! Each server updates the usage locally, without transactions.

use crate::ErrorCode;
use crate::path::{self, QUOTA};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::{String, ToString};
use core::fmt;
use core::ops::Bound;

const LIMITS: &str = "zookeeper_limits";
const STATS: &str = "zookeeper_stats";
/// Maximum size of a quota node's data, which every write under the quota parses. All four values
/// together take at most 125 bytes.
const VALUES_BYTES_MAX: usize = 256;

/// The paths that have a quota (Java: `PathTrie`).
#[derive(Default)]
pub(crate) struct PathsWithQuota {
    prefixes: BTreeSet<String>,
}

impl PathsWithQuota {
    pub(crate) fn insert(&mut self, path: &str) {
        self.prefixes.insert(path.into());
    }

    pub(crate) fn remove(&mut self, path: &str) {
        self.prefixes.remove(path);
    }

    /// Returns the longest prefix of `path` that has a quota. The root never has one.
    pub(crate) fn longest_prefix(&self, path: &str) -> Option<&str> {
        let floor = |path: &str| {
            let mut before =
                self.prefixes.range::<str, _>((Bound::Unbounded, Bound::Included(path)));
            before.next_back().map(String::as_str)
        };
        path::ancestors_in(path, floor).next()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &str> {
        self.prefixes.iter().map(String::as_str)
    }
}

/// If `path` is a limits node, returns the path that the quota applies to.
pub fn limits_target(path: &str) -> Option<&str> {
    target(path, LIMITS)
}

/// If `path` is a stats node, returns the path that the quota applies to.
pub(crate) fn stats_target(path: &str) -> Option<&str> {
    target(path, STATS)
}

fn target<'a>(path: &'a str, name: &str) -> Option<&'a str> {
    let target = path.strip_prefix(QUOTA)?.strip_suffix(name)?.strip_suffix('/')?;
    (target.len() > 1 && target.starts_with('/')).then_some(target)
}

/// Rejects a quota node for the root, or with malformed data. Either stops a Java server before
/// 3.9.7 when it applies the write, and at every restart (Java:
/// `PrepRequestProcessor.validateQuotaData`). Also rejects data above [`VALUES_BYTES_MAX`].
pub(crate) fn check_node(path: &str, data: Option<&[u8]>) -> Result<(), ErrorCode> {
    let Some((target, name)) = path.strip_prefix(QUOTA).and_then(|rest| rest.rsplit_once('/'))
    else {
        return Ok(());
    };
    let is_below_quota = target.is_empty() || target.starts_with('/');
    if !is_below_quota || !matches!(name, LIMITS | STATS) {
        return Ok(());
    }
    if !target.is_empty()
        && data.is_some_and(|data| data.len() <= VALUES_BYTES_MAX && is_well_formed(data))
    {
        Ok(())
    } else {
        Err(ErrorCode::BadArguments)
    }
}

/// Follows Java's `String.split`, which drops only trailing empty parts.
fn is_well_formed(data: &[u8]) -> bool {
    let text = String::from_utf8_lossy(data);
    let text = text.trim_end_matches([',', ';']);
    let is_valid_pair = |pair: &str| {
        let mut parts = pair.trim_end_matches('=').split('=');
        parts.next().is_some_and(|key| !key.is_empty())
            && parts.next().is_some_and(|value| value.is_empty() || value.parse::<i64>().is_ok())
    };
    !text.starts_with([',', ';'])
        && text.split([',', ';']).filter(|pair| !pair.is_empty()).all(is_valid_pair)
}

/// Returns the path of the limits node for `path`.
pub fn limits_of(path: &str) -> String {
    format!("{QUOTA}{path}/{LIMITS}")
}

/// Returns the path of the stats node for `path`.
pub fn stats_of(path: &str) -> String {
    format!("{QUOTA}{path}/{STATS}")
}

/// The content of a quota node (Java: `StatsTrack`):
/// `count=4,bytes=5=;byteHardLimit=9;countHardLimit=9`. −1 means not set.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct QuotaValues {
    values: BTreeMap<String, i64>,
}

impl QuotaValues {
    /// Creates values from a node count and a byte count.
    pub fn new(count: i64, bytes: i64) -> QuotaValues {
        QuotaValues { values: [("count".to_string(), count), ("bytes".to_string(), bytes)].into() }
    }

    /// Parses leniently, treating invalid values as unset. Older servers have accepted them. Values
    /// that end after the first 256 bytes are unset too.
    pub fn parse(text: &[u8]) -> QuotaValues {
        let is_separator = |byte: &u8| matches!(byte, b',' | b';');
        let text = text
            .get(..=VALUES_BYTES_MAX)
            .map_or(text, |head| &head[..head.iter().rposition(is_separator).unwrap_or(0)]);
        let text = String::from_utf8_lossy(text);
        let pairs = text.split([',', ';']).filter_map(|pair| {
            let mut parts = pair.split('=');
            let key = parts.next().filter(|key| !key.is_empty())?;
            Some((key.to_string(), parts.next()?.parse().unwrap_or(-1)))
        });
        QuotaValues { values: pairs.collect() }
    }

    /// Number of nodes.
    pub fn count(&self) -> i64 {
        self.get("count")
    }

    /// Bytes of data.
    pub fn bytes(&self) -> i64 {
        self.get("bytes")
    }

    /// Adds the deltas to the node count and the byte count.
    pub(crate) fn plus(mut self, count: i64, bytes: i64) -> QuotaValues {
        let count = self.count().wrapping_add(count);
        let bytes = self.bytes().wrapping_add(bytes);
        self.values.insert("count".into(), count);
        self.values.insert("bytes".into(), bytes);
        self
    }

    /// Returns `count`, `bytes`, `countHardLimit` or `byteHardLimit`, or −1 if it is unset.
    pub fn get(&self, key: &str) -> i64 {
        self.values.get(key).copied().unwrap_or(-1)
    }

    /// Sets a value.
    pub fn set(&mut self, key: &str, value: i64) {
        self.values.insert(key.into(), value);
    }
}

/// The stored format: count and bytes, then a stray `=` before the keys that servers older than 3.5
/// do not support.
impl fmt::Display for QuotaValues {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "count={},bytes={}", self.count(), self.bytes())?;
        let others =
            self.values.iter().filter(|(key, _)| !matches!(key.as_str(), "count" | "bytes"));
        for (index, (key, value)) in others.enumerate() {
            write!(f, "{};{key}={value}", if index == 0 { "=" } else { "" })?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn longest_prefix_quota_applies() {
        let mut quotas = PathsWithQuota::default();
        quotas.insert("/a");
        quotas.insert("/a/b/c");
        assert_eq!(quotas.longest_prefix("/a/b"), Some("/a"));
        assert_eq!(quotas.longest_prefix("/a/b/c"), Some("/a/b/c"));
        assert_eq!(quotas.longest_prefix("/a/b/cd"), Some("/a"));
        assert_eq!(quotas.longest_prefix("/ab"), None);
        quotas.remove("/a");
        assert_eq!(quotas.longest_prefix("/a/b"), None);
    }

    #[test]
    fn quota_nodes_are_recognized_by_path() {
        assert_eq!(limits_target("/zookeeper/quota/a/b/zookeeper_limits"), Some("/a/b"));
        assert_eq!(stats_target("/zookeeper/quota/a/zookeeper_stats"), Some("/a"));
        for other in [
            "/zookeeper/quota/zookeeper_limits",
            "/zookeeper/quotas/a/zookeeper_limits",
            "/a/zookeeper_limits",
            "/zookeeper/quota/a",
        ] {
            assert_eq!(limits_target(other), None, "{other}");
        }
        assert_eq!(limits_of("/a"), "/zookeeper/quota/a/zookeeper_limits");
    }

    #[test]
    fn usage_format_matches_java() {
        let text = "count=4,bytes=5=;byteHardLimit=9;countHardLimit=10";
        let usage = QuotaValues::parse(text.as_bytes());
        assert_eq!(usage.to_string(), text);
        assert_eq!(
            usage.plus(-1, 2).to_string(),
            "count=3,bytes=7=;byteHardLimit=9;countHardLimit=10"
        );
        assert_eq!(QuotaValues::parse(b"").plus(1, 1).to_string(), "count=0,bytes=0");
        assert_eq!(QuotaValues::parse(b"nonsense,count=x").to_string(), "count=-1,bytes=-1");
    }
}
