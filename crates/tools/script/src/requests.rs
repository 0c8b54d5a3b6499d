//! Client writes and reads, and their responses.

use crate::client::PendingRead;
use crate::display;
use crate::invariant::Violation;
use crate::machine::StateMachine;
use crate::protocol::{CommandResult, Protocol};
use crate::world::World;
use bytes::Bytes;
use consensus::{Consensus, Entry, EntryKind, Input, NodeId, Position, ReadId, Role, SideMessage};
use std::error::Error;

impl<P: Protocol> World<P> {
    /// Handles a client write on member `id`. A follower forwards it to its leader.
    pub(crate) fn write(&mut self, id: NodeId, commands: Vec<Bytes>) -> CommandResult {
        if self.is_replicated() {
            return commands.iter().try_for_each(|command| {
                self.call_write(id, &String::from_utf8_lossy(command)).map(drop)
            });
        }
        let member = self.running(id)?;
        let leader = member.role.leader(id).filter(|&leader| leader != id);
        match (member.core().next(), leader) {
            (None, Some(leader)) => {
                if matches!(member.role, Role::Learner { .. })
                    && matches!(self.member(leader)?.role, Role::Follower { .. })
                {
                    self.clients
                        .relayed
                        .extend(commands.iter().map(|data| ((leader, data.clone()), id)));
                }
                let requests =
                    commands.into_iter().map(|data| (EntryKind::Command, data)).collect();
                self.step(
                    id,
                    Input::SendSideMessage { to: leader, note: SideMessage::Request(requests) },
                )
            }
            _ => self.propose_locally(id, commands, id),
        }
    }

    /// Proposes on member `id`, if it can, commands from the clients of `origin`.
    pub(crate) fn propose_locally(
        &mut self,
        id: NodeId,
        commands: Vec<Bytes>,
        origin: NodeId,
    ) -> CommandResult {
        let Some(Position { epoch, index }) = self.running(id)?.core().next() else {
            self.emit(format!("{id} rejects the write: not an active leader"));
            return Ok(());
        };
        for (position, data) in (index..).map(|index| Position::new(epoch, index)).zip(&commands) {
            let origin = self.clients.relayed.remove(&(origin, data.clone())).unwrap_or(origin);
            self.clients.writes.insert((origin, position), display::command(data));
        }
        self.step(id, Input::Propose { commands })
    }

    /// Responds to the client that wrote `entry`, if it is connected to member `id`.
    pub(crate) fn complete_write(&mut self, id: NodeId, entry: &Entry) -> CommandResult {
        let Some(command) = self.clients.writes.remove(&(id, entry.position)) else {
            return Ok(());
        };
        match self.clients.log_reads.remove(&command) {
            Some(pending) => self.serve_read(id, &command, pending),
            None => {
                self.emit(format!("{id} acknowledges write {command}"));
                Ok(())
            }
        }
    }

    /// Starts a linearizable read on member `id`.
    pub(crate) fn read(&mut self, id: NodeId) -> CommandResult {
        self.running(id)?;
        if self.is_replicated() {
            return self.call_read(id).map(drop);
        }
        let read = self.clients.new_read();
        self.clients.reads.insert((id, read), self.pending_read());
        self.step(id, Input::Read { id: read })
    }

    /// Starts a read on member `id` that is replicated as a log entry, like a write.
    pub(crate) fn read_via_log(&mut self, id: NodeId) -> CommandResult {
        let data = Bytes::from(format!("read {}", self.clients.new_read().0));
        let pending = self.pending_read();
        self.clients.log_reads.insert(display::command(&data), pending);
        self.write(id, vec![data])
    }

    /// Serves a possibly stale read from the local state of member `id`.
    pub(crate) fn read_locally(&mut self, id: NodeId) -> CommandResult {
        let pending_read = self.pending_read();
        let machine = &self.running(id)?.machine;
        let mut line = format!("{id} serves a local read: {}", describe_value(machine));
        if let Some(entry) = self.checker.newest_missing(machine.count, pending_read.committed) {
            line += &format!(
                " — STALE: {} is committed",
                display::entries(core::slice::from_ref(entry))
            );
        }
        self.emit(line);
        Ok(())
    }

    /// Completes a read that the protocol reported as ready.
    pub(crate) fn complete_read(&mut self, id: NodeId, read: ReadId) -> CommandResult {
        match self.clients.reads.remove(&(id, read)) {
            Some(pending) => self.serve_read(id, &format!("read {}", read.0), pending),
            None => Err(UnexpectedReadReady { member: id, read }.into()),
        }
    }

    fn serve_read(&mut self, id: NodeId, read: &str, pending: PendingRead) -> CommandResult {
        let machine = &self.member(id)?.machine;
        if let Some(entry) = self.checker.missing(machine.count, pending.committed) {
            return Err(Violation::StaleRead { member: id, entry: entry.clone() }.into());
        }
        self.emit(format!("{id} serves {read}: {}", describe_value(&self.members[&id].machine)));
        Ok(())
    }

    pub(crate) fn pending_read(&self) -> PendingRead {
        PendingRead { committed: self.checker.committed().len() }
    }
}

fn describe_value(machine: &StateMachine) -> String {
    machine.newest.as_ref().map_or("no value".into(), display::command)
}

/// The protocol completed a read that is not pending.
#[derive(Debug)]
struct UnexpectedReadReady {
    member: NodeId,
    read: ReadId,
}

impl core::fmt::Display for UnexpectedReadReady {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        write!(f, "{} completed read {}, which is not pending", self.member, self.read.0)
    }
}

impl Error for UnexpectedReadReady {}
