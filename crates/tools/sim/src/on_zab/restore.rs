//! An operator restores a snapshot, with the server's [decisions](zookeeper_member::restore).
//!
//! The snapshot holds the leader's current state, so that the clients' history stays linearizable.
//! For the checker, it is an empty proposal that no log contains. It gets the very next zxid, so
//! any other proposal must make the restore fail.

use super::connections::LinkOrClientEvent;
use super::snapshot_transfer::join;
use super::{Stack, Zab};
use crate::fault::Fault;
use crate::log_thread;
use crate::member::LogThreadState;
use crate::registers::RegisterMachine;
use crate::world::{SimEvent, World, id, member_index};
use bytes::Bytes;
use checker::RareState;
use consensus::{Append, Entry, EntryKind, Persist, Position, Restore, StateMachine, Ticket};
use replica::Event;
use std::time::Duration;
use storage::DiskError;
use zab::Message;
use zookeeper_member::restore;

const ATTEMPTS: u32 = 50;

#[derive(Debug)]
pub(crate) enum RestoreStep {
    /// Become the leader, and assign a zxid.
    Prepare { attempts: u32 },
    /// The snapshot is written.
    Install { epoch: u64, position: Position, snapshot: Bytes },
}

/// May upload a snapshot to a random server. A server rejects it beside Java servers and during a
/// membership change.
pub(super) fn begin<S: Stack>(world: &mut World<Zab<S>>) -> bool {
    // The model of the tree needs a transaction for each zxid.
    if S::HAS_CLIENT_PORTS || world.plan.config.java_server.is_some() || world.rng.one_in(2, 3) {
        return false;
    }
    let Some(member) = world.members.pick_running_member(&world.checker, &mut world.rng) else {
        return false;
    };
    schedule(world, member, Duration::from_millis(1), RestoreStep::Prepare { attempts: ATTEMPTS });
    true
}

fn schedule<S: Stack>(
    world: &mut World<Zab<S>>,
    member: usize,
    delay_max: Duration,
    step: RestoreStep,
) {
    let incarnation = world.members[member].incarnation;
    let delay = world.rng.between(Duration::ZERO, delay_max);
    world.schedule_after(
        delay,
        SimEvent::Link(LinkOrClientEvent::Restore { member, incarnation, step }),
    );
}

pub(super) fn on_step<S: Stack>(
    world: &mut World<Zab<S>>,
    member: usize,
    incarnation: u64,
    step: RestoreStep,
) {
    if !world.is_running(member, incarnation) || !world.faults.is_active() {
        return;
    }
    match step {
        RestoreStep::Prepare { attempts: 0 } => {}
        RestoreStep::Prepare { attempts } => {
            if attempts == ATTEMPTS {
                request_leadership(world, member);
            }
            match prepare(world, member) {
                Some(step) => schedule(world, member, Duration::from_millis(5), step),
                None => schedule(
                    world,
                    member,
                    Duration::from_millis(50),
                    RestoreStep::Prepare { attempts: attempts - 1 },
                ),
            }
        }
        RestoreStep::Install { epoch, position, snapshot } => {
            let process = world.process(member);
            let is_idle = process.log_thread == LogThreadState::Idle && process.saving.is_none();
            if is_idle
                && restore::may_install(process.protocol.consensus().core(), epoch, position, None)
            {
                world.fault(Fault::Transfer, || {
                    format!("m{} restores a snapshot as {position}", member + 1)
                });
                match install(world, member, position, &snapshot) {
                    Ok(()) => restart(world, member),
                    Err(error) => log_thread::disk_failed(world, member, &error),
                }
            }
        }
    }
}

fn request_leadership<S: Stack>(world: &mut World<Zab<S>>, member: usize) {
    let Some((leader, request)) =
        restore::leadership_request(world.process(member).protocol.consensus().core())
    else {
        return;
    };
    let leader = member_index(leader);
    let Some(process) = world.members[leader].process.as_ref() else {
        return;
    };
    if world.members[leader].paused {
        return;
    }
    let zab = process.protocol.consensus().core();
    if restore::grants_leadership(zab, id(member), &Message::Notification(request), false)
        == Some(true)
    {
        let token = world.operator_tokens.issue();
        world.feed(leader, Event::TransferLeadership { token, to: Some(id(member)) });
    }
}

/// Succeeds on a leader that has applied all of its proposals.
fn prepare<S: Stack>(world: &mut World<Zab<S>>, member: usize) -> Option<RestoreStep> {
    let process = world.members[member].process.as_mut()?;
    let zab = process.protocol.consensus().core();
    let applied = process.replica.machine().applied();
    let epoch = zab
        .established()
        .filter(|_| zab.last() == applied && !process.replica.is_snapshotting())?;
    let position = restore::assign_position(epoch, zab.last(), 1, applied, false);
    let mut copy =
        S::Machine::restore(&mut chunks_of(process.replica.machine_mut()).into_iter()).ok()?;
    copy.skip(position);
    Some(RestoreStep::Install { epoch, position, snapshot: join(chunks_of(&mut copy)) })
}

fn chunks_of<M: StateMachine>(machine: &mut M) -> Vec<Bytes> {
    let mut cursor = machine.begin_snapshot();
    std::iter::from_fn(|| machine.snapshot_chunk(&mut cursor, 1 << 10)).collect()
}

fn install<S: Stack>(
    world: &mut World<Zab<S>>,
    member: usize,
    position: Position,
    snapshot: &Bytes,
) -> Result<(), DiskError> {
    let zab = world.process(member).protocol.consensus().core();
    let hard_state = Some(restore::hard_state(zab, position.epoch));
    let after = world.checker.borrow().members[member].last();
    let entries = vec![Entry { position, kind: EntryKind::Command, data: Bytes::new() }];
    let digest = S::Machine::restore(&mut std::iter::once(snapshot.clone()))
        .ok()
        .and_then(|machine| machine.digest());
    let mut checker = world.checker.borrow_mut();
    checker.on_persist(
        member,
        &Persist {
            ticket: Ticket(u64::MAX),
            hard_state: None,
            append: Some(Append { after, entries }),
        },
    );
    checker.restored(member, position, digest);
    drop(checker);
    let store = &mut world.process(member).store;
    store.log.write(&[Persist { ticket: Ticket(0), hard_state, append: None }])?;
    store.replace(position, snapshot)
}

/// The server rebuilds its protocol from the new snapshot, as a start does.
fn restart<S: Stack>(world: &mut World<Zab<S>>, member: usize) {
    world.crash(member, false);
    world.start(member);
    if world.members[member].process.is_some() {
        world.checker.borrow_mut().set_state(member, RareState::Restore, true);
    }
}
