//! How incrementally applied commands affect other work. [`crate::random`] checks that the result matches a one-step apply.

use crate::kit::{Machine, delete, put};
use consensus::{Instant, Position, StateMachine, WallTime};
use keyspace::{Answer, Command, DeleteRangeRequest, Query, Renewal};
use std::time::Duration;

/// A state machine with keys 1 to 9 that deletes two keys per step.
fn machine() -> Machine {
    let mut machine = Machine::default();
    for key in 1..10 {
        machine.put(put(&key.to_string(), "")).unwrap();
    }
    machine.keyspace.set_keys_per_part(2);
    machine
}

fn begin(machine: &mut Machine, request: DeleteRangeRequest) -> bool {
    let Position { epoch, index } = machine.keyspace.applied();
    machine.keyspace.begin_apply(Position::new(epoch, index + 1), Command::DeleteRange(request), &mut Vec::new()).is_some()
}

#[test]
fn small_commands_of_one_turn_share_the_room_for_a_part() {
    let mut machine = machine();
    let at = |millis| Instant::ZERO + Duration::from_millis(millis);
    machine.keyspace.tell_time(at(1), WallTime::default());
    assert!(begin(&mut machine, delete("1", "")) && begin(&mut machine, delete("2", "")));
    assert!(!begin(&mut machine, delete("3", "")), "the budget is two keys per iteration");
    assert!(machine.keyspace.continue_apply(&mut Vec::new()).is_some());
    machine.keyspace.tell_time(at(2), WallTime::default());
    assert!(begin(&mut machine, delete("4", "")) && begin(&mut machine, delete("5", "")));
}

#[test]
fn no_lease_ends_because_signs_of_life_wait_for_a_long_command() {
    let mut machine = machine();
    machine.grant(7, 2).unwrap();
    machine.keyspace.lead(Instant::ZERO);
    let ends = machine.keyspace.deadline();
    assert!(ends < Instant::ZERO + Duration::from_secs(4));
    assert!(!begin(&mut machine, delete("1", "9")));
    let mut now = Instant::ZERO;
    loop {
        now = now + Duration::from_secs(5);
        machine.keyspace.tell_time(now, WallTime::default());
        if machine.keyspace.continue_apply(&mut Vec::new()).is_some() {
            break;
        }
        assert_eq!(machine.keyspace.deadline(), Instant::NEVER);
    }
    assert_eq!(machine.keyspace.deadline(), ends + now.since(Instant::ZERO));
    let renewed = machine.keyspace.attend(Query::LeaseRenew { id: 7 });
    assert!(matches!(renewed, Ok(Answer::LeaseRenewal(Renewal::Renewed { ttl: 2, .. }))), "{renewed:?}");
}
