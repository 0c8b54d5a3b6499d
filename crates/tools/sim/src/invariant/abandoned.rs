//! A member neither forwards nor appends a write after its client has given up and moved to another member.

use crate::checker::Checker;
use crate::invariant::Invariant;
use crate::system_under_test::{Message, SystemUnderTest};
use bytes::Bytes;
use consensus::{Entry, EntryKind, Input, Position, SideMessage};
use replica::{CallGuard, CallHandle};
use std::collections::{BTreeMap, BTreeSet};

/// The write calls that clients have made to one member, by operation id.
#[derive(Default)]
pub(crate) struct WriteCalls {
    /// The calls whose timeout has not expired yet.
    open: BTreeMap<u64, CallGuard>,
    abandoned: BTreeSet<u64>,
}

impl WriteCalls {
    pub(crate) fn begin(&mut self, op: u64) -> CallHandle {
        self.open.entry(op).or_insert_with(CallGuard::begin).handle()
    }

    pub(crate) fn end(&mut self, op: u64, has_succeeded: bool) {
        if self.open.remove(&op).is_some() && !has_succeeded {
            self.abandoned.insert(op);
        }
    }
}

impl<P: SystemUnderTest> Checker<P> {
    pub(crate) fn check_not_abandoned(&mut self, member: usize, input: &Input<Message<P>>) {
        let abandoned = &self.members[member].write_calls.abandoned;
        let abandoned_op =
            |kind, data: &Bytes| abandoned.get(&P::op_of(&Entry { position: Position::ZERO, kind, data: data.clone() })).copied();
        let op = match input {
            _ if abandoned.is_empty() => None,
            Input::Propose { commands } => commands.iter().find_map(|data| abandoned_op(EntryKind::Command, data)),
            Input::Tell { note: SideMessage::Request(writes), .. } => {
                writes.iter().find_map(|(kind, data)| abandoned_op(*kind, data))
            }
            _ => None,
        };
        if let Some(op) = op {
            let detail = format!("member {} submitted operation {op} after its client had given up", member + 1);
            self.violate(Invariant::NoAbandonedWrites, detail);
        }
    }
}
