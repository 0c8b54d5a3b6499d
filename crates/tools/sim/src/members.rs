//! All members of a run.

use crate::clock::Clock;
use crate::disk::SimDisk;
use crate::disk_space::DiskSpace;
use crate::member::{Member, Process, RestartPolicy};
use crate::plan::Plan;
use crate::system_under_test::SystemUnderTest;
use consensus::{Instant, Rng};
use std::ops::{Deref, DerefMut};
use std::time::Duration;

/// The members, by index. None is ever removed, so an index stays valid.
pub(crate) struct Members<P: SystemUnderTest>(Vec<Member<P>>);

impl<P: SystemUnderTest> Members<P> {
    pub(crate) fn new(plan: &Plan<P>, rng: &mut Rng) -> Members<P> {
        Members((0..plan.members).map(|_| new_member(plan, rng)).collect())
    }

    /// Adds a stopped member with an empty disk, and returns its index.
    pub(crate) fn add(&mut self, plan: &Plan<P>, rng: &mut Rng) -> usize {
        self.0.push(Member {
            restart_policy: RestartPolicy::StayDown,
            out_of_service: true,
            ..new_member(plan, rng)
        });
        self.0.len() - 1
    }

    /// Returns whether this incarnation of the member is still running.
    pub(crate) fn is_running(&self, member: usize, incarnation: u64) -> bool {
        self[member].incarnation == incarnation && self[member].process.is_some()
    }

    pub(crate) fn process(&mut self, member: usize) -> &mut Process<P> {
        self[member].process.as_mut().expect("process is running")
    }
}

impl<P: SystemUnderTest> Deref for Members<P> {
    type Target = [Member<P>];

    fn deref(&self) -> &[Member<P>] {
        &self.0
    }
}

impl<P: SystemUnderTest> DerefMut for Members<P> {
    fn deref_mut(&mut self) -> &mut [Member<P>] {
        &mut self.0
    }
}

fn new_member<P: SystemUnderTest>(plan: &Plan<P>, rng: &mut Rng) -> Member<P> {
    let local = Instant::ZERO + rng.between(Duration::from_secs(1), Duration::from_secs(100_000));
    let rate = 1_000_000 + rng.below(2 * plan.drift * 1_000 + 1) - plan.drift * 1_000;
    Member {
        disk: SimDisk::new(rng.fork()),
        space: DiskSpace::default(),
        clock: Clock::new(local, if rng.one_in(1, 2) { rate } else { 1_000_000 }),
        process: None,
        incarnation: 0,
        restart_policy: RestartPolicy::Restart,
        has_started: false,
        paused: false,
        paused_until: Instant::ZERO,
        backlog: std::collections::VecDeque::new(),
        wake_at: Instant::NEVER,
        sync_latency: plan.sync_latency,
        next_sync_delay: Duration::ZERO,
        next_read_delay: Duration::ZERO,
        crash_loop: 0,
        interrupt_recovery: false,
        rng: rng.fork(),
        spins: 0,
        write_calls: std::collections::BTreeMap::new(),
        corrupt: false,
        silently_corrupt: false,
        wiped: false,
        reverted: false,
        out_of_service: false,
    }
}
