//! Records when a leader and a follower stop receiving from each other, as evidence for
//! `quorate why`. No protocol decision depends on it.
//!
//! ```text
//!   last message       silence limit            one second later           next message
//!        ├───────────────────┼─────────────────────────┼────────────────────────┤
//!                       ContactLost               PeerProbed             ContactRestored
//! ```
//!
//! Both ends of a link follow this timeline, so their probes overlap, which reveals a link that
//! works in only one direction. An election may be over before the limit, so a former leader or
//! follower is probed too.

mod half_open;
mod probe;

pub use probe::PeerProbe;

use consensus::{Instant, NodeId, Role};
use journal::{Event, Reason, millis};
use replica::{Notice, PriorityTransfer};
use std::collections::BTreeMap;
use std::time::Duration;

/// Lower bound of the silence limit. Shorter silences are common on a busy host.
const SILENCE_LIMIT_MIN: Duration = Duration::from_millis(500);
/// Maximum number of probes in a burst. A bad link must not displace the rest of the journal.
const BURST_MAX: u32 = 64;
/// Interval between probes once a burst is exhausted.
const THROTTLED_INTERVAL: Duration = Duration::from_secs(30);

/// An action for the protocol loop.
#[derive(PartialEq, Eq, Debug)]
pub enum ContactAction {
    /// Write an event and its text to the journal.
    Record(Event, String),
    /// Run a probe in the background.
    Probe(PeerProbe),
}

/// Tracks the last message from each peer that should send regularly.
pub struct ContactTracker {
    silence_limit: Duration,
    /// Formats an id in the product's notation.
    name: fn(NodeId) -> String,
    contacts: BTreeMap<NodeId, Contact>,
    deadline: Instant,
    /// The time at which a full burst is available again.
    burst_refilled_at: Instant,
    actions: Vec<ContactAction>,
}

struct Contact {
    last_message_at: Instant,
    state: ContactState,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum ContactState {
    Active,
    /// The silence has made this member give up its leader.
    Suspected,
    /// [`Event::ContactLost`] has been recorded.
    Lost,
}

impl ContactTracker {
    /// `silence_limit` must exceed the heartbeat interval.
    pub fn new(silence_limit: Duration, name: fn(NodeId) -> String) -> ContactTracker {
        ContactTracker {
            silence_limit: silence_limit.max(SILENCE_LIMIT_MIN),
            name,
            contacts: BTreeMap::new(),
            deadline: Instant::NEVER,
            burst_refilled_at: Instant::ZERO,
            actions: Vec::new(),
        }
    }

    /// Notes a message on the link that carries heartbeats. `role` is this member's.
    pub fn on_message(&mut self, now: Instant, peer: NodeId, role: Role) {
        let previous = if exchanges_heartbeats(role, peer) {
            self.deadline = self.deadline.min(now + self.silence_limit);
            self.contacts
                .insert(peer, Contact { last_message_at: now, state: ContactState::Active })
        } else {
            self.contacts.remove(&peer)
        };
        if let Some(Contact {
            last_message_at,
            state: ContactState::Suspected | ContactState::Lost,
        }) = previous
        {
            let peer = (self.name)(peer);
            let elapsed_ms = millis(now.since(last_message_at));
            let text = format!("received a message from {peer} after {elapsed_ms} ms of silence");
            self.actions
                .push(ContactAction::Record(Event::ContactRestored { peer, elapsed_ms }, text));
        }
    }

    /// Notes that this member gave up its leader because of silence. Ensures that a probe follows.
    pub fn on_leader_silent(&mut self, now: Instant, leader: NodeId) {
        if let Some(contact) =
            self.contacts.get_mut(&leader).filter(|contact| contact.state != ContactState::Lost)
        {
            contact.state = ContactState::Suspected;
        } else if self.admit_probe(now) {
            self.probe(leader, true);
        }
    }

    /// Returns the journal's event for a notice, and notes a suspected leader.
    pub fn on_notice(&mut self, now: Instant, notice: Notice) -> Event {
        match notice {
            Notice::LeaderSuspected(suspicion) => {
                self.on_leader_silent(now, suspicion.leader);
                Event::leader_suspected((self.name)(suspicion.leader), suspicion)
            }
            Notice::PriorityTransfer(PriorityTransfer { peer, peer_priority, priority }) => {
                Event::TransferNeeded {
                    reason: Reason::HigherPriority {
                        peer: (self.name)(peer),
                        peer_priority,
                        priority,
                    },
                }
            }
            Notice::ReplicaUnresponsive(elapsed) => {
                Event::StateMachineHung { elapsed_ms: millis(elapsed) }
            }
            Notice::ApplyStalled(elapsed) => Event::ApplyStalled { elapsed_ms: millis(elapsed) },
        }
    }

    /// Queues a record for each start or end of a TLS failure.
    #[cfg(feature = "servers")]
    pub fn note_tls_failures(&mut self, failures: &health::TlsFailures) {
        for (peer, reason) in failures.take_changes() {
            let peer = (self.name)(NodeId(peer));
            let (text, event) = match reason {
                Some(error) => (
                    format!("cannot establish TLS with {peer}: {error}"),
                    Event::TlsFailed { peer, error },
                ),
                None => {
                    (format!("TLS with {peer} no longer fails"), Event::TlsFailureEnded { peer })
                }
            };
            self.actions.push(ContactAction::Record(event, text));
        }
    }

    /// The latest time for the next [`poll`](Self::poll).
    pub fn deadline(&self) -> Instant {
        self.deadline
    }

    /// Returns the actions that are due. `reads_peers` is false under backpressure.
    pub fn poll(&mut self, now: Instant, role: Role, reads_peers: bool) -> Vec<ContactAction> {
        if !reads_peers || now.since(self.deadline) > self.silence_limit / 2 {
            // After backpressure or a pause, the peers' messages are still unread.
            self.deadline = now + self.silence_limit / 2;
        } else if self.deadline <= now {
            let silent: Vec<NodeId> = self
                .deadlines()
                .filter(|&(_, deadline)| deadline <= now)
                .map(|(peer, _)| peer)
                .collect();
            silent.into_iter().for_each(|peer| self.on_silence(now, peer, role));
            self.deadline =
                self.deadlines().map(|(_, deadline)| deadline).min().unwrap_or(Instant::NEVER);
        }
        std::mem::take(&mut self.actions)
    }

    fn deadlines(&self) -> impl Iterator<Item = (NodeId, Instant)> {
        let pending =
            self.contacts.iter().filter(|(_, contact)| contact.state != ContactState::Lost);
        pending.map(|(&peer, contact)| (peer, contact.last_message_at + self.silence_limit))
    }

    fn on_silence(&mut self, now: Instant, peer: NodeId, role: Role) {
        let Some(contact) = self.contacts.remove(&peer) else { return };
        if !self.admit_probe(now) {
            return;
        }
        let is_overdue =
            exchanges_heartbeats(role, peer) || contact.state == ContactState::Suspected;
        if is_overdue {
            let name = (self.name)(peer);
            let elapsed_ms = millis(now.since(contact.last_message_at));
            let text = format!("received no message from {name} for {elapsed_ms} ms");
            self.actions
                .push(ContactAction::Record(Event::ContactLost { peer: name, elapsed_ms }, text));
            self.contacts.insert(peer, Contact { state: ContactState::Lost, ..contact });
        }
        self.probe(peer, is_overdue);
    }

    fn admit_probe(&mut self, now: Instant) -> bool {
        let refilled_at = self.burst_refilled_at.max(now) + THROTTLED_INTERVAL;
        let is_admitted = refilled_at.since(now) <= THROTTLED_INTERVAL * BURST_MAX;
        if is_admitted {
            self.burst_refilled_at = refilled_at;
        }
        is_admitted
    }

    fn probe(&mut self, peer: NodeId, is_overdue: bool) {
        let probe = PeerProbe {
            peer,
            name: (self.name)(peer),
            is_overdue,
            connect_timeout: self.silence_limit / 2,
        };
        self.actions.push(ContactAction::Probe(probe));
    }
}

fn exchanges_heartbeats(role: Role, peer: NodeId) -> bool {
    match role {
        Role::Leader => true,
        Role::Follower { leader } | Role::Learner { leader } => leader == Some(peer),
        Role::PreCandidate | Role::Candidate => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PEER: NodeId = NodeId(2);
    const FOLLOWER: Role = Role::Follower { leader: Some(PEER) };

    fn at(ms: u64) -> Instant {
        Instant::ZERO + Duration::from_millis(ms)
    }

    fn tracker(role: Role) -> ContactTracker {
        let mut tracker = ContactTracker::new(Duration::ZERO, |id| id.0.to_string());
        tracker.on_message(at(0), PEER, role);
        tracker
    }

    fn is_loss(actions: &[ContactAction]) -> bool {
        matches!(
            actions,
            [ContactAction::Record(Event::ContactLost { .. }, _), ContactAction::Probe(_)]
        )
    }

    #[test]
    fn silence_and_its_end_are_recorded_once() {
        for role in [Role::Leader, FOLLOWER] {
            let mut tracker = tracker(role);
            tracker.on_message(at(100), PEER, role);
            assert_eq!(tracker.poll(at(500), role, true), []);
            assert!(is_loss(&tracker.poll(at(600), role, true)));
            assert_eq!(tracker.deadline(), Instant::NEVER);
            tracker.on_message(at(9_100), PEER, Role::Candidate);
            let actions = tracker.poll(at(9_100), role, true);
            assert!(matches!(
                actions[..],
                [ContactAction::Record(Event::ContactRestored { elapsed_ms: 9_000, .. }, _)]
            ));
        }
    }

    #[test]
    fn former_leader_is_only_probed_unless_it_was_suspected() {
        let role = Role::Follower { leader: Some(NodeId(3)) };
        let actions = tracker(FOLLOWER).poll(at(500), role, true);
        assert!(matches!(actions[..], [ContactAction::Probe(PeerProbe { is_overdue: false, .. })]));
        let mut tracker = tracker(FOLLOWER);
        tracker.on_leader_silent(at(200), PEER);
        assert!(is_loss(&tracker.poll(at(500), role, true)));
    }

    #[test]
    fn end_of_a_short_suspicion_is_recorded() {
        let mut tracker = tracker(FOLLOWER);
        tracker.on_leader_silent(at(200), PEER);
        tracker.on_message(at(300), PEER, FOLLOWER);
        assert!(matches!(
            tracker.poll(at(300), FOLLOWER, true)[..],
            [ContactAction::Record(Event::ContactRestored { .. }, _)]
        ));
    }

    #[test]
    fn own_pause_or_backpressure_is_not_blamed_on_the_peer() {
        for (ms, reads_peers) in [(5_000, true), (500, false)] {
            let mut tracker = tracker(FOLLOWER);
            assert_eq!(tracker.poll(at(ms), FOLLOWER, reads_peers), []);
            assert!(is_loss(&tracker.poll(tracker.deadline(), FOLLOWER, true)));
        }
    }

    #[test]
    fn bad_link_is_throttled() {
        let mut tracker = tracker(FOLLOWER);
        let mut actions = 0;
        for second in 0..3_000 {
            tracker.on_message(at(second * 1_000), PEER, FOLLOWER);
            actions += tracker.poll(tracker.deadline(), FOLLOWER, true).len();
        }
        // Each recorded silence has a start, a probe and an end.
        assert_eq!(actions, 3 * (64 + 99));
    }
}
