//! Invariants 12 and 16: there is only one leader while a lease is valid, and a leader that cannot
//! reach a quorum steps down.

use crate::checker::{Checker, member_index};
use crate::invariant::Invariant;
use crate::on_raft::RaftRules;
use consensus::{Instant, Role};

impl Checker<RaftRules> {
    /// Checks, when `leader` is elected in `term`, that no other member still holds a read lease of
    /// an earlier term. `running` yields the core and the local time of each running member.
    pub fn check_leases<'a>(
        &mut self,
        leader: usize,
        term: u64,
        running: impl IntoIterator<Item = (&'a raft::Raft, Instant)>,
    ) {
        for (raft, now) in running {
            let has_lease = raft.lease_until().is_some_and(|until| until > now);
            if has_lease
                && raft.term() < term
                && raft.role() == Role::Leader
                && member_index(raft.id()) != leader
            {
                let detail = format!(
                    "member {} is leader of term {term} while member {} still holds a lease from \
                     term {}",
                    leader + 1,
                    raft.id(),
                    raft.term()
                );
                self.violate(Invariant::LeaseHasOneLeader, detail);
            }
        }
    }

    /// Checks a read served immediately under the leader lease.
    pub(crate) fn check_lease_read(&mut self, member: usize) {
        let record = &self.members[member];
        if self.protocol.settings.lease_reads
            && record.is_leader()
            && self.last_led_epoch > record.term
        {
            let detail = format!(
                "member {} served a read from its lease of term {}, but term {} has a leader",
                member + 1,
                record.term,
                self.last_led_epoch
            );
            self.violate(Invariant::LeaseHasOneLeader, detail);
        }
    }

    /// Checks that a leader has had recent contact with a quorum.
    pub(crate) fn check_quorum_contact(&mut self, member: usize, now: Instant) {
        if !self.protocol.settings.check_quorum
            || now <= self.members[member].protocol.quorum_valid_until
        {
            return;
        }
        let timeout = self.protocol.settings.election_timeout;
        let heartbeat = self.protocol.settings.heartbeat_interval;
        let last_contact = self.last_quorum_contact(member, now);
        let record = &self.members[member];
        // After a pause, the leader gets a grace period to receive messages, once per loss of
        // contact.
        let grace_until = record.protocol.resumed_at + timeout / 2 + heartbeat;
        let timeout = if now < record.protocol.lossy_until { timeout * 7 / 4 } else { timeout };
        let until = (last_contact + timeout).max(grace_until);
        self.members[member].protocol.quorum_valid_until = until;
        if now > until {
            let detail = format!(
                "leader {} has had no contact with a quorum for {} ms",
                member + 1,
                (now.since(until) + timeout).as_millis()
            );
            self.violate(Invariant::CheckQuorum, detail);
        }
    }

    /// Records a step. A reported pause is accepted only if it really occurred, and only once per
    /// loss of contact.
    pub(crate) fn record_step(&mut self, member: usize, now: Instant, was_paused: bool) {
        // A member detects a pause before it changes its configuration.
        let before_change = self.members[member].protocol.contact_before_change.take();
        let last_contact = was_paused
            .then(|| before_change.unwrap_or_else(|| self.last_quorum_contact(member, now)));
        let heartbeat = self.protocol.settings.heartbeat_interval;
        let protocol = &mut self.members[member].protocol;
        if last_contact.is_some_and(|last_contact| last_contact >= protocol.resumed_at)
            && now.since(protocol.last_step) > heartbeat / 2
        {
            protocol.resumed_at = now;
        }
        protocol.last_step = now;
    }

    /// Records a response to a leader. One that ends a stall of the quorum allows a longer timeout
    /// for a while.
    pub(crate) fn record_response(&mut self, member: usize, from: usize, now: Instant) {
        let timeout = self.protocol.settings.election_timeout;
        let last_response = &self.members[member].protocol.last_response;
        let is_stalled =
            |peer: usize| peer != member && now.since(last_response[peer]) > timeout / 4;
        if is_stalled(from)
            && !self.configuration_of(member).is_quorum(|id| !is_stalled(member_index(id)))
        {
            self.members[member].protocol.lossy_until = now + timeout * 60;
        }
        self.members[member].protocol.last_response[from] = now;
    }

    /// Time of the leader's last contact with a quorum, counting itself.
    pub(crate) fn last_quorum_contact(&self, member: usize, now: Instant) -> Instant {
        let record = &self.members[member];
        let last_contact = self.configuration_of(member).quorum_value(|id| {
            let index = id.0 as usize - 1;
            if index == member { now } else { record.protocol.last_contact[index] }
        });
        last_contact.unwrap_or(Instant::ZERO)
    }
}
