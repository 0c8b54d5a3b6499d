//! Verifies a peer's claim against this member's identity. Both ends of a connection do so.

use crate::{Claim, History, PodName};
use consensus::{DirIdMismatch, DirIds, NodeId};
use core::fmt;

/// What a process knows about itself.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Identity {
    pub member: NodeId,
    pub history: History,
    pub pod: Option<PodName>,
}

/// Why a process is rejected as a peer.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Stranger {
    /// Its data belongs to another cluster.
    OtherCluster,
    /// The cluster ids are equal, but one side was re-bootstrapped or recovered.
    Diverged(DirIdMismatch),
    /// It is a member of this cluster, but not the expected one.
    OtherMember(NodeId),
    /// It runs in this pod, although the member's address names a pod of another Service.
    OtherPod(PodName),
    /// It meant to reach another process, which used to have this address.
    Misdirected,
}

impl Identity {
    /// Checks that `claim` comes from `peer`, whose addresses have these `hosts`, and that it is
    /// meant for this process.
    pub fn verify(&self, claim: &Claim, peer: NodeId, hosts: &[&str]) -> Result<(), Stranger> {
        let Claim { sender, recipient, recipient_host, .. } = claim;

        // Compare the pods first. Callers act on a mismatch of histories, and a copy of a member
        // must not trigger that.
        if let Some((own, theirs)) = self.pod.as_ref().zip(sender.pod.as_ref()) {
            if recipient_host.as_deref().is_some_and(|host| theirs.excludes(host, own)) {
                return Err(Stranger::Misdirected);
            }
            if !hosts.is_empty() && hosts.iter().all(|host| own.excludes(host, theirs)) {
                return Err(Stranger::OtherPod(theirs.clone()));
            }
        }

        self.history.compare(&sender.history)?;

        if recipient.is_some_and(|recipient| recipient != self.member) {
            return Err(Stranger::Misdirected);
        }
        if sender.member != peer { Err(Stranger::OtherMember(sender.member)) } else { Ok(()) }
    }

    /// Checks a ZooKeeper server that sends no claim, by the `hosts` in its membership. Under
    /// `quorate pod`, every membership names pods of this pod's Service. Elsewhere the check
    /// passes, because each server may have its own addresses for its peers.
    pub fn verify_membership<'a>(
        &self,
        mut hosts: impl Iterator<Item = &'a str>,
    ) -> Result<(), Stranger> {
        let pod = self.pod.as_ref().filter(|_| self.history.lineage.is_some());
        if pod.is_some_and(|pod| !hosts.any(|host| pod.is_neighbor(host) || host == pod.hostname()))
        {
            Err(Stranger::OtherCluster)
        } else {
            Ok(())
        }
    }

    /// Selects the directory ids from `peer` that this member must compare and store. `is_founder`
    /// selects the initial members.
    ///
    /// A member that joined later may have lost its disk after it contacted this member, and before
    /// it contacted `peer`. The two then know different ids for it, which must not make them reject
    /// each other.
    pub fn relevant_dir_ids(&self, peer: &Identity, is_founder: impl Fn(NodeId) -> bool) -> DirIds {
        let is_relevant = |id| {
            is_founder(id)
                || id == self.member
                || id == peer.member
                || self.history.dir_ids.get(id).is_none()
        };
        peer.history.dir_ids.clone().filtered(is_relevant)
    }

    /// Whether this member was wiped: `peer` knows it under another directory id, and no member has
    /// accepted the current one.
    pub fn has_lost_data(&self, peer: &Identity) -> bool {
        let own = &self.history.dir_ids;
        let differs = peer
            .history
            .dir_ids
            .get(self.member)
            .is_some_and(|known| Some(known) != own.get(self.member));
        let is_peer = self.history.cluster == peer.history.cluster && peer.member != self.member;
        is_peer && differs && own.iter().all(|(id, _)| id == self.member)
    }

    /// Whether `peer`, which reports that it has removed this member, was recovered from this
    /// member's history. A recovery replaces the surviving member's directory id and keeps the
    /// others' ids, whereas a new bootstrap never learns them.
    pub fn is_superseded_by(&self, peer: &Identity) -> bool {
        let agree =
            |member| Some(self.history.dir_ids.get(member)? == peer.history.dir_ids.get(member)?);
        self.history.cluster == peer.history.cluster
            && agree(self.member) == Some(true)
            && agree(peer.member) == Some(false)
    }
}

impl fmt::Display for Stranger {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Stranger::OtherCluster => write!(f, "its data belongs to another cluster"),
            Stranger::Diverged(_) => write!(f, "it has a different history of this cluster"),
            Stranger::OtherMember(member) => write!(f, "it is member {member}"),
            Stranger::OtherPod(pod) => {
                write!(f, "it runs in the pod {pod}, but the member's address names another")
            }
            Stranger::Misdirected => write!(f, "it expects another member at this address"),
        }
    }
}

impl core::error::Error for Stranger {}
