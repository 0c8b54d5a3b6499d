//! Runs a membership change or a leadership transfer from any member.
//!
//! ```text
//!   read the roster linearizably ──▶ ask the members for their progress ──▶ propose ──▶ applied only if the roster is unchanged
//! ```

use crate::calls::Calls;
use crate::peer::{Hello, Transport};
use crate::protocol_loop::LocalEvent;
use crate::{Cause, Error, StateMachine};
use consensus::NodeId;
use journal::Event;
use replica::{CatchUp, Readiness, Roster, RosterChange, RosterError};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// Interval between attempts.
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
            while !self.attempt(change.clone()).await? {
                sleep(RETRY_INTERVAL).await;
            }
            Ok(())
        };
        let result = timeout(shared.options.admin_timeout(), attempts).await;
        self.conclude(result.ok())
    }

    pub(crate) async fn transfer(mut self, id: u64) -> Result<(), Error> {
        let shared = self.transport.shared.clone();
        let attempts = async {
            if !self.roster().await?.voters.contains(&id) {
                return Err(Cause::InvalidMember(format!(
                    "member {id} is not a voter; choose a voter"
                )));
            }
            while shared.leader() != Some(id) {
                // A transfer to a member that is not ready would only block writes.
                self.obstacle = Cause::NotCaughtUp;
                if self
                    .wait_until_ready(&[id].into())
                    .await
                    .is_none_or(|successor| !successor.has_space)
                {
                    return Err(Cause::InvalidMember(format!(
                        "member {id} is unreachable or has a full disk; choose another voter"
                    )));
                }
                self.obstacle = Cause::TimedOut;
                self.is_in_doubt = true;
                self.request_transfer(id).await?;
            }
            Ok(())
        };
        let result = timeout(shared.options.admin_timeout(), attempts).await;
        self.conclude(result.ok())
    }

    /// Returns whether the change is made and stored.
    async fn attempt(&mut self, change: RosterChange) -> Result<bool, Cause> {
        let roster = self.roster().await?;
        match self.prerequisite(&roster, &change)? {
            Some(prerequisite) => self.propose(roster, prerequisite).await.map(|_| false),
            None => self.propose(roster, change).await,
        }
    }

    /// The roster still has the address that a member has left. It must record the move before a
    /// new member can take that address.
    fn prerequisite(
        &self,
        roster: &Roster,
        change: &RosterChange,
    ) -> Result<Option<RosterChange>, Cause> {
        let RosterChange::AddLearner { id, address } = change else { return Ok(None) };
        let metadata = self.transport.shared.metadata();
        for (&member, registered) in roster.addresses.iter().filter(|&(member, _)| member != id) {
            match metadata.moves.address(member) {
                Some(moved) if moved == address => {
                    return Err(Cause::InvalidMember(
                        RosterError::AddressInUse(member).to_string(),
                    ));
                }
                Some(moved) if registered == address => {
                    return Ok(Some(RosterChange::Move { id: member, address: moved.into() }));
                }
                _ => {}
            }
        }
        Ok(None)
    }

    /// Returns whether the change is made and stored.
    async fn propose(&mut self, roster: Roster, mut change: RosterChange) -> Result<bool, Cause> {
        let shared = self.transport.shared.clone();
        let next =
            roster.after(&change).map_err(|error| Cause::InvalidMember(error.to_string()))?;
        if next == roster {
            return Ok(true);
        }

        if let RosterChange::Promote { id, dir_id } = &mut change {
            self.obstacle = Cause::NotCaughtUp;
            let learner = self.wait_until_caught_up(*id).await;
            *dir_id = learner
                .metadata
                .dir_id()
                .and_then(|dir_id| u64::from_str_radix(&dir_id.to_string(), 16).ok());
        }
        if next.voters != roster.voters {
            self.obstacle = Cause::WouldLoseQuorum;
            let successor =
                self.wait_until_ready(&next.voters).await.ok_or(Cause::WouldLoseQuorum)?;
            self.obstacle = Cause::TimedOut;
            if shared.leader().is_some_and(|leader| !next.voters.contains(&leader)) {
                return self.request_transfer(successor.metadata.id).await.map(|()| false);
            }
        }

        // The stored roster shows the outcome even on a removed member, which receives no more
        // entries.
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
        Ok(current.after(&change).as_ref() == Ok(current))
    }

    async fn roster(&self) -> Result<Roster, Cause> {
        let roster = self.calls.roster().await;
        let roster =
            roster.map_err(|(Error::NotApplied(cause) | Error::OutcomeUnknown(cause))| cause)?;
        self.transport
            .shared
            .wait_for_metadata(|metadata| metadata.roster.index >= roster.index)
            .await;
        Ok(roster)
    }

    async fn wait_until_caught_up(&self, id: u64) -> Hello {
        let shared = &self.transport.shared;
        let mut catch_up = CatchUp::new(shared.clock.now(), shared.options.election_timeout);
        let mut survey = self.transport.survey(&[id].into());
        loop {
            match survey.next().await.1 {
                Some(hello)
                    if catch_up.on_progress(
                        shared.clock.now(),
                        hello.applied,
                        shared.applied.load(Ordering::Relaxed),
                    ) =>
                {
                    return hello;
                }
                Some(_) => {}
                None => catch_up.interrupt(),
            }
        }
    }

    /// Waits until a majority of `voters` has reached this member's current state, and returns the
    /// best leader among them. A voter that is low on space still votes, and must not block its own
    /// replacement.
    async fn wait_until_ready(&self, voters: &BTreeSet<u64>) -> Option<Hello> {
        let index = self.transport.shared.applied.load(Ordering::Relaxed);
        let mut survey = self.transport.survey(voters);
        let mut applied = BTreeMap::new();
        let mut responses = BTreeMap::new();
        loop {
            let (id, hello) = survey.next().await;
            applied.insert(id, hello.as_ref().map(|hello| hello.applied));
            responses.insert(id, hello);
            match Readiness::of(voters, index, &applied) {
                Readiness::Ready { .. } => {
                    let ready =
                        responses.into_values().flatten().filter(|hello| hello.applied >= index);
                    return ready.max_by_key(|hello| (hello.has_space, hello.applied));
                }
                Readiness::Unavailable => return None,
                Readiness::Pending => {}
            }
        }
    }

    /// Returns once the transfer has succeeded, or the leader has given it up.
    async fn request_transfer(&self, id: u64) -> Result<(), Cause> {
        let Transport { shared, recorder, .. } = &*self.transport;
        recorder.record(
            Event::TransferRequested { to: NodeId(id).to_string() },
            &format!("requests a leadership transfer to m{id}"),
        );
        self.transport.report_local(LocalEvent::Transfer(Some(NodeId(id))));
        match timeout(
            shared.options.election_timeout * 2,
            shared.wait_for_leader(|leader| leader == id),
        )
        .await
        {
            Ok(false) => Err(Cause::Stopped),
            _ => Ok(()),
        }
    }

    fn conclude(self, result: Option<Result<(), Cause>>) -> Result<(), Error> {
        result.unwrap_or(Err(self.obstacle)).map_err(if self.is_in_doubt {
            Error::OutcomeUnknown
        } else {
            Error::NotApplied
        })
    }
}
