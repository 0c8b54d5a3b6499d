//! A follower that serves observers on behalf of the leader (`ObserverMaster`, ZOOKEEPER-3140).
//!
//! ```text
//!   observer                          follower                          leader
//!      │ ── OBSERVERINFO … ACK ─────────▶ │                                │  normal sync, committed entries only
//!      │ ◀──────────────────────── INFORM │ ◀───────────────────── COMMIT ─│
//!      │ ── REQUEST, REVALIDATE ────────▶ │ ─────────────────────────────▶ │  sent as the follower's requests
//!      │ ◀────────────── SYNC, REVALIDATE │ ◀──────────────────────────────│  routed to the requesting observer
//!      │ ◀────────────────────────── PING │ ◀─────────────────────── PING ─│
//!      │ ── PING(sessions) ─────────────▶ │ ── PING(sessions) ───────────▶ │
//! ```
//!
//! These observers are invisible to the leader and never count toward a quorum. Their state is part
//! of [`Following`], so they are dropped when the follower leaves its leader. Pings are relayed
//! from the leader, so this module needs no timer.

use crate::follow::{Follower, Following};
use crate::learner::{Host, Learner, Stage};
use crate::outputs::Outputs;
use crate::{DropLearnerReason, Packet};
use alloc::collections::VecDeque;
use alloc::vec::Vec;
use consensus::{NodeId, Position, SessionMessage, SmallMap};

/// The observers of a follower.
#[derive(Clone, Default, Debug)]
pub(crate) struct ObserverMaster {
    pub(crate) observers: SmallMap<NodeId, Learner>,
    /// Pending REVALIDATE requests in send order: the session, and the requesting observer or
    /// `None` for a local client.
    revalidations: VecDeque<(i64, Option<ObserverConnectionId>)>,
}

/// Identifies one connection of an observer, so that replies for an earlier connection can be
/// discarded.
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
    /// Records a REVALIDATE request sent to the leader.
    pub(crate) fn track_revalidation(
        &mut self,
        session: i64,
        requester: Option<ObserverConnectionId>,
    ) {
        self.revalidations.push_back((session, requester));
    }

    /// Returns the observer, if any, that awaits the reply for `session`
    /// (`ObserverMaster.revalidateLearnerSession`). The leader replies in order, so older pending
    /// requests are discarded.
    pub(crate) fn complete_revalidation(&mut self, session: i64) -> Option<ObserverConnectionId> {
        let index = self.revalidations.iter().position(|&(pending, _)| pending == session)?;
        self.revalidations.drain(..=index).next_back()?.1
    }
}

impl Follower<'_> {
    fn host(&mut self) -> Host<'_> {
        let Follower { following, ensemble, log, links, unleased, out, now, .. } = self;
        Host {
            committed_end: log.committed(),
            ensemble,
            log,
            links,
            unleased,
            out,
            now: *now,
            learners: &mut following.hosted.observers,
        }
    }

    /// Handles OBSERVERINFO. The epoch is already established, so there is no quorum to wait for
    /// (`ObserverMaster.getEpochToPropose`).
    pub(crate) fn on_observer_info(&mut self, from: NodeId, accepted: u64, config_version: u64) {
        self.links.remove_early(from);

        // `LearnerHandler.run`: "Follower is ahead of the leader".
        if self.ensemble.is_reconfigurable()
            && config_version > self.ensemble.config.configuration_version
        {
            return self.host().drop_learner(
                from,
                DropLearnerReason::NewerConfiguration {
                    version: Position::from_zxid(config_version),
                },
            );
        }
        let epoch = self.following.epoch;
        if accepted > epoch {
            return self.host().drop_learner(
                from,
                DropLearnerReason::ProtocolViolation {
                    what: "observer has accepted a later epoch than this server",
                },
            );
        }

        let observer = Learner {
            stage: Stage::AckEpoch,
            ..Learner::new(self.now, self.links.next_connection_id(), false)
        };
        self.following.hosted.observers.insert(from, observer);
        self.out.send(from, Packet::LeaderInfo { epoch });
    }

    /// A packet from an observer of this follower (`LearnerHandler.run`).
    pub(crate) fn on_observer_packet(&mut self, from: NodeId, packet: Packet) {
        let leader = self.following.leader;
        let epoch = self.following.epoch;
        let Some(observer) = self.following.hosted.observers.get_mut(&from) else { return };
        observer.last_contact = self.now;
        let requester = ObserverConnectionId { id: from, connection: observer.connection };

        match (observer.stage, packet) {
            (Stage::AckEpoch, Packet::AckEpoch { last, .. })
                if last.is_none_or(|last| last.epoch <= epoch) =>
            {
                observer.stage = Stage::Elected { last };
                self.sync_observers();
            }
            (Stage::Synchronized, Packet::Ack { position })
                if position == Position::new(epoch, 0) =>
            {
                observer.stage = Stage::Serving;
                observer.acked_bytes = self.log.history().bytes_upto(self.log.committed());
                self.out.send(from, Packet::UpToDate);
                self.unleased.request_lease_report(self.out, from);
            }
            // Ignore the ACK of UPTODATE. ACKs are never forwarded (`ObserverMaster.processAck`).
            (Stage::Serving, Packet::Ack { position }) if position.index == 0 => {}
            (Stage::Serving, Packet::Ping { last, touched }) => {
                observer.transfer.on_ping(last);
                if last > observer.acked && last <= self.log.committed() {
                    observer.acked = last;
                    observer.acked_bytes = self.log.history().bytes_upto(last);
                }

                // Forward immediately: after a pause, the leader waits for keep-alives only until
                // its second ping (`is_role_confirmed`). Java buffers them until that ping.
                if !self.unleased.on_lease_report(
                    &self.ensemble.config,
                    self.now,
                    Some(observer),
                    last,
                    &touched,
                ) && !touched.is_empty()
                {
                    self.out.send(leader, Packet::Ping { last: self.log.last(), touched });
                }
            }
            (Stage::Serving, Packet::Request(request)) => {
                self.out.send(leader, Packet::Request(request))
            }
            (Stage::Serving, Packet::SyncRequest) => {
                self.following.reads.push_back(SyncRequester::Observer(requester));
                self.out.send(leader, Packet::SyncRequest);
            }
            (
                Stage::Serving,
                Packet::Revalidate(note @ SessionMessage::Revalidate { session, .. }),
            ) => {
                self.following.hosted.track_revalidation(session, Some(requester));
                self.out.send(leader, Packet::Revalidate(note));
            }
            _ => self.host().drop_learner(
                from,
                DropLearnerReason::ProtocolViolation { what: "unexpected packet from an observer" },
            ),
        }
    }

    /// Starts to synchronize waiting observers. An observer that switched from a faster master
    /// waits until the local commit position catches up. (Java sends TRUNC, which rolls back data
    /// that clients have seen.)
    fn sync_observers(&mut self) {
        let is_ahead = |last: Position| {
            last.epoch == self.following.epoch && last.index > 0 && last > self.log.committed()
        };
        let may_begin = |observer: &Learner| matches!(observer.stage, Stage::Elected { last } if !last.is_some_and(is_ahead));
        let due =
            self.following.hosted.observers.iter().filter(|(_, observer)| may_begin(observer));
        for id in due.map(|(&id, _)| id).collect::<Vec<_>>() {
            self.host().begin_sync(id);
        }
    }

    /// Sends observers the newly committed entries that follow `after`
    /// (`ObserverMaster.proposalCommitted`).
    pub(crate) fn inform_observers(&mut self, after: Position) {
        let observers = &self.following.hosted.observers;
        if observers.is_empty() {
            return;
        }

        for entry in self.log.history().between(after, self.log.committed()) {
            for (&to, _) in observers.iter().filter(|(_, observer)| observer.stage.is_forwarding())
            {
                self.out.send(to, Packet::Inform { entry: entry.clone() });
            }
        }

        self.ensemble.relay_designated_leader(self.following, self.log);
        // An observer that was ahead of this follower may have been waiting for these commits.
        self.sync_observers();
        self.drop_unhealthy_observers();
    }

    /// Forwards the leader's reply, unless the requesting connection has closed.
    pub(crate) fn reply_to_observer(&mut self, requester: ObserverConnectionId, packet: Packet) {
        if self
            .following
            .hosted
            .observers
            .get(&requester.id)
            .is_some_and(|observer| observer.connection == requester.connection)
        {
            self.out.send(requester.id, packet);
        }
    }

    /// Relays the leader's ping.
    pub(crate) fn ping_observers(&mut self) {
        self.drop_unhealthy_observers();
        for (&to, _) in self
            .following
            .hosted
            .observers
            .iter()
            .filter(|(_, observer)| observer.stage.is_forwarding())
        {
            self.out.send(to, Packet::Ping { last: self.log.committed(), touched: Vec::new() });
        }
    }

    /// Drops observers that time out, lag too far, or stay ahead of this follower.
    fn drop_unhealthy_observers(&mut self) {
        let sent = self.log.history().bytes_upto(self.log.committed());
        let drop_reason = |observer: &Learner| {
            let idle = self.now.since(observer.last_contact);
            let bytes = sent.saturating_sub(observer.acked_bytes) as usize;
            match observer.stage {
                Stage::Serving if bytes > self.ensemble.config.inflight_bytes_max => {
                    Some(DropLearnerReason::Lags { bytes })
                }
                Stage::Elected { last: Some(last) }
                    if idle >= self.ensemble.config.sync_timeout() =>
                {
                    Some(DropLearnerReason::Ahead { theirs: (last.epoch, last) })
                }
                stage if stage.expects_reply() && idle >= stage.timeout(&self.ensemble.config) => {
                    Some(DropLearnerReason::Silence { lasted: idle })
                }
                _ => None,
            }
        };

        let unhealthy = self
            .following
            .hosted
            .observers
            .iter()
            .filter_map(|(&id, observer)| Some((id, drop_reason(observer)?)));
        for (id, reason) in unhealthy.collect::<Vec<_>>() {
            self.host().drop_learner(id, reason);
        }
    }
}

impl Following {
    /// Disconnects all observers when this server stops following (`ObserverMaster.stop`).
    pub(crate) fn disconnect_observers(&mut self, out: &mut Outputs) {
        for id in core::mem::take(&mut self.hosted).observers.into_keys() {
            out.disconnect(id);
        }
    }
}
