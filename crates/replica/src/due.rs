//! Commands from timers, such as expiries. The leader that notices one proposes it in its own term, or it is dropped.
//!
//! Such a request must not wait for the next leader, and must not be forwarded. The next leader's timers start again, and it may have received a
//! keep-alive that this member has not seen.
//!
//! The clocks are looked at when the driver says that it is time, and at no other event: more may have come together with that one.

use crate::request::WriteRequest;
use crate::{Codec, Replica};
use alloc::collections::VecDeque;
use consensus::{Consensus, Instant, StateMachine};

/// Commands from the machine's timers that the log has not accepted yet. Empty unless leading.
pub(crate) type TimerCommands<R> = VecDeque<WriteRequest<R>>;

impl<C: Consensus, M: StateMachine, K: Codec<Machine = M>> Replica<C, M, K> {
    /// When the machine's clocks are to be looked at. Not while the log has yet to take what they brought about before: then it is
    /// the log that is waited for.
    pub(crate) fn due_deadline(&self) -> Instant {
        if self.leading && self.due.is_empty() && self.consensus.is_sure() { self.machine.deadline() } else { Instant::NEVER }
    }

    /// Looks at the clocks. A leader that stood still hears first whether it leads, and what its clients have said meanwhile.
    pub(crate) fn collect_due(&mut self) {
        if self.due_deadline() > self.now {
            return;
        }
        for request in self.machine.due(self.now) {
            let request = self.begin_request(None, request);
            #[cfg(feature = "mutants")]
            if self.options.mutant == Some(crate::Mutant::ForwardDue) {
                self.unsent.push(request);
                continue;
            }
            self.due.push_back(request);
        }
    }
}
