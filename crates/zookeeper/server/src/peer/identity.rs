//! This server's [`Identity`], which both peer ports send and check.

use crate::config::Config;
use crate::membership::{Memberships, stored_memberships, was_used_by_java};
use consensus::{Configuration, DirId, DirIds, NodeId, SmallMap, SmallSet};
use identity::{Claim, Founding, History, Identity, Stranger};
use runtime::clock::random_u64;
use runtime::own_pod::OwnPod;
use std::io;
use std::net::SocketAddr;
use std::time::{Duration, Instant};
use storage::Disk;
use tracing::{info, warn};
use zookeeper_storage::{read_identity, write_identity};

/// Minimum interval between warnings about strangers.
const WARNING_INTERVAL: Duration = Duration::from_secs(30);

pub(crate) struct PeerIdentities {
    disk: Disk,
    /// Has no recipient.
    own: Claim,
    founding: Founding,
    /// Whether this server has written as a standalone server, and has neither led nor served since.
    is_returning: bool,
    /// The hosts in each server's addresses.
    hosts: SmallMap<NodeId, Vec<String>>,
    /// The peers whose latest notification had a claim. At their quorum address, a process without one is a stranger.
    claiming: SmallSet<NodeId>,
    warned_at: Option<Instant>,
}

/// The part of the stored identity that still applies. A server without founders takes those of its next leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Retained {
    Everything,
    /// Java or an operator may have given the directory other data.
    DirId,
    /// The data is gone.
    Nothing,
}

/// What a standalone server has left in the data directory.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StandaloneData {
    pub(crate) epoch: u64,
    /// Whether there is a transaction in that epoch.
    pub(crate) has_written: bool,
}

impl Retained {
    /// Must be called before the start rewrites the data directory.
    pub(crate) fn inspect(config: &Config) -> Retained {
        let was_member = stored_memberships(&config.data_dir).is_ok_and(|stored| !stored.all.is_empty());
        if was_member && !was_used_by_java(&config.data_dir, &config.data_log_dir) {
            Retained::Everything
        } else {
            Retained::DirId
        }
    }
}

impl PeerIdentities {
    /// An identity without a directory id or founders.
    pub(crate) fn new(config: &Config, disk: Disk) -> PeerIdentities {
        let pod = config.pod.clone().or_else(|| Some(OwnPod::find()?.name));
        let history = History { lineage: config.lineage, ..History::default() };
        let own = Claim::new(Identity { member: config.me(), history, pod });
        PeerIdentities {
            disk,
            own,
            founding: Founding::default(),
            is_returning: false,
            hosts: SmallMap::new(),
            claiming: SmallSet::new(),
            warned_at: None,
        }
    }

    /// Reads the stored identity, and durably replaces the parts that are not `retained`.
    pub(crate) fn load(&mut self, retained: Retained) -> Result<(), storage::DiskError> {
        // A server that has never served keeps its id, or its peers would take a restart for the loss of its disk.
        let applies = |stored: &Claim| retained != Retained::Nothing || !stored.sender.history.is_founded();
        let stored = read_identity(&self.disk)?.and_then(|text| Claim::decode(&text)).filter(applies);
        self.own.dir_id = stored.as_ref().and_then(|stored| stored.dir_id).or_else(|| DirId::new(random_u64()));
        match stored.filter(|_| retained == Retained::Everything) {
            Some(stored) => self.own.sender.history.founders = stored.sender.history.founders,
            None => self.store()?,
        }
        Ok(())
    }

    /// Durably marks the data as that of a standalone server, unless it has added nothing to the data of a known ensemble.
    pub(crate) fn mark_standalone(&mut self, data: StandaloneData) -> Result<(), storage::DiskError> {
        let history = &mut self.own.sender.history;
        if history.is_founded() && !data.has_written {
            return Ok(());
        }

        history.mark_standalone(data.epoch);
        self.is_returning = true;
        self.store()
    }

    /// Handles the claim of a peer that reports itself as the leader. Must precede its verification.
    pub(crate) fn on_elected_peer(&mut self, leader: &Claim) {
        if !self.is_returning || !self.own.sender.history.separate_from(&leader.sender.history) {
            return;
        }

        warn!(
            "not rejoining the ensemble, which has elected a leader without what this server wrote as a standalone server. \
             Empty the data directories of the side that you give up; see docs/zookeeper/membership.md"
        );
        if let Err(error) = self.store() {
            warn!(%error, "failed to store the identity: after a restart, this server's data or the ensemble's replaces the other");
        }
    }

    /// `None` until the identity is loaded.
    pub(crate) fn dir_id(&self) -> Option<DirId> {
        self.own.dir_id
    }

    pub(crate) fn update_memberships(&mut self, memberships: &Memberships) {
        let hosts =
            memberships.servers().map(|(id, server)| (id, server.addresses.into_iter().map(|address| address.host).collect()));
        self.hosts = hosts.collect();
    }

    /// The claim for the server `sid`, which is negative for an anonymous observer.
    pub(crate) fn claim(&self, sid: i64) -> Claim {
        let recipient = u64::try_from(sid).ok().map(NodeId);
        let recipient_host = recipient.and_then(|id| self.hosts.get(&id)?.first().cloned());
        Claim { recipient, recipient_host, ..self.own.clone() }
    }

    /// The claim in LEADERINFO.
    pub(crate) fn leader_claim(&self, learner: NodeId) -> Claim {
        let mut claim = self.claim(learner.0 as i64);
        if let Some(founders) = self.founding.proposed() {
            claim.sender.history.founders = founders.clone();
        }
        claim
    }

    /// Checks a frame on the election port. One without a claim is judged by its membership.
    pub(crate) fn verify_voter(&mut self, sid: i64, claim: Option<&Claim>, membership: &[u8]) -> Result<(), Stranger> {
        let peer = NodeId(sid as u64);
        if let Some(claim) = claim {
            self.verify(peer, claim)?;
            self.claiming.extend(self.hosts.contains_key(&peer).then_some(peer));
            return Ok(());
        }

        if let Some(ensemble) = Memberships::decode(membership).first() {
            let addresses = ensemble.servers.values().flat_map(|server| &server.addresses);
            self.own.sender.verify_membership(addresses.map(|address| address.host.as_str()))?;
        }
        self.claiming.remove(&peer);
        Ok(())
    }

    /// Checks the first packet on a quorum link.
    pub(crate) fn verify_link(&self, peer: NodeId, claim: &[u8]) -> Result<(), Stranger> {
        match Claim::decode(claim) {
            Some(claim) => self.verify(peer, &claim),
            None if self.claiming.contains(&peer) => Err(Stranger::OtherCluster),
            None => Ok(()),
        }
    }

    fn verify(&self, peer: NodeId, claim: &Claim) -> Result<(), Stranger> {
        let hosts: Vec<&str> = self.hosts.get(&peer).into_iter().flatten().map(String::as_str).collect();
        self.own.sender.verify(claim, peer, &hosts)
    }

    /// Logs a rejection, and returns the error that closes the connection.
    pub(crate) fn reject(&mut self, sid: i64, address: Option<SocketAddr>, stranger: Stranger) -> io::Error {
        if self.warned_at.is_none_or(|warned_at| warned_at.elapsed() >= WARNING_INTERVAL) {
            self.warned_at = Some(Instant::now());
            let host = address.map_or("an unknown address".to_owned(), |address| address.ip().to_canonical().to_string());
            warn!(
                "rejected the process at {host} as server {sid}: {stranger}. Check DNS and the server lines; see docs/identity.md"
            );
        }
        io::Error::other(stranger)
    }

    /// Records the claim of this server's leader.
    pub(crate) fn on_leader(&mut self, claim: &[u8]) {
        self.founding.reset();
        if let Some(claim) = Claim::decode(claim) {
            self.founding.on_leader(&claim);
        }
    }

    /// Records the claim of a learner, or only this leader's own.
    pub(crate) fn on_learner(&mut self, claim: &[u8], configuration: &Configuration) {
        self.is_returning = false;
        for voter in [&self.own].into_iter().chain(&Claim::decode(claim)) {
            self.founding.on_voter(voter, configuration);
        }
    }

    /// Stores the founders of the ensemble whose data this server now has.
    pub(crate) fn on_serving(&mut self) {
        self.is_returning = false;
        let history = &mut self.own.sender.history;
        // Beside Java, no founders may be chosen. The mark alone would then reject those that a later leader chooses.
        let founders = self.founding.proposed().cloned().or_else(|| history.has_only_mark().then(DirIds::default));
        let Some(founders) = founders.filter(|founders| *founders != history.founders) else { return };
        info!(%founders, "recording the identity of the ensemble");
        history.founders = founders;
        if let Err(error) = self.store() {
            warn!(%error, "failed to store the identity of the ensemble: after a restart, this server takes its next leader's");
        }
    }

    pub(crate) fn on_election(&mut self) {
        self.founding.reset();
    }

    fn store(&self) -> Result<(), storage::DiskError> {
        write_identity(&self.disk, format!("{}\n", self.own.encode()).as_bytes())
    }
}
