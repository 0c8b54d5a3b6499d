//! Decides whether voters are ready to serve after a membership change or a leadership transfer.
//!
//! A response is not enough, because a member with a stalled disk or state machine responds too. It
//! must also be up to date.

use alloc::collections::{BTreeMap, BTreeSet};

/// The state of a set of voters.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Readiness {
    /// A majority is up to date, and `successor` has applied the most.
    Ready { successor: u64 },
    /// A majority may still respond or catch up.
    Pending,
    /// No majority can serve.
    Unavailable,
}

impl Readiness {
    /// `index` was committed when the operation began. `applied` has the responses so far, and
    /// `None` for an unavailable member.
    pub fn of(
        voters: &BTreeSet<u64>,
        index: u64,
        applied: &BTreeMap<u64, Option<u64>>,
    ) -> Readiness {
        let is_majority = |count: usize| count > voters.len() / 2;
        let ready = voters
            .iter()
            .filter_map(|id| Some((applied.get(id)?.filter(|&applied| applied >= index)?, *id)));
        let possible = voters.iter().filter(|&id| applied.get(id) != Some(&None));
        match ready.clone().max() {
            Some((_, successor)) if is_majority(ready.count()) => Readiness::Ready { successor },
            _ if is_majority(possible.count()) => Readiness::Pending,
            _ => Readiness::Unavailable,
        }
    }
}
