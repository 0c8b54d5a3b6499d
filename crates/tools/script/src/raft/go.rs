//! Makes a Raft member behave like Go etcd, by rewriting its messages.
//!
//! Its settings disable Quorate's other extensions. Its election timer and its rules for rivals
//! remain Quorate's.

use crate::protocol::{Imitation, Reception};
use bytes::Bytes;
use consensus::{NodeId, Role};
use raft::{Body, Message};

#[derive(Clone, Default)]
pub struct Go {
    /// The context of the last ReadIndex request, until a round serves it.
    request: Option<Bytes>,
    /// The context of each round, with the one that replaces it on the wire.
    rounds: Vec<(Bytes, Bytes)>,
}

/// Go etcd sends no shared commit index, receipts or reports, and ignores them.
fn is_extension(message: &Message) -> bool {
    matches!(message.body, Body::Refused { previous: 0, .. }) || message.is_report()
}

impl Imitation<Message> for Go {
    fn send(&mut self, _: NodeId, mut message: Message) -> Option<Message> {
        // A leader sends the follower's context in its heartbeats (etcd issue 20418).
        if let Body::Heartbeat { context, .. } = &mut message.body
            && !context.is_empty()
        {
            if self.rounds.last().is_none_or(|(round, _)| round != context) {
                self.rounds.push((
                    context.clone(),
                    self.request.take().unwrap_or_else(|| context.clone()),
                ));
            }
            *context = self.rounds[self.rounds.len() - 1].1.clone();
        }
        (!is_extension(&message)).then_some(message)
    }

    fn receive(&mut self, role: Role, mut message: Message) -> Reception<Message> {
        match (&mut message.body, role) {
            (Body::ReadIndex { context }, Role::Leader) => self.request = Some(context.clone()),
            (Body::HeartbeatAck { context }, _) => {
                if let Some((round, _)) =
                    self.rounds.iter().rfind(|(_, on_wire)| on_wire == context)
                {
                    *context = round.clone();
                }
            }
            (Body::Propose { .. }, Role::Leader) => {}
            // A follower passes a proposal on to its leader (`stepFollower`).
            (
                Body::Propose { .. },
                Role::Follower { leader: Some(to) } | Role::Learner { leader: Some(to) },
            ) => {
                return Reception::Forward { to, message };
            }
            (Body::Propose { .. }, _) => return Reception::Ignore,
            _ => {}
        }
        if is_extension(&message) { Reception::Ignore } else { Reception::Deliver(message) }
    }
}
