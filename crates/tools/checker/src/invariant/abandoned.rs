//! A member neither forwards nor appends a write after its client has given up and moved to another
//! member.

use crate::checker::Checker;
use crate::invariant::Invariant;
use crate::rules::{Message, Rules};
use bytes::Bytes;
use consensus::{Entry, EntryKind, Input, Position, SideMessage};

impl<R: Rules> Checker<R> {
    /// Records that the call of write `op` to `member` has ended without success.
    pub fn on_write_abandoned(&mut self, member: usize, op: u64) {
        self.members[member].abandoned.insert(op);
    }

    pub(crate) fn check_not_abandoned(&mut self, member: usize, input: &Input<Message<R>>) {
        let abandoned = &self.members[member].abandoned;
        let abandoned_op = |kind, data: &Bytes| {
            abandoned
                .get(&(self.op_of)(&Entry { position: Position::ZERO, kind, data: data.clone() }))
                .copied()
        };
        let op = match input {
            _ if abandoned.is_empty() => None,
            Input::Propose { commands } => {
                commands.iter().find_map(|data| abandoned_op(EntryKind::Command, data))
            }
            Input::SendSideMessage { note: SideMessage::Request(writes), .. } => {
                writes.iter().find_map(|(kind, data)| abandoned_op(*kind, data))
            }
            _ => None,
        };
        if let Some(op) = op {
            let detail = format!(
                "member {} submitted operation {op} after its client had given up",
                member + 1
            );
            self.violate(Invariant::NoAbandonedWrites, detail);
        }
    }
}
