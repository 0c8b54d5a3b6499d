//! Requests from a server to its leader outside the log: writes and sessions.

use crate::follow::Stage;
use crate::role::RoleState;
use crate::{Decision, Packet, Zab};
use consensus::{DropReason, Dropped, EntryKind, NodeId, Output, SessionNote, SideMessage};

impl Zab {
    pub(crate) fn on_tell(&mut self, to: NodeId, note: SideMessage) {
        match (&self.is, note) {
            (RoleState::Following(following), note) if following.leader == to && following.stage == Stage::Serving => {
                self.tell_leader(to, note);
            }
            (RoleState::Leading(leading), SideMessage::Sessions(answer @ SessionNote::Revalidated { .. })) => {
                if leading.learners.get(&to).is_some_and(|learner| learner.stage == crate::learner::Stage::Serving) {
                    self.send(to, Packet::Revalidate(answer));
                }
            }
            (_, SideMessage::Request(_)) => {
                self.out.push(Output::Drop { what: Dropped::Note, reason: DropReason::NoLeader });
            }
            // Safe to drop: clients retry, and sessions are touched again.
            (_, SideMessage::Sessions(_)) => {}
        }
    }

    fn tell_leader(&mut self, leader: NodeId, note: SideMessage) {
        match note {
            SideMessage::Request(requests) => {
                if requests.iter().any(|(kind, _)| *kind != EntryKind::Command) {
                    return self.out.push(Output::Drop { what: Dropped::Note, reason: DropReason::Unsupported });
                }
                for (_, request) in requests {
                    self.send(leader, Packet::Request(request));
                }
            }
            // Touched sessions normally go in the next ping reply (`LearnerSessionTracker.snapshot`). A driver that tracks
            // sessions on another thread collects them only after the reply, so send the first batch in a second reply. A leader
            // accepts any number of replies (`LearnerHandler.run`).
            SideMessage::Sessions(SessionNote::Touched(touched)) => match self.pinged.take() {
                Some(last) => self.send(leader, Packet::Ping { last, touched }),
                None => self.touched.extend(touched),
            },
            SideMessage::Sessions(note @ SessionNote::Revalidate { session, .. }) => {
                if let RoleState::Following(following) = &mut self.is {
                    following.hosted.ask(session, None);
                }
                self.send(leader, Packet::Revalidate(note));
            }
            SideMessage::Sessions(SessionNote::Revalidated { .. }) => {}
        }
    }

    /// Handles a REVALIDATE request from a learner, or the leader's reply.
    pub(crate) fn on_revalidate(&mut self, from: NodeId, note: SessionNote) {
        match (&mut self.is, &note) {
            (RoleState::Leading(_), SessionNote::Revalidate { .. }) => self.on_learner_note(from, SideMessage::Sessions(note)),
            (RoleState::Following(following), &SessionNote::Revalidated { session, .. }) if following.stage == Stage::Serving => {
                match following.hosted.answered(session) {
                    Some(observer) => self.answer_observer(observer, Packet::Revalidate(note)),
                    None => self.out.push(Output::Told { from, note: SideMessage::Sessions(note) }),
                }
            }
            _ => self.explain(Decision::Nonsense { from, what: "unexpected REVALIDATE" }),
        }
    }

    /// Emulates leadership transfer, which ZooKeeper lacks. The leader steps down, disconnects its learners to trigger an
    /// immediate election, and votes for the successor in that election.
    pub(crate) fn on_transfer_wanted(&mut self, to: Option<NodeId>) {
        let decline = |reason| Output::Drop { what: Dropped::Transfer, reason };
        let last = self.history.last();
        let RoleState::Leading(leading) = &self.is else { return self.out.push(decline(DropReason::NotLeader)) };
        let configuration = &self.config.configuration;
        let others = configuration.voters.iter().filter(|&&id| id != self.config.id && configuration.weight(id) > 0);
        let fit = |id: NodeId| leading.learners.get(&id).is_some_and(|learner| learner.counts && learner.stage.has_acked());
        match to {
            Some(to) if !others.clone().any(|&id| id == to) => return self.out.push(decline(DropReason::BadTarget)),
            // A transfer without a target precedes a shutdown. Unless the other voters form a quorum, the successor could not
            // establish an epoch, and this server would find no followers after restarting either.
            None if !configuration.is_quorum(|id| id != self.config.id && fit(id)) => {
                return self.out.push(decline(DropReason::BadTarget));
            }
            _ => {}
        }
        // The successor's data should be as new as ours. Choose the named server, or else the one that has acknowledged most.
        let furthest = others.copied().filter(|&id| fit(id)).max_by_key(|&id| (leading.acked(id), id));
        let heir = to.filter(|&to| fit(to)).or(furthest);
        let epoch = self.current as i64;
        self.hands_over_to = heir.map(|heir| {
            let zxid = if leading.acked(heir).index == 0 { leading.initial } else { leading.acked(heir) };
            crate::Vote { epoch, zxid: zxid.min(last).zxid() as i64, leader: heir.0 as i64 }
        });
        self.stop_leading(crate::StepDownReason::HandsOver { to: heir });
    }
}
