//! The leader priority policy, on a stub protocol whose state the tests control. The simulator runs
//! it on Raft and Zab.

use consensus::{
    Configuration, Consensus, Input, Instant, LinkKind, LinkLoss, NodeId, Output, Persist,
    Position, Role, SmallSet, Ticket,
};
use replica::{
    LeaderPriority, Options, PriorityAnnouncement, PriorityView, ProtocolCommand, ProtocolEffect,
    ProtocolRunner,
};
use std::time::Duration;

const STEP: Duration = Duration::from_millis(100);

#[test]
fn leader_transfers_only_to_a_higher_priority() {
    for (own, peers, target) in [
        (50, [Some("60 ready=3"), Some("70 ready=3")], Some(3)),
        (70, [Some("60 ready=3"), Some("70 ready=3")], None),
        // A peer that does not support priorities has the default one.
        (49, [None, Some("0 ready=3")], Some(2)),
        (50, [None, Some("0 ready=3")], None),
    ] {
        assert_eq!(Member::leader(own, peers).run(60), target.map(|id| (id, 5)), "{own} {peers:?}");
    }
}

#[test]
fn unready_or_partitioned_peer_is_skipped() {
    for text in ["100", "100 ready=2", "100 ready=x", "101 ready=3", "-1 ready=3", ""] {
        assert_eq!(
            Member::leader(0, [Some("10 future=1 ready=3"), Some(text)]).run(60),
            Some((2, 5)),
            "{text}"
        );
    }
}

#[test]
fn peer_may_trail_a_steady_load_by_a_bounded_time() {
    for (ack_delay, transfer) in [(3, Some((3, 5))), (8, None)] {
        assert_eq!(Member { ack_delay, ..Member::outranked() }.run(60), transfer);
    }
}

#[test]
fn silent_peer_is_skipped() {
    let mut member = Member::outranked();
    assert_eq!(member.run(4), None);
    member.silent_since = member.now;
    assert_eq!(member.run(60), None);
    member.silent_since = Instant::NEVER;
    assert_eq!(member.run(60), Some((3, 5)));
}

#[test]
fn leader_waits_briefly_for_a_better_peer() {
    let mut member = Member::leader(50, [Some("60 ready=3"), Some("70 ready=3")]);
    assert_eq!(member.run(2), None);
    member.reconnect(3);
    assert_eq!(member.run(60), Some((3, 5)));
    // After that transfer has failed, the better peer's probation is too long to wait for.
    assert_eq!(member.run(60), Some((2, 5)));
}

#[test]
fn failed_transfers_back_off_until_a_stable_tenure() {
    let mut member = Member::outranked();
    for seconds in [5, 15, 45, 135, 405, 405] {
        assert_eq!(member.run(500), Some((3, seconds)));
    }
    member.follow(3);
    member.run(301);
    member.set_role(Role::Leader);
    assert_eq!(member.run(500), Some((3, 5)));
}

#[test]
fn crash_looping_peer_stops_receiving_leadership() {
    let mut member = Member::outranked();
    let mut transfers = 0;
    for _ in 0..20 {
        if let Some((to, seconds)) = member.run(30) {
            transfers += 1;
            member.follow(to);
            member.run(30 - seconds);
            member.set_role(Role::Leader);
        }
        member.reconnect(3);
    }
    assert_eq!(transfers, 2);
}

#[test]
fn restore_postpones_the_transfer() {
    let mut member = Member { keeps_leadership: true, ..Member::outranked() };
    assert_eq!(member.run(60), None);
    member.keeps_leadership = false;
    assert_eq!(member.run(60), Some((3, 0)));
}

#[test]
fn shutdown_prefers_a_healthy_successor_of_high_priority() {
    for (text, target) in
        [("60 ready=3", Some(3)), ("40 ready=3", Some(2)), ("50 ready=3", None), ("60", None)]
    {
        let mut member = Member::leader(100, [None, Some(text)]);
        member.run(1);
        member.command(ProtocolCommand::TransferLeadership(None));
        assert_eq!(member.protocol.consensus().transfer, Some(target.map(NodeId)), "{text}");
    }
}

#[test]
fn member_declines_leadership_after_move_leader() {
    let mut member = Member::leader(100, [None, None]);
    member.command(ProtocolCommand::TransferLeadership(Some(NodeId(2))));
    assert_eq!(member.run(1), Some((2, 0)));
    member.follow(2);
    assert_eq!(member.announcement_after(299), "100");
    assert_eq!(member.announcement_after(2), "100 ready=3");
}

#[test]
fn member_declines_leadership_while_its_replica_hangs() {
    let mut member = Member { is_hung: true, ..Member::leader(100, [None, Some("60 ready=3")]) };
    assert_eq!(member.run(60), Some((3, 20)));
    member.follow(3);
    assert_eq!(member.announcement_after(600), "100");
    member.is_hung = false;
    assert_eq!(member.announcement_after(1), "100 ready=3");
}

#[test]
fn follower_announces_apply_lag_slow_disk_and_lost_links() {
    let mut member = Member::leader(100, [None, None]);
    member.follow(2);
    member.applied_max = 0;
    assert_eq!(member.announcement_after(2), "0");
    member.applied_max = u64::MAX;
    assert_eq!(member.announcement_after(1), "100 ready=3");
    for (ticket, seconds, announcement) in [(Ticket(1), 2, "100"), (Ticket(2), 1, "100 ready=3")] {
        member.protocol.consensus_mut().outputs.push(Output::Persist(Persist {
            ticket,
            hard_state: None,
            append: None,
        }));
        member.run(seconds);
        member.handle(Input::Persisted { ticket });
        assert_eq!(member.announcement_after(60), announcement);
    }
    member.handle(Input::Disconnected {
        peer: NodeId(3),
        link: LinkKind::Peer,
        cause: LinkLoss::Lost,
    });
    assert_eq!(member.announcement_after(1), "100 ready=2");
}

#[test]
fn default_priorities_cause_no_announcements() {
    assert_eq!(Member::leader(50, [None, Some("50")]).announcement_after(60), "");
}

#[test]
fn follower_announces_a_backlog_and_its_end_under_default_priorities() {
    let mut member = Member::leader(50, [Some("50"), Some("50")]);
    member.follow(2);
    assert_eq!(member.announcement_after(2), "");
    member.applied_max = 0;
    assert_eq!(member.announcement_after(2), "0");
    member.applied_max = u64::MAX;
    assert!(member.announcement_after(1).starts_with("50"));
}

#[test]
fn shutdown_passes_over_a_follower_with_a_backlog() {
    for peers in [["0", "50 ready=3"], ["0", "50"], ["0 ready=3", "50"]] {
        let mut member = Member::leader(50, peers.map(Some));
        member.run(1);
        member.command(ProtocolCommand::TransferLeadership(None));
        assert_eq!(member.protocol.consensus().transfer, Some(Some(NodeId(3))), "{peers:?}");
    }
}

#[test]
fn replica_that_makes_progress_is_not_hung() {
    let mut member = Member { is_hung: true, ..Member::leader(100, [None, Some("60 ready=3")]) };
    for _ in 0..5 {
        assert_eq!(member.run(15), None);
        member.protocol.on_replica_progress(member.now);
    }
    assert_eq!(member.run(60), Some((3, 20)));
}

/// Member 1 of three. One entry is committed per step.
struct Member {
    protocol: ProtocolRunner<StubProtocol>,
    now: Instant,
    committed: u64,
    applied_max: u64,
    /// Number of steps from a commit until the peers acknowledge it.
    ack_delay: u64,
    silent_since: Instant,
    is_hung: bool,
    keeps_leadership: bool,
    announcement: String,
}

impl Member {
    fn leader(priority: u32, peers: [Option<&str>; 2]) -> Member {
        let stub = StubProtocol {
            configuration: Configuration::of([1, 2, 3].map(NodeId)),
            outputs: Vec::new(),
            transfer: None,
        };
        let options = Options {
            leader_priority: LeaderPriority::new(priority).expect("valid priority"),
            ..Options::default()
        };
        let mut member = Member {
            protocol: ProtocolRunner::new(NodeId(1), stub, options),
            now: Instant::ZERO,
            committed: 100,
            applied_max: u64::MAX,
            ack_delay: 0,
            silent_since: Instant::NEVER,
            is_hung: false,
            keeps_leadership: false,
            announcement: String::new(),
        };
        for (id, text) in (2..).zip(peers) {
            member.reconnect(id);
            member.protocol.on_peer_priority(
                NodeId(id),
                text.map(|text| PriorityAnnouncement::parse(text.as_bytes())),
            );
        }
        member.set_role(Role::Leader);
        member
    }

    /// A leader whose peer 3 has a higher priority.
    fn outranked() -> Member {
        Member::leader(50, [None, Some("100 ready=3")])
    }

    /// Runs until a transfer starts. Returns its target and the elapsed whole seconds.
    fn run(&mut self, seconds: u64) -> Option<(u64, u64)> {
        let start = self.now;
        while self.now.since(start).as_secs() < seconds {
            self.now = self.now + STEP;
            self.committed += 1;
            self.handle(Input::Timeout);
            if !self.is_hung {
                self.command(ProtocolCommand::ProbeResponse);
            }
            self.poll();
            if let Some(to) = self.protocol.consensus_mut().transfer.take() {
                return Some((
                    to.expect("the transfer has a target").0,
                    self.now.since(start).as_secs(),
                ));
            }
        }
        None
    }

    fn poll(&mut self) {
        let followers = (2..=3).filter(|_| self.protocol.role() == Role::Leader);
        let successors = followers
            .map(|id| {
                (NodeId(id), self.committed - self.ack_delay, self.now.min(self.silent_since))
            })
            .collect();
        let mut effects = Vec::new();
        self.protocol.poll_priority(
            self.now,
            |stub| PriorityView {
                configuration: &stub.configuration,
                committed: self.committed,
                applied: self.committed.min(self.applied_max),
                successors,
                election_links: SmallSet::new(),
                keeps_leadership: self.keeps_leadership,
            },
            &mut effects,
        );
        if let Some(ProtocolEffect::AnnouncePriority(announcement)) = effects.first() {
            self.announcement = announcement.to_string();
        }
    }

    fn announcement_after(&mut self, seconds: u64) -> &str {
        assert_eq!(self.run(seconds), None);
        &self.announcement
    }

    fn follow(&mut self, leader: u64) {
        self.set_role(Role::Follower { leader: Some(NodeId(leader)) });
    }

    fn set_role(&mut self, role: Role) {
        self.protocol.consensus_mut().outputs.push(Output::ChangeRole { epoch: 1, role });
        self.handle(Input::Timeout);
    }

    fn reconnect(&mut self, peer: u64) {
        self.handle(Input::Connected { peer: NodeId(peer), link: LinkKind::Peer, incarnation: 1 });
    }

    fn handle(&mut self, input: Input<()>) {
        self.protocol.handle(self.now, input, &mut Vec::new());
    }

    fn command(&mut self, command: ProtocolCommand) {
        self.protocol.on_command(self.now, command, &mut Vec::new());
    }
}

/// Emits the queued outputs, and records a transfer request without acting on it.
struct StubProtocol {
    configuration: Configuration,
    outputs: Vec<Output<(), String>>,
    transfer: Option<Option<NodeId>>,
}

impl Consensus for StubProtocol {
    type Message = ();
    type Decision = String;

    fn step(&mut self, _: Instant, input: Input<()>, out: &mut Vec<Output<(), String>>) {
        if let Input::TransferLeadership { to } = input {
            self.transfer = Some(to);
        }
        out.append(&mut self.outputs);
    }
    fn deadline(&self) -> Instant {
        Instant::NEVER
    }
    fn next(&self) -> Option<Position> {
        Some(Position::new(1, 1))
    }
    fn epoch(&self) -> u64 {
        1
    }
    fn committed(&self) -> Position {
        Position::ZERO
    }
}
