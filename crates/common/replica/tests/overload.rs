//! A leader under backpressure. The tests stand in for the protocol half.

use crate::harness::{List, ListCodec, ids};
use bytes::Bytes;
use consensus::{Configuration, EntryKind, Instant, NodeId, Position, Role, SideMessage, WallTime};
use replica::{
    Effect, Effects, Event, Options, OverloadPolicy, ProtocolCommand, ProtocolReport,
    ProtocolState, Replica, RequestToken,
};
use std::time::Duration;

const LOG_FULL: ProtocolState = ProtocolState {
    accepts_from: None,
    epoch: 1,
    committed: Position::ZERO,
    serving: true,
    timers_enabled: true,
    keeps_sessions_alive: false,
    binds_forwarded_writes: true,
};

/// Member 1, whose log is initially full.
struct Leader {
    replica: Replica<List, ListCodec>,
    now: Instant,
    effects: Effects<List>,
}

impl Leader {
    fn new(queued_bytes_max: usize) -> Leader {
        let options = Options {
            overload: OverloadPolicy::Backpressure { queued_bytes_max },
            waiting_bytes_max: 0,
            ..Options::default()
        };
        let replica = Replica::new(
            NodeId(1),
            LOG_FULL,
            List::default(),
            ListCodec { next: 1 << 64 },
            Configuration::of(ids()),
            options,
        );
        let mut leader = Leader { replica, now: Instant::ZERO, effects: Vec::new() };
        leader.report(ProtocolReport::Role { leadership: 1, epoch: 1, role: Role::Leader });
        leader.report(ProtocolReport::State(LOG_FULL));
        leader.effects.clear();
        leader
    }

    fn report(&mut self, report: ProtocolReport) {
        self.replica.handle(
            self.now,
            WallTime::default(),
            Event::Report(report),
            &mut self.effects,
        );
    }

    fn forward_bytes(&mut self, from: u64, request: Bytes) {
        self.report(ProtocolReport::SideMessage(
            NodeId(from),
            SideMessage::Request(vec![(EntryKind::Command, request)]),
        ));
    }

    fn forward(&mut self, from: u64, item: &str) {
        self.forward_bytes(from, [&[0; 16], item.as_bytes()].concat().into());
    }

    fn open_log(&mut self) {
        self.report(ProtocolReport::State(ProtocolState {
            accepts_from: Some(Position::new(1, 1)),
            ..LOG_FULL
        }));
    }

    /// The proposed items and the closed links, in order.
    fn actions(&self) -> Vec<String> {
        let describe = |effect: &Effect<_, _>| match effect {
            Effect::Command(ProtocolCommand::Propose { commands, .. }) => commands
                .iter()
                .map(|command| String::from_utf8_lossy(&command[16..]).into_owned())
                .collect(),
            Effect::Command(ProtocolCommand::CloseLink { peer, .. }) => {
                vec![format!("close {peer}")]
            }
            other => panic!("unexpected effect: {other:?}"),
        };
        self.effects.iter().flat_map(describe).collect()
    }
}

#[test]
fn queued_writes_are_not_rejected_and_do_not_expire() {
    let mut leader = Leader::new(1 << 20);
    leader.forward(2, "a");
    let local_write = Event::Requests(vec![(RequestToken(1), "b".into())]);
    leader.replica.handle(leader.now, WallTime::default(), local_write, &mut leader.effects);
    leader.now = leader.now + Duration::from_secs(60);
    leader.forward(2, "c");
    leader.open_log();
    assert_eq!(leader.actions(), ["a", "b", "c"]);
}

#[test]
fn dropped_write_blocks_later_writes_from_same_link() {
    let mut leader = Leader::new(1);
    leader.forward(2, "a");
    leader.forward(2, "overflow");
    leader.open_log();
    leader.forward(2, "behind the overflow");
    leader.forward(3, "b");
    leader.forward_bytes(3, "malformed".into());
    leader.forward(3, "behind the malformed one");
    leader.report(ProtocolReport::Link { peer: NodeId(2), is_up: true });
    leader.forward(2, "c");
    assert_eq!(leader.actions(), ["close 2", "a", "b", "close 3", "c"]);
}

#[test]
fn writes_in_doubt_reach_the_next_leadership_only_when_the_driver_submits_them() {
    let mut leader = Leader::new(1 << 20);
    let writes = ["a", "b", "c"]
        .into_iter()
        .zip(1..)
        .map(|(item, token)| (RequestToken(token), item.into()));
    leader.replica.handle(
        leader.now,
        WallTime::default(),
        Event::Requests(writes.collect()),
        &mut leader.effects,
    );
    leader.forward(2, "from the earlier epoch");
    leader.report(ProtocolReport::Role { leadership: 2, epoch: 2, role: Role::Leader });
    leader.open_log();
    assert!(
        matches!(leader.effects[..], [Effect::Serving(false), Effect::Serving(true)]),
        "{:?}",
        leader.effects
    );
    leader.effects.clear();
    let resubmit = Event::Resubmit(vec![RequestToken(1), RequestToken(3)]);
    leader.replica.handle(leader.now, WallTime::default(), resubmit, &mut leader.effects);
    assert!(matches!(leader.effects.remove(0), Effect::Respond { token: RequestToken(2), .. }));
    assert_eq!(leader.actions(), ["a", "c"]);
}
