//! Applies [`identity::Identity::verify`] to the headers of a peer's requests and responses.

use super::TransportState;
use super::identity::{claim, incarnation};
use super::known_members::PeerIdentityError;
use super::link::Link;
use super::rejected::RejectionKind;
use consensus::NodeId;
use hyper::header::HeaderMap;
use identity::{Claim, Stranger};
use tracing::warn;

impl TransportState {
    /// Like [`Self::verify_history`]. On a mismatch, also closes the streams that the process
    /// opened before it was known.
    pub(super) async fn verify_link(
        &self,
        link: &Link,
        headers: &HeaderMap,
    ) -> Result<(), PeerIdentityError> {
        self.verify_history(link.peer(), headers)
            .await
            .inspect_err(|error| disconnect_other_history(link, headers, error))
    }

    /// Checks a response from the address of `peer`, and stores its data directory ids.
    pub(super) async fn verify_history(
        &self,
        peer: NodeId,
        headers: &HeaderMap,
    ) -> Result<(), PeerIdentityError> {
        match self.verify(peer, &[], headers)? {
            Some(claim) => self.known_members.merge(peer, &claim.sender.history.dir_ids).await,
            None => Ok(()),
        }
    }

    /// Stores nothing. Returns `None` for another cluster or member, which etcd's own protocol
    /// rejects with specific errors.
    pub(super) fn verify(
        &self,
        peer: NodeId,
        hosts: &[&str],
        headers: &HeaderMap,
    ) -> Result<Option<Claim>, PeerIdentityError> {
        let claim = claim(peer, headers, self.known_members.parse_header(headers)?);
        match self.own_identity().verify(&claim, peer, hosts) {
            Ok(()) => Ok(Some(claim)),
            Err(Stranger::OtherCluster | Stranger::OtherMember(_)) => Ok(None),
            Err(Stranger::Diverged(mismatch)) => {
                Err(self.known_members.reject(peer, &claim.sender.history.dir_ids, mismatch))
            }
            Err(Stranger::Misdirected) => Err(PeerIdentityError::Misdirected),
            Err(stranger @ Stranger::OtherPod(_)) => {
                Err(self.reject_copy(peer, &stranger.to_string()))
            }
        }
    }

    pub(super) fn reject_copy(&self, peer: NodeId, evidence: &str) -> PeerIdentityError {
        let reason = format!(
            "another process claims to be {}: {evidence}. Stop the process that runs on a copy of \
             the member's data; `quorate restore` creates a separate cluster from a copy",
            self.known_members.name(peer)
        );
        if self.rejected_peers.record(peer, RejectionKind::Duplicate, &reason) {
            warn!(%peer, "{reason}");
        }
        PeerIdentityError::Duplicate(reason)
    }

    /// Handles a response from the address of `peer` that says that this member was removed.
    pub(super) fn note_removal(&self, peer: NodeId, headers: &HeaderMap) {
        let sender =
            claim(peer, headers, self.known_members.parse_header(headers).unwrap_or_default())
                .sender;
        if sender.member == peer && self.own_identity().is_superseded_by(&sender) {
            self.superseded_by.send_replace(Some(peer));
        }
    }

    pub(crate) fn own_identity(&self) -> identity::Identity {
        self.identity.with_dir_ids(self.known_members.known().clone())
    }
}

pub(super) fn disconnect_other_history(
    link: &Link,
    headers: &HeaderMap,
    error: &PeerIdentityError,
) {
    if matches!(error, PeerIdentityError::OtherHistory(_)) {
        link.disconnect_process(incarnation(headers));
    }
}
