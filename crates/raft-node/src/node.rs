//! The handle of a running member.

use crate::admin::Admin;
use crate::calls::Calls;
use crate::disk::write_backup;
use crate::error::SOLE_FOUNDER;
use crate::shared::Shared;
use crate::supervisor::{self, Running};
use crate::{Cause, Error, LeadershipWatch, Member, NodeError, Options, StateMachine, Status};
use consensus::NodeId;
use replica::RosterChange;
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::task::JoinSet;

/// A running member. Every method works at any member, leader or not.
///
/// Clones share the member. Dropping the last one stops it in the background; [`Node::stop`] also
/// waits. Dropping the future of a call is safe, and leaves its outcome unknown.
pub struct Node<S: StateMachine>(pub(crate) Arc<Running<S>>);

impl<S: StateMachine> Node<S> {
    /// Starts a member, without waiting for an election. `machine` is the state before the first
    /// command, which must be the same on every member and at every start, unless it reports an
    /// [applied index](StateMachine::applied_index).
    pub async fn start(options: Options, machine: S) -> Result<Node<S>, NodeError> {
        Ok(Node(Arc::new(supervisor::start(options, machine).await?)))
    }

    /// Replicates a command, and returns the result of [`StateMachine::try_apply`] once a majority
    /// has synced it to disk.
    ///
    /// A command that an election loses is submitted again, and is never applied twice. Under
    /// overload, the call waits. Concurrent writes are applied in any order.
    pub async fn write(&self, command: impl AsRef<[u8]>) -> Result<S::Response, Error> {
        let bytes = command.as_ref().len();
        let bytes_max = self.shared().options.command_bytes_max;
        if bytes > bytes_max {
            return Err(Error::NotApplied(Cause::TooLarge { bytes, bytes_max }));
        }
        self.calls().write(command).await
    }

    /// Runs [`StateMachine::query`] on a state that includes every write that completed before this
    /// call, at any member.
    pub async fn read(&self, query: S::Query) -> Result<S::Response, Error> {
        self.calls().query(query).await
    }

    /// Adds a member that does not vote yet. Then start it with [`Options::join`]. Repeating this
    /// call does no harm.
    pub async fn add_learner(&self, id: u64, address: impl Into<String>) -> Result<(), Error> {
        let address = address.into();
        crate::options::validate_member(id, &address)
            .map_err(|problem| Error::NotApplied(Cause::InvalidMember(problem.to_string())))?;
        if !self.shared().options.first_start().may_have_peers() {
            return Err(Error::NotApplied(Cause::InvalidMember(SOLE_FOUNDER.to_owned())));
        }
        self.administer(|admin| admin.change(RosterChange::AddLearner { id, address })).await
    }

    /// Waits until a learner has caught up, and makes it a voter. Repeating this call does no harm.
    pub async fn promote(&self, id: u64) -> Result<(), Error> {
        self.administer(|admin| admin.change(RosterChange::Promote { id, dir_id: None })).await
    }

    /// Removes a member permanently, unless the cluster would lose its quorum. A leader first
    /// transfers its leadership. The removed member stops with [`NodeError::Removed`] once the
    /// remaining voters know. Repeating this call does no harm.
    pub async fn remove(&self, id: u64) -> Result<(), Error> {
        self.administer(|admin| admin.change(RosterChange::Remove { id })).await
    }

    /// Makes the voter `id` the leader.
    pub async fn transfer_leadership(&self, id: u64) -> Result<(), Error> {
        self.administer(|admin| admin.transfer(id)).await
    }

    /// Writes the state to a file for [`restore`](crate::restore), and returns the index of the
    /// last log entry in it.
    ///
    /// The backup includes every write that completed before this call. Commands continue while it
    /// is written. The file is checksummed, and replaces an earlier one only once it is complete
    /// and synced. Its directory must exist. A member writes one backup at a time, and a stop
    /// interrupts it.
    pub async fn backup(&self, path: impl Into<PathBuf>) -> Result<u64, Error> {
        let path = path.into();
        let shared = self.0.shared.clone();
        let locked = self.calls().ticks.timeout(
            Duration::MAX,
            Cause::TimedOut,
            shared.backup_lock.clone().lock_owned(),
        );
        let lock = locked.await.map_err(Error::NotApplied)?;
        let captured = self.calls().capture().await?;
        let index = captured.header.index;

        let failed = |error: NodeError| Error::NotApplied(Cause::BackupFailed(error.to_string()));
        let (reply, written) = oneshot::channel();
        let thread =
            thread::Builder::new().name(format!("raft-{}-backup", self.shared().options.id));
        let write = move || {
            let _lock = lock;
            drop(reply.send(write_backup(&path, captured, &shared)));
        };
        thread.spawn(write).map_err(NodeError::thread).map_err(failed)?;
        written
            .await
            .unwrap_or_else(|_| Err(NodeError::machine_panicked()))
            .map(|()| index)
            .map_err(failed)
    }

    /// Watches the leader and this member's fencing token.
    pub fn leadership(&self) -> LeadershipWatch {
        let mut receiver = self.shared().leadership.clone();
        receiver.mark_changed();
        LeadershipWatch(receiver)
    }

    /// Returns this member's state, without contacting another.
    pub fn status(&self) -> Status {
        let shared = self.shared();
        let metadata = shared.metadata();
        let leader = shared.leader();
        let applied = shared.applied.load(Ordering::Relaxed);
        let log = shared.log.get();

        let is_leader = leader == Some(shared.options.id);
        let link_error = |id: u64| {
            if id == shared.options.id {
                return None;
            }
            shared.links.process(NodeId(id)).err().map(|error| error.to_string())
        };
        let members = metadata.addresses().map(|(id, address)| Member {
            id,
            address: address.to_owned(),
            is_voter: metadata.roster.voters.contains(&id),
            error: link_error(id),
            progress: if is_leader { log.progress(id, shared.clock.now()) } else { None },
        });
        Status {
            id: shared.options.id,
            leader,
            term: shared.term.load(Ordering::Relaxed),
            last_entry: (log.last.epoch, log.last.index),
            committed: log.committed.max(applied),
            applied,
            snapshot: shared.snapshot.load(Ordering::Relaxed),
            snapshot_error: shared.snapshot_error.borrow().clone(),
            members: members.collect(),
        }
    }

    /// Stops the member: withdraws its token, transfers its leadership, lets pending calls finish,
    /// drops the state machine, and releases the directory and the port. A backlog is interrupted
    /// between two commands. Returns the same result as [`Node::stopped`].
    pub async fn stop(&self) -> Result<(), NodeError> {
        self.shared().stop_requested.notify_one();
        self.stopped().await
    }

    /// Waits until the member has stopped. Returns an error if it failed or was removed.
    pub async fn stopped(&self) -> Result<(), NodeError> {
        let mut exit = self.0.exit.clone();
        let result = exit.wait_for(Option::is_some).await.ok().and_then(|result| result.clone());
        result.unwrap_or_else(|| Err(NodeError::panicked()))
    }

    /// Runs an operation on the member's runtime, because it needs timers and sockets.
    async fn administer<F>(&self, operation: impl FnOnce(Admin<S>) -> F) -> Result<(), Error>
    where
        F: Future<Output = Result<(), Error>> + Send + 'static,
    {
        let shared = self.shared();
        let locked = self.calls().ticks.timeout(
            shared.options.admin_timeout(),
            Cause::ChangeInProgress,
            shared.admin_lock.lock(),
        );
        let _lock = locked.await.map_err(Error::NotApplied)?;
        let Some(transport) = self.0.transport.upgrade() else {
            return Err(Error::NotApplied(Cause::Stopped));
        };

        // Dropping the set cancels the operation.
        let mut task = JoinSet::new();
        task.spawn_on(operation(Admin::new(self.calls().clone(), transport)), &self.0.runtime);
        task.join_next()
            .await
            .and_then(Result::ok)
            .unwrap_or(Err(Error::OutcomeUnknown(Cause::Stopped)))
    }

    fn shared(&self) -> &Shared {
        &self.0.shared
    }

    fn calls(&self) -> &Arc<Calls<S>> {
        &self.0.calls
    }
}

impl<S: StateMachine> Clone for Node<S> {
    fn clone(&self) -> Node<S> {
        Node(self.0.clone())
    }
}

impl<S: StateMachine> fmt::Debug for Node<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Node").field(&self.status()).finish()
    }
}
