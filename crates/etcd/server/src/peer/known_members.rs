//! Tracks the members that belong to the same founding of the cluster as this member.
//!
//! On every request and every answer between members each side says which births it knows ([`consensus::Births`]). New births are
//! written to disk before any message from that peer is accepted. Go members and earlier releases send no births, and are accepted
//! without this check.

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

/// The births that this member knows, in memory and on its disk.
#[derive(Debug)]
pub(crate) struct BirthRegistry {
    /// What each member is called, this one among them.
    names: RwLock<SmallMap<NodeId, String>>,
    known: Mutex<Births>,
    /// One change of the file at a time.
    file: tokio::sync::Mutex<Arc<BirthsFile>>,
    /// The channel to the log thread, which writes the file. It is set once that thread runs.
    writer: OnceLock<Sender<LogCommand>>,
    grown: watch::Sender<()>,
    strangers: RejectedPeers,
}

/// The status with which a copy of a member is refused.
pub(crate) const COPY: StatusCode = StatusCode::CONFLICT;

/// The reason why no data may be exchanged with a peer, with a message for the operator.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum BirthCheckFailure {
    /// It belongs to another founding.
    #[error("{0}")]
    OtherHistory(String),
    /// It is not the process of the member that it says to be.
    #[error("{0}")]
    Copy(String),
    /// It is not known what it is.
    #[error("{0}")]
    Unclear(String),
}

impl BirthCheckFailure {
    /// Never 403 or 410, which Go members take for their removal.
    pub(crate) fn status(&self) -> StatusCode {
        match self {
            BirthCheckFailure::OtherHistory(_) => StatusCode::PRECONDITION_FAILED,
            BirthCheckFailure::Copy(_) => COPY,
            BirthCheckFailure::Unclear(_) => StatusCode::BAD_REQUEST,
        }
    }
}

impl BirthRegistry {
    /// Of members that are called by these names.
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

    /// From now on what is new is written by the log's thread. Until then members are only asked, and nobody needs to be remembered.
    pub(crate) fn written_by(&self, writer: Sender<LogCommand>) {
        // A second writer would be the same.
        let _ = self.writer.set(writer);
    }

    /// The members are called by these names from now on.
    pub(super) fn call(&self, names: SmallMap<NodeId, String>) {
        *self.names.write().expect("nobody panics while holding it") = names;
    }

    /// How many members there are.
    pub(super) fn count(&self) -> usize {
        self.names().len()
    }

    fn names(&self) -> RwLockReadGuard<'_, SmallMap<NodeId, String>> {
        self.names.read().expect("nobody panics while holding it")
    }

    /// What a member is called, for people.
    pub(crate) fn name(&self, member: NodeId) -> String {
        self.names().get(&member).cloned().unwrap_or_else(|| format!("member {member}"))
    }

    /// The same without its id and URLs, where there is little room.
    pub(crate) fn short_name(&self, member: NodeId) -> String {
        match self.names().get(&member).and_then(|name| name.rsplit_once(" (")) {
            Some((name, _)) => name.to_owned(),
            None => member.to_string(),
        }
    }

    /// A sentence with the members' names in place of their ids.
    pub(crate) fn in_names(&self, sentence: &str) -> String {
        self.names()
            .iter()
            .filter(|(_, name)| !name.is_empty())
            .fold(sentence.to_owned(), |told, (id, name)| told.replace(&id.to_string(), name))
    }

    /// Whether this is a member's id.
    pub(crate) fn knows(&self, member: NodeId) -> bool {
        self.names().contains_key(&member)
    }

    /// Says what is known here.
    pub(crate) fn put_on(&self, headers: &mut HeaderMap) {
        let births = HeaderValue::from_str(&self.known().to_string()).expect("digits and punctuation");
        headers.insert(BIRTHS, births);
    }

    /// Meets `peer`, which says this of itself. Returns once what it added is durable.
    pub(crate) async fn meet(&self, peer: NodeId, headers: &HeaderMap) -> Result<(), BirthCheckFailure> {
        let Some(said) = headers.get(BIRTHS) else { return Ok(()) };
        let theirs = said.to_str().ok().and_then(Births::parse);
        let theirs = theirs.ok_or_else(|| {
            BirthCheckFailure::Unclear(format!("{BIRTHS}: {said:?} is no list of id=birth in hexadecimal digits"))
        })?;
        // Ignore the births of nodes that are not members.
        let theirs = theirs.among(|member| self.knows(member));
        if !self.joined(&theirs, peer)?.1 {
            self.strangers.reconciled(peer);
            return Ok(());
        }
        let file = self.file.lock().await;
        // Others may have added to it meanwhile.
        let (both, more) = self.joined(&theirs, peer)?;
        if let Some(writer) = self.writer.get().filter(|_| more) {
            let (done, kept) = oneshot::channel();
            let _ = writer.send(LogCommand::Remember { file: file.clone(), births: both.clone(), done });
            // A disk that fails stops the member.
            kept.await.map_err(|_| BirthCheckFailure::Unclear("this member is stopping".to_owned()))?;
            *self.known() = both;
            self.grown.send_replace(());
        }
        Ok(())
    }

    /// What both know, and whether that is more than is known here.
    fn joined(&self, theirs: &Births, peer: NodeId) -> Result<(Births, bool), BirthCheckFailure> {
        let known = self.known();
        match known.meet(theirs) {
            Ok(both) => {
                let more = both != *known;
                Ok((both, more))
            }
            Err(difference) => {
                // If several births differ, prefer to report the peer's own, so that the report is the same each time.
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
        let whose = if member == peer { "its disk".to_owned() } else { format!("the disk of {}", self.name(member)) };
        let why = format!(
            "{name} belongs to another history of this cluster, which was founded anew after disks were lost: {whose} is {here} as known here, \
             and {there} as known there. Neither member takes anything from the other, and the data here stay as they are. Decide which \
             history goes on: a member of the other one joins it once its folder was put aside and it is started on an empty one; \
             `quorate restore` makes a cluster of its own of what a folder holds"
        );
        if self.strangers.note(peer, RejectionKind::OtherHistory, &why) {
            warn!(peer = %peer, "{why}");
        }
        BirthCheckFailure::OtherHistory(why)
    }

    /// Tells whenever more is known than before.
    pub(crate) fn growth(&self) -> watch::Receiver<()> {
        self.grown.subscribe()
    }

    fn known(&self) -> MutexGuard<'_, Births> {
        self.known.lock().expect("nobody panics while holding it")
    }
}

/// The births that an answer names.
pub(crate) fn said(headers: &HeaderMap) -> Option<Births> {
    headers.get(BIRTHS)?.to_str().ok().and_then(Births::parse)
}
