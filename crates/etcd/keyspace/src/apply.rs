//! Applying commands. One that deletes or reads many keys is applied in parts, with other work in between.
//!
//! So are many small ones that come together: what is deleted in one turn of the member's loop shares the room for a part. What the parts have
//! changed bears the revision that the command is about to make. Until the last part is done the newest revision is the one before, and everybody
//! reads as of that. So nobody sees a command half done. (The exception is a client that lists a lease's keys: as in etcd, the lease loses them one
//! by one.)

use crate::txn::TxnCursor;
use crate::write::{DeletionProgress, WriteInProgress};
use crate::{
    Answer, AnswerOrError, Caller, Command, DeleteRangeRequest, Keyspace, KeyspaceError, LeaseCheckpoint, LeaseGrantRequest,
    Revision, ValueStore,
};
use consensus::{Instant, Position};

/// Takes some milliseconds: far less than any election timeout.
pub(crate) const KEYS_PER_PART: usize = 4_096;

/// A command that is applied in parts.
pub(crate) struct UnfinishedCommand {
    position: Position,
    /// How many keys there were before it.
    pub(crate) keys: u64,
    /// When it began.
    began: Instant,
    /// The next change.
    at: Revision,
    work: RemainingWork,
}

/// The work that remains for a command after its first step.
enum RemainingWork {
    /// Nothing.
    Done(Answer),
    DeleteRange(DeleteRangeRequest, DeletionProgress),
    Txn(TxnCursor),
    /// To end this lease.
    Revoke(i64),
}

impl<V: ValueStore> Keyspace<V> {
    /// Whether a command is half done. Not the moment to take the changes to a disk.
    pub fn is_unfinished(&self) -> bool {
        self.unfinished.is_some()
    }

    pub(crate) fn check_next(&self, position: Position) {
        assert!(!self.is_unfinished(), "a command is applied to its end before the next");
        assert!(self.applied < position, "entries are applied once and in order: {position} after {}", self.applied);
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
        let unfinished = self.unfinished.take().expect("a command is half done");
        self.go_on(unfinished)
    }

    /// Does what is left of a command, as far as one part goes.
    fn go_on(&mut self, UnfinishedCommand { position, keys, began, at, mut work }: UnfinishedCommand) -> Option<AnswerOrError> {
        let mut write = WriteInProgress::resume(self, at);
        let answer = match &mut work {
            RemainingWork::Done(_) => unreachable!("there was more to do"),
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
            Command::By(..) => return Err(KeyspaceError::Unsupported("a command by two callers".into())),
            Command::Unsupported(name) => return Err(KeyspaceError::Unsupported(name)),
        };
        Ok(RemainingWork::Done(answer))
    }
}
