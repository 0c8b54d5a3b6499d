//! Gives a ZooKeeper ensemble the equivalent of a cluster id. It cannot be a log entry, because
//! Java servers would not preserve it.
//!
//! Each data directory has a random id, which is durable before it is sent. An ensemble is
//! identified by its *founders*: the directory ids of a quorum of voters. A leader that knows no
//! founders takes those of the first quorum that connects to it.
//!
//! Two leaders may choose different quorums, but quorums intersect. So any two servers of an
//! ensemble have a [founder in common](crate::History::founders) without having to agree, unless
//! that founder lost its directory in between.
//!
//! ```text
//!   learner ── FOLLOWERINFO: directory id, founders if any ──▶ leader
//!           ◀───────────── LEADERINFO: founders ──────────────
//!                 each stores them once it serves
//! ```
//!
//! A server stores founders only together with its leader's data, so a server of another ensemble
//! cannot plant its own.
//!
//! A former standalone server adds a [mark](crate::History::mark_standalone) to the founders. Until
//! it has others, it accepts only an ensemble with that mark, because any other was founded without
//! its data.

use crate::Claim;
use crate::history::STANDALONE;
use consensus::{Configuration, DirId, DirIds, NodeId, SmallMap};

/// Chooses or learns the founders while a server synchronizes with its leader or its learners.
#[derive(Clone, Debug, Default)]
pub struct Founding {
    /// The directory ids of the voters that have connected to this server as learners, and any
    /// standalone mark.
    voters: SmallMap<NodeId, DirId>,
    proposed: Option<DirIds>,
}

impl Founding {
    /// Discards the state of the previous leader, whether or not it was established.
    pub fn reset(&mut self) {
        *self = Founding::default();
    }

    /// Adopts the founders in the verified claim of the leader or observer master.
    pub fn on_leader(&mut self, leader: &Claim) {
        let history = &leader.sender.history;
        self.proposed =
            (history.is_founded() && !history.has_only_mark()).then(|| history.founders.clone());
    }

    /// Records, on a leader, its own claim or the verified claim of a learner.
    pub fn on_voter(&mut self, voter: &Claim, configuration: &Configuration) {
        let Claim { sender, dir_id, .. } = voter;
        if self.proposed.is_some() || !configuration.voters.contains(&sender.member) {
            return;
        }
        // Founders that a voter has already stored take precedence over a new choice.
        if sender.history.is_founded() && !sender.history.has_only_mark() {
            self.proposed = Some(sender.history.founders.clone());
            return;
        }

        if let Some(mark) = sender.history.founders.get(STANDALONE) {
            self.voters.insert(STANDALONE, mark);
        }
        if let Some(dir_id) = *dir_id {
            self.voters.insert(sender.member, dir_id);
        }
        if configuration.is_quorum(|id| self.voters.contains_key(&id)) {
            let founders = self
                .voters
                .iter()
                .fold(DirIds::default(), |all, (&id, &dir_id)| all.with_dir_id(id, dir_id));
            self.proposed = Some(founders);
        }
    }

    /// The founders that a leader sends in LEADERINFO, and that a server stores once it serves.
    pub fn proposed(&self) -> Option<&DirIds> {
        self.proposed.as_ref()
    }
}
