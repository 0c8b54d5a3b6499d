//! Graceful shutdowns, in the order of the servers' [`Shutdown`].

use crate::system_under_test::SystemUnderTest;
use crate::world::{SimEvent, World, id};
use checker::RareState;
use consensus::Role;
use replica::{Event, Shutdown, ShutdownStep, ShutdownView};

/// Signals a running process. A second signal changes nothing.
pub(crate) fn begin<P: SystemUnderTest>(world: &mut World<P>, member: usize) {
    if world.process(member).shutdown.is_none() {
        world.process(member).shutdown = Some(Shutdown::new(P::shutdown_plan()));
        world.checker.borrow_mut().set_state(member, RareState::Shutdown, true);
        schedule_poll(world, member);
    }
}

fn schedule_poll<P: SystemUnderTest>(world: &mut World<P>, member: usize) {
    let incarnation = world.members[member].incarnation;
    world.schedule_after(Shutdown::POLL_INTERVAL, SimEvent::Shutdown { member, incarnation });
}

pub(crate) fn poll<P: SystemUnderTest>(world: &mut World<P>, member: usize, incarnation: u64) {
    if !world.is_running(member, incarnation) {
        return;
    }
    // No member stops in the calm phase.
    if !world.faults.is_active() {
        world.process(member).shutdown = None;
        return world.checker.borrow_mut().set_state(member, RareState::Shutdown, false);
    }
    let now = world.members[member].clock.read(world.time.now());
    let process = world.process(member);
    let status = process.replica.status();
    let shutdown = process.shutdown.as_mut().expect("a shutdown has begun");
    let is_step_finished = match shutdown.step() {
        Some(ShutdownStep::TransferLeadership) => {
            status.leader.is_some_and(|leader| leader != id(member))
        }
        Some(ShutdownStep::DrainClients) => status.pending == 0,
        _ => true,
    };
    let view = ShutdownView {
        is_leader: status.role == Role::Leader,
        has_pending_requests: status.pending > 0,
        is_step_finished,
    };
    let step = shutdown.poll(now, view);
    schedule_poll(world, member);
    let Some(step) = step else { return };
    world.trace.record(world.time.now(), (member as u64) << 8 | 42, || {
        format!("m{} shuts down: {step:?}", member + 1)
    });
    match step {
        ShutdownStep::TransferLeadership => {
            let token = world.operator_tokens.issue();
            world.feed(member, Event::TransferLeadership { token, to: None });
        }
        ShutdownStep::DrainClients | ShutdownStep::Flush => {}
        ShutdownStep::Exit => {
            // The exit is not a fault that hits this state.
            world.checker.borrow_mut().set_state(member, RareState::Shutdown, false);
            world.crash(member, false);
        }
    }
}

/// Whether the member has closed its client port.
pub(crate) fn is_draining<P: SystemUnderTest>(world: &World<P>, member: usize) -> bool {
    let step = world.members[member]
        .process
        .as_ref()
        .and_then(|process| process.shutdown.as_ref()?.step());
    step.is_some_and(|step| step != ShutdownStep::TransferLeadership)
}
