//! Gives a ZooKeeper ensemble an identity. Its log has no place for one that Java would preserve.
//!
//! Each data directory has a random id, which is durable before it is sent. A leader without founders takes the ids of a quorum.
//! Two leaders may choose different quorums, but those intersect, so the servers of one ensemble have a
//! [founder in common](crate::History::founders) without having to agree, unless that founder lost its directory in between.
//!
//! ```text
//!   learner ── FOLLOWERINFO: directory id, founders if any ──▶ leader
//!           ◀───────────── LEADERINFO: founders ──────────────
//!                 each stores them once it serves
//! ```
//!
//! A server takes founders only together with its leader's data, so a stranger cannot give it any.

use crate::Claim;
use consensus::{Configuration, DirId, DirIds, NodeId, SmallMap};

/// The founders that a server will have once it serves.
#[derive(Clone, Debug, Default)]
pub struct Founding {
    /// The directories of the voters that have connected to this server as learners.
    voters: SmallMap<NodeId, DirId>,
    proposed: Option<DirIds>,
}

impl Founding {
    /// Forgets a leadership, or an attempt at one.
    pub fn reset(&mut self) {
        *self = Founding::default();
    }

    /// Records the verified claim of the leader or observer master.
    pub fn on_leader(&mut self, leader: &Claim) {
        let history = &leader.sender.history;
        self.proposed = history.is_founded().then(|| history.founders.clone());
    }

    /// Records, on a leader, its own claim or the verified claim of a learner.
    pub fn on_voter(&mut self, voter: &Claim, configuration: &Configuration) {
        let Claim { sender, dir_id, .. } = voter;
        if self.proposed.is_some() || !configuration.voters.contains(&sender.member) {
            return;
        }
        if sender.history.is_founded() {
            self.proposed = Some(sender.history.founders.clone());
            return;
        }

        if let Some(dir_id) = *dir_id {
            self.voters.insert(sender.member, dir_id);
        }
        if configuration.is_quorum(|id| self.voters.contains_key(&id)) {
            let founders = self.voters.iter().fold(DirIds::default(), |all, (&id, &dir_id)| all.with_dir_id(id, dir_id));
            self.proposed = Some(founders);
        }
    }

    /// The founders that a leader sends in LEADERINFO, and that a server stores once it serves.
    pub fn proposed(&self) -> Option<&DirIds> {
        self.proposed.as_ref()
    }
}
