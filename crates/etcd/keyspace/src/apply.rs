//! Applies commands. A command that deletes or reads many keys is applied in steps, interleaved with other work.
//!
//! All deletes in one iteration of the member's loop share one step's budget, so a burst of small commands is spread out too.
//! Partial changes carry the revision being created, but the current revision advances only after the last step. Readers
//! therefore never see a partially applied command. The exception is listing a lease's keys: as in etcd, they are detached one by
//! one.

use crate::txn::TxnCursor;
use crate::write::{DeletionProgress, WriteInProgress};
use crate::{
    Answer, AnswerOrError, Caller, Command, DeleteRangeRequest, Keyspace, KeyspaceError, LeaseCheckpoint, LeaseGrantRequest,
    Revision, ValueStore,
};
use consensus::{Instant, Position};

/// Default key budget per step. A step takes a few milliseconds, far less than any election timeout.
pub(crate) const KEYS_PER_PART: usize = 4_096;

/// A partially applied command.
pub(crate) struct UnfinishedCommand {
    position: Position,
    /// The number of live keys before the command.
    pub(crate) keys: u64,
    began: Instant,
    /// The revision of the next change.
    at: Revision,
    work: RemainingWork,
}

/// The work that remains for a command after its first step.
enum RemainingWork {
    Done(Answer),
    DeleteRange(DeleteRangeRequest, DeletionProgress),
    Txn(TxnCursor),
    /// Revoke the lease with this id.
    Revoke(i64),
}

impl<V: ValueStore> Keyspace<V> {
    /// Whether a command is partially applied. Changes must not be flushed in this state.
    pub fn is_unfinished(&self) -> bool {
        self.unfinished.is_some()
    }

    pub(crate) fn check_next(&self, position: Position) {
        assert!(!self.is_unfinished(), "previous command is still being applied");
        assert!(self.applied < position, "entry applied out of order: {position} after {}", self.applied);
    }

    pub(crate) fn begin_command(&mut self, position: Position, command: Command) -> Option<AnswerOrError> {
        self.check_next(position);
        self.undeferred_keys_left = self.undeferred_keys_max;
        let (caller, command) = match command {
            Command::By(caller, command) => (Some(caller), *command),
            command => (None, command),
        };
        match self.carry_out(position, caller.as_ref(), command) {
            Ok(RemainingWork::Done(answer)) => {
                self.applied = position;
                Some(Ok(answer))
            }
            Ok(work) => {
                let (keys, at) = (self.index.alive(), Revision::new(self.revision + 1, 0));
                self.go_on(UnfinishedCommand { position, keys, began: self.expiry.now(), at, work })
            }
            Err(refusal) => {
                self.applied = position;
                Some(Err(refusal))
            }
        }
    }

    pub(crate) fn continue_command(&mut self) -> Option<AnswerOrError> {
        self.room = self.keys_per_part;
        let unfinished = self.unfinished.take().expect("a command is in progress");
        self.go_on(unfinished)
    }

    /// Runs one step of a command.
    fn go_on(&mut self, UnfinishedCommand { position, keys, began, at, mut work }: UnfinishedCommand) -> Option<AnswerOrError> {
        let mut write = WriteInProgress::resume(self, at);
        let answer = match &mut work {
            RemainingWork::Done(_) => unreachable!("completed commands are not resumed"),
            RemainingWork::DeleteRange(request, so_far) => {
                write.delete_range(request, so_far).map(|(answer, read)| Answer::DeleteRange(answer).with_deferred([read].into()))
            }
            RemainingWork::Txn(walk) => write.walk(walk),
            RemainingWork::Revoke(id) => write.delete_keys_of(*id).then(|| Answer::LeaseRevoke { revision: write.revision() }),
        };
        let Some(answer) = answer else {
            let at = write.at();
            self.unfinished = Some(UnfinishedCommand { position, keys, began, at, work });
            return None;
        };
        write.finish();
        if let RemainingWork::Revoke(id) = work {
            self.leases.end(id);
            self.expiry.ended(id);
        }
        self.applied = position;
        self.expiry.hold(self.expiry.now().since(began));
        Some(Ok(answer))
    }

    fn carry_out(
        &mut self,
        position: Position,
        caller: Option<&Caller>,
        command: Command,
    ) -> Result<RemainingWork, KeyspaceError> {
        if let Command::LeaseRevoke { id } = command {
            self.expiry.ending(id, position.index);
        }
        let refusal = self.alarms.refuse(&command).map_or_else(|| self.judge(caller, &command), Err);
        if let Err(refusal) = refusal {
            if let Command::LeaseRevoke { id } = command {
                self.expiry.not_ended(id);
            }
            return Err(refusal);
        }
        let answer = match command {
            Command::Put(request) => {
                self.check_put(&request)?;
                let mut write = WriteInProgress::begin(self);
                let answer = write.put(&request);
                write.finish();
                Answer::Put(answer)
            }
            Command::DeleteRange(request) => return Ok(RemainingWork::DeleteRange(request, DeletionProgress::default())),
            Command::Txn(request) => return self.decide(request).map(RemainingWork::Txn),
            Command::Range(request) => Answer::Range(self.view().range(&request)?),
            Command::Compact(request) => {
                self.compact(request)?;
                Answer::Compact { revision: self.revision }
            }
            Command::LeaseGrant(LeaseGrantRequest { id, ttl }) => {
                let ttl = self.leases.grant(id, ttl)?;
                self.expiry.granted(id, ttl);
                Answer::LeaseGrant { revision: self.revision, id, ttl }
            }
            Command::LeaseRevoke { id } if self.leases.contains(id) => return Ok(RemainingWork::Revoke(id)),
            Command::LeaseRevoke { .. } => return Err(KeyspaceError::LeaseNotFound),
            Command::LeaseCheckpoint(checkpoints) => {
                for LeaseCheckpoint { id, remaining_ttl } in checkpoints {
                    self.leases.checkpoint(id, remaining_ttl);
                }
                Answer::LeaseCheckpoint { revision: self.revision }
            }
            Command::Alarm(request) => Answer::Alarm(self.alarms.apply(request)),
            Command::Member(change) => {
                self.members.change(change)?;
                Answer::Members(self.members.answer())
            }
            Command::MemberAttributes { id, name, client_urls } => {
                self.members.set_attributes(id, name, client_urls);
                Answer::Done
            }
            Command::ClusterVersion(version) => {
                self.cluster_version = Some(version);
                Answer::Done
            }
            Command::Downgrade(downgrade) => {
                self.downgrade = downgrade;
                Answer::Done
            }
            Command::Auth(request) => {
                let answer = self.auth.apply(position, request)?;
                Answer::Auth { revision: self.revision, answer }
            }
            Command::By(..) => return Err(KeyspaceError::Unsupported("a command with two callers".into())),
            Command::Unsupported(name) => return Err(KeyspaceError::Unsupported(name)),
        };
        Ok(RemainingWork::Done(answer))
    }
}
