//! Client writes and reads, and their responses.

use crate::client::PendingRead;
use crate::invariant::Violation;
use crate::machine::Machine;
use crate::protocol::{CommandResult, Protocol};
use crate::words;
use crate::world::World;
use bytes::Bytes;
use consensus::{Consensus, Entry, EntryKind, Input, NodeId, Position, ReadId, Role, SideMessage};
use std::error::Error;

impl<P: Protocol> World<P> {
    /// Handles a client write on member `id`. A follower forwards it to its leader.
    pub(crate) fn write(&mut self, id: NodeId, commands: Vec<Bytes>) -> CommandResult {
        let member = self.running(id)?;
        let leader = member.role.leader(id).filter(|&leader| leader != id);
        match (member.core().next(), leader) {
            (None, Some(leader)) => {
                if matches!(member.role, Role::Learner { .. }) && matches!(self.member(leader)?.role, Role::Follower { .. }) {
                    self.clients.passed_on.extend(commands.iter().map(|data| ((leader, data.clone()), id)));
                }
                let requests = commands.into_iter().map(|data| (EntryKind::Command, data)).collect();
                self.step(id, Input::Tell { to: leader, note: SideMessage::Request(requests) })
            }
            _ => self.propose_here(id, commands, id),
        }
    }

    /// Proposes on member `id`, if it can, commands from the clients of `origin`.
    pub(crate) fn propose_here(&mut self, id: NodeId, commands: Vec<Bytes>, asked: NodeId) -> CommandResult {
        let Some(Position { epoch, index }) = self.running(id)?.core().next() else {
            self.say(format!("{id} rejects the write: not an active leader"));
            return Ok(());
        };
        for (position, data) in (index..).map(|index| Position::new(epoch, index)).zip(&commands) {
            let asked = self.clients.passed_on.remove(&(asked, data.clone())).unwrap_or(asked);
            self.clients.writes.insert((asked, position), words::command(data));
        }
        self.step(id, Input::Propose { commands })
    }

    /// Responds to the client that wrote `entry`, if it is connected to member `id`.
    pub(crate) fn answer_write(&mut self, id: NodeId, entry: &Entry) -> CommandResult {
        let Some(told) = self.clients.writes.remove(&(id, entry.position)) else { return Ok(()) };
        match self.clients.log_reads.remove(&told) {
            Some(pending) => self.answer(id, &told, pending),
            None => {
                self.say(format!("{id} acknowledges write {told}"));
                Ok(())
            }
        }
    }

    /// Starts a linearizable read on member `id`.
    pub(crate) fn read(&mut self, id: NodeId) -> CommandResult {
        self.running(id)?;
        let read = self.clients.new_read();
        self.clients.reads.insert((id, read), self.arrival());
        self.step(id, Input::Read { id: read })
    }

    /// Starts a read on member `id` that is replicated as a log entry, like a write.
    pub(crate) fn read_through_the_log(&mut self, id: NodeId) -> CommandResult {
        let data = Bytes::from(format!("read {}", self.clients.new_read().0));
        let pending = self.arrival();
        self.clients.log_reads.insert(words::command(&data), pending);
        self.write(id, vec![data])
    }

    /// Serves a possibly stale read from the local state of member `id`.
    pub(crate) fn read_locally(&mut self, id: NodeId) -> CommandResult {
        let arrival = self.arrival();
        let machine = &self.running(id)?.machine;
        let mut line = format!("{id} serves a local read: {}", tell_newest(machine));
        if let Some(entry) = self.ghost.newest_missing(machine.count, arrival.committed) {
            line += &format!(" — STALE: {} is committed", words::entries(core::slice::from_ref(entry)));
        }
        self.say(line);
        Ok(())
    }

    /// Completes a read that the protocol reported as ready.
    pub(crate) fn answer_read(&mut self, id: NodeId, read: ReadId) -> CommandResult {
        match self.clients.reads.remove(&(id, read)) {
            Some(pending) => self.answer(id, &format!("read {}", read.0), pending),
            None => Err(UnrequestedReadAnswer { member: id, read }.into()),
        }
    }

    fn answer(&mut self, id: NodeId, read: &str, pending: PendingRead) -> CommandResult {
        let machine = &self.member(id)?.machine;
        if let Some(entry) = self.ghost.missing(machine.count, pending.committed) {
            return Err(Violation::StaleRead { member: id, entry: entry.clone() }.into());
        }
        self.say(format!("{id} serves {read}: {}", tell_newest(&self.members[&id].machine)));
        Ok(())
    }

    fn arrival(&self) -> PendingRead {
        PendingRead { committed: self.ghost.committed() }
    }
}

fn tell_newest(machine: &Machine) -> String {
    machine.newest.as_ref().map_or("no value".into(), words::command)
}

/// The protocol completed a read that is not pending.
#[derive(Debug)]
struct UnrequestedReadAnswer {
    member: NodeId,
    read: ReadId,
}

impl core::fmt::Display for UnrequestedReadAnswer {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        write!(f, "{} completed read {}, which is not pending", self.member, self.read.0)
    }
}

impl Error for UnrequestedReadAnswer {}
