//! Collects an iteration's messages for the replica loop.

use crate::error::FatalError;
use crate::messages::MessageFromProtocol;
use tokio::sync::mpsc;

pub(super) struct ReplicaOutbox {
    sender: mpsc::UnboundedSender<MessageFromProtocol>,
    /// Messages to send at the end of the iteration.
    messages: Vec<MessageFromProtocol>,
    /// The notification of a membership change, which follows the reports of the current effects.
    membership_change: Option<MessageFromProtocol>,
}

impl ReplicaOutbox {
    pub(super) fn new(sender: mpsc::UnboundedSender<MessageFromProtocol>) -> ReplicaOutbox {
        ReplicaOutbox { sender, messages: Vec::new(), membership_change: None }
    }

    pub(super) fn push(&mut self, message: MessageFromProtocol) {
        self.messages.push(message);
    }

    pub(super) fn hold_membership_change(&mut self, change: MessageFromProtocol) {
        self.membership_change = Some(change);
    }

    pub(super) fn release_membership_change(&mut self) {
        self.messages.extend(self.membership_change.take());
    }

    pub(super) fn flush(&mut self) {
        for message in self.messages.drain(..) {
            // If the replica loop has exited, it has reported the error.
            let _ = self.sender.send(message);
        }
    }

    /// Reports the error that has ended the loop. The messages of the failed iteration are never
    /// sent.
    pub(super) fn stop(&self, error: FatalError) {
        let _ = self.sender.send(MessageFromProtocol::Stopped(error));
    }
}
