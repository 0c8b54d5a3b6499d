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
        machine.keyspace.deadline().since(deadline)
    };

    assert_eq!(extension(0), Duration::from_millis(700), "all but the first 250 ms, in steps");
    assert_eq!(extension(1), Duration::ZERO, "keep-alives are served between the commands");
}

#[test]
fn lease_does_not_expire_while_long_command_blocks_keep_alives() {
    let mut machine = machine();
    machine.grant(7, 2).unwrap();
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
    assert_eq!(machine.keyspace.deadline(), deadline + now.since(Instant::ZERO));
    let renewed = machine.keyspace.read_mut(Query::LeaseRenew { id: 7 });
    assert!(
        matches!(renewed, Ok(KeyspaceResponse::LeaseRenewal(Renewal::Renewed { ttl: 2, .. }))),
        "{renewed:?}"
    );
}
