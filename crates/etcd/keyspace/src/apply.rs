//! Applies commands. A command that compares or changes many keys is applied in steps, interleaved
//! with other work.
//!
//! All deletes in one iteration of the member's loop share one step's budget, so a burst of small
//! commands is spread out too. Partial changes carry the revision being created, but the current
//! revision advances only after the last step. Readers therefore never see a partially applied
//! command. The exception is listing a lease's keys: as in etcd, they are detached one by one.
//!
//! A step deletes a few thousand keys. Until the last step, serializable reads see the previous
//! revision and linearizable reads wait. The reads within a command are left to the member that
//! has its client (`deferred`).

use crate::expiry::{EXTENSION_MAX, STALL_THRESHOLD};
use crate::txn::TxnCursor;
use crate::write::{DeletionProgress, Interrupted, WriteInProgress};
use crate::{
    Caller, Command, DeleteRangeRequest, GoRelease, Keyspace, KeyspaceError, KeyspaceResponse,
    KeyspaceResult, LeaseCheckpoint, LeaseGrantRequest, PutRequest, Revision, ValueStore,
};
use consensus::{Instant, Position};

/// Default key budget per step. A step takes a few milliseconds, far less than any election
/// timeout.
pub(crate) const KEYS_PER_STEP: usize = 4_096;

/// A partially applied command.
pub(crate) struct UnfinishedCommand {
    position: Position,
    /// The number of live keys before the command.
    pub(crate) key_count: u64,
    pub(crate) started_at: Instant,
    /// The revision of the next change.
    at: Revision,
    work: RemainingWork,
}

/// The work that remains for a command after its first step.
enum RemainingWork {
    Done(KeyspaceResponse),
    Put(PutRequest),
    DeleteRange(DeleteRangeRequest, DeletionProgress),
    Txn(TxnCursor),
    /// Revoke the lease with this id.
    Revoke(i64),
}

impl<V: ValueStore> Keyspace<V> {
    /// Whether a command needs further steps.
    pub fn is_unfinished(&self) -> bool {
        self.unfinished.is_some()
    }

    /// Whether an unfinished command has changed the state, which must then not be flushed. One
    /// that still compares has not. Under a backlog of those, most iterations end in a command.
    pub fn has_partial_changes(&self) -> bool {
        self.unfinished.as_ref().is_some_and(|UnfinishedCommand { at, work, .. }| {
            at.sub > 0 || matches!(work, RemainingWork::Revoke(_))
        })
    }

    /// Whether no lease may expire, because an unfinished command blocks keep-alives. Comparisons
    /// count only once they take long enough to extend the leases. A series of commands suspends a
    /// timer for a limited time.
    pub(crate) fn suspends_expiry(&self) -> bool {
        let Some(command) = &self.unfinished else { return false };
        let now = self.expiry.now();
        let is_stall = now.since(command.started_at) >= STALL_THRESHOLD;
        (is_stall || self.has_partial_changes())
            && now.since(self.expiry.deadline()) < EXTENSION_MAX
    }

    pub(crate) fn assert_can_apply(&self, position: Position) {
        assert!(!self.is_unfinished(), "previous command is still being applied");
        assert!(
            self.applied < position,
            "entry applied out of order: {position} after {}",
            self.applied
        );
    }

    pub(crate) fn begin_command(
        &mut self,
        position: Position,
        command: Command,
    ) -> Option<KeyspaceResult> {
        self.assert_can_apply(position);
        self.inline_read_bytes_left = self.inline_read_bytes_max;
        let (release, command) = match command {
            Command::AsRelease(release, command) => (Some(release), *command),
            command => (None, command),
        };
        let (caller, command) = match command {
            Command::AsUser(caller, command) => (Some(caller), *command),
            command => (None, command),
        };
        match self.execute(position, release, caller.as_ref(), command) {
            Ok(RemainingWork::Done(response)) => {
                self.applied = position;
                Some(Ok(response))
            }
            Ok(work) => {
                let key_count = self.index.live_keys();
                let at = Revision::new(self.revision + 1, 0);
                self.apply_step(UnfinishedCommand {
                    position,
                    key_count,
                    started_at: self.expiry.now(),
                    at,
                    work,
                })
            }
            Err(error) => {
                self.applied = position;
                Some(Err(error))
            }
        }
    }

    pub(crate) fn continue_command(&mut self) -> Option<KeyspaceResult> {
        self.step_budget = self.keys_per_step;
        let unfinished = self.unfinished.take().expect("a command is in progress");
        self.apply_step(unfinished)
    }

    /// Runs one step of a command.
    fn apply_step(
        &mut self,
        UnfinishedCommand { position, key_count, started_at, at, mut work }: UnfinishedCommand,
    ) -> Option<KeyspaceResult> {
        let mut write = WriteInProgress::resume(self, at);
        let response = match &mut work {
            RemainingWork::Done(_) => unreachable!("completed commands are not resumed"),
            RemainingWork::Put(request) => write
                .put(request)
                .map(|(result, read)| KeyspaceResponse::Put(result).with_read(read)),
            RemainingWork::DeleteRange(request, progress) => write
                .delete_range(request, progress)
                .map(|(result, read)| KeyspaceResponse::DeleteRange(result).with_read(read)),
            RemainingWork::Txn(cursor) => write.txn(cursor),
            RemainingWork::Revoke(id) => write
                .delete_lease_keys(*id)
                .then(|| KeyspaceResponse::LeaseRevoke { revision: write.revision() })
                .ok_or(Interrupted::Paused),
        };
        let response = match response {
            Ok(response) => Ok(response),
            Err(Interrupted::Failed(error)) => Err(error),
            Err(Interrupted::Paused) => {
                let at = write.at();
                self.unfinished =
                    Some(UnfinishedCommand { position, key_count, started_at, at, work });
                return None;
            }
        };
        write.finish();
        if let RemainingWork::Revoke(id) = work {
            self.leases.remove(id);
            self.expiry.on_revoked(id);
        }
        self.applied = position;
        Some(response)
    }

    fn execute(
        &mut self,
        position: Position,
        release: Option<GoRelease>,
        caller: Option<&Caller>,
        command: Command,
    ) -> Result<RemainingWork, KeyspaceError> {
        if let Command::LeaseRevoke { id } = command {
            self.expiry.on_revoke_applied(id, position.index);
        }
        let rejection = self
            .alarms
            .rejection(&command, || self.alarm_rules(release))
            .map_or_else(|| self.authorize(release, caller, &command), Err);
        if let Err(rejection) = rejection {
            if let Command::LeaseRevoke { id } = command {
                self.expiry.on_revoke_rejected(id);
            }
            return Err(rejection);
        }
        let response = match command {
            Command::Put(request) => {
                self.check_put(&request)?;
                let mut write = WriteInProgress::begin(self);
                let (result, read) = match write.put(&request) {
                    Ok(put) => put,
                    Err(Interrupted::Failed(error)) => return Err(error),
                    Err(Interrupted::Paused) => return Ok(RemainingWork::Put(request)),
                };
                write.finish();
                KeyspaceResponse::Put(result).with_read(read)
            }
            Command::DeleteRange(request) => {
                return Ok(RemainingWork::DeleteRange(request, DeletionProgress::default()));
            }
            Command::Txn(request) => return Ok(RemainingWork::Txn(self.begin_txn(request)?)),
            Command::Range(request) => {
                self.view().check_outside_gaps(&request)?;
                self.view().revision_to_read(request.revision)?;
                let (result, read) = WriteInProgress::begin(self).read(&request)?;
                KeyspaceResponse::Range(result).with_read(read)
            }
            Command::Compact(request) => {
                self.compact(request)?;
                KeyspaceResponse::Compact { revision: self.revision }
            }
            Command::LeaseGrant(LeaseGrantRequest { id, ttl }) => {
                let ttl = self.leases.grant(id, ttl)?;
                self.expiry.on_granted(id, ttl);
                KeyspaceResponse::LeaseGrant { revision: self.revision, id, ttl }
            }
            Command::LeaseRevoke { id } if self.leases.contains(id) => {
                return Ok(RemainingWork::Revoke(id));
            }
            Command::LeaseRevoke { .. } => return Err(KeyspaceError::LeaseNotFound),
            Command::LeaseCheckpoint(checkpoints) => {
                for LeaseCheckpoint { id, remaining_ttl } in checkpoints {
                    self.leases.checkpoint(id, remaining_ttl);
                }
                KeyspaceResponse::LeaseCheckpoint { revision: self.revision }
            }
            Command::Alarm(request) => {
                let rules = self.alarm_rules(release);
                let alarms = self.alarms.apply(request, rules);
                self.alarms.adopt(rules);
                KeyspaceResponse::Alarm(alarms)
            }
            Command::Member(change) => {
                self.members.change(change, self.learner_limit())?;
                self.alarms.resume_auth();
                KeyspaceResponse::Members(self.members.list())
            }
            Command::MemberAttributes { id, name, client_urls } => {
                self.members.set_attributes(id, name, client_urls);
                // Go etcd 3.5 announces its start with a v2 request, which names no release. So
                // this names one only if a Quorate member starts beside Go members.
                if !self.alarm_rules(release).suspends_auth {
                    self.alarms.resume_auth();
                }
                KeyspaceResponse::Done
            }
            Command::ClusterVersion(version) => {
                self.set_cluster_version(version);
                KeyspaceResponse::Done
            }
            Command::Downgrade(downgrade) => {
                self.set_downgrade(downgrade);
                KeyspaceResponse::Done
            }
            Command::SkipRevisions { to } => {
                if !self.has_served() {
                    self.skip_revisions(to);
                }
                KeyspaceResponse::Done
            }
            Command::Auth(request) => {
                let response =
                    self.auth.apply(position, release, request, self.is_response_awaited)?;
                KeyspaceResponse::Auth { revision: self.revision, response }
            }
            Command::AsUser(..) | Command::AsRelease(..) => {
                return Err(KeyspaceError::Unsupported(
                    "a command with two callers or releases".into(),
                ));
            }
            Command::Unsupported(name) => return Err(KeyspaceError::Unsupported(name)),
        };
        Ok(RemainingWork::Done(response))
    }
}
