//! The housekeeping rules of an etcd member: what it does after each turn of its replica, in which order, and which messages of a
//! link are accepted. There is no IO and no clock here: a [`HousekeepingExecutor`] carries out the [`HousekeepingEffect`]s.
//!
//! ```text
//!   events ──▶ Replica ──▶ a view is published for readers (Publisher) ──▶ effects, carried out
//!                 │
//!                 ▼            Housekeeping::turn
//!              watches         watchers get the events that were applied
//!              sweeper         a part of what compactions left is freed, checksums are begun
//!              flusher         what changed goes to the data file, when it is time
//! ```
//!
//! The order matters. Watchers look before the sweeper frees what they have not seen. Nothing leaves the member that was read from a
//! data file which cannot be read: each step ends with a look at the machine, and only then its tasks are handed out.

#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod flusher;
mod link;
mod mutant;
mod options;
mod peers;
mod promotion;
mod publisher;
mod startup;
mod sweeper;
#[cfg(test)]
mod testing;
mod watchers;

pub use link::{LinkState, SinglePeerLinkTracker};
#[cfg(feature = "mutants")]
pub use mutant::Mutant;
pub use options::Options;
pub use peers::PeerKinds;
pub use promotion::CatchUp;
pub use publisher::Publisher;
pub use startup::{Startup, StartupState};
pub use sweeper::{ChecksumScope, HashJob};
pub use watchers::WatchStreamRequest;

use alloc::vec::Vec;
use consensus::{Instant, Position, Snapshot, StateMachine};
use flusher::Flusher;
use keyspace::{
    AnswerOrError, FlushBatch, HashKv, Keyspace, Page, PageRequest, StreamId, ValueStore, WatchDispatcher, WatchResponse,
};
use replica::{Answer, Codec, Replica, RequestToken};
use sweeper::Sweeper;
use watchers::Watchers;

/// A state machine that is etcd's keyspace, or has one inside.
pub trait HasKeyspace: StateMachine {
    /// The store for the keyspace's values.
    type Values: ValueStore;

    /// The keyspace.
    fn keyspace(&self) -> &Keyspace<Self::Values>;
    /// The keyspace, for housekeeping that changes nothing that is replicated.
    fn keyspace_mut(&mut self) -> &mut Keyspace<Self::Values>;
}

impl<V: ValueStore> HasKeyspace for Keyspace<V> {
    type Values = V;

    fn keyspace(&self) -> &Keyspace<V> {
        self
    }

    fn keyspace_mut(&mut self) -> &mut Keyspace<V> {
        self
    }
}

/// A task for the driver.
#[derive(Debug)]
pub enum HousekeepingEffect {
    /// Give a stream the answer to its oldest request that has none; some requests are answered with nothing.
    Reply(StreamId, Option<WatchResponse>),
    /// Tell a stream that something happened.
    Tell(StreamId, WatchResponse),
    /// Read a page of the history, and bring it to [`Housekeeping::on_page`].
    Read(DataFileId, PageRequest),
    /// Write this into the data file, and tell [`Housekeeping::on_flushed`].
    Flush(DataFileId, FlushBatch),
    /// Take a checksum of a view, and bring it to [`Housekeeping::on_hashed`].
    Hash(DataFileId, HashJob),
    /// Answer a request.
    Answer(RequestToken, Answer<AnswerOrError>),
}

/// Identifies a data file by the number of times that the file was replaced.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct DataFileId(pub u64);

/// Carries out tasks.
pub trait HousekeepingExecutor<V: ValueStore> {
    /// Carries out a task, now or soon.
    fn carry_out(&mut self, machine: &Keyspace<V>, task: HousekeepingEffect);

    /// How many steps of work that can wait this turn has room for. `busy`: clients or peers were served since it last had any.
    fn budget(&mut self, busy: bool) -> usize;

    /// So many steps were taken.
    fn spent(&mut self, steps: usize);

    /// Whether a caller is still waiting for the answer to this request.
    fn is_waited_for(&self, token: RequestToken) -> bool;
}

/// The machine's data file cannot be read. The member stops: what it would say next may be wrong.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct UnreadableDataFile;

/// The member's state outside the replica. `Proof` stands for something that is durable in the data file.
#[derive(Debug)]
pub struct Housekeeping<Proof> {
    watchers: Watchers,
    sweeper: Sweeper,
    flusher: Flusher<Proof>,
    /// Who waits until everything up to an index is in the data file.
    settling: Vec<(u64, RequestToken)>,
    file: DataFileId,
    options: Options,
}

impl<Proof: Copy> Housekeeping<Proof> {
    /// For a machine whose file holds everything up to `applied`.
    pub fn new(watches: WatchDispatcher, applied: Position, options: Options) -> Housekeeping<Proof> {
        Housekeeping {
            watchers: Watchers::new(watches),
            sweeper: Sweeper::new(options.step),
            flusher: Flusher::new(applied, options.clone()),
            settling: Vec::new(),
            file: DataFileId::default(),
            options,
        }
    }

    /// Does the housekeeping after a turn of the replica, once its effects were carried out. `busy`: a client or peer was served in it.
    pub fn turn<M: HasKeyspace, K: Codec<Machine = M>>(
        &mut self,
        now: Instant,
        busy: bool,
        replica: &mut Replica<M, K>,
        driver: &mut impl HousekeepingExecutor<M::Values>,
    ) -> Result<(), UnreadableDataFile> {
        if self.options.is_bent(mutant::Mutant::SweepBeforeWatches) {
            while replica.machine_mut().keyspace_mut().sweep(1_000) && !replica.machine().keyspace().is_sweep_held() {}
        }
        self.watchers.turn(now, replica.machine().keyspace());
        self.check_readable(replica.machine().keyspace())?;
        self.watchers.hand_out(self.file, replica.machine().keyspace(), driver);

        let room = self.flusher.has_room(replica.machine().keyspace());
        self.sweeper.turn(now, busy, room, replica.machine_mut().keyspace_mut(), driver);
        self.check_readable(replica.machine().keyspace())?;
        self.sweeper.hand_out(self.file, replica.machine().keyspace(), driver);

        self.flush(now, replica, driver);
        Ok(())
    }

    /// What was answered from a file that cannot be read must not leave this member.
    fn check_readable<V: ValueStore>(&self, machine: &Keyspace<V>) -> Result<(), UnreadableDataFile> {
        let fine = machine.values().is_whole() || self.options.is_bent(mutant::Mutant::TellsWhatCannotBeRead);
        if fine { Ok(()) } else { Err(UnreadableDataFile) }
    }

    /// Hands over what the machine changed, when it is time, and answers who waited for that.
    fn flush<M: HasKeyspace, K: Codec<Machine = M>>(
        &mut self,
        now: Instant,
        replica: &mut Replica<M, K>,
        driver: &mut impl HousekeepingExecutor<M::Values>,
    ) {
        let hurry = !self.settling.is_empty() || self.sweeper.is_hurried();
        if self.flusher.is_due(now, replica.machine().keyspace(), hurry) {
            let standing = replica.standing();
            let flush = self.flusher.begin(standing, replica.machine_mut().keyspace_mut());
            driver.carry_out(replica.machine().keyspace(), HousekeepingEffect::Flush(self.file, flush));
        }
        if !hurry {
            return;
        }
        let machine = replica.machine().keyspace();
        let (applied, durable) = (machine.applied(), self.flusher.durable().index);
        self.sweeper.answer_swept(self.flusher.is_settled(machine), machine, driver);
        for (_, token) in self.settling.extract_if(.., |(index, _)| *index <= durable) {
            driver.carry_out(machine, HousekeepingEffect::Answer(token, done(applied)));
        }
    }

    /// When to take the next turn, if nothing else comes first.
    pub fn deadline(&self) -> Instant {
        self.watchers.deadline().min(self.sweeper.deadline()).min(self.flusher.deadline())
    }

    /// The watches, to look at.
    pub fn watches(&self) -> &WatchDispatcher {
        self.watchers.watches()
    }

    /// A client asks for something on its stream of watches. The next turn answers.
    pub fn on_stream(&mut self, stream: StreamId, request: WatchStreamRequest) {
        self.watchers.on_request(stream, request);
    }

    /// The page of the history that was to be read from a file.
    pub fn on_page(&mut self, file: DataFileId, page: Page) {
        self.watchers.on_page((file == self.file).then_some(page));
    }

    /// The checksum that was to be taken of a file. The next turn tells it.
    pub fn on_hashed<V: ValueStore>(&mut self, file: DataFileId, job: HashJob, hash: HashKv, machine: &mut Keyspace<V>) {
        if file == self.file {
            self.sweeper.on_hashed(job, hash, machine);
        }
    }

    /// What was to be written into a file is durable up to `position`. What the replica is to be told with [`replica::Event::Durable`], if
    /// anything.
    pub fn on_flushed<V: ValueStore>(
        &mut self,
        file: DataFileId,
        position: Position,
        proof: Proof,
        machine: &mut Keyspace<V>,
    ) -> Option<Snapshot> {
        let mut position = position;
        if file != self.file {
            // A peer's snapshot has replaced that file.
            let mistaken = self.flusher.under_way().filter(|_| self.options.is_bent(mutant::Mutant::TakesOldFlush));
            position = mistaken?;
        }
        self.sweeper.on_flushed();
        self.flusher.on_flushed(position, proof, machine)
    }

    /// The newest proof of what the data file holds, for the log that is to be cut.
    pub fn newest(&self) -> Option<Proof> {
        self.flusher.newest()
    }

    /// A peer's snapshot is about to take the place of machine and file.
    pub fn on_install(&mut self) {
        self.flusher.on_install();
    }

    /// It has, and holds everything up to `applied`.
    pub fn on_installed(&mut self, applied: Position) {
        self.file.0 += 1;
        self.flusher.on_installed(applied);
        self.sweeper.begin_anew();
    }

    /// Answers once the data file holds everything up to `index`.
    pub fn settle(&mut self, index: u64, token: RequestToken) {
        self.settling.push((index, token));
    }

    /// Answers once nothing is left of compactions, in memory and in the data file.
    pub fn sweep_all(&mut self, token: RequestToken) {
        self.sweeper.sweep_all(token);
    }

    /// Answers with a checksum. False: too many are waited for.
    pub fn checksum(&mut self, of: ChecksumScope, token: RequestToken) -> bool {
        self.sweeper.checksum(of, token)
    }

    /// Whether clients' writes are to be refused, because the disk does not keep up.
    pub fn refuses_writes<V: ValueStore>(&self, machine: &Keyspace<V>) -> bool {
        self.flusher.refuses_writes(machine)
    }

    /// Whether peers are not to be heard, because the disk does not keep up: what they send would end up in memory.
    pub fn is_deaf<V: ValueStore>(&self, machine: &Keyspace<V>) -> bool {
        self.flusher.is_deaf(machine)
    }
}

/// The answer to a request that waited for local work to finish. It carries the position applied at that time.
fn done(applied: Position) -> Answer<AnswerOrError> {
    Answer::Read(applied, Ok(keyspace::Answer::Done))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Machine, NoopCodec, StepLimitedTestDriver, put};
    use alloc::vec;
    use consensus::{Configuration, NodeId};
    use keyspace::CreateWatchRequest;

    type Member = Replica<Machine, NoopCodec>;

    fn member() -> (Member, Housekeeping<u32>) {
        let options = Options { patience: core::time::Duration::ZERO, ..Options::default() };
        let watches = WatchDispatcher::new(1, keyspace::WatchServerSettings::default(), 1);
        let replica = Replica::new(
            NodeId(1),
            replica::ProtocolState { accepts_from: None, epoch: 0, committed: Position::ZERO, serving: true, is_sure: true },
            Machine::new(),
            NoopCodec,
            Configuration::of([NodeId(1)]),
            replica::Options::default(),
        );
        (replica, Housekeeping::new(watches, Position::ZERO, options))
    }

    fn turn(member: &mut Member, housekeeping: &mut Housekeeping<u32>) -> Result<Vec<HousekeepingEffect>, UnreadableDataFile> {
        let mut driver = StepLimitedTestDriver { room: 10, ..StepLimitedTestDriver::default() };
        housekeeping.turn(Instant::ZERO, false, member, &mut driver).map(|()| driver.tasks)
    }

    #[test]
    fn nobody_is_told_of_what_was_read_from_a_file_that_cannot_be_read() {
        let (mut member, mut housekeeping) = member();
        put(member.machine_mut(), b"key", 1);
        housekeeping.on_stream(StreamId(1), WatchStreamRequest::Open);
        let request = CreateWatchRequest { key: b"key"[..].into(), start_revision: 2, ..CreateWatchRequest::default() };
        housekeeping.on_stream(StreamId(1), WatchStreamRequest::Create(request));
        member.machine_mut().values_mut().unreadable = true;
        assert_eq!(turn(&mut member, &mut housekeeping).unwrap_err(), UnreadableDataFile);
        member.machine_mut().values_mut().unreadable = false;
        let tasks = turn(&mut member, &mut housekeeping).unwrap();
        assert!(tasks.iter().any(|task| matches!(task, HousekeepingEffect::Tell(StreamId(1), _))), "{tasks:?}");
    }

    #[test]
    fn a_flush_into_a_file_that_was_replaced_means_nothing() {
        let (mut member, mut housekeeping) = member();
        let flushed = |member: &mut Member, housekeeping: &mut Housekeeping<u32>| {
            put(member.machine_mut(), b"key", 1);
            let tasks = turn(member, housekeeping).unwrap();
            let files =
                tasks.iter().filter_map(|task| if let HousekeepingEffect::Flush(file, _) = task { Some(*file) } else { None });
            files.collect::<Vec<_>>()
        };
        assert_eq!(flushed(&mut member, &mut housekeeping), vec![DataFileId(0)]);
        let position = member.machine().applied();
        housekeeping.on_installed(position);
        assert_eq!(flushed(&mut member, &mut housekeeping), vec![DataFileId(1)]);
        housekeeping.on_flushed(DataFileId(0), position, 7, member.machine_mut());
        assert_eq!(housekeeping.newest(), None, "the log may not be cut for that");
        assert!(member.machine().values().unwritten_bytes() > 0, "nor may what is on its way to the new file leave memory");
        let position = member.machine().applied();
        housekeeping.on_flushed(DataFileId(1), position, 8, member.machine_mut());
        assert_eq!(housekeeping.newest(), Some(8));
    }
}
