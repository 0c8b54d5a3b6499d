//! Chooses the server that an observer connects to after an election: the leader, or a follower as its master
//! (`Observer.findLearnerMaster`, `QuorumPeer.findLearnerMaster`).
//!
//! The observer tries followers in random order, one per election, until one serves it. Unlike Java, it falls back to the leader
//! if there is no other voter or if no follower has served it within initLimit: a pending membership may make the observer a
//! voter that the leader is waiting for.

use crate::Zab;
use crate::follow::{Following, Stage};
use crate::role::RoleState;
use alloc::vec::Vec;
use consensus::{Instant, NodeId, SmallSet};
use core::time::Duration;

/// Observer connection settings; see [`Zab::with_observing`]. By default, observers connect to the leader without delay.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
#[non_exhaustive]
pub struct ObserverConfig {
    /// Enables observer masters: followers accept observers, and observers connect to followers. zoo.cfg: observerMasterPort is
    /// set.
    pub masters: bool,
    /// Maximum random delay before an observer connects to the leader or retries all followers.
    /// `zookeeper.observer.reconnectDelayMs`.
    pub reconnect_delay: Duration,
}

/// An observer's attempts to find a master, since it was last served.
#[derive(Clone, Debug)]
pub(crate) struct MasterSearch {
    since: Instant,
    last_attempt_at: Instant,
    /// Followers tried in this round.
    tried: SmallSet<NodeId>,
}

impl Zab {
    /// Configures observer connections. Call before the first step.
    #[must_use]
    pub fn with_observing(mut self, config: ObserverConfig) -> Zab {
        self.observer_config = config;
        self
    }

    /// This observer's master, if any. The driver must open the quorum link to that server's observer master port.
    /// [`role`](Zab::role) reports the master as the leader, because it handles requests like one.
    pub fn observer_master(&self) -> Option<NodeId> {
        match &self.role {
            RoleState::Following(following) if following.leader != following.elected => Some(following.leader),
            _ => None,
        }
    }

    /// Returns the peer to connect to after `leader` is elected, and the delay before connecting.
    pub(crate) fn choose_master(&mut self, leader: NodeId) -> (NodeId, Duration) {
        if self.is_participant {
            return (leader, Duration::ZERO);
        }
        let delay = self.rng.between(Duration::ZERO, self.observer_config.reconnect_delay);
        let followers: Vec<NodeId> = self.config.configuration.voters.iter().copied().filter(|&id| id != leader).collect();
        if !self.observer_config.masters || followers.is_empty() {
            return (leader, delay);
        }
        // Time without a leader does not count toward the search timeout.
        let (now, limit) = (self.now, self.config.init_timeout());
        let search = self.master_search.take().filter(|search| now.since(search.last_attempt_at) < limit);
        let search = self.master_search.insert(search.unwrap_or(MasterSearch {
            since: now,
            last_attempt_at: now,
            tried: SmallSet::new(),
        }));
        let running = followers.iter().copied().filter(|id| !self.refused.contains(id));
        let mut candidates: Vec<NodeId> = running.filter(|id| !search.tried.contains(id)).collect();
        let is_round_over = candidates.is_empty();
        if is_round_over {
            search.tried.clear();
            if now.since(search.since) >= limit {
                return (leader, delay);
            }
            candidates = followers;
        }
        let master = candidates[self.rng.below(candidates.len() as u64) as usize];
        search.tried.insert(master);
        (master, if is_round_over { delay } else { Duration::ZERO })
    }

    /// Records the end of a connection. If the master had been serving this observer, starts a new search that tries the other
    /// followers first.
    pub(crate) fn end_master_attempt(&mut self) {
        let (RoleState::Following(Following { leader, stage, .. }), Some(search)) = (&self.role, &mut self.master_search) else {
            return;
        };
        search.last_attempt_at = self.now;
        if *stage == Stage::Serving {
            (search.since, search.tried) = (self.now, SmallSet::from([*leader]));
        }
    }
}
