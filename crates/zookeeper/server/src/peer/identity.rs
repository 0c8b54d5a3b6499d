//! This server's [`Identity`], which both peer ports send and check.

use crate::config::Config;
use crate::membership::{Memberships, stored_memberships, was_used_by_java};
use consensus::{Configuration, DirId, DirIds, NodeId, Position, SmallMap, SmallSet};
use identity::{Branch, Claim, Founding, History, Identity, Stranger};
use runtime::clock::random_u64;
use runtime::own_pod;
use std::io;
use std::net::SocketAddr;
use std::time::{Duration, Instant};
use storage::Disk;
use tracing::{info, warn};
use zookeeper_storage::{read_identity, write_identity};
use zookeeper_wire::config::Ensemble;

/// Minimum interval between warnings about strangers.
const WARNING_INTERVAL: Duration = Duration::from_secs(30);

pub(crate) struct PeerIdentities {
    disk: Disk,
    /// Has no recipient and no branch.
    own: Claim,
    branch: Branch,
    /// The branch in the claim of this server's latest leader.
    leader_branch: Option<Branch>,
    /// The current membership.
    configuration: Configuration,
    /// The servers that were rejected although they list this one, with the time of the latest
    /// rejection.
    split_peers: SmallMap<NodeId, Instant>,
    founding: Founding,
    /// Whether this server has written as a standalone server, and has neither led nor served
    /// since.
    is_returning: bool,
    /// The hosts in each server's addresses.
    hosts: SmallMap<NodeId, Vec<String>>,
    /// The peers whose latest notification had a claim. At their quorum address, a process without
    /// one is a stranger.
    claiming: SmallSet<NodeId>,
    warned_at: Option<Instant>,
}

/// The part of the stored identity that still applies. A server without founders takes those of its
/// next leader.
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
    /// The last transaction.
    pub(crate) last: Position,
}

impl Retained {
    /// Must be called before the start rewrites the data directory.
    pub(crate) fn inspect(config: &Config) -> Retained {
        let was_member =
            stored_memberships(&config.data_dir).is_ok_and(|stored| !stored.all.is_empty());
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
        let pod = config.pod.clone().or_else(own_pod::find);
        let history = History { lineage: config.lineage, ..History::default() };
        let own = Claim::new(Identity { member: config.me(), history, pod });
        PeerIdentities {
            disk,
            own,
            branch: Branch::default(),
            leader_branch: None,
            configuration: config.configuration(),
            split_peers: SmallMap::new(),
            founding: Founding::default(),
            is_returning: false,
            hosts: SmallMap::new(),
            claiming: SmallSet::new(),
            warned_at: None,
        }
    }

    /// Reads the stored identity, and durably replaces the parts that are not `retained`. The
    /// history ends at `end`.
    pub(crate) fn load(
        &mut self,
        retained: Retained,
        end: Position,
    ) -> Result<(), storage::DiskError> {
        // A server that has never served keeps its id, or its peers would take a restart for the
        // loss of its disk.
        let applies =
            |stored: &Claim| retained != Retained::Nothing || !stored.sender.history.is_founded();
        let stored =
            read_identity(&self.disk)?.and_then(|text| Claim::decode(&text)).filter(applies);
        self.own.dir_id =
            stored.as_ref().and_then(|stored| stored.dir_id).or_else(|| DirId::new(random_u64()));
        let stored = if retained == Retained::Everything { stored } else { None };
        self.branch = stored
            .as_ref()
            .and_then(|stored| stored.branch.clone())
            .unwrap_or_else(|| Branch::unknown(end));
        self.branch.clamp(end);
        match stored {
            Some(stored) => self.own.sender.history.founders = stored.sender.history.founders,
            None => self.store()?,
        }
        Ok(())
    }

    /// Durably marks the data as that of a standalone server, unless it has added nothing to the
    /// data of an ensemble.
    pub(crate) fn mark_standalone(
        &mut self,
        data: StandaloneData,
    ) -> Result<(), storage::DiskError> {
        let history = &mut self.own.sender.history;
        // Earlier releases do not record where they have left the ensemble, but store the new epoch
        // at once.
        let has_written =
            self.branch.leaving().map_or(data.last.epoch == data.epoch, |end| data.last > end);
        if !has_written && (history.is_founded() || self.branch.leaving().is_some()) {
            return Ok(());
        }

        history.mark_standalone(data.epoch);
        if has_written {
            self.branch = self.branch.as_leader(self.own.sender.member);
            self.branch.advance(data.last, data.last);
        }
        self.is_returning = true;
        self.store()
    }

    /// Durably records the `end` of the history with which this server leaves its previous voters,
    /// or that it returns to them.
    pub(crate) fn set_leaving(&mut self, end: Option<Position>) -> Result<(), storage::DiskError> {
        self.branch.set_leaving(end);
        self.store()
    }

    /// Handles a history that ends at `end`, if this release has served it only up to `recorded`.
    /// An earlier release may have continued it in between, beyond forks that it has not stored.
    pub(crate) fn check_rollback(
        &mut self,
        recorded: Position,
        end: Position,
    ) -> Result<(), storage::DiskError> {
        if recorded.epoch >= end.epoch {
            return Ok(());
        }
        self.branch.set_unknown_before(end);
        self.store()
    }

    /// Records the `last` transaction, and the position up to which this server has `served` its
    /// present history, if known.
    pub(crate) fn on_progress(&mut self, served: Option<Position>, last: Position) {
        if let Some(served) = served {
            self.branch.advance(served, last);
        }
        self.branch.set_leaving(self.branch.leaving().map(|end| end.max(last)));
    }

    pub(crate) fn split_peers(&self) -> &SmallMap<NodeId, Instant> {
        &self.split_peers
    }

    /// Handles the claim of a peer that reports itself as the leader. Must precede its
    /// verification.
    pub(crate) fn on_elected_peer(&mut self, leader: &Claim) {
        if !self.is_returning || !self.own.sender.history.separate_from(&leader.sender.history) {
            return;
        }

        warn!(
            "not rejoining the ensemble, which has elected a leader without what this server wrote \
             as a standalone server. Empty the data directories of the side that you give up; see \
             docs/zookeeper/membership.md"
        );
        if let Err(error) = self.store() {
            warn!(%error, "failed to store the identity: after a restart, this server's data or the \
                 ensemble's replaces the other");
        }
    }

    /// `None` until the identity is loaded.
    pub(crate) fn dir_id(&self) -> Option<DirId> {
        self.own.dir_id
    }

    pub(crate) fn update_memberships(&mut self, memberships: &Memberships) {
        let hosts = memberships.servers().map(|(id, server)| {
            (id, server.addresses.into_iter().map(|address| address.host).collect())
        });
        self.hosts = hosts.collect();
        self.configuration = memberships.configuration();
    }

    /// The claim for the server `sid`, which is negative for an anonymous observer.
    pub(crate) fn claim(&self, sid: i64) -> Claim {
        let recipient = u64::try_from(sid).ok().map(NodeId);
        let recipient_host = recipient.and_then(|id| self.hosts.get(&id)?.first().cloned());
        Claim { recipient, recipient_host, branch: Some(self.branch.clone()), ..self.own.clone() }
    }

    /// The claim in LEADERINFO.
    pub(crate) fn leader_claim(&self, learner: NodeId) -> Claim {
        let mut claim =
            Claim { branch: Some(self.branch_as_leader()), ..self.claim(learner.0 as i64) };
        if let Some(founders) = self.founding.proposed() {
            claim.sender.history.founders = founders.clone();
        }
        claim
    }

    fn branch_as_leader(&self) -> Branch {
        self.branch
            .as_leader(self.configuration.voters.first().copied().unwrap_or(self.own.sender.member))
    }

    /// Checks a frame on the election port. One without a claim is judged by its membership. If a
    /// frame has no membership, its branch counts only if it `is_rejection`.
    pub(crate) fn verify_voter(
        &mut self,
        sid: i64,
        claim: Option<&Claim>,
        membership: &[u8],
        is_rejection: bool,
    ) -> Result<(), Stranger> {
        let me = self.own.sender.member;
        let peer = NodeId(sid as u64);
        if let Some(claim) = claim {
            let theirs = Memberships::decode(membership).into_iter().next();
            let verified = self.verify(peer, claim, |own| match &theirs {
                Some(theirs) => {
                    !Branch::are_configured_apart((me, own), (peer, &theirs.configuration()))
                }
                None => is_rejection,
            });

            // A stranger at a reused address has other server lines. Pods have their lineage.
            let is_configured_peer =
                theirs.is_some_and(|theirs| self.has_same_hosts(&theirs, [me, peer]));
            if verified == Err(Stranger::OtherCluster)
                && is_configured_peer
                && self.own.sender.history.lineage.is_none()
            {
                self.split_peers.insert(peer, Instant::now());
            }
            verified?;
            self.claiming.extend(self.hosts.contains_key(&peer).then_some(peer));
            return Ok(());
        }

        if let Some(ensemble) = Memberships::decode(membership).first() {
            let addresses = ensemble.servers.values().flat_map(|server| &server.addresses);
            self.own.sender.verify_membership(addresses.map(|address| address.host.as_str()))?;
        }
        self.claiming.remove(&peer);
        self.split_peers.remove(&peer);
        Ok(())
    }

    /// Whether `ensemble` lists each of `servers` under a host that this server has for it too.
    fn has_same_hosts(&self, ensemble: &Ensemble, servers: [NodeId; 2]) -> bool {
        servers.iter().all(|id| {
            let lines = ensemble.servers.get(id).zip(self.hosts.get(id));
            lines.is_some_and(|(theirs, own)| {
                theirs.addresses.iter().any(|address| own.contains(&address.host))
            })
        })
    }

    /// Checks the first packet on a quorum link.
    pub(crate) fn verify_link(&mut self, peer: NodeId, claim: &[u8]) -> Result<(), Stranger> {
        match Claim::decode(claim) {
            Some(claim) => self.verify(peer, &claim, |_| true),
            None if self.claiming.contains(&peer) => Err(Stranger::OtherCluster),
            None => Ok(()),
        }
    }

    /// `counts_branch` is given this server's membership, and decides whether conflicting branches
    /// reject the peer.
    fn verify(
        &mut self,
        peer: NodeId,
        claim: &Claim,
        counts_branch: impl Fn(&Configuration) -> bool,
    ) -> Result<(), Stranger> {
        let hosts: Vec<&str> =
            self.hosts.get(&peer).into_iter().flatten().map(String::as_str).collect();
        let own = &self.own.sender.history;
        let theirs = &claim.sender.history;
        let verified = self.own.sender.verify(claim, peer, &hosts);

        // A server without founders may have got its data from a leader that it has not served
        // under. Pods have their lineage.
        let is_comparable = own.is_founded() && theirs.is_founded() && own.lineage.is_none();
        let conflicts = is_comparable
            && claim.branch.as_ref().is_some_and(|branch| branch.conflicts_with(&self.branch));
        let is_split = match verified {
            Ok(()) => conflicts && counts_branch(&self.configuration),
            Err(Stranger::OtherCluster) => own.has_only_mark() || theirs.has_only_mark(),
            Err(_) => false,
        };

        if is_split && self.hosts.contains_key(&peer) {
            self.split_peers.insert(peer, Instant::now());
        } else if verified.is_ok() && !conflicts {
            self.split_peers.remove(&peer);
        }
        if is_split { Err(Stranger::OtherCluster) } else { verified }
    }

    /// Logs a rejection, and returns the error that closes the connection.
    pub(crate) fn reject(
        &mut self,
        sid: i64,
        address: Option<SocketAddr>,
        stranger: Stranger,
    ) -> io::Error {
        if self.warned_at.is_none_or(|warned_at| warned_at.elapsed() >= WARNING_INTERVAL) {
            self.warned_at = Some(Instant::now());
            let host = address.map_or("an unknown address".to_owned(), |address| {
                address.ip().to_canonical().to_string()
            });
            let remedy = match stranger {
                Stranger::OtherCluster => {
                    ". If this server rejects all its peers, recover the ensemble from it, or \
                     empty its data directory to join them. If they have the same data, as after \
                     a rename under 0.3.0, remove only its version-2/quorate.identity"
                }
                Stranger::OtherPod(_) => ". Stop that pod if it runs on a copy of a volume",
                _ => "",
            };
            warn!(
                "rejected the process at {host} as server {sid}: {stranger}. Check DNS and the \
                 server lines{remedy}; see docs/problems.md#keep-clusters-apart"
            );
        }
        io::Error::other(stranger)
    }

    /// Records the claim of this server's leader.
    pub(crate) fn on_leader(&mut self, claim: &[u8]) {
        self.founding.reset();
        let claim = Claim::decode(claim);
        if let Some(claim) = &claim {
            self.founding.on_leader(claim);
        }
        self.leader_branch = claim.and_then(|claim| claim.branch);
    }

    /// Records the claim of a learner, or only this leader's own.
    pub(crate) fn on_learner(&mut self, claim: &[u8], configuration: &Configuration) {
        self.is_returning = false;
        for voter in [&self.own].into_iter().chain(&Claim::decode(claim)) {
            self.founding.on_voter(voter, configuration);
        }
    }

    /// Handles the start of service as a learner in `epoch`.
    pub(crate) fn on_following(&mut self, epoch: u64) {
        let branch =
            self.leader_branch.clone().unwrap_or_else(|| Branch::unknown(Position::new(epoch, 0)));
        self.on_serving(&branch);
    }

    pub(crate) fn on_leading(&mut self) {
        self.on_serving(&self.branch_as_leader());
    }

    /// Stores the founders and the forks of the ensemble whose data this server now has.
    fn on_serving(&mut self, leader: &Branch) {
        let mut has_changed = self.branch.follow(leader);
        self.is_returning = false;
        let history = &mut self.own.sender.history;
        // Beside Java, no founders may be chosen. The mark alone would then reject those that a
        // later leader chooses.
        let founders = self
            .founding
            .proposed()
            .cloned()
            .or_else(|| history.has_only_mark().then(DirIds::default));
        if let Some(founders) = founders.filter(|founders| *founders != history.founders) {
            info!(%founders, "recording the identity of the ensemble");
            history.founders = founders;
            has_changed = true;
        }
        if has_changed && let Err(error) = self.store() {
            warn!(%error, "failed to store the identity of the ensemble: after a restart, this server takes \
                 its next leader's");
        }
    }

    pub(crate) fn on_election(&mut self) {
        self.founding.reset();
    }

    fn store(&self) -> Result<(), storage::DiskError> {
        let claim = Claim { branch: Some(self.branch.clone()), ..self.own.clone() };
        write_identity(&self.disk, format!("{}\n", claim.encode()).as_bytes())
    }
}
