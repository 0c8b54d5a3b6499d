//! Runs a membership change or a leadership transfer from any member.
//!
//! ```text
//!   read the roster linearizably ──▶ ask the members for their progress ──▶ propose ──▶ applied only if the roster is unchanged
//! ```

use crate::calls::Calls;
use crate::peer::{PeerEvent, Purpose, Transport};
use crate::{Cause, Error, StateMachine};
use consensus::NodeId;
use journal::Event;
use replica::{CatchUp, Roster, RosterChange};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// Interval between attempts, and between samples of a learner's progress.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

pub(crate) struct Admin<S: StateMachine> {
    calls: Arc<Calls<S>>,
    transport: Arc<Transport>,
    /// Whether an attempt may still take effect.
    is_in_doubt: bool,
    /// The cause to report at the timeout.
    obstacle: Cause,
}

impl<S: StateMachine> Admin<S> {
    pub(crate) fn new(calls: Arc<Calls<S>>, transport: Arc<Transport>) -> Admin<S> {
        Admin { calls, transport, is_in_doubt: false, obstacle: Cause::TimedOut }
    }

    pub(crate) async fn change(mut self, change: RosterChange) -> Result<(), Error> {
        let shared = self.transport.shared.clone();
        let attempts = async {
            while !self.attempt(&change).await? {
                sleep(RETRY_INTERVAL).await;
            }
            Ok(())
        };
        let result = timeout(shared.options.request_timeout, attempts).await;
        self.conclude(result.ok())
    }

    pub(crate) async fn transfer(mut self, id: u64) -> Result<(), Error> {
        let shared = self.transport.shared.clone();
        let attempts = async {
            if !self.roster().await?.voters.contains(&id) {
                return Err(Cause::InvalidMember(format!("member {id} is not a voter; choose a voter")));
            }
            // A transfer to an unreachable member would only block writes.
            if applied_index(self.transport.clone(), id).await.is_none() {
                return Err(Cause::InvalidMember(format!("member {id} is unreachable; choose another voter")));
            }

            self.is_in_doubt = true;
            while shared.leader() != Some(id) {
                self.request_transfer(id).await?;
            }
            Ok(())
        };
        let result = timeout(shared.options.request_timeout, attempts).await;
        self.conclude(result.ok())
    }

    /// Returns whether the change is made and stored.
    async fn attempt(&mut self, change: &RosterChange) -> Result<bool, Cause> {
        let shared = self.transport.shared.clone();
        let roster = self.roster().await?;
        let next = roster.after(change).map_err(|error| Cause::InvalidMember(error.to_string()))?;
        if next == roster {
            return Ok(true);
        }

        if let RosterChange::Promote { id, .. } = *change {
            self.obstacle = Cause::NotCaughtUp;
            self.wait_until_caught_up(id).await;
        }
        if next.voters != roster.voters {
            self.obstacle = Cause::WouldLoseQuorum;
            let quorum = self.reachable_quorum(&next).await.ok_or(Cause::WouldLoseQuorum)?;
            self.obstacle = Cause::TimedOut;
            if shared.leader().is_some_and(|leader| !next.voters.contains(&leader)) {
                return self.request_transfer(quorum[0]).await.map(|()| false);
            }
        }

        // The stored roster shows the outcome even on a removed member, which receives no more entries.
        let was_in_doubt = std::mem::replace(&mut self.is_in_doubt, true);
        let changed = || shared.wait_for_metadata(|metadata| metadata.roster.index > roster.index);
        tokio::select! {
            () = changed() => {}
            // A leader silently drops a forwarded change while it is applying another.
            result = timeout(shared.options.election_timeout * 2, self.calls.change(roster.index, change.clone())) => match result {
                Ok(Ok(())) => changed().await,
                Ok(Err(Error::NotApplied(cause))) => (self.is_in_doubt, self.obstacle) = (was_in_doubt, cause),
                _ => {}
            },
        }
        let current = &shared.metadata().roster;
        Ok(current.after(change).as_ref() == Ok(current))
    }

    async fn roster(&self) -> Result<Roster, Cause> {
        let roster = self.calls.read(|machine| machine.roster.clone()).await;
        let roster = roster.map_err(|(Error::NotApplied(cause) | Error::OutcomeUnknown(cause))| cause)?;
        self.transport.shared.wait_for_metadata(|metadata| metadata.roster.index >= roster.index).await;
        Ok(roster)
    }

    async fn wait_until_caught_up(&self, id: u64) {
        let shared = &self.transport.shared;
        let mut catch_up = CatchUp::new(shared.clock.now(), shared.options.election_timeout);
        loop {
            match applied_index(self.transport.clone(), id).await {
                Some(applied) if catch_up.on_progress(shared.clock.now(), applied, shared.applied.load(Ordering::Relaxed)) => {
                    return;
                }
                Some(_) => {}
                None => catch_up.interrupt(),
            }
            sleep(RETRY_INTERVAL).await;
        }
    }

    /// Returns the first voters that respond, once they are a quorum.
    async fn reachable_quorum(&self, roster: &Roster) -> Option<Vec<u64>> {
        let mut inquiries = JoinSet::new();
        for &id in &roster.voters {
            let inquiry = applied_index(self.transport.clone(), id);
            inquiries.spawn(async move { inquiry.await.map(|_| id) });
        }

        let mut reachable = Vec::new();
        while !roster.configuration().is_quorum(|id| reachable.contains(&id.0)) {
            reachable.extend(inquiries.join_next().await?.ok().flatten());
        }
        Some(reachable)
    }

    /// Returns once the transfer has succeeded, or the leader has given it up.
    async fn request_transfer(&self, id: u64) -> Result<(), Cause> {
        let Transport { shared, recorder, .. } = &*self.transport;
        recorder
            .record(Event::TransferRequested { to: NodeId(id).to_string() }, &format!("requests a leadership transfer to m{id}"));
        self.transport.report(PeerEvent::Transfer(Some(NodeId(id))));
        match timeout(shared.options.election_timeout * 2, shared.wait_for_leader(|leader| leader == id)).await {
            Ok(false) => Err(Cause::Stopped),
            _ => Ok(()),
        }
    }

    fn conclude(self, result: Option<Result<(), Cause>>) -> Result<(), Error> {
        result.unwrap_or(Err(self.obstacle)).map_err(if self.is_in_doubt { Error::OutcomeUnknown } else { Error::NotApplied })
    }
}

async fn applied_index(transport: Arc<Transport>, id: u64) -> Option<u64> {
    if id == transport.shared.options.id {
        return Some(transport.shared.applied.load(Ordering::Relaxed));
    }
    transport.dial(NodeId(id), Purpose::Inquire).await.ok().map(|(_, hello)| hello.applied)
}
