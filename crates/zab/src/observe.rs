//! Chooses the server that an observer connects to after an election: the leader, or a follower as
//! its master (`Observer.findLearnerMaster`, `QuorumPeer.findLearnerMaster`).
//!
//! The observer tries followers in random order, one per election, until one serves it. Unlike
//! Java, it falls back to the leader if there is no other voter or if no follower has served it
//! within initLimit: a pending membership may make the observer a voter that the leader is waiting
//! for. If a voter has reported such a membership, the observer connects to the leader at once.

use crate::ensemble::Ensemble;
use crate::follow::{Following, Stage};
use crate::poll::Polls;
use alloc::vec::Vec;
use consensus::{Instant, NodeId, Rng, SmallSet};
use core::time::Duration;

/// Observer connection settings; see [`Zab::with_observing`](crate::Zab::with_observing). By
/// default, observers connect to the leader without delay.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
#[non_exhaustive]
pub struct ObserverConfig {
    /// Enables observer masters: followers accept observers, and observers connect to followers.
    /// zoo.cfg: observerMasterPort is set.
    pub masters: bool,
    /// Maximum random delay before an observer connects to the leader or retries all followers.
    /// `zookeeper.observer.reconnectDelayMs`.
    pub reconnect_delay: Duration,
}

/// Chooses the master of an observer.
#[derive(Clone, Default, Debug)]
pub(crate) struct MasterSelector {
    search: Option<MasterSearch>,
}

/// An observer's attempts to find a master, since it was last served.
#[derive(Clone, Debug)]
struct MasterSearch {
    since: Instant,
    last_attempt_at: Instant,
    /// Followers tried in this round.
    tried: SmallSet<NodeId>,
}

impl MasterSelector {
    /// Returns the peer to connect to after `leader` is elected, and the delay before connecting.
    pub(crate) fn choose_master(
        &mut self,
        ensemble: &Ensemble,
        polls: &Polls,
        rng: &mut Rng,
        now: Instant,
        leader: NodeId,
    ) -> (NodeId, Duration) {
        if ensemble.is_participant() || ensemble.may_lead(ensemble.id()) {
            return (leader, Duration::ZERO);
        }

        let delay = rng.between(Duration::ZERO, ensemble.observer_config.reconnect_delay);
        let followers: Vec<NodeId> = ensemble
            .config
            .configuration
            .voters
            .iter()
            .copied()
            .filter(|&id| id != leader)
            .collect();
        if !ensemble.observer_config.masters || followers.is_empty() {
            return (leader, delay);
        }

        // Time without a leader does not count toward the search timeout.
        let limit = ensemble.config.init_timeout();
        let search = self.search.take().filter(|search| now.since(search.last_attempt_at) < limit);
        let search = self.search.insert(search.unwrap_or(MasterSearch {
            since: now,
            last_attempt_at: now,
            tried: SmallSet::new(),
        }));

        let running = followers.iter().copied().filter(|id| !polls.has_refused(*id));
        let mut candidates: Vec<NodeId> = running.filter(|id| !search.tried.contains(id)).collect();
        let is_round_over = candidates.is_empty();
        if is_round_over {
            search.tried.clear();
            if now.since(search.since) >= limit {
                return (leader, delay);
            }
            candidates = followers;
        }

        let master = candidates[rng.below(candidates.len() as u64) as usize];
        search.tried.insert(master);
        (master, if is_round_over { delay } else { Duration::ZERO })
    }

    /// Records the end of a connection. If the master had been serving this observer, starts a new
    /// search that tries the other followers first.
    pub(crate) fn end_master_attempt(&mut self, following: &Following, now: Instant) {
        let Some(search) = &mut self.search else { return };
        search.last_attempt_at = now;
        if following.stage == Stage::Serving {
            search.since = now;
            search.tried = SmallSet::from([following.leader]);
        }
    }
}
