//! Background work: frees compacted versions and computes checksums.
//!
//! A checksum reads the entire history, so it is started and finished here but computed over a read view on another thread. The
//! sweep modifies the index, so it runs here, a few steps at a time, with pauses for serving clients.
//!
//! ```text
//!   clients   ████░██░░███████░░░██████
//!   sweeper       ▓     ▓     ▓      ▓      little work while clients or peers are served, more when idle
//! ```

use crate::{DataFileId, HousekeepingEffect, HousekeepingExecutor, done};
use alloc::collections::VecDeque;
use alloc::vec::Vec;
use consensus::{Instant, StateMachine};
use core::time::Duration;
use etcd_wire::buckets::{before_keys, behind_keys};
use keyspace::{Answer, AnswerOrError, HashInProgress, HashKv, Keyspace, KeyspaceError, Query, ReadValues, ReadView, ValueStore};
use replica::RequestToken;

/// Pause between two batches of sweep steps.
const PAUSE: Duration = Duration::from_millis(1);
/// Retry interval while a snapshot, a checksum or a slow disk blocks the sweep.
const HELD: Duration = Duration::from_millis(50);
/// Steps allowed per flush even while the disk is behind, which can last for hours.
const SHARE: usize = 256;
/// Maximum number of queued checksum requests.
const CHECKSUMS_MAX: usize = 64;

/// The data that a checksum should cover.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ChecksumScope {
    /// The history up to a revision (0 for the latest), as in etcd's HashKV.
    History(i64),
    /// The entire contents of etcd's backend file, as in etcd's Hash.
    Everything,
}

#[derive(Debug, Default)]
pub(crate) struct Sweeper {
    /// Number of keys or rows per step.
    step: usize,
    pause: Option<Instant>,
    /// A client or peer was served since the last batch of steps.
    busy: bool,
    /// Requests waiting for the sweep to finish.
    sweeping: Vec<RequestToken>,
    /// Requests waiting for a finished sweep to become durable, each with the value of `flushes` that guarantees it.
    swept: Vec<(u64, RequestToken)>,
    /// Number of completed flushes.
    flushes: u64,
    /// Steps still allowed while the disk is behind.
    share: usize,
    /// Queued checksum requests.
    checksums: VecDeque<(ChecksumScope, RequestToken)>,
    /// Whether the first queued checksum is being computed.
    is_hashing: bool,
    /// Jobs started in this iteration.
    begun: Vec<HashJob>,
    /// Checksum responses ready to be sent.
    taken: Vec<(RequestToken, AnswerOrError)>,
}

/// A checksum to compute.
#[derive(Debug)]
pub struct HashJob {
    hashing: HashInProgress,
    /// The waiting request, or `None` for a compaction hash.
    token: Option<RequestToken>,
}

impl HashJob {
    /// Computes the checksum. `view` must be at least as recent as the job.
    pub fn run<V: ReadValues>(&mut self, view: &ReadView<V>) -> HashKv {
        view.hash_step(&mut self.hashing, usize::MAX).expect("an unbounded step completes the hash")
    }
}

impl Sweeper {
    pub(crate) fn new(step: usize) -> Sweeper {
        Sweeper { step, ..Sweeper::default() }
    }

    pub(crate) fn sweep_all(&mut self, token: RequestToken) {
        self.sweeping.push(token);
    }

    pub(crate) fn checksum(&mut self, of: ChecksumScope, token: RequestToken) -> bool {
        let room = self.checksums.len() < CHECKSUMS_MAX;
        if room {
            self.checksums.push_back((of, token));
        }
        room
    }

    /// Restarts the running checksum after the state machine was replaced.
    pub(crate) fn begin_anew(&mut self) {
        self.is_hashing = false;
    }

    /// Returns the end of the current pause.
    pub(crate) fn deadline(&self) -> Instant {
        self.pause.unwrap_or(Instant::NEVER)
    }

    /// Runs a batch of steps unless idle or paused. `has_capacity` is true if the disk keeps up with the sweep. Responses are
    /// buffered until [`Sweeper::emit_effects`].
    pub(crate) fn turn<V: ValueStore>(
        &mut self,
        now: Instant,
        busy: bool,
        room: bool,
        machine: &mut Keyspace<V>,
        driver: &mut impl HousekeepingExecutor<V>,
    ) {
        self.busy |= busy;
        self.begin_checksums(machine, driver);
        if self.pause.is_some_and(|end| now < end) {
            return;
        }
        self.pause = None;
        let (mut steps, most) = (0, driver.budget(core::mem::take(&mut self.busy)));
        while steps < most && self.step(machine, room) {
            steps += 1;
        }
        driver.spent(steps);
        if steps == most {
            self.pause = Some(now + PAUSE);
        } else if machine.sweep(0) {
            self.pause = Some(now + HELD);
        } else {
            // An in-flight flush may predate the end of the sweep. The next one is sure to include it.
            let needed = self.flushes + 2;
            self.swept.extend(self.sweeping.drain(..).map(|token| (needed, token)));
        }
    }

    /// Completes a checksum job of the current state machine.
    pub(crate) fn on_hashed<V: ValueStore>(&mut self, job: HashJob, hash: HashKv, machine: &mut Keyspace<V>) {
        // The checksum was blocking the sweep.
        self.pause = None;
        let Some(token) = job.token else { return machine.end_compaction_hash(job.hashing, hash) };
        machine.end_hash(job.hashing);
        self.checksums.pop_front();
        self.is_hashing = false;
        self.taken.push((token, Ok(Answer::HashKv(hash))));
    }

    /// Dispatches new checksum jobs and sends the responses of completed ones.
    pub(crate) fn hand_out<V: ValueStore>(
        &mut self,
        file: DataFileId,
        machine: &Keyspace<V>,
        driver: &mut impl HousekeepingExecutor<V>,
    ) {
        for job in self.begun.drain(..) {
            driver.carry_out(machine, HousekeepingEffect::Hash(file, job));
        }
        for (token, response) in self.taken.drain(..) {
            driver.carry_out(machine, HousekeepingEffect::Answer(token, replica::Answer::Read(machine.applied(), response)));
        }
    }

    pub(crate) fn on_flushed(&mut self) {
        self.flushes += 1;
        self.share = SHARE;
    }

    /// Whether a request is waiting for a flush.
    pub(crate) fn is_hurried(&self) -> bool {
        !self.swept.is_empty()
    }

    /// Responds to requests whose sweep is durable. `is_clean` is true if all of the state machine's changes are durable.
    pub(crate) fn answer_swept<V: ValueStore>(
        &mut self,
        settled: bool,
        machine: &Keyspace<V>,
        driver: &mut impl HousekeepingExecutor<V>,
    ) {
        let flushes = self.flushes;
        for (_, token) in self.swept.extract_if(.., |(needed, _)| settled || *needed <= flushes) {
            driver.carry_out(machine, HousekeepingEffect::Answer(token, done(machine.applied())));
        }
    }

    /// Runs one sweep step. Returns false if the sweep is finished or blocked.
    fn step<V: ValueStore>(&mut self, machine: &mut Keyspace<V>, room: bool) -> bool {
        let may = room || self.share > 0;
        let swept = may && !machine.is_sweep_held() && machine.sweep(self.step);
        self.share = self.share.saturating_sub((swept && !room).into());
        swept
    }

    /// Starts the compaction hash, if any, and the next requested checksum. Requested checksums run one at a time.
    fn begin_checksums<V: ValueStore>(&mut self, machine: &mut Keyspace<V>, driver: &impl HousekeepingExecutor<V>) {
        self.begun.extend(machine.take_compaction_hash().map(|hashing| HashJob { hashing, token: None }));
        while let Some(&(of, token)) = self.checksums.front().filter(|_| !self.is_hashing) {
            let begun = match of {
                _ if !driver.is_waited_for(token) => Err(Ok(Answer::Done)),
                ChecksumScope::History(revision) => machine.begin_hash(revision).map_err(Err),
                ChecksumScope::Everything => everything(machine).map_err(Err),
            };
            match begun {
                Ok(hashing) => {
                    self.is_hashing = true;
                    self.begun.push(HashJob { hashing, token: Some(token) });
                }
                Err(response) => {
                    self.checksums.pop_front();
                    self.taken.push((token, response));
                }
            }
        }
    }
}

/// Starts a checksum over the equivalent of etcd's backend file.
fn everything<V: ValueStore>(machine: &mut Keyspace<V>) -> Result<HashInProgress, KeyspaceError> {
    let Answer::Members(members) = machine.read(Query::Members)? else { unreachable!("the response matches the query") };
    let status = machine.status();
    let before = before_keys(&status.alarms, machine.auth(), status.cluster_version.as_deref());
    let behind = behind_keys(machine.leases(), &members, status.compacted);
    Ok(machine.begin_whole_hash(&before, behind))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Machine, StepLimitedTestDriver, compact, put};

    const NOW: Instant = Instant::ZERO;

    /// Runs one iteration and returns the checksum jobs that it starts.
    fn turn(sweeper: &mut Sweeper, machine: &mut Machine, driver: &mut StepLimitedTestDriver) -> Vec<HashJob> {
        sweeper.turn(NOW, false, true, machine, driver);
        assert!(driver.tasks.is_empty(), "effects must wait for the read error check");
        sweeper.hand_out(DataFileId(0), machine, driver);
        let jobs = driver.tasks.extract_if(.., |task| matches!(task, HousekeepingEffect::Hash(..)));
        jobs.filter_map(|task| if let HousekeepingEffect::Hash(_, job) = task { Some(job) } else { None }).collect()
    }

    fn take(sweeper: &mut Sweeper, machine: &mut Machine, mut jobs: Vec<HashJob>) -> HashKv {
        assert_eq!(jobs.len(), 1);
        let hash = jobs[0].run(&machine.read_view());
        sweeper.on_hashed(jobs.remove(0), hash, machine);
        hash
    }

    /// Compacts `machine` and completes the compaction hash.
    fn compacted(machine: &mut Machine) -> Sweeper {
        compact(machine);
        let (mut sweeper, mut driver) =
            (Sweeper::new(64), StepLimitedTestDriver { room: 100, ..StepLimitedTestDriver::default() });
        let jobs = turn(&mut sweeper, machine, &mut driver);
        assert!(driver.spent == 0 && machine.is_sweep_held());
        take(&mut sweeper, machine, jobs);
        sweeper
    }

    #[test]
    fn checksums_are_taken_one_after_the_other_and_as_of_when_they_began() {
        let (mut machine, mut sweeper, mut driver) = (Machine::new(), Sweeper::new(64), StepLimitedTestDriver::default());
        put(&mut machine, b"key", 1);
        let wanted = machine.read(Query::HashKv { revision: 0 });
        for (token, of) in (1..).zip([ChecksumScope::History(0), ChecksumScope::History(7), ChecksumScope::Everything]) {
            assert!(sweeper.checksum(of, RequestToken(token)));
        }
        let jobs = turn(&mut sweeper, &mut machine, &mut driver);
        put(&mut machine, b"key", 2);
        assert!(turn(&mut sweeper, &mut machine, &mut driver).is_empty());
        assert_eq!(Ok(Answer::HashKv(take(&mut sweeper, &mut machine, jobs))), wanted);
        assert_eq!(turn(&mut sweeper, &mut machine, &mut driver).len(), 1);
        use replica::Answer::Read;
        assert!(matches!(
            driver.tasks[..],
            [
                HousekeepingEffect::Answer(RequestToken(1), Read(_, Ok(_))),
                HousekeepingEffect::Answer(RequestToken(2), Read(_, Err(_)))
            ]
        ));
    }

    #[test]
    fn a_checksum_of_a_machine_that_was_replaced_is_begun_anew() {
        let (mut machine, mut sweeper, mut driver) = (Machine::new(), Sweeper::new(64), StepLimitedTestDriver::default());
        sweeper.checksum(ChecksumScope::History(0), RequestToken(1));
        assert_eq!(turn(&mut sweeper, &mut machine, &mut driver).len(), 1);
        sweeper.begin_anew();
        assert_eq!(turn(&mut sweeper, &mut Machine::new(), &mut driver).len(), 1);
    }

    #[test]
    fn nobody_takes_a_checksum_for_a_client_that_is_gone() {
        let (mut sweeper, mut driver) =
            (Sweeper::new(64), StepLimitedTestDriver { gone: true, ..StepLimitedTestDriver::default() });
        sweeper.checksum(ChecksumScope::History(0), RequestToken(1));
        assert!(turn(&mut sweeper, &mut Machine::new(), &mut driver).is_empty() && sweeper.checksums.is_empty());
    }

    #[test]
    fn many_checksums_are_not_waited_for() {
        let mut sweeper = Sweeper::new(64);
        assert!((0..CHECKSUMS_MAX as u64).all(|token| sweeper.checksum(ChecksumScope::Everything, RequestToken(token))));
        assert!(!sweeper.checksum(ChecksumScope::Everything, RequestToken(99)));
    }

    #[test]
    fn little_is_swept_up_while_the_disk_does_not_keep_up() {
        let mut machine = Machine::new();
        (0..80_000_u32).for_each(|number| put(&mut machine, &(number / 2).to_be_bytes(), 0));
        let (mut sweeper, mut now) = (compacted(&mut machine), NOW);
        let mut turn = |sweeper: &mut Sweeper, room| {
            now = now + HELD;
            let mut driver = StepLimitedTestDriver { room: 1_000, ..StepLimitedTestDriver::default() };
            sweeper.turn(now, false, room, &mut machine, &mut driver);
            assert!(sweeper.deadline() > now && (sweeper.deadline() < Instant::NEVER || !machine.sweep(0)), "an unfinished sweep is rescheduled");
            driver.spent
        };
        assert_eq!(turn(&mut sweeper, false), 0, "no credit before a flush");
        sweeper.on_flushed();
        assert_eq!(turn(&mut sweeper, false), SHARE, "a flush grants credit");
        assert_eq!(turn(&mut sweeper, false), 0, "the credit is used up");
        assert!(turn(&mut sweeper, true) > SHARE);
    }

    #[test]
    fn who_waits_for_a_compaction_is_answered_once_it_is_durable() {
        let mut machine = Machine::new();
        (0..200_u32).for_each(|_| put(&mut machine, b"key", 1));
        let mut sweeper = compacted(&mut machine);
        let mut driver = StepLimitedTestDriver { room: 1, ..StepLimitedTestDriver::default() };
        sweeper.sweep_all(RequestToken(1));
        let mut now = NOW;
        while !sweeper.is_hurried() {
            sweeper.turn(now, false, true, &mut machine, &mut driver);
            now = sweeper.deadline().min(now + PAUSE);
        }
        assert!(driver.spent > 1 && !machine.sweep(0));
        sweeper.on_flushed();
        sweeper.answer_swept(false, &machine, &mut driver);
        assert!(driver.tasks.is_empty(), "the first flush may predate the sweep");
        sweeper.on_flushed();
        sweeper.answer_swept(false, &machine, &mut driver);
        assert!(matches!(driver.tasks[..], [HousekeepingEffect::Answer(RequestToken(1), _)]));
    }
}
