//! Checks writes against quotas on the leader, and reports the violations (Java:
//! `ZooKeeperServer.checkQuota`).

use crate::quota::{QuotaValues, limits_of, stats_of};
use crate::{ErrorCode, Tree};
use alloc::collections::BTreeMap;
use alloc::string::String;

/// A quantity that a quota limits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum QuotaResource {
    /// Number of nodes.
    Count,
    /// Bytes of data.
    Bytes,
}

/// A limit of a quota.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct QuotaLimit {
    /// The maximum usage, or −1 if there is none.
    pub value: i64,
    /// Whether `enforceQuota` applies.
    pub is_hard: bool,
}

/// The writes that exceeded one limit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct QuotaViolation {
    /// The exceeded limit.
    pub limit: QuotaLimit,
    /// The usage including the latest write.
    pub usage: i64,
    /// Whether the latest write was rejected.
    pub is_rejected: bool,
    /// Number of writes.
    pub writes: u64,
}

/// Violations by the quota's path and the resource.
pub type QuotaViolations = BTreeMap<(String, QuotaResource), QuotaViolation>;

impl QuotaValues {
    /// The hard limit if there is one, or else the soft limit.
    pub fn limit(&self, resource: QuotaResource) -> QuotaLimit {
        let (hard, soft) = match resource {
            QuotaResource::Count => (self.get("countHardLimit"), self.count()),
            QuotaResource::Bytes => (self.get("byteHardLimit"), self.bytes()),
        };
        QuotaLimit { value: if hard > -1 { hard } else { soft }, is_hard: hard > -1 }
    }
}

impl Tree {
    /// The path, limits and usage of each quota.
    pub fn quota_values(&self) -> impl Iterator<Item = (&str, QuotaValues, QuotaValues)> {
        self.quotas.iter().filter_map(|path| {
            self.limits_and_usage(path).map(|(limits, usage)| (path, limits, usage))
        })
    }

    /// Takes the violations since the last call.
    pub fn take_quota_violations(&mut self) -> QuotaViolations {
        core::mem::take(&mut self.quota_violations)
    }

    /// Checks against the applied usage. As in Java, pending changes are not counted, and a zero
    /// delta is not checked.
    pub(crate) fn check_quota(
        &mut self,
        path: &str,
        count: i64,
        bytes: i64,
    ) -> Result<(), ErrorCode> {
        if count == 0 && bytes == 0 {
            return Ok(());
        }
        let Some(quota_path) = self.quotas.longest_prefix(path) else { return Ok(()) };
        let Some((limits, used)) = self.limits_and_usage(quota_path) else { return Ok(()) };
        for (resource, used, delta) in [
            (QuotaResource::Count, used.count(), count),
            (QuotaResource::Bytes, used.bytes(), bytes),
        ] {
            let limit = limits.limit(resource);
            let usage = used.saturating_add(delta);
            if delta != 0 && limit.value > -1 && usage > limit.value {
                let key = (String::from(quota_path), resource);
                let is_rejected = limit.is_hard && self.settings.enforce_quota;
                let writes =
                    self.quota_violations.get(&key).map_or(0, |violation| violation.writes) + 1;
                self.quota_violations
                    .insert(key, QuotaViolation { limit, usage, is_rejected, writes });
                if is_rejected {
                    return Err(ErrorCode::QuotaExceeded);
                }
            }
        }
        Ok(())
    }

    fn limits_and_usage(&self, quota_path: &str) -> Option<(QuotaValues, QuotaValues)> {
        let read = |path: String| {
            Some(QuotaValues::parse(
                self.nodes.get(self.nodes.find(&path)?).data.as_deref().unwrap_or(&[]),
            ))
        };
        read(limits_of(quota_path)).zip(read(stats_of(quota_path)))
    }
}
