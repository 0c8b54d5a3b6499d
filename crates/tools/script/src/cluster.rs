//! The scripts' cluster for tests in Rust, which need loops, random choices or a core's own API.

use crate::args::Args;
use crate::command::Command;
use crate::commands;
use crate::member::Member;
use crate::members::ClusterMembership;
use crate::network::InFlight;
use crate::protocol::{CommandResult, Protocol};
use crate::runner::Runner;
use crate::world::World;
use bytes::Bytes;
use consensus::{
    Consensus, Entry, EntryKind, Input, Instant, LinkLoss, NodeId, Output, Position, Rng, Role,
};
use core::time::Duration;
use std::error::Error;

/// A cluster without a transcript. Members are given by the numbers of their ids.
///
/// Every method panics if it fails, or if an invariant is violated.
pub struct Cluster<P: Protocol> {
    runner: Runner<P>,
    /// Selects the messages that are lost on delivery, given their sender.
    pub drops: fn(NodeId, &P::Message) -> bool,
    /// Selects the messages that stay in flight.
    pub holds: fn(&P::Message) -> bool,
}

/// Setup and commands.
impl<P: Protocol> Cluster<P> {
    /// Starts `count` members with random election timers.
    pub fn new(count: u64) -> Cluster<P> {
        Cluster::with(count, |_| {})
    }

    /// Like [`new`](Self::new), and changes each member's configuration.
    pub fn with(count: u64, configure: impl Fn(&mut P::Config)) -> Cluster<P> {
        Cluster::of(&format!("{count} seed=0"), configure)
    }

    /// Runs the `cluster` command with these arguments, and changes each member's configuration.
    pub fn of(arguments: &str, configure: impl Fn(&mut P::Config)) -> Cluster<P> {
        let command = parse(&format!("cluster {arguments}"));
        let mut cluster =
            Cluster { runner: Runner::muted(), drops: |_, _| false, holds: |_| false };
        cluster.act(|world| {
            commands::create_members(world, &mut Args::of(&command))?;
            world.keeps_outputs = true;

            // A member that joins later copies the settings of the world.
            configure(P::config(&mut world.settings, NodeId(0)));
            for member in world.members.values_mut() {
                configure(P::config(&mut member.settings, member.id));
            }
            commands::start_members(world)
        });
        cluster
    }

    /// Runs one line of a script.
    #[track_caller]
    pub fn command(&mut self, line: &str) {
        if let Err(error) = self.runner.execute(&parse(line)) {
            panic!("{line}: {error}");
        }
    }

    /// Passes an input to a member, unless it is down.
    #[track_caller]
    pub fn step(&mut self, number: u64, input: Input<P::Message>) {
        self.act(|world| {
            if let Input::Read { id } = input {
                world.clients.reads.insert((NodeId(number), id), world.pending_read());
            }
            world.step(NodeId(number), input)
        });
    }

    /// Proposes a command directly to a member's core.
    #[track_caller]
    pub fn propose(&mut self, number: u64, data: &str) {
        self.step(number, Input::Propose { commands: vec![Bytes::from(data.to_owned())] });
    }

    /// Syncs the `count` oldest pending writes of a member, and completes its snapshot install.
    #[track_caller]
    pub fn sync(&mut self, number: u64, count: usize) {
        self.act(|world| commands::sync_all(world, NodeId(number), count));
    }

    /// Cuts the power of a member. A random prefix of its pending writes survives. If the disk
    /// `tears` writes, so does a prefix of the next write's entries, without its hard state.
    #[track_caller]
    pub fn crash(&mut self, number: u64, tears: bool, rng: &mut Rng) {
        let id = NodeId(number);
        let complete = rng.below(self.pending_writes(number) as u64 + 1) as usize;
        self.act(|world| world.sync(id, complete).map(drop));

        let disk = &mut self.member_mut(number).disk;
        if tears && let Some(write) = disk.pending.front_mut() {
            write.hard_state = None;
            if let Some(append) = &mut write.append {
                append.entries.truncate(rng.below(append.entries.len() as u64 + 1) as usize);
            }
            disk.sync(1);
        }
        self.command(&format!("crash {number}"));
    }

    /// Makes a member's port refuse the connections that a protocol opens, or ignore them
    /// (`Lost`). Open connections break. `None` opens the port again.
    #[track_caller]
    pub fn block_port(&mut self, number: u64, cause: Option<LinkLoss>) {
        self.member_mut(number).port_failure = cause;
        if cause.is_some() {
            self.act(|world| world.break_links(NodeId(number)));
        }
    }

    /// The configuration for a member's next start.
    pub fn config_mut(&mut self, number: u64) -> &mut P::Config {
        P::config(&mut self.member_mut(number).settings, NodeId(number))
    }

    /// The core of a running member, for calls other than protocol steps.
    pub fn core_mut(&mut self, number: u64) -> &mut P::Core {
        self.member_mut(number).process.as_deref_mut().expect("member is running")
    }

    #[track_caller]
    fn act<T>(&mut self, action: impl FnOnce(&mut World<P>) -> Result<T, Box<dyn Error>>) -> T {
        self.runner.world.begin_command();
        match action(&mut self.runner.world) {
            Ok(result) => result,
            Err(error) => panic!("{error}"),
        }
    }

    fn member_mut(&mut self, number: u64) -> &mut Member<P> {
        self.runner.world.member_mut(NodeId(number)).expect("member exists")
    }
}

/// Messages and time.
impl<P: Protocol> Cluster<P> {
    /// Runs until there is a leader, and returns it.
    #[track_caller]
    pub fn elect(&mut self) -> u64 {
        for _ in 0..100 {
            self.run(Duration::from_millis(100));
            if let Some(leader) = self.leader() {
                return leader;
            }
        }
        panic!("no leader was elected");
    }

    /// Advances the clock, and delivers messages immediately.
    #[track_caller]
    pub fn run(&mut self, duration: Duration) {
        self.run_until(duration, |_| false);
    }

    /// Like [`run`](Self::run), but stops once `condition` holds. Returns whether it did.
    #[track_caller]
    pub fn run_until(&mut self, timeout: Duration, condition: impl Fn(&Self) -> bool) -> bool {
        let until = self.now() + timeout;
        self.runner.world.begin_command();
        loop {
            self.deliver_all().unwrap_or_else(|error| panic!("{error}"));
            if condition(self) {
                return true;
            }
            if !self.fire_timer(until).unwrap_or_else(|error| panic!("{error}")) {
                self.set_time(until);
                return false;
            }
        }
    }

    /// Advances the clock to a member's deadline, and fires only its timer.
    #[track_caller]
    pub fn time_out(&mut self, number: u64) {
        self.set_time(self.member(number).deadline());
        self.step(number, Input::Timeout);
    }

    /// Advances the clock without firing timers.
    pub fn set_time(&mut self, now: Instant) {
        self.runner.world.now = self.now().max(now);
    }

    /// Delivers messages until none are in flight.
    #[track_caller]
    pub fn settle(&mut self) {
        self.runner.world.begin_command();
        self.deliver_all().unwrap_or_else(|error| panic!("{error}"));
    }

    /// The messages in flight, oldest first.
    pub fn messages(&self) -> impl Iterator<Item = &InFlight<P>> {
        self.runner.world.network.in_flight()
    }

    /// Removes the oldest message that matches `predicate` from the network.
    pub fn take(&mut self, predicate: impl FnMut(&InFlight<P>) -> bool) -> Option<InFlight<P>> {
        self.runner.world.network.take(predicate)
    }

    /// Queues a message last.
    pub fn send(&mut self, envelope: InFlight<P>) {
        self.runner.world.network.send(envelope);
    }

    /// Delivers a message, unless its link is cut or its receiver is down.
    #[track_caller]
    pub fn deliver(&mut self, envelope: InFlight<P>) {
        let drops = self.drops;
        self.act(|world| Self::deliver_to(world, envelope, drops));
    }

    /// Drops a message. The sender of a snapshot learns of it.
    #[track_caller]
    pub fn lose(&mut self, envelope: InFlight<P>) {
        self.act(|world| world.drop_message(envelope));
    }

    fn fire_timer(&mut self, until: Instant) -> Result<bool, Box<dyn Error>> {
        let world = &mut self.runner.world;
        let Some(id) = world.wake(until)? else { return Ok(false) };
        world.timeout(id, false).map(|()| true)
    }

    fn deliver_all(&mut self) -> CommandResult {
        let holds = self.holds;
        while let Some(envelope) = self.take(|envelope| !holds(&envelope.message)) {
            Self::deliver_to(&mut self.runner.world, envelope, self.drops)?;
        }
        Ok(())
    }

    fn deliver_to(
        world: &mut World<P>,
        envelope: InFlight<P>,
        drops: fn(NodeId, &P::Message) -> bool,
    ) -> CommandResult {
        let InFlight { from, to, message, .. } = &envelope;
        if world.network.passes(*from, *to, message) && !drops(*from, message) {
            world.deliver(envelope)
        } else {
            world.drop_message(envelope)
        }
    }
}

/// Inspection.
impl<P: Protocol> Cluster<P> {
    pub fn now(&self) -> Instant {
        self.runner.world.now
    }

    /// The members that are not down.
    pub fn running(&self) -> impl Iterator<Item = u64> {
        let members = self.runner.world.members.values();
        members.filter(|member| member.is_running()).map(|member| member.id.0)
    }

    pub fn is_running(&self, number: u64) -> bool {
        self.member(number).is_running()
    }

    /// The serving leader with the highest epoch.
    pub fn leader(&self) -> Option<u64> {
        self.running()
            .filter(|&number| self.member(number).role == Role::Leader)
            .filter(|&number| self.core(number).serving())
            .max_by_key(|&number| self.member(number).epoch)
    }

    /// The core of a running member.
    pub fn core(&self, number: u64) -> &P::Core {
        self.member(number).core()
    }

    /// Number of times that a member has started.
    pub fn incarnation(&self, number: u64) -> u64 {
        self.member(number).incarnation
    }

    /// The outputs of a member since its last start. A replica consumes those that need no I/O.
    pub fn outputs(&self, number: u64) -> &[Output<P::Message, P::Decision>] {
        &self.member(number).outputs
    }

    /// The decisions of a member since its last start.
    pub fn decisions(&self, number: u64) -> impl Iterator<Item = &P::Decision> {
        self.outputs(number).iter().filter_map(|output| match output {
            Output::Explain(decision) => Some(decision),
            _ => None,
        })
    }

    /// The entries with data that a member without a replica has applied since its last start.
    pub fn data(&self, number: u64) -> Vec<String> {
        let applied = self.outputs(number).iter().flat_map(|output| match output {
            Output::Apply { entries } => entries.as_slice(),
            _ => &[],
        });
        applied
            .filter(|entry| !entry.data.is_empty())
            .map(|entry| String::from_utf8_lossy(&entry.data).into_owned())
            .collect()
    }

    /// The last entry in a member's state machine.
    pub fn applied(&self, number: u64) -> Position {
        self.member(number).machine.applied
    }

    /// A member's log, including its pending writes.
    pub fn log(&self, number: u64) -> &[Entry] {
        &self.member(number).disk.written.entries
    }

    /// Number of writes that a member has not synced.
    pub fn pending_writes(&self, number: u64) -> usize {
        self.member(number).disk.pending.len()
    }

    /// Number of reads that a member without a replica has neither served nor dropped.
    pub fn pending_reads(&self, number: u64) -> usize {
        self.runner.world.clients.reads.keys().filter(|(id, _)| id.0 == number).count()
    }

    /// The membership in a member's state machine.
    pub fn membership(&self, number: u64) -> &ClusterMembership {
        &self.member(number).machine.members
    }

    /// The membership changes that any member without a replica has applied.
    pub fn changes(&self) -> impl Iterator<Item = &Entry> {
        let committed = self.runner.world.checker.committed().iter();
        committed.filter(|entry| entry.kind == EntryKind::Configuration)
    }

    fn member(&self, number: u64) -> &Member<P> {
        self.runner.world.member(NodeId(number)).expect("member exists")
    }
}

fn parse(line: &str) -> Command {
    Command::parse(line).unwrap_or_else(|error| panic!("{line}: {error}"))
}
