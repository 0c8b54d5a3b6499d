//! Requests from a server to its leader outside the log: writes and sessions.

use crate::follow::Stage;
use crate::role::RoleState;
use crate::{Decision, Packet, Zab};
use consensus::{DropReason, Dropped, EntryKind, NodeId, Output, SessionNote, SideMessage};

impl Zab {
    pub(crate) fn on_tell(&mut self, to: NodeId, message: SideMessage) {
        match (&self.role, message) {
            (RoleState::Following(following), message) if following.leader == to && following.stage == Stage::Serving => {
                self.forward_to_leader(to, message);
            }
            (RoleState::Leading(leading), SideMessage::Sessions(reply @ SessionNote::Revalidated { .. })) => {
                if leading.learners.get(&to).is_some_and(|learner| learner.stage == crate::learner::Stage::Serving) {
                    self.send(to, Packet::Revalidate(reply));
                }
            }
            (_, SideMessage::Request(_)) => {
                self.out.push(Output::Drop { what: Dropped::Note, reason: DropReason::NoLeader });
            }
            // Safe to drop: clients retry, and sessions are touched again.
            (_, SideMessage::Sessions(_)) => {}
        }
    }

    fn forward_to_leader(&mut self, leader: NodeId, message: SideMessage) {
        match message {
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
            SideMessage::Sessions(message @ SessionNote::Revalidate { session, .. }) => {
                if let RoleState::Following(following) = &mut self.role {
                    following.hosted.track_revalidation(session, None);
                }
                self.send(leader, Packet::Revalidate(message));
            }
            SideMessage::Sessions(SessionNote::Revalidated { .. }) => {}
        }
    }

    /// Handles a REVALIDATE request from a learner, or the leader's reply.
    pub(crate) fn on_revalidate(&mut self, from: NodeId, message: SessionNote) {
        match (&mut self.role, &message) {
            (RoleState::Leading(_), SessionNote::Revalidate { .. }) => self.on_side_message(from, SideMessage::Sessions(message)),
            (RoleState::Following(following), &SessionNote::Revalidated { session, .. }) if following.stage == Stage::Serving => {
                match following.hosted.complete_revalidation(session) {
                    Some(observer) => self.reply_to_observer(observer, Packet::Revalidate(message)),
                    None => self.out.push(Output::Told { from, note: SideMessage::Sessions(message) }),
                }
            }
            _ => self.explain(Decision::Nonsense { from, what: "unexpected REVALIDATE" }),
        }
    }

    /// Emulates leadership transfer, which ZooKeeper lacks. The leader steps down, disconnects its learners to trigger an
    /// immediate election, and votes for the successor in that election.
    pub(crate) fn on_transfer_request(&mut self, to: Option<NodeId>) {
        let reject = |reason| Output::Drop { what: Dropped::Transfer, reason };
        let last = self.history.last();
        let RoleState::Leading(leading) = &self.role else { return self.out.push(reject(DropReason::NotLeader)) };
        let configuration = &self.config.configuration;
        let others = configuration.voters.iter().filter(|&&id| id != self.config.id && configuration.weight(id) > 0);
        let is_eligible =
            |id: NodeId| leading.learners.get(&id).is_some_and(|learner| learner.is_participant && learner.stage.has_acked());
        match to {
            Some(to) if !others.clone().any(|&id| id == to) => return self.out.push(reject(DropReason::BadTarget)),
            // A transfer without a target precedes a shutdown. Unless the other voters form a quorum, the successor could not
            // establish an epoch, and this server would find no followers after restarting either.
            None if !configuration.is_quorum(|id| id != self.config.id && is_eligible(id)) => {
                return self.out.push(reject(DropReason::BadTarget));
            }
            _ => {}
        }
        // The successor's data should be as new as ours. Choose the named server, or else the one that has acknowledged most.
        let most_up_to_date = others.copied().filter(|&id| is_eligible(id)).max_by_key(|&id| (leading.acked(id), id));
        let successor = to.filter(|&to| is_eligible(to)).or(most_up_to_date);
        let epoch = self.current as i64;
        self.successor_vote = successor.map(|successor| {
            let zxid = if leading.acked(successor).index == 0 { leading.initial } else { leading.acked(successor) };
            crate::Vote { epoch, zxid: zxid.min(last).zxid() as i64, leader: successor.0 as i64 }
        });
        self.stop_leading(crate::StepDownReason::HandsOver { to: successor });
    }
}
