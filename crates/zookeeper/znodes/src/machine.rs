//! Implements the state machine trait for the tree.

use crate::local::ClosedSessions;
use crate::owner::may_be_ttl_marker;
use crate::pending::PendingChanges;
use crate::sweep::ContainerSweep;
use crate::tracker::SessionTracker;
use crate::tree::LeaderExpiryState;
use crate::{
    ClientWriteRequest, Event, Query, Response, Settings, SnapshotCursor, Tree, TreeDigest, Txn,
    WriteOp,
};
use alloc::vec::Vec;
use bytes::Bytes;
use consensus::{
    DetachedSnapshot, Instant, NodeId, Position, Restore, RestoreError, SessionMessage,
    StateMachine, WallTime,
};

impl StateMachine for Tree {
    type Request = ClientWriteRequest;
    type Command = Txn;
    type Query = Query;
    type Response = Response;
    type Event = Event;
    type Cursor = SnapshotCursor;

    fn set_time(&mut self, now: Instant, wall: WallTime) {
        self.now = now;
        self.wall = millis(wall);
    }

    fn prepare(
        &mut self,
        next: Position,
        wall: WallTime,
        from: NodeId,
        request: ClientWriteRequest,
    ) -> Txn {
        self.wall = millis(wall);
        self.complete_move(from, &request);
        self.prepare_txn(next, from, request)
    }

    fn on_step_down(&mut self) {
        self.pending = PendingChanges::new(self.settings.hash_seed);
        self.leader_state = None;
        self.ensemble = None;
        self.prepared_reconfig = Position::ZERO;
    }

    fn apply(&mut self, position: Position, command: Txn, events: &mut Vec<Event>) -> Response {
        assert!(position > self.applied, "applied {position} after {}", self.applied);
        assert_eq!(
            command.header.position, position,
            "transaction header must match its log position"
        );
        let expected_digest = command
            .digest
            .filter(|digest| digest.version == TreeDigest::VERSION)
            .map(|digest| digest.value);
        let response = self.apply_txn(command, events);
        self.advance(position, expected_digest);
        response
    }

    fn set_response_awaited(&mut self, is_awaited: bool) {
        self.is_response_awaited = is_awaited;
    }

    fn skip(&mut self, position: Position) {
        assert!(position > self.applied, "skipped {position} after {}", self.applied);
        self.advance(position, None);
    }

    fn applied(&self) -> Position {
        self.applied
    }

    fn read(&self, query: Query) -> Response {
        self.run_query(&query)
    }

    /// Restarts every session's timeout. The first server to send a request for a session becomes
    /// its owner (Java: the `LeaderSessionTracker` constructor).
    fn lead(&mut self, now: Instant) {
        self.now = now;
        self.pending.clear();
        self.pending_acl = None;
        let mut tracker = SessionTracker::new(self.settings.tick);
        for (&id, &timeout) in &self.sessions {
            tracker.track(now, id, timeout);
        }
        // Java snapshots can contain ephemeral nodes without a session. Java deletes them at
        // startup, bypassing the log (`ZooKeeperServer.loadData`); here their session expires
        // normally. Skip ids that could be TTL markers.
        for &id in self
            .ephemerals
            .keys()
            .filter(|&id| !self.sessions.contains_key(id) && !may_be_ttl_marker(*id))
        {
            tracker.track(now, id, 0);
        }
        for id in self.list_restored_sessions() {
            tracker.expire_now(now, id);
        }
        self.leader_state = Some(LeaderExpiryState {
            tracker,
            sweep: ContainerSweep::new(now, &self.settings),
            closed: ClosedSessions::default(),
            expired: Vec::new(),
        });
    }

    fn on_session_message(
        &mut self,
        now: Instant,
        from: NodeId,
        note: SessionMessage,
    ) -> Option<SessionMessage> {
        self.now = now;
        let tracker = &mut self.leader_state.as_mut()?.tracker;
        match note {
            SessionMessage::Touched(sessions) => {
                for (id, remaining_ms) in sessions {
                    tracker.record_touch(now, id, remaining_ms);
                }
                None
            }
            SessionMessage::Revalidate { session, timeout } => {
                let valid = tracker.touch(now, session, timeout);
                if valid {
                    self.begin_move(session, from);
                }
                Some(SessionMessage::Revalidated { session, valid })
            }
            SessionMessage::Revalidated { .. } => None,
        }
    }

    fn take_session_request(&mut self) -> Option<ClientWriteRequest> {
        self.move_record.take()
    }

    fn session_timeouts(&self) -> Vec<(i64, i32)> {
        self.sessions.iter().map(|(&id, &timeout)| (id, timeout)).collect()
    }

    fn deadline(&self) -> Instant {
        let Some(leader_state) = &self.leader_state else { return Instant::NEVER };
        leader_state.tracker.deadline().min(leader_state.sweep.deadline())
    }

    fn due(&mut self, now: Instant) -> Vec<ClientWriteRequest> {
        self.now = now;
        let Some(mut leader_state) = self.leader_state.take() else { return Vec::new() };
        let expired = leader_state.tracker.expire(now);
        leader_state.expired =
            expired.iter().map(|id| (*id, self.sessions.get(id).copied().unwrap_or(0))).collect();
        let mut due: Vec<(i64, WriteOp)> =
            expired.into_iter().map(|session| (session, WriteOp::CloseSession)).collect();
        due.extend(
            leader_state
                .sweep
                .due(now, self)
                .into_iter()
                .map(|path| (0, WriteOp::DeleteContainer { path })),
        );
        self.leader_state = Some(leader_state);
        due.into_iter().map(|(session, op)| self.internal_request(session, op)).collect()
    }

    fn begin_snapshot(&mut self) -> SnapshotCursor {
        SnapshotCursor::new(self)
    }

    fn snapshot_chunk(&self, cursor: &mut SnapshotCursor, budget: usize) -> Option<Bytes> {
        cursor.next_chunk(budget)
    }

    fn end_snapshot(&mut self, _: SnapshotCursor) {}

    fn detached_snapshot(&mut self, budget: usize) -> DetachedSnapshot {
        self.frozen_snapshot(budget)
    }
}

impl Restore for Tree {
    fn restore(chunks: &mut dyn Iterator<Item = Bytes>) -> Result<Tree, RestoreError> {
        Tree::restore_with(Settings::default(), chunks)
    }
}

impl Tree {
    fn advance(&mut self, position: Position, expected_digest: Option<u64>) {
        self.applied = position;
        self.pending.applied(position);
        if self.settings.digest {
            self.check_digest(expected_digest);
        }
    }

    /// Builds a leader-initiated request. Its cxid is from a range that clients do not use, so the
    /// two cannot collide.
    fn internal_request(&mut self, session: i64, op: WriteOp) -> ClientWriteRequest {
        self.internal_requests = self.internal_requests.wrapping_add(1);
        ClientWriteRequest {
            session,
            cxid: i32::MIN | (self.internal_requests & i32::MAX),
            ids: Vec::new(),
            op,
        }
    }

    /// Returns the leader-only state, initializing it if `lead` has not been called.
    pub(crate) fn leader_state(&mut self) -> &mut LeaderExpiryState {
        if self.leader_state.is_none() {
            self.lead(self.now);
        }
        self.leader_state.as_mut().expect("leader state was just initialized")
    }
}

fn millis(wall: WallTime) -> i64 {
    i64::try_from(wall.0.as_millis()).unwrap_or(i64::MAX)
}
