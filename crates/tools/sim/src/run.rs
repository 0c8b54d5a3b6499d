//! Runs one seed from start to end.

use crate::fault::FaultCounts;
use crate::on_raft::{self, EtcdStack, Raft};
use crate::on_zab::{Zab, ZabRegisterStack, ZooKeeperStack};
use crate::options::{Scenario, SimOptions, SimTarget};
use crate::plan::Focus;
use crate::system_under_test::SystemUnderTest;
use crate::world::World;
use crate::{liveness, recording, recovery};
use checker::{Coverage, Invariant, RareState, StateSet, Violation, mix};
use consensus::SmallMap;
use script::RecordedStep;
use std::panic::{AssertUnwindSafe, catch_unwind};

/// The result of a run.
#[derive(Clone, Debug)]
pub struct Outcome {
    /// The seed of the run.
    pub seed: u64,
    /// The first violation, if any.
    pub violation: Option<Violation>,
    /// A hash of all events. The same seed always gives the same hash.
    pub hash: u64,
    /// Total protocol steps across all members.
    pub steps: u64,
    /// The counts of faults.
    pub faults: FaultCounts,
    /// The counts of rare states.
    pub coverage: Coverage,
    /// Number of leaders elected.
    pub leader_changes: u64,
    /// Number of operations checked for linearizability.
    pub operations: u64,
    /// Number of times each additional check ran.
    pub checks: SmallMap<&'static str, u64>,
    /// The trace as text, if it was requested.
    pub trace: String,
    /// Number of events handled.
    pub(crate) events: u64,
    /// The final steps, if the run was recorded.
    pub(crate) recorded_steps: Vec<RecordedStep>,
}

/// Runs the scenarios of one seed, up to the first violation. A recording shows the last scenario
/// that ran.
pub fn run(options: &SimOptions) -> Outcome {
    // The recovery bounds hold only with all mechanisms.
    if options.scenario.is_some() || !options.disabled.is_empty() {
        return run_scenario(options);
    }
    let recovery =
        run_scenario(&SimOptions { scenario: Some(Scenario::Recovery), ..options.clone() });
    if recovery.violation.is_some() {
        return recovery;
    }
    // The other counts describe the coverage of the chaos scenario.
    let chaos = run_scenario(options);
    Outcome {
        hash: mix(recovery.hash, chaos.hash),
        steps: recovery.steps + chaos.steps,
        trace: recovery.trace + &chaos.trace,
        ..chaos
    }
}

fn run_scenario(options: &SimOptions) -> Outcome {
    let member_changes = if options.measures_recovery() {
        Some(false)
    } else {
        options.member_changes.or((Focus::of(options.seed) == Focus::Membership).then_some(true))
    };
    let options = &SimOptions { members: options.voter_count(), member_changes, ..options.clone() };
    match options.protocol {
        SimTarget::Raft => run_system::<Raft<on_raft::RaftRegisterStack>>(options),
        SimTarget::Etcd => run_system::<Raft<EtcdStack>>(options),
        SimTarget::Zab => run_system::<Zab<ZabRegisterStack>>(options),
        SimTarget::ZooKeeper => run_system::<Zab<ZooKeeperStack>>(options),
    }
}

fn run_system<P: SystemUnderTest>(options: &SimOptions) -> Outcome {
    let mut world = World::<P>::new(options);
    let mut operations = 0;
    let result = catch_unwind(AssertUnwindSafe(|| {
        let until = world.plan.chaos_until;
        if options.measures_recovery() {
            if recovery::check_recovery(&mut world).is_some() {
                operations = check_history(&world);
            }
        } else if world.run_until(until) {
            if P::interrupts_run(&mut world, options) {
                // Every prefix of a linearizable history is linearizable, so the cluster need not
                // have recovered.
                if world.checker.violation().is_none() {
                    operations = check_history(&world);
                }
            } else if liveness::check_liveness(&mut world) {
                operations = check_history(&world);
                P::after_run(&mut world, options);
            }
        }
    }));
    if let Err(panic) = result {
        // A failed assertion in a member is a violation, too.
        let message = panic
            .downcast_ref::<String>()
            .cloned()
            .or_else(|| panic.downcast_ref::<&str>().map(|message| (*message).to_owned()));
        world.violate(
            Invariant::NoCrash,
            format!("a member panicked: {}", message.unwrap_or_default()),
        );
    }
    let violation = world.checker.violation();
    let recorded_steps = recording::finish_recording(&mut world, violation.as_ref());
    let mut checks = P::check_counts(&world);
    if world.priorities.transfers > 0 {
        checks.insert("priority transfers", world.priorities.transfers);
    }
    for &case in &world.calm_cases {
        checks.insert(case, 1);
    }
    if world.driver.resubmissions > 0 {
        checks.insert("resubmissions", world.driver.resubmissions);
    }
    let checker = world.checker.borrow();
    let now = checker.now;
    if let Some(violation) = &violation {
        world.trace.record(now, 19, || violation.to_string());
    }
    let mut coverage = checker.coverage.clone();
    coverage.retain(|state| can_occur(state, options.protocol));
    Outcome {
        seed: options.seed,
        violation,
        hash: world.trace.hash(),
        steps: checker.steps,
        faults: world.trace.faults.clone(),
        coverage,
        leader_changes: checker.leader_changes,
        operations,
        checks,
        trace: world.trace.take(),
        events: world.time.handled(),
        recorded_steps,
    }
}

/// Checks that the operations so far are linearizable, and returns their number.
fn check_history<P: SystemUnderTest>(world: &World<P>) -> u64 {
    let other_operations = P::completed_operations(world);
    world.workload.check(&mut world.checker.borrow_mut(), other_operations)
}

fn can_occur(state: RareState, target: SimTarget) -> bool {
    let is_raft = matches!(target, SimTarget::Raft | SimTarget::Etcd);
    match state {
        RareState::UnappliedChange | RareState::Learner | RareState::Candidate => is_raft,
        RareState::Restore => target == SimTarget::Zab,
        state => !is_raft || !StateSet::ZAB_SYNC.contains(state),
    }
}
