//! Collects the outputs of a step in the order that the driver must execute them: local outputs
//! first, then network outputs.

use crate::{Decision, Message, Notification, Packet, ZabOutput};
use alloc::vec::Vec;
use consensus::{LinkKind, LinkLoss, NodeId, Output, Role};

/// The outputs of the current step.
#[derive(Clone, Debug)]
pub(crate) struct Outputs {
    local: Vec<ZabOutput>,
    network: Vec<ZabOutput>,
    /// Epoch and role last reported to the driver.
    reported_role: (u64, Role),
}

impl Outputs {
    pub(crate) fn new(epoch: u64) -> Outputs {
        // A replica assumes this role before the first `ChangeRole`.
        Outputs {
            local: Vec::new(),
            network: Vec::new(),
            reported_role: (epoch, Role::Follower { leader: None }),
        }
    }

    /// Borrows the driver's buffer for a step.
    pub(crate) fn begin_step(&mut self, buffer: &mut Vec<ZabOutput>) {
        core::mem::swap(&mut self.local, buffer);
    }

    /// Returns the driver's buffer, with all outputs of the step.
    pub(crate) fn end_step(&mut self, buffer: &mut Vec<ZabOutput>) {
        self.local.append(&mut self.network);
        core::mem::swap(&mut self.local, buffer);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.local.is_empty() && self.network.is_empty()
    }

    pub(crate) fn push(&mut self, output: ZabOutput) {
        self.local.push(output);
    }

    pub(crate) fn explain(&mut self, decision: Decision) {
        self.push(Output::Explain(decision));
    }

    /// Reports the role and epoch to the driver if they changed.
    pub(crate) fn report_role(&mut self, epoch: u64, role: Role) {
        if core::mem::replace(&mut self.reported_role, (epoch, role)) != (epoch, role) {
            self.push(Output::ChangeRole { epoch, role });
        }
    }

    pub(crate) fn push_network(&mut self, output: ZabOutput) {
        self.network.push(output);
    }

    pub(crate) fn send(&mut self, to: NodeId, packet: Packet) {
        self.network.push(Output::Send { to, message: Message::Packet(packet) });
    }

    pub(crate) fn notify(&mut self, to: NodeId, notification: Notification) {
        self.network.push(Output::Send { to, message: Message::Notification(notification) });
    }

    pub(crate) fn disconnect(&mut self, peer: NodeId) {
        self.network.push(Output::Disconnect { peer, link: LinkKind::Quorum, why: LinkLoss::Lost });
    }

    /// Discards the packets queued for a connection that has closed.
    pub(crate) fn discard_packets(&mut self, peer: NodeId) {
        self.network.retain(|output| !matches!(output, Output::Send { to, message: Message::Packet(_) } if *to == peer));
    }
}
