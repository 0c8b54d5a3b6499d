//! Background work: frees compacted versions and computes checksums.
//!
//! A checksum reads the entire history, so it is started and finished here but computed over a read
//! view on another thread. The sweep modifies the index, so it runs here, a few steps at a time,
//! with pauses for serving clients.
//!
//! ```text
//!   clients   ████░██░░███████░░░██████
//!   sweeper       ▓     ▓     ▓      ▓      little work while clients or peers are served, more when idle
//! ```

use crate::{DataFileId, HousekeepingEffect, HousekeepingExecutor, done_response};
use alloc::collections::VecDeque;
use alloc::vec::Vec;
use consensus::{Instant, StateMachine};
use core::time::Duration;
use etcd_wire::buckets::{after_keys, before_keys};
use keyspace::{
    HashInProgress, HashKv, Keyspace, KeyspaceError, KeyspaceResponse, KeyspaceResult, Query,
    ReadError, ReadValues, ReadView, ValueStore,
};
use replica::RequestToken;

/// Pause between two batches of sweep steps.
const PAUSE: Duration = Duration::from_millis(1);
/// Retry interval while a snapshot, a checksum or a slow disk blocks the sweep.
const BLOCKED_RETRY_INTERVAL: Duration = Duration::from_millis(50);
/// Steps allowed per flush even while the disk is behind, which can last for hours.
const STEPS_PER_FLUSH: usize = 256;
/// Maximum number of queued checksum requests.
const CHECKSUMS_MAX: usize = 64;

/// The data that a checksum should cover.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ChecksumScope {
    /// The history up to a revision (0 for the latest), as in etcd's HashKV.
    History(i64),
    /// The entire contents of etcd's backend file, as in etcd's Hash.
    Backend,
}

#[derive(Debug, Default)]
pub(crate) struct Sweeper {
    /// Number of keys or rows per step.
    step: usize,
    paused_until: Option<Instant>,
    /// A client or peer was served since the last batch of steps.
    busy: bool,
    /// Requests waiting for the sweep to finish.
    sweep_waiters: Vec<RequestToken>,
    /// Requests waiting for a finished sweep to become durable, each with the value of `flushes`
    /// that guarantees it.
    flush_waiters: Vec<(u64, RequestToken)>,
    /// Number of completed flushes.
    flushes: u64,
    /// Steps still allowed while the disk is behind.
    step_credit: usize,
    /// Queued checksum requests.
    checksums: VecDeque<(ChecksumScope, RequestToken)>,
    /// Whether the first queued checksum is being computed.
    is_hashing: bool,
    /// Jobs started in this iteration.
    started: Vec<HashJob>,
    /// Checksum responses ready to be sent.
    completed: Vec<(RequestToken, KeyspaceResult)>,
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
    pub fn run<V: ReadValues>(&mut self, view: &ReadView<V>) -> Result<HashKv, ReadError> {
        let hash = view.hash_step(&mut self.hashing, usize::MAX)?;
        Ok(hash.expect("an unbounded step completes the hash"))
    }
}

impl Sweeper {
    pub(crate) fn new(step: usize) -> Sweeper {
        Sweeper { step, ..Sweeper::default() }
    }

    pub(crate) fn sweep_all(&mut self, token: RequestToken) {
        self.sweep_waiters.push(token);
    }

    pub(crate) fn checksum(&mut self, scope: ChecksumScope, token: RequestToken) -> bool {
        let has_capacity = self.checksums.len() < CHECKSUMS_MAX;
        if has_capacity {
            self.checksums.push_back((scope, token));
        }
        has_capacity
    }

    /// Restarts the running checksum after the state machine was replaced.
    pub(crate) fn restart_checksum(&mut self) {
        self.is_hashing = false;
    }

    /// Returns the end of the current pause.
    pub(crate) fn deadline(&self) -> Instant {
        self.paused_until.unwrap_or(Instant::NEVER)
    }

    /// Runs a batch of steps unless idle or paused. `has_capacity` is true if the disk keeps up
    /// with the sweep. Responses are buffered until [`Sweeper::emit_effects`].
    pub(crate) fn run_iteration<V: ValueStore>(
        &mut self,
        now: Instant,
        busy: bool,
        has_capacity: bool,
        machine: &mut Keyspace<V>,
        driver: &mut impl HousekeepingExecutor<V>,
    ) {
        self.busy |= busy;
        self.begin_checksums(machine, driver);

        if self.paused_until.is_some_and(|end| now < end) {
            return;
        }
        self.paused_until = None;

        let mut steps = 0;
        let steps_max = driver.budget(core::mem::take(&mut self.busy));
        while steps < steps_max && self.step(machine, has_capacity) {
            steps += 1;
        }
        driver.record_steps(steps);

        if steps == steps_max {
            self.paused_until = Some(now + PAUSE);
        } else if machine.sweep(0) {
            self.paused_until = Some(now + BLOCKED_RETRY_INTERVAL);
        } else {
            // An in-flight flush may predate the end of the sweep. The next one is sure to include
            // it.
            let needed = self.flushes + 2;
            self.flush_waiters.extend(self.sweep_waiters.drain(..).map(|token| (needed, token)));
        }
    }

    /// Completes a checksum job of the current state machine.
    pub(crate) fn on_hashed<V: ValueStore>(
        &mut self,
        job: HashJob,
        hash: HashKv,
        machine: &mut Keyspace<V>,
    ) {
        // The checksum was blocking the sweep.
        self.paused_until = None;
        let Some(token) = job.token else { return machine.end_compaction_hash(job.hashing, hash) };
        machine.end_hash(job.hashing);
        self.checksums.pop_front();
        self.is_hashing = false;
        self.completed.push((token, Ok(KeyspaceResponse::HashKv(hash))));
    }

    /// Dispatches new checksum jobs and sends the responses of completed ones.
    pub(crate) fn emit_effects<V: ValueStore>(
        &mut self,
        file: DataFileId,
        machine: &Keyspace<V>,
        driver: &mut impl HousekeepingExecutor<V>,
    ) {
        for job in self.started.drain(..) {
            driver.execute(machine, HousekeepingEffect::Hash(file, job));
        }
        for (token, response) in self.completed.drain(..) {
            driver.execute(
                machine,
                HousekeepingEffect::Respond(
                    token,
                    replica::RequestResult::Read(machine.applied(), response),
                ),
            );
        }
    }

    pub(crate) fn on_flushed(&mut self) {
        self.flushes += 1;
        self.step_credit = STEPS_PER_FLUSH;
    }

    /// Whether a request is waiting for a flush.
    pub(crate) fn has_flush_waiters(&self) -> bool {
        !self.flush_waiters.is_empty()
    }

    /// Responds to requests whose sweep is durable. `is_clean` is true if all of the state
    /// machine's changes are durable.
    pub(crate) fn respond_to_flush_waiters<V: ValueStore>(
        &mut self,
        is_clean: bool,
        machine: &Keyspace<V>,
        driver: &mut impl HousekeepingExecutor<V>,
    ) {
        let flushes = self.flushes;
        for (_, token) in
            self.flush_waiters.extract_if(.., |(needed, _)| is_clean || *needed <= flushes)
        {
            driver.execute(
                machine,
                HousekeepingEffect::Respond(token, done_response(machine.applied())),
            );
        }
    }

    /// Runs one sweep step. Returns false if the sweep is finished or blocked.
    fn step<V: ValueStore>(&mut self, machine: &mut Keyspace<V>, has_capacity: bool) -> bool {
        let is_allowed = has_capacity || self.step_credit > 0;
        let swept = is_allowed && !machine.is_sweep_blocked() && machine.sweep(self.step);
        self.step_credit = self.step_credit.saturating_sub((swept && !has_capacity).into());
        swept
    }

    /// Starts the compaction hash, if any, and the next requested checksum. Requested checksums run
    /// one at a time.
    fn begin_checksums<V: ValueStore>(
        &mut self,
        machine: &mut Keyspace<V>,
        driver: &impl HousekeepingExecutor<V>,
    ) {
        self.started
            .extend(machine.take_compaction_hash().map(|hashing| HashJob { hashing, token: None }));
        while !self.is_hashing
            && let Some(&(scope, token)) = self.checksums.front()
        {
            let started = match scope {
                _ if !driver.has_waiter(token) => Err(Ok(KeyspaceResponse::Done)),
                ChecksumScope::History(revision) => machine.begin_hash(revision).map_err(Err),
                ChecksumScope::Backend => begin_backend_hash(machine).map_err(Err),
            };
            match started {
                Ok(hashing) => {
                    self.is_hashing = true;
                    self.started.push(HashJob { hashing, token: Some(token) });
                }
                Err(response) => {
                    self.checksums.pop_front();
                    self.completed.push((token, response));
                }
            }
        }
    }
}

/// Starts a checksum over the equivalent of etcd's backend file.
fn begin_backend_hash<V: ValueStore>(
    machine: &mut Keyspace<V>,
) -> Result<HashInProgress, KeyspaceError> {
    let KeyspaceResponse::Members(members) = machine.read(Query::Members)? else {
        unreachable!("the response matches the query")
    };
    let status = machine.status();
    let prefix = before_keys(&status.alarms, machine.auth(), status.cluster_version.as_deref());
    let suffix =
        after_keys(machine.leases(), &members, status.compacted, status.cluster_version.as_deref());
    Ok(machine.begin_full_hash(&prefix, suffix))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Machine, StepLimitedTestDriver, compact, put};

    const NOW: Instant = Instant::ZERO;

    /// Runs one iteration and returns the checksum jobs that it starts.
    fn run_iteration(
        sweeper: &mut Sweeper,
        machine: &mut Machine,
        driver: &mut StepLimitedTestDriver,
    ) -> Vec<HashJob> {
        sweeper.run_iteration(NOW, false, true, machine, driver);
        assert!(driver.effects.is_empty(), "effects must wait for the read error check");
        sweeper.emit_effects(DataFileId(0), machine, driver);
        let jobs =
            driver.effects.extract_if(.., |effect| matches!(effect, HousekeepingEffect::Hash(..)));
        jobs.filter_map(|effect| {
            if let HousekeepingEffect::Hash(_, job) = effect { Some(job) } else { None }
        })
        .collect()
    }

    fn complete_job(
        sweeper: &mut Sweeper,
        machine: &mut Machine,
        mut jobs: Vec<HashJob>,
    ) -> HashKv {
        assert_eq!(jobs.len(), 1);
        let hash = jobs[0].run(&machine.read_view()).unwrap();
        sweeper.on_hashed(jobs.remove(0), hash, machine);
        hash
    }

    /// Compacts `machine` and completes the compaction hash.
    fn compacted(machine: &mut Machine) -> Sweeper {
        compact(machine);
        let mut sweeper = Sweeper::new(64);
        let mut driver =
            StepLimitedTestDriver { steps_max: 100, ..StepLimitedTestDriver::default() };
        let jobs = run_iteration(&mut sweeper, machine, &mut driver);
        assert!(driver.spent == 0 && machine.is_sweep_blocked());
        complete_job(&mut sweeper, machine, jobs);
        sweeper
    }

    #[test]
    fn checksums_run_serially_as_of_their_start() {
        let mut machine = Machine::new();
        let mut sweeper = Sweeper::new(64);
        let mut driver = StepLimitedTestDriver::default();
        put(&mut machine, b"key", 1);
        let expected = machine.read(Query::HashKv { revision: 0 });
        for (token, scope) in (1..).zip([
            ChecksumScope::History(0),
            ChecksumScope::History(7),
            ChecksumScope::Backend,
        ]) {
            assert!(sweeper.checksum(scope, RequestToken(token)));
        }
        let jobs = run_iteration(&mut sweeper, &mut machine, &mut driver);
        put(&mut machine, b"key", 2);
        assert!(run_iteration(&mut sweeper, &mut machine, &mut driver).is_empty());
        assert_eq!(
            Ok(KeyspaceResponse::HashKv(complete_job(&mut sweeper, &mut machine, jobs))),
            expected
        );
        assert_eq!(run_iteration(&mut sweeper, &mut machine, &mut driver).len(), 1);
        use replica::RequestResult::Read;
        assert!(matches!(
            driver.effects[..],
            [
                HousekeepingEffect::Respond(RequestToken(1), Read(_, Ok(_))),
                HousekeepingEffect::Respond(RequestToken(2), Read(_, Err(_)))
            ]
        ));
    }

    #[test]
    fn checksum_restarts_after_state_machine_is_replaced() {
        let mut machine = Machine::new();
        let mut sweeper = Sweeper::new(64);
        let mut driver = StepLimitedTestDriver::default();
        sweeper.checksum(ChecksumScope::History(0), RequestToken(1));
        assert_eq!(run_iteration(&mut sweeper, &mut machine, &mut driver).len(), 1);
        sweeper.restart_checksum();
        assert_eq!(run_iteration(&mut sweeper, &mut Machine::new(), &mut driver).len(), 1);
    }

    #[test]
    fn checksum_is_skipped_for_disconnected_client() {
        let mut sweeper = Sweeper::new(64);
        let mut driver =
            StepLimitedTestDriver { is_client_gone: true, ..StepLimitedTestDriver::default() };
        sweeper.checksum(ChecksumScope::History(0), RequestToken(1));
        assert!(
            run_iteration(&mut sweeper, &mut Machine::new(), &mut driver).is_empty()
                && sweeper.checksums.is_empty()
        );
    }

    #[test]
    fn checksum_queue_is_bounded() {
        let mut sweeper = Sweeper::new(64);
        assert!(
            (0..CHECKSUMS_MAX as u64)
                .all(|token| sweeper.checksum(ChecksumScope::Backend, RequestToken(token)))
        );
        assert!(!sweeper.checksum(ChecksumScope::Backend, RequestToken(99)));
    }

    #[test]
    fn sweep_is_throttled_while_disk_is_behind() {
        let mut machine = Machine::new();
        (0..80_000_u32).for_each(|number| put(&mut machine, &(number / 2).to_be_bytes(), 0));
        let mut sweeper = compacted(&mut machine);
        let mut now = NOW;
        let mut run_iteration = |sweeper: &mut Sweeper, has_capacity| {
            now = now + BLOCKED_RETRY_INTERVAL;
            let mut driver =
                StepLimitedTestDriver { steps_max: 1_000, ..StepLimitedTestDriver::default() };
            sweeper.run_iteration(now, false, has_capacity, &mut machine, &mut driver);
            assert!(
                sweeper.deadline() > now
                    && (sweeper.deadline() < Instant::NEVER || !machine.sweep(0)),
                "an unfinished sweep is rescheduled"
            );
            driver.spent
        };
        assert_eq!(run_iteration(&mut sweeper, false), 0, "no credit before a flush");
        sweeper.on_flushed();
        assert_eq!(run_iteration(&mut sweeper, false), STEPS_PER_FLUSH, "a flush grants credit");
        assert_eq!(run_iteration(&mut sweeper, false), 0, "the credit is used up");
        assert!(run_iteration(&mut sweeper, true) > STEPS_PER_FLUSH);
    }

    #[test]
    fn sweep_request_completes_once_durable() {
        let mut machine = Machine::new();
        (0..200_u32).for_each(|_| put(&mut machine, b"key", 1));
        let mut sweeper = compacted(&mut machine);
        let mut driver = StepLimitedTestDriver { steps_max: 1, ..StepLimitedTestDriver::default() };
        sweeper.sweep_all(RequestToken(1));
        let mut now = NOW;
        while !sweeper.has_flush_waiters() {
            sweeper.run_iteration(now, false, true, &mut machine, &mut driver);
            now = sweeper.deadline().min(now + PAUSE);
        }
        assert!(driver.spent > 1 && !machine.sweep(0));
        sweeper.on_flushed();
        sweeper.respond_to_flush_waiters(false, &machine, &mut driver);
        assert!(driver.effects.is_empty(), "the first flush may predate the sweep");
        sweeper.on_flushed();
        sweeper.respond_to_flush_waiters(false, &machine, &mut driver);
        assert!(matches!(driver.effects[..], [HousekeepingEffect::Respond(RequestToken(1), _)]));
    }
}
