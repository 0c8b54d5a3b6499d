//! Tracks which members descend from the same cluster bootstrap as this member.
//!
//! Every peer request and response carries the data directory ids that its sender knows
//! ([`consensus::DirIds`]). New ids are persisted before any message from that peer is accepted. Go
//! members and earlier releases send no ids and are accepted without this check.

use super::rejected::{RejectedPeers, RejectionKind};
use crate::disk::LogCommand;
use consensus::{DirIdMismatch, DirIds, NodeId, SmallMap};
use etcd_storage::DirIdsFile;
use etcd_wire::peer::http::DIR_IDS;
use hyper::StatusCode;
use hyper::header::{HeaderMap, HeaderValue};
use std::sync::mpsc::Sender;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, RwLock, RwLockReadGuard};
use tokio::sync::{oneshot, watch};
use tracing::warn;

/// The data directory ids that this member knows, in memory and on disk.
#[derive(Debug)]
pub(crate) struct DirIdRegistry {
    /// Display names of all members, including the local one.
    names: RwLock<SmallMap<NodeId, String>>,
    known: Mutex<DirIds>,
    /// The lock serializes writes to the file.
    file: tokio::sync::Mutex<Arc<DirIdsFile>>,
    /// The channel to the log thread, which writes the file. It is set once that thread runs.
    writer: OnceLock<Sender<LogCommand>>,
    changed: watch::Sender<()>,
    rejected_peers: RejectedPeers,
}

/// The status used to reject a duplicate of a member.
pub(crate) const DUPLICATE_STATUS: StatusCode = StatusCode::CONFLICT;

/// A failed peer identity check, with a message for the operator. No data may be exchanged with the
/// peer.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum PeerIdentityError {
    /// The peer descends from a different bootstrap.
    #[error("{0}")]
    OtherHistory(String),
    /// The process is not the member that it claims to be.
    #[error("{0}")]
    Duplicate(String),
    /// The request is for another pod, which had this address.
    #[error("this address now belongs to another pod")]
    Misdirected,
    /// The check could not be completed.
    #[error("{0}")]
    Inconclusive(String),
}

impl PeerIdentityError {
    /// Never 403 or 410, which a Go member interprets as its own removal.
    pub(crate) fn status(&self) -> StatusCode {
        match self {
            PeerIdentityError::OtherHistory(_) => StatusCode::PRECONDITION_FAILED,
            PeerIdentityError::Duplicate(_) => DUPLICATE_STATUS,
            PeerIdentityError::Misdirected => StatusCode::MISDIRECTED_REQUEST,
            PeerIdentityError::Inconclusive(_) => StatusCode::BAD_REQUEST,
        }
    }
}

impl DirIdRegistry {
    pub(crate) fn new(
        names: SmallMap<NodeId, String>,
        file: DirIdsFile,
        known: DirIds,
        rejected_peers: RejectedPeers,
    ) -> DirIdRegistry {
        // A member that lost its member list must still detect another history.
        let names = if names.is_empty() {
            known.iter().map(|(id, _)| (id, format!("member {id}"))).collect()
        } else {
            names
        };
        DirIdRegistry {
            names: RwLock::new(names),
            known: Mutex::new(known),
            file: tokio::sync::Mutex::new(Arc::new(file)),
            changed: watch::channel(()).0,
            writer: OnceLock::new(),
            rejected_peers,
        }
    }

    /// Starts persisting new ids through the log thread. Until then this member only queries its
    /// peers, so no ids need to be recorded.
    pub(crate) fn set_writer(&self, writer: Sender<LogCommand>) {
        // There is only one writer, so repeated calls can be ignored.
        let _ = self.writer.set(writer);
    }

    pub(super) fn set_names(&self, names: SmallMap<NodeId, String>) {
        *self.names.write().expect("lock poisoned") = names;
    }

    pub(crate) fn member_count(&self) -> usize {
        self.names().len()
    }

    fn names(&self) -> RwLockReadGuard<'_, SmallMap<NodeId, String>> {
        self.names.read().expect("lock poisoned")
    }

    /// Returns a member's display name.
    pub(crate) fn name(&self, member: NodeId) -> String {
        self.names().get(&member).cloned().unwrap_or_else(|| format!("member {member}"))
    }

    /// Like [`Self::name`], without the id and URLs.
    pub(crate) fn short_name(&self, member: NodeId) -> String {
        match self.names().get(&member).and_then(|name| name.rsplit_once(" (")) {
            Some((name, _)) => name.to_owned(),
            None => member.to_string(),
        }
    }

    /// Replaces the member ids in `text` with display names.
    pub(crate) fn replace_ids_with_names(&self, text: &str) -> String {
        self.names()
            .iter()
            .filter(|(_, name)| !name.is_empty())
            .fold(text.to_owned(), |text, (id, name)| text.replace(&id.to_string(), name))
    }

    pub(crate) fn is_member(&self, member: NodeId) -> bool {
        self.names().contains_key(&member)
    }

    /// Adds the known data directory ids to `headers`.
    pub(crate) fn add_header(&self, headers: &mut HeaderMap) {
        let dir_ids = HeaderValue::from_str(&self.known().to_string())
            .expect("digits and punctuation are a valid header value");
        headers.insert(DIR_IDS, dir_ids);
    }

    /// Returns the data directory ids in `headers`, without those of nodes that are not members.
    pub(super) fn parse_header(&self, headers: &HeaderMap) -> Result<DirIds, PeerIdentityError> {
        let Some(header) = headers.get(DIR_IDS) else { return Ok(DirIds::default()) };
        let theirs = header.to_str().ok().and_then(DirIds::parse);
        let theirs = theirs.ok_or_else(|| {
            PeerIdentityError::Inconclusive(format!(
                "invalid {DIR_IDS} header {header:?}: expected a list of hexadecimal \
                 member-id=directory-id pairs"
            ))
        })?;
        Ok(theirs.filtered(|member| self.is_member(member)))
    }

    /// Adds the ids of a verified peer. Returns once any new ids are durable.
    pub(super) async fn merge(
        &self,
        peer: NodeId,
        theirs: &DirIds,
    ) -> Result<(), PeerIdentityError> {
        if theirs.iter().next().is_none() {
            return Ok(());
        }
        if !self.merged_with(theirs, peer)?.1 {
            self.rejected_peers.clear_history_mismatch(peer);
            return Ok(());
        }
        let file = self.file.lock().await;
        // Merge again: another task may have added ids before the lock was acquired.
        let (merged, has_new) = self.merged_with(theirs, peer)?;
        if has_new && let Some(writer) = self.writer.get() {
            let (done, persisted) = oneshot::channel();
            let _ = writer.send(LogCommand::StoreDirIds {
                file: file.clone(),
                dir_ids: merged.clone(),
                done,
            });
            // A disk failure stops the member.
            persisted.await.map_err(|_| {
                PeerIdentityError::Inconclusive("this member is stopping".to_owned())
            })?;
            *self.known() = merged;
            self.changed.send_replace(());
        }
        Ok(())
    }

    /// Returns the union of both sets of ids, and whether it contains new ones.
    fn merged_with(
        &self,
        theirs: &DirIds,
        peer: NodeId,
    ) -> Result<(DirIds, bool), PeerIdentityError> {
        let known = self.known();
        match known.merge(theirs) {
            Ok(merged) => {
                let has_new = merged != *known;
                Ok((merged, has_new))
            }
            Err(mismatch) => {
                drop(known);
                Err(self.reject(peer, theirs, mismatch))
            }
        }
    }

    pub(super) fn reject(
        &self,
        peer: NodeId,
        theirs: &DirIds,
        mismatch: DirIdMismatch,
    ) -> PeerIdentityError {
        // If several ids differ, prefer the peer's own, so that the report is stable.
        let own =
            self.known().get(peer).zip(theirs.get(peer)).filter(|(local, remote)| local != remote);
        let mismatch =
            own.map_or(mismatch, |(here, there)| DirIdMismatch { member: peer, here, there });

        let DirIdMismatch { member, here: local, there: remote } = mismatch;
        let name = self.name(peer);
        let subject = if member == peer {
            "its data directory id".to_owned()
        } else {
            format!("the data directory id of {}", self.name(member))
        };
        let reason = format!(
            "{name} has a different history of this cluster, which was re-bootstrapped after disks \
             were lost: {subject} is {local} according to this member and {remote} according to \
             the peer. The two members reject each other's messages, and local data is unchanged. \
             Decide which history to keep. To rejoin a member from the other one, move its data \
             directory aside and start it with an empty one; `quorate restore` creates a separate \
             cluster from a data directory. If this member has a leader and `quorate status` shows \
             {name} as healthy, stop only the host of the other history that uses {name}'s id"
        );
        if self.rejected_peers.record(peer, RejectionKind::OtherHistory, &reason) {
            warn!(peer = %peer, "{reason}");
        }
        PeerIdentityError::OtherHistory(reason)
    }

    /// Returns a receiver that is notified whenever ids are added.
    pub(crate) fn subscribe(&self) -> watch::Receiver<()> {
        self.changed.subscribe()
    }

    pub(super) fn known(&self) -> MutexGuard<'_, DirIds> {
        self.known.lock().expect("lock poisoned")
    }
}

/// Parses the data directory ids in a response's headers.
pub(crate) fn parse_dir_ids(headers: &HeaderMap) -> Option<DirIds> {
    headers.get(DIR_IDS)?.to_str().ok().and_then(DirIds::parse)
}
