//! Tracks which members descend from the same cluster bootstrap as this member.
//!
//! Every peer request and response carries the data directory ids that its sender knows ([`consensus::DirIds`]). New ids are
//! persisted before any message from that peer is accepted. Go members and earlier releases send no ids and are accepted without
//! this check.

use super::rejected::{RejectedPeers, RejectionKind};
use crate::disk::LogCommand;
use consensus::{BirthMismatch, Births, NodeId, SmallMap};
use etcd_storage::BirthsFile;
use etcd_wire::peer::http::BIRTHS;
use hyper::StatusCode;
use hyper::header::{HeaderMap, HeaderValue};
use std::sync::mpsc::Sender;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, RwLock, RwLockReadGuard};
use tokio::sync::{oneshot, watch};
use tracing::warn;

/// The data directory ids that this member knows, in memory and on disk.
#[derive(Debug)]
pub(crate) struct BirthRegistry {
    /// Display names of all members, including the local one.
    names: RwLock<SmallMap<NodeId, String>>,
    known: Mutex<Births>,
    /// The lock serializes writes to the file.
    file: tokio::sync::Mutex<Arc<BirthsFile>>,
    /// The channel to the log thread, which writes the file. It is set once that thread runs.
    writer: OnceLock<Sender<LogCommand>>,
    grown: watch::Sender<()>,
    strangers: RejectedPeers,
}

/// The status used to reject a duplicate of a member.
pub(crate) const COPY: StatusCode = StatusCode::CONFLICT;

/// A failed peer identity check, with a message for the operator. No data may be exchanged with the peer.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum BirthCheckFailure {
    /// The peer descends from a different bootstrap.
    #[error("{0}")]
    OtherHistory(String),
    /// The process is not the member that it claims to be.
    #[error("{0}")]
    Copy(String),
    /// The check could not be completed.
    #[error("{0}")]
    Unclear(String),
}

impl BirthCheckFailure {
    /// Never 403 or 410, which a Go member interprets as its own removal.
    pub(crate) fn status(&self) -> StatusCode {
        match self {
            BirthCheckFailure::OtherHistory(_) => StatusCode::PRECONDITION_FAILED,
            BirthCheckFailure::Copy(_) => COPY,
            BirthCheckFailure::Unclear(_) => StatusCode::BAD_REQUEST,
        }
    }
}

impl BirthRegistry {
    pub(crate) fn new(
        names: SmallMap<NodeId, String>,
        file: BirthsFile,
        known: Births,
        strangers: RejectedPeers,
    ) -> BirthRegistry {
        BirthRegistry {
            names: RwLock::new(names),
            known: Mutex::new(known),
            file: tokio::sync::Mutex::new(Arc::new(file)),
            grown: watch::channel(()).0,
            writer: OnceLock::new(),
            strangers,
        }
    }

    /// Starts persisting new ids through the log thread. Until then this member only queries its peers, so no ids need to be
    /// recorded.
    pub(crate) fn written_by(&self, writer: Sender<LogCommand>) {
        // There is only one writer, so repeated calls can be ignored.
        let _ = self.writer.set(writer);
    }

    pub(super) fn call(&self, names: SmallMap<NodeId, String>) {
        *self.names.write().expect("lock poisoned") = names;
    }

    pub(super) fn count(&self) -> usize {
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
    pub(crate) fn in_names(&self, sentence: &str) -> String {
        self.names()
            .iter()
            .filter(|(_, name)| !name.is_empty())
            .fold(sentence.to_owned(), |told, (id, name)| told.replace(&id.to_string(), name))
    }

    pub(crate) fn knows(&self, member: NodeId) -> bool {
        self.names().contains_key(&member)
    }

    /// Adds the known data directory ids to `headers`.
    pub(crate) fn put_on(&self, headers: &mut HeaderMap) {
        let births = HeaderValue::from_str(&self.known().to_string()).expect("digits and punctuation are a valid header value");
        headers.insert(BIRTHS, births);
    }

    /// Checks the data directory ids in `peer`'s headers and merges them. Returns once any new ids are durable.
    pub(crate) async fn meet(&self, peer: NodeId, headers: &HeaderMap) -> Result<(), BirthCheckFailure> {
        let Some(said) = headers.get(BIRTHS) else { return Ok(()) };
        let theirs = said.to_str().ok().and_then(Births::parse);
        let theirs = theirs.ok_or_else(|| {
            BirthCheckFailure::Unclear(format!("invalid {BIRTHS} header {said:?}: expected a list of hexadecimal member-id=directory-id pairs"))
        })?;
        // Ignore the ids of nodes that are not members.
        let theirs = theirs.among(|member| self.knows(member));
        if !self.joined(&theirs, peer)?.1 {
            self.strangers.reconciled(peer);
            return Ok(());
        }
        let file = self.file.lock().await;
        // Merge again: another task may have added ids before the lock was acquired.
        let (both, more) = self.joined(&theirs, peer)?;
        if let Some(writer) = self.writer.get().filter(|_| more) {
            let (done, kept) = oneshot::channel();
            let _ = writer.send(LogCommand::Remember { file: file.clone(), births: both.clone(), done });
            // A disk failure stops the member.
            kept.await.map_err(|_| BirthCheckFailure::Unclear("this member is stopping".to_owned()))?;
            *self.known() = both;
            self.grown.send_replace(());
        }
        Ok(())
    }

    /// Returns the union of both sets of ids, and whether it contains new ones.
    fn joined(&self, theirs: &Births, peer: NodeId) -> Result<(Births, bool), BirthCheckFailure> {
        let known = self.known();
        match known.meet(theirs) {
            Ok(both) => {
                let more = both != *known;
                Ok((both, more))
            }
            Err(difference) => {
                // If several ids differ, prefer the peer's own, so that the report is stable.
                let own = known.get(peer).zip(theirs.get(peer)).filter(|(here, there)| here != there);
                let difference = own.map_or(difference, |(here, there)| BirthMismatch { member: peer, here, there });
                drop(known);
                Err(self.part(peer, difference))
            }
        }
    }

    fn part(&self, peer: NodeId, difference: BirthMismatch) -> BirthCheckFailure {
        let BirthMismatch { member, here, there } = difference;
        let name = self.name(peer);
        let whose = if member == peer { "its data directory id".to_owned() } else { format!("the data directory id of {}", self.name(member)) };
        let why = format!(
            "{name} has a different history of this cluster, which was re-bootstrapped after disks were lost: {whose} is \
             {here} according to this member and {there} according to the peer. The two members reject each other's \
             messages, and local data is unchanged. Decide which history to keep. To rejoin a member from the other one, \
             move its data directory aside and start it with an empty one; `quorate restore` creates a separate cluster from \
             a data directory"
        );
        if self.strangers.note(peer, RejectionKind::OtherHistory, &why) {
            warn!(peer = %peer, "{why}");
        }
        BirthCheckFailure::OtherHistory(why)
    }

    /// Returns a receiver that is notified whenever ids are added.
    pub(crate) fn growth(&self) -> watch::Receiver<()> {
        self.grown.subscribe()
    }

    fn known(&self) -> MutexGuard<'_, Births> {
        self.known.lock().expect("lock poisoned")
    }
}

/// Parses the data directory ids in a response's headers.
pub(crate) fn said(headers: &HeaderMap) -> Option<Births> {
    headers.get(BIRTHS)?.to_str().ok().and_then(Births::parse)
}
