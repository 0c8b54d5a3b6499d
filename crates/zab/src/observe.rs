//! Chooses the server that an observer connects to after an election: the leader, or a follower as its master (`Observer.findLearnerMaster`,
//! `QuorumPeer.findLearnerMaster`).
//!
//! It tries the followers in a random order, one after each election, until one serves it. Java's observer never goes to the leader then. This one
//! does if there is no other voter, or if no follower has served it for initLimit: the leader may be waiting for this very server, which a
//! pending list makes a voter.

use crate::Zab;
use crate::follow::{Following, Stage};
use crate::role::RoleState;
use alloc::vec::Vec;
use consensus::{Instant, NodeId, SmallSet};
use core::time::Duration;

/// The settings for how observers receive commits: see [`Zab::with_observing`]. By default they go to the leader, at once.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
#[non_exhaustive]
pub struct ObserverConfig {
    /// As a follower this server serves observers, and as an observer it goes to a follower. zoo.cfg: observerMasterPort is set.
    pub masters: bool,
    /// An observer waits for a random time below this before it connects to the leader, and before it tries all followers once more.
    /// `zookeeper.observer.reconnectDelayMs`.
    pub reconnect_delay: Duration,
}

/// An observer's attempts to find a master, since it was last served.
#[derive(Clone, Debug)]
pub(crate) struct MasterSearch {
    since: Instant,
    /// When the last attempt ended.
    until: Instant,
    /// Who has had its turn in this round.
    tried: SmallSet<NodeId>,
}

impl Zab {
    /// Sets how observers get what is committed. To be called before the first step.
    #[must_use]
    pub fn with_observing(mut self, observing: ObserverConfig) -> Zab {
        self.observing = observing;
        self
    }

    /// The follower that this observer has in its leader's place, if it has one. The driver opens the quorum link to that server at its port for
    /// observers. [`role`](Zab::role) names it as the leader: it takes requests and answers them as a leader does.
    pub fn observer_master(&self) -> Option<NodeId> {
        match &self.is {
            RoleState::Following(following) if following.leader != following.elected => Some(following.leader),
            _ => None,
        }
    }

    /// Whom this server connects to now that `leader` is elected, and after how long.
    pub(crate) fn choose_master(&mut self, leader: NodeId) -> (NodeId, Duration) {
        if self.takes_part {
            return (leader, Duration::ZERO);
        }
        let delay = self.chance.between(Duration::ZERO, self.observing.reconnect_delay);
        let followers: Vec<NodeId> = self.config.configuration.voters.iter().copied().filter(|&id| id != leader).collect();
        if !self.observing.masters || followers.is_empty() {
            return (leader, delay);
        }
        // The time in which nobody led is no follower's fault.
        let (now, limit) = (self.now, self.config.init_time());
        let search = self.search.take().filter(|search| now.since(search.until) < limit);
        let search = self.search.insert(search.unwrap_or(MasterSearch { since: now, until: now, tried: SmallSet::new() }));
        let running = followers.iter().copied().filter(|id| !self.refused.contains(id));
        let mut open: Vec<NodeId> = running.filter(|id| !search.tried.contains(id)).collect();
        let is_round_over = open.is_empty();
        if is_round_over {
            search.tried.clear();
            if now.since(search.since) >= limit {
                return (leader, delay);
            }
            open = followers;
        }
        let master = open[self.chance.below(open.len() as u64) as usize];
        search.tried.insert(master);
        (master, if is_round_over { delay } else { Duration::ZERO })
    }

    /// This observer leaves whom it was connected to. If that one has served it, a new search begins, with the others.
    pub(crate) fn go_on_searching(&mut self) {
        let (RoleState::Following(Following { leader, stage, .. }), Some(search)) = (&self.is, &mut self.search) else { return };
        search.until = self.now;
        if *stage == Stage::Serving {
            (search.since, search.tried) = (self.now, SmallSet::from([*leader]));
        }
    }
}
