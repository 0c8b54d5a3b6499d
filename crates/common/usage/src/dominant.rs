//! The names in the verdict: the noisy client, the huge prefix and the clients that are locked out.

use crate::query::{PollError, Query, Subject, poll};
use health::{Lockout, MemberFacts, Share};
use serde::{Deserialize, Serialize};
use std::fmt::Display;
use std::time::Duration;

/// Minimum size of a huge prefix, unless a quarter of the quota is less.
const HUGE_BYTES_MIN: u64 = 16_000_000;

/// A noisy client or a huge prefix.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Dominant {
    /// For administrators only.
    pub name: String,
    /// For a client, per second.
    pub amount: u64,
    pub total: u64,
    /// Whether the unit is bytes rather than requests.
    pub is_bytes: bool,
    /// The part of a prefix's bytes that a compaction would free.
    #[serde(default)]
    pub history_bytes: u64,
}

impl Dominant {
    /// The form for public facts.
    pub fn anonymous(&self) -> Share {
        let Dominant { amount, total, is_bytes, history_bytes, .. } = *self;
        Share { amount, total, is_bytes, history_bytes, name: None }
    }
}

pub(crate) fn huge_bytes_min(quota_bytes: Option<u64>) -> u64 {
    quota_bytes.map_or(HUGE_BYTES_MIN, |quota| HUGE_BYTES_MIN.min(quota / 4))
}

/// Whether [`name_dominants`] is worth a connection to this member.
pub fn needs_names(facts: &MemberFacts, needs_prefix: bool) -> bool {
    facts.busiest_client.is_some()
        || facts.lockouts.iter().any(|lockout| !lockout.is_peer)
        || needs_prefix && facts.size_bytes >= Some(huge_bytes_min(facts.quota_bytes))
}

/// Adds the names to a member's facts, if the member accepts the caller as an administrator.
/// `needs_prefix` is cleared once a member has responded about the space, which is the same on all.
pub async fn name_dominants<E: Display>(
    facts: &mut MemberFacts,
    needs_prefix: &mut bool,
    timeout: Duration,
    mut send: impl AsyncFnMut(&Query) -> Result<Vec<u8>, E>,
) {
    let named = |result: Result<(Vec<Dominant>, u64), PollError<E>>| {
        result
            .ok()?
            .0
            .pop()
            .map(|dominant| Share { name: Some(dominant.name.clone()), ..dominant.anonymous() })
    };
    if facts.busiest_client.is_some()
        && let Some(client) =
            named(poll(&Query::new(Subject::NoisyClient), timeout, &mut send).await)
    {
        facts.busiest_client = Some(client);
    }
    if !facts.lockouts.is_empty()
        && let Ok((named, _)) = poll(&Query::new(Subject::Lockouts), timeout, &mut send).await
    {
        let named: Vec<(Lockout, Vec<String>)> = named;
        for lockout in &mut facts.lockouts {
            let is_same =
                |other: &Lockout| other.port == lockout.port && other.cause == lockout.cause;
            let same = named.iter().filter(|(other, _)| is_same(other));
            lockout.names = same.flat_map(|(_, names)| names.clone()).collect();
        }
    }
    // The facts lack the prefix until the first scan has finished, so ask in any case.
    if *needs_prefix {
        let mut send = async |query: &Query| send(query).await.inspect(|_| *needs_prefix = false);
        if let Some(prefix) =
            named(poll(&Query::new(Subject::HugePrefix), timeout, &mut send).await)
        {
            facts.largest_prefix = Some(prefix);
        }
    }
}
