//! A follower that serves observers in its leader's place (`ObserverMaster`, ZOOKEEPER-3140).
//!
//! ```text
//!   observer                          follower                          leader
//!      │ ── OBSERVERINFO … ACK ─────────▶ │                                │  as with a leader, of what is committed
//!      │ ◀──────────────────────── INFORM │ ◀───────────────────── COMMIT ─│
//!      │ ── REQUEST, REVALIDATE ────────▶ │ ─────────────────────────────▶ │  as the follower's own
//!      │ ◀────────────── SYNC, REVALIDATE │ ◀──────────────────────────────│  to the observer that asked
//!      │ ◀────────────────────────── PING │ ◀─────────────────────── PING ─│
//!      │ ── PING(sessions) ─────────────▶ │ ── PING(sessions) ───────────▶ │
//! ```
//!
//! The leader knows nothing of these observers, so nothing that they say can count for a quorum. They are a part of [`Following`]: they go when
//! the follower leaves its leader. Their pings are the leader's, passed on, so there is no timer here.

use crate::broadcast::packet_to;
use crate::follow::Following;
use crate::learner::{Learner, Stage};
use crate::role::RoleState;
use crate::{DropLearnerReason, LearnerStatus, Packet, Zab};
use alloc::collections::VecDeque;
use alloc::vec::Vec;
use consensus::{NodeId, Position, SessionNote, SmallMap};

/// The observers of a follower.
#[derive(Clone, Default, Debug)]
pub(crate) struct ObserverMaster {
    pub(crate) observers: SmallMap<NodeId, Learner>,
    /// The sessions that the leader was asked about, in order, each with the observer that asked. `None`: for a client of this server.
    revalidations: VecDeque<(i64, Option<ObserverConnectionId>)>,
}

/// One connection of an observer. The observer no longer waits for answers to requests of an earlier connection.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ObserverConnectionId {
    id: NodeId,
    connection: u64,
}

/// The origin of a pending SYNC: a client or an observer.
#[derive(Clone, Copy, Debug)]
pub(crate) enum SyncRequester {
    Client(consensus::ReadId),
    Observer(ObserverConnectionId),
}

impl ObserverMaster {
    /// The leader is asked whether a session lives.
    pub(crate) fn ask(&mut self, session: i64, asker: Option<ObserverConnectionId>) {
        self.revalidations.push_back((session, asker));
    }

    /// The observer that the leader's word on a session is for, if it is for one (`ObserverMaster.revalidateLearnerSession`). The leader answers in
    /// order: what was asked before and has no answer gets none.
    pub(crate) fn answered(&mut self, session: i64) -> Option<ObserverConnectionId> {
        let at = self.revalidations.iter().position(|&(asked, _)| asked == session)?;
        self.revalidations.drain(..=at).next_back()?.1
    }
}

impl Zab {
    /// Whether observers may come to this server now: it is a follower that serves, and [`ObserverConfig::masters`](crate::Observing) is set. For as
    /// long its driver listens for them (`Follower.followLeader`), and reports their links as quorum links.
    pub fn is_observer_master(&self) -> bool {
        self.observing.masters && self.takes_part && matches!(self.is, RoleState::Following(_)) && self.is_serving()
    }

    /// What this follower knows of each observer that it serves, in order of id. A leader's observers are among its [`learners`](Zab::learners).
    pub fn observers(&self) -> impl Iterator<Item = (NodeId, LearnerStatus)> + '_ {
        let following = if let RoleState::Following(following) = &self.is { Some(following) } else { None };
        following.into_iter().flat_map(|following| &following.hosted.observers).map(|(&id, observer)| (id, observer.status()))
    }

    /// An observer's first word. The epoch is established, so nobody is waited for (`ObserverMaster.getEpochToPropose`).
    pub(crate) fn on_observer_info(&mut self, from: NodeId, accepted: u64, config_version: u64) {
        self.early.remove(&from);
        // `LearnerHandler.run`: "Follower is ahead of the leader".
        if self.memberships.is_some() && config_version > self.config.configuration_version {
            return self.dismiss(from, DropLearnerReason::LaterList { version: Position::from_zxid(config_version) });
        }
        let RoleState::Following(following) = &mut self.is else { return };
        let epoch = following.epoch;
        if accepted > epoch {
            return self.dismiss(
                from,
                DropLearnerReason::Nonsense { what: "it has accepted a later epoch than this server follows in" },
            );
        }
        self.connections += 1;
        let observer = Learner { stage: Stage::AckEpoch, ..Learner::new(self.now, self.connections, false) };
        following.hosted.observers.insert(from, observer);
        self.send(from, Packet::LeaderInfo { epoch });
    }

    /// A packet from an observer of this follower (`LearnerHandler.run`).
    pub(crate) fn on_observer_packet(&mut self, from: NodeId, packet: Packet) {
        let RoleState::Following(following) = &mut self.is else { return };
        let (leader, epoch) = (following.leader, following.epoch);
        let Some(observer) = following.hosted.observers.get_mut(&from) else { return };
        observer.heard = self.now;
        let guest = ObserverConnectionId { id: from, connection: observer.connection };
        match (observer.stage, packet) {
            (Stage::AckEpoch, Packet::AckEpoch { last, .. }) if last.is_none_or(|last| last.epoch <= epoch) => {
                observer.stage = Stage::Elected { last };
                self.sync_observers();
            }
            (Stage::Synchronized, Packet::Ack { position }) if position == Position::new(epoch, 0) => {
                observer.stage = Stage::Serving;
                observer.acked_bytes = self.history.bytes_upto(self.committed);
                self.send(from, Packet::UpToDate);
            }
            // It acknowledges UPTODATE as well. No ACK goes any further (`ObserverMaster.processAck`).
            (Stage::Serving, Packet::Ack { position }) if position.index == 0 => {}
            (Stage::Serving, Packet::Ping { last, touched }) => {
                if last > observer.acked && last <= self.committed {
                    observer.acked = last;
                    observer.acked_bytes = self.history.bytes_upto(last);
                }
                // At once: a leader that stood still waits for signs of life only until its second ping (`is_sure`). Java keeps them for that one.
                if !touched.is_empty() {
                    self.send(leader, Packet::Ping { last: self.history.last(), touched });
                }
            }
            (Stage::Serving, Packet::Request(request)) => self.send(leader, Packet::Request(request)),
            (Stage::Serving, Packet::SyncRequest) => {
                following.reads.push_back(SyncRequester::Observer(guest));
                self.send(leader, Packet::SyncRequest);
            }
            (Stage::Serving, Packet::Revalidate(note @ SessionNote::Revalidate { session, .. })) => {
                following.hosted.ask(session, Some(guest));
                self.send(leader, Packet::Revalidate(note));
            }
            _ => self.dismiss(from, DropLearnerReason::Nonsense { what: "a packet that no observer sends at that point" }),
        }
    }

    /// Begins to bring observers up to date. One that comes from a faster follower may have more of this epoch than is committed here: it waits
    /// until that is. (Java tells it to cut its log, and so to take back what its clients have seen.)
    fn sync_observers(&mut self) {
        let RoleState::Following(following) = &self.is else { return };
        let is_ahead = |last: Position| last.epoch == following.epoch && last.index > 0 && last > self.committed;
        let may_begin = |observer: &Learner| matches!(observer.stage, Stage::Elected { last } if !last.is_some_and(is_ahead));
        let due = following.hosted.observers.iter().filter(|(_, observer)| may_begin(observer));
        for id in due.map(|(&id, _)| id).collect::<Vec<_>>() {
            self.begin_sync(id);
        }
    }

    /// What follows `after` is committed now: observers get it (`ObserverMaster.proposalCommitted`).
    pub(crate) fn inform_observers(&mut self, after: Position) {
        let RoleState::Following(following) = &self.is else { return };
        let observers = &following.hosted.observers;
        if observers.is_empty() {
            return;
        }
        for entry in self.history.between(after, self.committed) {
            for (&to, _) in observers.iter().filter(|(_, observer)| observer.stage.is_forwarding()) {
                self.outbox.push(packet_to(to, Packet::Inform { entry: entry.clone() }));
            }
        }
        self.repeat_successor();
        self.sync_observers();
        self.dismiss_observers();
    }

    /// Forwards the leader's answer, if the observer that asked still has the same connection.
    pub(crate) fn answer_observer(&mut self, guest: ObserverConnectionId, packet: Packet) {
        if self.is.learner(guest.id).is_some_and(|observer| observer.connection == guest.connection) {
            self.send(guest.id, packet);
        }
    }

    /// The leader lives, and observers are to hear so.
    pub(crate) fn ping_observers(&mut self) {
        self.dismiss_observers();
        let RoleState::Following(Following { hosted, .. }) = &self.is else { return };
        for (&to, _) in hosted.observers.iter().filter(|(_, observer)| observer.stage.is_forwarding()) {
            self.outbox.push(packet_to(to, Packet::Ping { last: self.committed, touched: Vec::new() }));
        }
    }

    /// Lets go of observers that are silent, that leave too much unconfirmed, or that this follower does not catch up with.
    fn dismiss_observers(&mut self) {
        let RoleState::Following(following) = &self.is else { return };
        let sent = self.history.bytes_upto(self.committed);
        let fault = |observer: &Learner| {
            let (lasted, bytes) = (self.now.since(observer.heard), sent.saturating_sub(observer.acked_bytes) as usize);
            match observer.stage {
                Stage::Serving if bytes > self.config.inflight_bytes_max => Some(DropLearnerReason::Lags { bytes }),
                Stage::Elected { last: Some(last) } if lasted >= self.config.sync_time() => {
                    Some(DropLearnerReason::Ahead { theirs: (last.epoch, last) })
                }
                stage if stage.is_awaited() && lasted >= self.limit(stage) => Some(DropLearnerReason::Silence { lasted }),
                _ => None,
            }
        };
        let faulty = following.hosted.observers.iter().filter_map(|(&id, observer)| Some((id, fault(observer)?)));
        for (id, because) in faulty.collect::<Vec<_>>() {
            self.dismiss(id, because);
        }
    }

    /// This server follows no more: its observers have to look elsewhere (`ObserverMaster.stop`).
    pub(crate) fn release_observers(&mut self) {
        let RoleState::Following(following) = &mut self.is else { return };
        for id in core::mem::take(&mut following.hosted).observers.into_keys() {
            self.disconnect(id);
        }
    }
}
