//! How incrementally applied commands affect other work. [`crate::random`] checks that the result
//! matches a one-step apply.

use crate::kit::{Machine, delete, put};
use consensus::{Instant, Position, StateMachine, WallTime};
use keyspace::{Command, DeleteRangeRequest, KeyspaceResponse, Query, Renewal};
use std::time::Duration;

/// A state machine with keys 1 to 9 that deletes two keys per step.
fn machine() -> Machine {
    let mut machine = Machine::default();
    for key in 1..10 {
        machine.put(put(&key.to_string(), "")).unwrap();
    }
    machine.keyspace.set_keys_per_step(2);
    machine
}

fn begin(machine: &mut Machine, request: DeleteRangeRequest) -> bool {
    let Position { epoch, index } = machine.keyspace.applied();
    machine
        .keyspace
        .begin_apply(
            Position::new(epoch, index + 1),
            Command::DeleteRange(request),
            &mut Vec::new(),
        )
        .is_some()
}

/// Runs the lease timers if they are due. Returns whether they revoke a lease.
fn expires(machine: &mut Machine, now: Instant) -> bool {
    let is_revocation = |command: &Command| matches!(command, Command::LeaseRevoke { .. });
    machine.keyspace.deadline() <= now && machine.keyspace.due(now).iter().any(is_revocation)
}

/// The time at which the first lease expires if no further command is applied.
fn expiry(machine: &mut Machine) -> Instant {
    loop {
        let deadline = machine.keyspace.deadline();
        if expires(machine, deadline) {
            return deadline;
        }
    }
}

#[test]
fn small_commands_share_iteration_budget() {
    let mut machine = machine();
    let at = |millis| Instant::ZERO + Duration::from_millis(millis);
    machine.keyspace.set_time(at(1), WallTime::default());
    assert!(begin(&mut machine, delete("1", "")) && begin(&mut machine, delete("2", "")));
    assert!(!begin(&mut machine, delete("3", "")), "the budget is two keys per iteration");
    assert!(machine.keyspace.continue_apply(&mut Vec::new()).is_some());
    machine.keyspace.set_time(at(2), WallTime::default());
    assert!(begin(&mut machine, delete("4", "")) && begin(&mut machine, delete("5", "")));
}

#[test]
fn backlog_of_short_commands_extends_leases() {
    let extension = |pause_millis| {
        let mut machine = machine();
        machine.grant(7, 2).unwrap();
        (0..60).for_each(|key| drop(machine.put(put(&format!("k{key:02}"), "")).unwrap()));
        machine.keyspace.set_lease_checkpoints(false);
        machine.keyspace.lead(Instant::ZERO);
        let deadline = machine.keyspace.deadline();

        // Twenty commands of 50 ms each.
        let mut now = Instant::ZERO;
        for first in (0..60).step_by(3) {
            now = now + Duration::from_millis(pause_millis);
            machine.keyspace.set_time(now, WallTime::default());
            let keys = delete(&format!("k{first:02}"), &format!("k{:02}", first + 3));
            assert!(!begin(&mut machine, keys));
            now = now + Duration::from_millis(50);
            machine.keyspace.set_time(now, WallTime::default());
            while machine.keyspace.continue_apply(&mut Vec::new()).is_none() {}
        }
        expiry(&mut machine).since(deadline)
    };

    assert_eq!(extension(0), Duration::from_millis(700), "all but the first 250 ms, in steps");
    assert_eq!(extension(1), Duration::ZERO, "keep-alives are served between the commands");
}

#[test]
fn lease_does_not_expire_while_long_command_blocks_keep_alives() {
    let mut machine = machine();
    machine.grant(7, 2).unwrap();
    machine.keyspace.set_lease_checkpoints(false);
    machine.keyspace.lead(Instant::ZERO);
    let deadline = machine.keyspace.deadline();
    assert!(deadline < Instant::ZERO + Duration::from_secs(4));
    assert!(!begin(&mut machine, delete("1", "9")));
    let mut now = Instant::ZERO;
    loop {
        now = now + Duration::from_secs(5);
        machine.keyspace.set_time(now, WallTime::default());
        if machine.keyspace.continue_apply(&mut Vec::new()).is_some() {
            break;
        }
        assert_eq!(machine.keyspace.deadline(), Instant::NEVER);
    }
    assert!(!expires(&mut machine, now));
    assert_eq!(machine.keyspace.deadline(), deadline + now.since(Instant::ZERO));
    let renewed = machine.keyspace.read_mut(Query::LeaseRenew { id: 7 });
    assert!(
        matches!(renewed, Ok(KeyspaceResponse::LeaseRenewal(Renewal::Renewed { ttl: 2, .. }))),
        "{renewed:?}"
    );
}

#[test]
fn endless_long_commands_expire_only_the_lease_of_a_silent_client() {
    // A client that gets no response repeats its keep-alive after the request timeout.
    for keep_alive_secs in [None, Some(7)] {
        let mut machine = Machine::default();
        machine.grant(7, 2).unwrap();
        (0..1000).for_each(|key| drop(machine.put(put(&format!("{key:03}"), "")).unwrap()));
        machine.keyspace.set_keys_per_step(2);
        machine.keyspace.lead(Instant::ZERO);

        // Each step takes a second, and the next command begins as soon as one ends.
        let mut deletions = (1..100).map(|ten| delete("000", &format!("{ten:02}0")));
        assert!(!begin(&mut machine, deletions.next().unwrap()));
        let expired_at = (1..200).find(|&secs| {
            let now = Instant::ZERO + Duration::from_secs(secs);
            machine.keyspace.set_time(now, WallTime::default());
            if keep_alive_secs.is_some_and(|interval| secs % interval == 0) {
                machine.keyspace.on_query_arrived(&Query::LeaseRenewBatch(vec![7]));
            }
            if machine.keyspace.continue_apply(&mut Vec::new()).is_some() {
                assert!(!begin(&mut machine, deletions.next().unwrap()));
            }
            expires(&mut machine, now)
        });

        match keep_alive_secs {
            Some(_) => assert_eq!(expired_at, None),
            None => assert!(matches!(expired_at, Some(23..=43)), "{expired_at:?}"),
        }
    }
}
