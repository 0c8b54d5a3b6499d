//! Lease timers: a lease never expires early, always expires eventually, and keeps its remaining
//! TTL across leader changes.

use consensus::{Instant, NodeId, Position, StateMachine, WallTime};
use keyspace::{
    Alarm, AlarmAction, AlarmKind, AlarmRequest, Command, Keyspace, KeyspaceResponse,
    LeaseCheckpoint, LeaseFailoverSettings, LeaseGrantRequest, Query, Renewal,
};
use proptest::prelude::*;
use std::collections::BTreeMap;
use std::time::Duration;

const MEMBERS: usize = 3;

fn at(seconds: u64) -> Instant {
    Instant::ZERO + Duration::from_secs(seconds)
}

/// A model cluster with a shared clock and log. Each state machine has applied a prefix of the
/// committed entries.
struct Cluster {
    now: Instant,
    log: Vec<Entry>,
    committed: usize,
    machines: Vec<Keyspace>,
    term: u64,
    leader: usize,
    is_leader_ready: bool,
    /// Earliest permitted expiry of each lease.
    valid_until: BTreeMap<i64, Instant>,
    /// Renewals waiting for their zero checkpoint to commit: (lease id, new expiry, term, index).
    pending_renewals: Vec<(i64, Instant, u64, usize)>,
}

#[derive(Clone)]
struct Entry {
    term: u64,
    command: Option<Command>,
    /// Whether a client proposed the entry, rather than a lease timer.
    is_from_client: bool,
}

impl Cluster {
    fn new() -> Cluster {
        let mut cluster = Cluster {
            now: Instant::ZERO,
            log: Vec::new(),
            committed: 0,
            machines: (0..MEMBERS).map(|_| Keyspace::new()).collect(),
            term: 0,
            leader: 0,
            is_leader_ready: false,
            valid_until: BTreeMap::new(),
            pending_renewals: Vec::new(),
        };
        cluster.elect(0, 0);
        cluster
    }

    fn set_lease_settings(&mut self, settings: LeaseFailoverSettings) {
        self.machines.iter_mut().for_each(|machine| machine.set_lease_settings(settings));
    }

    /// Elects `leader`, whose log retains `kept` uncommitted entries.
    fn elect(&mut self, leader: usize, kept: usize) {
        self.machines[self.leader].on_step_down();
        let kept = self.committed + kept.min(self.log.len() - self.committed);
        self.log.truncate(kept);
        self.term += 1;
        self.leader = leader;
        self.is_leader_ready = false;
        self.log.push(Entry { term: self.term, command: None, is_from_client: false });
        self.apply(leader, self.committed);
    }

    fn propose(&mut self, command: Command) -> bool {
        self.append(command, true)
    }

    fn append(&mut self, command: Command, is_from_client: bool) -> bool {
        if !self.is_leader_ready {
            return false;
        }
        let next = Position::new(self.term, self.log.len() as u64 + 1);
        let command =
            self.machines[self.leader].prepare(next, WallTime::default(), NodeId(1), command);
        self.log.push(Entry { term: self.term, command: Some(command), is_from_client });
        true
    }

    /// Commits up to `entries` more entries.
    fn commit(&mut self, entries: usize) {
        let upto = self.log.len().min(self.committed + entries);
        while self.committed < upto {
            let Entry { term, command, is_from_client } = self.log[self.committed].clone();
            self.committed += 1;
            match command {
                Some(Command::LeaseGrant(LeaseGrantRequest { id, ttl })) if !self.exists(id) => {
                    self.valid_until.insert(id, self.now + Duration::from_secs(ttl.max(2) as u64));
                    // Drop pending renewals of an earlier lease with the same id.
                    self.pending_renewals.retain(|renewal| renewal.0 != id);
                }
                Some(Command::LeaseRevoke { id }) if self.exists(id) && !is_from_client => {
                    let valid_until = self.valid_until[&id];
                    assert!(
                        self.now >= valid_until,
                        "lease {id} was valid until {valid_until} but expired at {}",
                        self.now
                    );
                }
                _ => {}
            }
            self.apply(self.leader, self.committed);
            if term == self.term && !self.is_leader_ready {
                self.is_leader_ready = true;
                self.machines[self.leader].lead(self.now);
            }
            let current_term = self.term;
            let index = self.committed;
            let completed: Vec<_> = self
                .pending_renewals
                .extract_if(.., |renewal| renewal.3 <= index || renewal.2 != current_term)
                .collect();
            for (id, until, term, _) in completed {
                if term == current_term && self.exists(id) {
                    self.extend_validity(id, until);
                }
            }
        }
    }

    fn extend_validity(&mut self, id: i64, until: Instant) {
        let valid_until = self.valid_until.get_mut(&id).expect("lease was granted");
        *valid_until = until.max(*valid_until);
    }

    /// Followers apply lazily: a member catches up when it is elected.
    fn apply(&mut self, member: usize, upto: usize) {
        let machine = &mut self.machines[member];
        machine.set_time(self.now, WallTime::default());
        while (machine.applied().index as usize) < upto {
            let index = machine.applied().index as usize;
            let Entry { term, command, .. } = self.log[index].clone();
            let position = Position::new(term, index as u64 + 1);
            match command {
                None => machine.skip(position),
                Some(command) => drop(machine.apply(position, command, &mut Vec::new())),
            }
        }
    }

    fn exists(&mut self, id: i64) -> bool {
        self.remaining_and_checkpoint(id).is_some()
    }

    fn remaining_and_checkpoint(&mut self, id: i64) -> Option<(Option<i64>, i64)> {
        self.machines[self.leader].set_time(self.now, WallTime::default());
        match self.machines[self.leader].read(Query::Lease { id, keys: false }) {
            Ok(KeyspaceResponse::Lease { lease, .. }) => {
                lease.map(|lease| (lease.expires_in, lease.remaining_ttl))
            }
            other => panic!("{other:?}"),
        }
    }

    /// Renews a lease the way the server does.
    fn renew(&mut self, id: i64) -> Option<Renewal> {
        let leader = self.leader;
        self.machines[leader].set_time(self.now, WallTime::default());
        let renewal = match self.machines[leader].read_mut(Query::LeaseRenew { id }) {
            Ok(KeyspaceResponse::LeaseRenewal(renewal)) => renewal,
            Err(keyspace::KeyspaceError::LeaseNotFound) => return None,
            other => panic!("{other:?}"),
        };
        match renewal {
            Renewal::Renewed { ttl, checkpointed } => {
                let until = self.now + Duration::from_secs(ttl as u64);
                if checkpointed {
                    assert!(self.propose(Command::LeaseCheckpoint(vec![LeaseCheckpoint {
                        id,
                        remaining_ttl: 0
                    }])));
                    self.pending_renewals.push((id, until, self.term, self.log.len()));
                } else {
                    self.extend_validity(id, until);
                }
            }
            Renewal::Expired => {
                assert!(self.now >= self.valid_until[&id], "lease {id} expired early")
            }
            Renewal::NotLeader => assert!(!self.is_leader_ready),
        }
        Some(renewal)
    }

    /// Advances time by `duration`, polling the leader's lease timers at each deadline.
    fn advance(&mut self, duration: Duration, commits: bool) {
        let end = self.now + duration;
        loop {
            let leader = self.leader;
            let deadline = self.machines[leader].deadline();
            if !self.is_leader_ready || deadline > end {
                break;
            }
            self.now = self.now.max(deadline);
            let due = self.machines[leader].due(self.now);
            assert!(self.machines[leader].deadline() > self.now, "the deadline did not advance");
            for command in due {
                let mut uncommitted =
                    self.log[self.committed..].iter().filter(|entry| entry.term == self.term);
                let is_duplicate = matches!(command, Command::LeaseRevoke { .. })
                    && uncommitted.any(|entry| entry.command.as_ref() == Some(&command));
                assert!(!is_duplicate, "{command:?} is already in the log");
                assert!(self.append(command, false));
            }
            if commits {
                self.commit(usize::MAX - self.committed);
            }
        }
        self.now = end;
    }

    fn commit_all(&mut self) {
        self.commit(usize::MAX - self.committed);
    }
}

#[derive(Clone, Debug)]
enum Step {
    Grant(i64, i64),
    Revoke(i64),
    Renew(i64),
    Commit(usize),
    /// Milliseconds, and whether proposals made in that time commit immediately.
    Advance(u64, bool),
    Elect(usize, usize),
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let id = 1..5_i64;
    let step = prop_oneof![
        2 => (id.clone(), prop_oneof![Just(0), 2..12_i64, 100..2000_i64]).prop_map(|(id, ttl)| Step::Grant(id, ttl)),
        1 => id.clone().prop_map(Step::Revoke),
        6 => id.prop_map(Step::Renew),
        4 => (1..4_usize).prop_map(Step::Commit),
        8 => (prop_oneof![0..1500_u64, 1000..10_000_u64, 100_000..400_000_u64], any::<bool>()).prop_map(|(ms, all)| Step::Advance(ms, all)),
        2 => (0..MEMBERS, 0..4_usize).prop_map(|(leader, kept)| Step::Elect(leader, kept)),
    ];
    proptest::collection::vec(step, 1..120)
}

#[test]
fn lease_expires_if_a_no_op_replaces_its_revocation() {
    let mut machine: Keyspace = Keyspace::new();
    machine.lead(at(0));
    machine
        .apply(
            Position::new(1, 1),
            Command::LeaseGrant(LeaseGrantRequest { id: 7, ttl: 10 }),
            &mut Vec::new(),
        )
        .unwrap();
    machine.prepare(
        Position::new(1, 2),
        WallTime::default(),
        NodeId(1),
        Command::LeaseRevoke { id: 7 },
    );
    machine.skip(Position::new(1, 2));
    assert!(!machine.due(at(9)).contains(&Command::LeaseRevoke { id: 7 }));
    assert_eq!(machine.due(at(11)), [Command::LeaseRevoke { id: 7 }]);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(512))]

    #[test]
    fn leases_expire_eventually_but_never_early(steps in steps()) {
        let mut cluster = Cluster::new();
        // The failover extension would mask lost TTL.
        cluster.set_lease_settings(LeaseFailoverSettings { extension: Duration::ZERO, checkpoints: true });
        cluster.commit_all();
        for step in steps {
            match step {
                Step::Grant(id, ttl) => drop(cluster.propose(Command::LeaseGrant(LeaseGrantRequest { id, ttl }))),
                Step::Revoke(id) => drop(cluster.propose(Command::LeaseRevoke { id })),
                // A renewal is a linearizable read: all entries committed before it are applied,
                // and the leader has committed in its term.
                Step::Renew(id) if cluster.is_leader_ready => drop(cluster.renew(id)),
                Step::Renew(_) => {}
                Step::Commit(entries) => cluster.commit(entries),
                Step::Advance(ms, commits) => cluster.advance(Duration::from_millis(ms), commits),
                Step::Elect(leader, kept) => cluster.elect(leader, kept),
            }
        }
        // Every lease eventually expires.
        cluster.commit_all();
        for _ in 0..3 {
            cluster.advance(Duration::from_secs(2100), true);
        }
        for id in 1..5 {
            let exists = cluster.exists(id);
            prop_assert!(!exists, "lease {id} never expires");
        }
        for member in 0..MEMBERS {
            cluster.apply(member, cluster.committed);
            prop_assert_eq!(cluster.machines[member].read(Query::Leases), cluster.machines[cluster.leader].read(Query::Leases));
        }
    }

    /// A leader change at most doubles the remaining TTL of an unrenewed lease, plus the extension.
    #[test]
    fn remaining_ttl_survives_leader_change(ttl in 2..3000_i64, elapsed_fraction in 0.0..1.0_f64) {
        let mut cluster = Cluster::new();
        cluster.commit_all();
        cluster.propose(Command::LeaseGrant(LeaseGrantRequest { id: 7, ttl }));
        cluster.commit_all();
        cluster.advance(Duration::from_secs_f64(ttl as f64 * elapsed_fraction), true);
        let Some((Some(remaining), _)) = cluster.remaining_and_checkpoint(7) else { return Ok(()) };
        cluster.elect(1, 0);
        cluster.commit_all();
        let (Some(new_remaining), _) = cluster.remaining_and_checkpoint(7).unwrap() else { panic!("the leader reports no remaining TTL") };
        prop_assert!(new_remaining >= remaining, "remaining TTL is {new_remaining}, was {remaining}");
        prop_assert!(new_remaining <= (2 * remaining + 4).min(remaining + 302), "remaining TTL is {new_remaining}, was {remaining}");
    }
}

#[test]
fn timely_renewals_append_no_entries() {
    let mut cluster = Cluster::new();
    cluster.commit_all();
    for id in 1..=10 {
        cluster.propose(Command::LeaseGrant(LeaseGrantRequest { id, ttl: 60 }));
    }
    cluster.commit_all();
    let entries = cluster.log.len();
    for _ in 0..100 {
        cluster.advance(Duration::from_secs(20), true);
        for id in 1..=10 {
            assert_eq!(cluster.renew(id), Some(Renewal::Renewed { ttl: 60, checkpointed: false }));
        }
    }
    assert_eq!(cluster.log.len(), entries);
}

#[test]
fn leader_stall_extends_lease() {
    let mut cluster = Cluster::new();
    cluster.commit_all();
    cluster.propose(Command::LeaseGrant(LeaseGrantRequest { id: 1, ttl: 10 }));
    cluster.commit_all();
    cluster.machines[cluster.leader].stalled(Duration::from_secs(8));
    cluster.advance(Duration::from_secs(17), true);
    assert!(matches!(cluster.renew(1), Some(Renewal::Renewed { ttl: 10, .. })));
    cluster.advance(Duration::from_secs(11), true);
    assert!(
        !matches!(cluster.renew(1), Some(Renewal::Renewed { .. })),
        "the stall is credited only once"
    );
}

#[test]
fn leader_stall_does_not_revive_lease_with_proposed_expiry() {
    let mut cluster = Cluster::new();
    cluster.commit_all();
    cluster.propose(Command::LeaseGrant(LeaseGrantRequest { id: 1, ttl: 10 }));
    cluster.commit_all();
    cluster.advance(Duration::from_secs(11), false);
    assert_eq!(cluster.log.last().unwrap().command, Some(Command::LeaseRevoke { id: 1 }));

    // The stall moves the expiry time into the future, but the revocation will still commit.
    cluster.machines[cluster.leader].stalled(Duration::from_secs(8));
    assert_eq!(cluster.renew(1), Some(Renewal::Expired));
    cluster.commit_all();
    assert_eq!(cluster.renew(1), None);
}

#[test]
fn renewal_clears_checkpoint_before_responding() {
    let mut cluster = Cluster::new();
    cluster.commit_all();
    cluster.propose(Command::LeaseGrant(LeaseGrantRequest { id: 7, ttl: 60 }));
    cluster.commit_all();
    // The checkpoint is appended but not applied, so the next leader would inherit it.
    cluster.advance(Duration::from_secs(31), false);
    assert_eq!(cluster.remaining_and_checkpoint(7), Some((Some(29), 0)));
    assert_eq!(cluster.renew(7), Some(Renewal::Renewed { ttl: 60, checkpointed: true }));
    cluster.commit(1);
    assert_eq!(cluster.remaining_and_checkpoint(7), Some((Some(60), 30)));
    cluster.commit(1);
    assert_eq!(cluster.remaining_and_checkpoint(7), Some((Some(60), 0)));
    assert_eq!(cluster.renew(7), Some(Renewal::Renewed { ttl: 60, checkpointed: false }));
}

#[test]
fn renewal_accounts_for_unappended_checkpoint() {
    let mut cluster = Cluster::new();
    cluster.commit_all();
    cluster.propose(Command::LeaseGrant(LeaseGrantRequest { id: 7, ttl: 60 }));
    cluster.commit_all();
    cluster.now = cluster.now + Duration::from_secs(30);
    let due = cluster.machines[cluster.leader].due(cluster.now);
    let half = LeaseCheckpoint { id: 7, remaining_ttl: 30 };
    assert_eq!(due, [Command::LeaseCheckpoint(vec![half])]);
    // Reads are served before due commands are appended.
    assert_eq!(cluster.machines[cluster.leader].read_mut(Query::LeaseRenew { id: 7 }), {
        Ok(KeyspaceResponse::LeaseRenewal(Renewal::Renewed { ttl: 60, checkpointed: true }))
    });
    for command in due {
        assert!(cluster.append(command, false));
    }
    assert_eq!(cluster.renew(7), Some(Renewal::Renewed { ttl: 60, checkpointed: true }));
    cluster.commit_all();
    assert_eq!(cluster.remaining_and_checkpoint(7), Some((Some(60), 0)));
    assert_eq!(cluster.renew(7), Some(Renewal::Renewed { ttl: 60, checkpointed: false }));
}

#[test]
fn only_leader_runs_lease_timers() {
    let mut follower = Keyspace::<keyspace::MemoryValues>::new();
    let position = |index| Position::new(1, index);
    follower
        .apply(
            position(1),
            Command::LeaseGrant(LeaseGrantRequest { id: 7, ttl: 5 }),
            &mut Vec::new(),
        )
        .unwrap();
    follower.set_time(at(100), WallTime::default());
    assert_eq!(follower.deadline(), Instant::NEVER);
    assert_eq!(follower.due(at(100)), []);
    assert_eq!(
        follower.read_mut(Query::LeaseRenew { id: 7 }),
        Ok(KeyspaceResponse::LeaseRenewal(Renewal::NotLeader))
    );
    follower.lead(at(100));
    assert_eq!(follower.deadline(), at(103), "half the remaining TTL, including the extension");
    assert_eq!(follower.due(at(106)), [Command::LeaseRevoke { id: 7 }]);
    assert_eq!(
        follower.read_mut(Query::LeaseRenew { id: 7 }),
        Ok(KeyspaceResponse::LeaseRenewal(Renewal::Expired))
    );
    follower.on_step_down();
    assert_eq!(follower.deadline(), Instant::NEVER);
    assert_eq!(follower.due(at(200)), []);
}

#[test]
fn expired_leases_are_revoked_in_batches_of_100() {
    let mut cluster = Cluster::new();
    cluster.commit_all();
    for id in 1..=2000 {
        cluster.propose(Command::LeaseGrant(LeaseGrantRequest { id, ttl: 5 }));
    }
    cluster.commit_all();
    cluster.advance(Duration::from_millis(4999), true);
    let machine = &mut cluster.machines[0];
    let mut revoked_at = Vec::new();
    while revoked_at.len() < 2000 {
        let now = machine.deadline();
        let due = machine.due(now);
        let revocations =
            due.iter().filter(|command| matches!(command, Command::LeaseRevoke { .. })).count();
        assert!((1..=100).contains(&revocations), "{due:?}");
        revoked_at.extend(std::iter::repeat_n(now, revocations));
    }
    assert_eq!((revoked_at[0], revoked_at[1999]), (at(5), at(5) + Duration::from_millis(1900)));
}

#[test]
fn leader_change_staggers_expiries() {
    let mut cluster = Cluster::new();
    cluster.commit_all();
    for id in 1..=2000 {
        cluster.propose(Command::LeaseGrant(LeaseGrantRequest { id, ttl: 60 }));
    }
    cluster.commit_all();
    cluster.elect(1, 0);
    cluster.commit_all();
    let mut remaining = |id| cluster.remaining_and_checkpoint(id).unwrap().0.unwrap();
    assert_eq!(
        (remaining(1), remaining(750), remaining(751), remaining(1500), remaining(2000)),
        (61, 61, 62, 62, 63)
    );
}

#[test]
fn checkpoints_can_be_disabled() {
    let mut cluster = Cluster::new();
    cluster.set_lease_settings(LeaseFailoverSettings {
        checkpoints: false,
        ..LeaseFailoverSettings::default()
    });
    cluster.commit_all();
    cluster.propose(Command::LeaseGrant(LeaseGrantRequest { id: 7, ttl: 60 }));
    cluster.commit_all();
    let entries = cluster.log.len();
    cluster.advance(Duration::from_secs(59), true);
    assert_eq!((cluster.log.len(), cluster.exists(7)), (entries, true));
    cluster.advance(Duration::from_secs(1), true);
    assert_eq!((cluster.log.len(), cluster.exists(7)), (entries + 1, false));
}

#[test]
fn revocation_blocked_by_alarm_is_retried() {
    let mut cluster = Cluster::new();
    cluster.commit_all();
    cluster.propose(Command::LeaseGrant(LeaseGrantRequest { id: 7, ttl: 5 }));
    let alarm =
        |action| Command::Alarm(AlarmRequest { action, member: 1, alarm: AlarmKind::Corrupt });
    cluster.propose(alarm(AlarmAction::Activate));
    cluster.commit_all();
    cluster.advance(Duration::from_secs(10), true);
    assert!(cluster.exists(7));
    cluster.propose(alarm(AlarmAction::Deactivate));
    cluster.commit_all();
    assert_eq!(cluster.machines[0].status().alarms, Vec::<Alarm>::new());
    cluster.advance(Duration::from_secs(3), true);
    assert!(!cluster.exists(7));
    let Ok(KeyspaceResponse::LeaseCounts(counts)) = cluster.machines[0].read(Query::LeaseCounts)
    else {
        panic!("expected lease counts")
    };
    assert_eq!((counts.granted, counts.revoked, counts.expired), (1, 1, 1));
}
