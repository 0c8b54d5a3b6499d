//! Checks for the sessions that no leader knows: local sessions, and those of read-only mode.

use super::checked_tree::ZooKeeperStack;
use super::session_checks::{CheckError, ends_session};
use super::session_clients::SessionClientsAndPorts;
use super::tree_history::SharedTreeHistory;
use super::{Zab, session_safety};
use crate::feature::Feature;
use crate::plan::Plan;
use crate::world::World;
use checker::{Invariant, SharedChecker, ZabRules};
use consensus::{Position, SmallMap};
use std::collections::{BTreeMap, BTreeSet};
use znodes::Event;
use zookeeper_wire::client::ConnectResponse;

/// The observations that read-only mode is checked against.
#[derive(Default)]
pub(super) struct ReadOnlyRecord {
    /// The last transaction that each server has served under a leader and has synced. A restart
    /// can lose the others.
    served: SmallMap<usize, Position>,
    /// The servers and zxids at which read-only mode was active.
    active_at: BTreeSet<(usize, i64)>,
    /// Events of applied transactions that are not committed yet.
    uncommitted_events: BTreeMap<Position, Vec<Event>>,
}

/// Returns whether a server is in read-only mode, and checks the state that it is about to serve.
pub(super) fn check_read_only_mode(world: &mut World<Zab<ZooKeeperStack>>, member: usize) -> bool {
    let Some(process) = world.members[member].process.as_ref() else {
        return false;
    };
    if !world.plan.uses(Feature::ReadOnlyMode) {
        return false;
    }
    let status = process.replica.status();
    let serving = process.replica.serving();
    let is_ready = process.protocol.consensus().core().serves_read_only();
    let is_read_only = zookeeper_member::is_read_only(&status, serving, || is_ready);
    let applied = status.applied;
    let durable = consensus::Consensus::durable(process.protocol.consensus());
    let served = world.clients.read_only.served.get_or_insert_with(member, || Position::ZERO);
    if serving {
        *served = applied.min(durable);
        if !world.checker.borrow().is_committed(applied) {
            world.violate(
                Invariant::ReadOnlyModeIsSafe,
                format!("m{} serves the uncommitted {applied} under a leader", member + 1),
            );
        }
    } else if is_read_only {
        if applied < *served && !world.faults.corrupted_members.contains(&member) {
            let detail = format!(
                "m{} is read-only at {applied}, but has served {served} before",
                member + 1
            );
            world.violate(Invariant::ReadOnlyModeIsSafe, detail);
        }
        world.clients.read_only.active_at.insert((member, applied.zxid() as i64));
    }
    is_read_only
}

pub(super) fn is_global_session(tree_history: &SharedTreeHistory, session: i64) -> bool {
    tree_history.borrow().global_sessions.contains(&session)
}

impl SessionClientsAndPorts {
    /// Passes a transaction's events to the checks that assume a single history, as soon as it is
    /// committed.
    pub(super) fn record_events(
        &mut self,
        checker: &SharedChecker<ZabRules>,
        position: Position,
        events: &[Event],
    ) {
        self.settle_uncommitted_events(checker);
        if checker.borrow().is_committed(position) {
            session_safety::check_abandoned_writes(self, checker, position, events);
            self.record_expiries(events);
        } else {
            self.count_check("uncommitted transactions in read-only mode");
            self.read_only.uncommitted_events.insert(position, events.to_vec());
        }
    }

    pub(super) fn settle_uncommitted_events(&mut self, checker: &SharedChecker<ZabRules>) {
        let last = checker.borrow().committed.last().map_or(Position::ZERO, |last| last.position);
        while let Some(entry) =
            self.read_only.uncommitted_events.first_entry().filter(|entry| *entry.key() <= last)
        {
            let (position, events) = entry.remove_entry();
            if checker.borrow().is_committed(position) {
                session_safety::check_abandoned_writes(self, checker, position, &events);
            }
        }
    }

    /// Checks an accepted connect request.
    pub(super) fn check_session_opened(
        &mut self,
        checker: &SharedChecker<ZabRules>,
        client: usize,
        response: &ConnectResponse,
    ) {
        let session = response.session;
        let is_global = is_global_session(&self.tree_history, response.session);
        let session_client = &mut self.session_clients[client];
        let Some((member, incarnation, _)) =
            session_client.connection.as_ref().map(|connection| connection.to)
        else {
            return;
        };
        let is_new = session_client.session == 0;
        if is_new {
            session_client.created_by = (member, incarnation);
        }
        session_client.is_read_only = response.read_only == Some(true);
        if session_client.is_read_only && (!is_new || session_client.tree_client.is_none()) {
            checker.violate(
                Invariant::ReadOnlyModeIsSafe,
                format!("m{} made session {session:x} read-only", member + 1),
            );
        } else if !is_global && session_client.created_by != (member, incarnation) {
            checker.violate(
                Invariant::LocalSessionsStayLocal,
                format!("m{} resumed the foreign local session {session:x}", member + 1),
            );
        }
    }

    /// Checks the header of a reply to a tree client.
    pub(super) fn check_session_kind(
        &mut self,
        plan: &Plan<Zab<ZooKeeperStack>>,
        client: usize,
        zxid: i64,
        error: Option<i32>,
    ) -> Result<(), CheckError> {
        let session_client = &self.session_clients[client];
        let session = session_client.session;
        let (member, _) = session_client.created_by;
        if session_client.is_read_only {
            self.count_check("read-only replies");
            if !self.read_only.active_at.contains(&(member, zxid)) {
                return Err((
                    Invariant::ReadOnlyModeIsSafe,
                    format!("read-only session {session:x} is served under a leader"),
                ));
            }
        } else if !is_global_session(&self.tree_history, session) {
            self.count_check("replies in local sessions");
            if error.is_some_and(ends_session) {
                return Err((
                    Invariant::LocalSessionsStayLocal,
                    format!("the leader rejected the local session {session:x}"),
                ));
            }
        } else if plan.uses(Feature::LocalSessions) {
            self.count_check("replies in upgraded sessions");
            if !plan.uses(Feature::SessionUpgrades) || !self.tree_client(client).requested_ephemeral
            {
                return Err((
                    Invariant::LocalSessionsStayLocal,
                    format!("session {session:x} became global without cause"),
                ));
            }
        }
        Ok(())
    }
}
