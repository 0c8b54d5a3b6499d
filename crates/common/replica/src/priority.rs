//! Moves leadership to the healthy voter with the highest priority.
//!
//! Elections ignore priorities. Each member sends its peers a [`PriorityAnnouncement`], and the
//! leader starts an ordinary leadership transfer (Raft thesis §3.10) once a voter of higher
//! priority has been healthy throughout its probation.
//!
//! A voter is *healthy* while all of these hold:
//!
//! - It responds to the leader, and acknowledges each entry soon after its commit.
//! - It reports that it is ready (`readiness`). Only the member itself can observe its state
//!   machine, so a leader would otherwise return leadership to a member that gave it away because
//!   that state machine hangs.
//! - It reports links to as many voters as the leader has, so the transfer leaves no fewer voters
//!   with a leader.
//!
//! A follower that is behind with applying entries announces the lowest priority until it has
//! caught up. A departing leader therefore passes it over, even if no member has set a priority.
//!
//! A member that does not support priorities has the default one, and only the first condition
//! applies to it. Failed transfers and short tenures lengthen the probation (`probation`).
//! Durations are multiples of an *interval*, which is [`Options::stall_timeout`]. The policy has no
//! timer: heartbeats make the driver poll it at least once per interval.
//!
//! **Safety.** The only action is `Input::TransferLeadership`, which an operator may request at any
//! time. A stale or wrong announcement can therefore cost an election, but never a write. Priority
//! strictly increases with each such transfer, so transfers cannot form a cycle. While all known
//! priorities are the default, the policy does nothing.
//!
//! # Other transfers
//!
//! | Event | Behavior |
//! |---|---|
//! | Graceful shutdown | The healthy voter with the highest priority takes over, without probation |
//! | Hung state machine | The same. The former leader declines priority transfers for 5 minutes, and for as long as the hang lasts |
//! | Slow disk | The former leader declines until a log write is fast again |
//! | ZooKeeper restore | The restoring server keeps leadership until the restore ends |
//!
//! A member needs several seconds to notice a silently broken link. A transfer in that window can
//! fail and cost an election.

mod announcement;
mod lag;
mod probation;
mod readiness;

pub use announcement::{LeaderPriority, PriorityAnnouncement};

use crate::Options;
use alloc::vec::Vec;
use consensus::{Configuration, Instant, NodeId, SmallMap, SmallSet};
use core::cmp::Reverse;
use core::fmt;
use core::time::Duration;
use lag::LagTracker;
use probation::{PROBATION_INTERVALS, Probations};
use readiness::Readiness;

/// Minimum interval. Short configured timeouts do not make disks or networks any faster.
const INTERVAL_MIN: Duration = Duration::from_millis(500);
/// Maximum silence of a healthy follower, in intervals. An idle ZooKeeper leader pings once per
/// interval.
const SILENCE_INTERVALS_MAX: u32 = 2;
/// Time, in intervals, after which an unchanged announcement is repeated.
const ANNOUNCEMENT_INTERVALS: u32 = 4;

/// The protocol state that the priority policy needs. Log positions are Raft indexes or zxids.
#[derive(Debug)]
pub struct PriorityView<'a> {
    /// The current membership.
    pub configuration: &'a Configuration,
    /// The last committed position.
    pub committed: u64,
    /// The last applied position.
    pub applied: u64,
    /// On a leader, the voters that could take over, each with its acknowledged position and the
    /// time of its last message.
    pub successors: Vec<(NodeId, u64, Instant)>,
    /// Peers with an open election link. ZooKeeper only: its followers have no other links to each
    /// other.
    pub election_links: SmallSet<NodeId>,
    /// Whether this member must keep its leadership for now, for example during a restore.
    pub keeps_leadership: bool,
}

/// A leader's decision to transfer leadership to a voter of higher priority.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PriorityTransfer {
    /// The target.
    pub peer: NodeId,
    /// The target's priority.
    pub peer_priority: u32,
    /// The leader's priority.
    pub priority: u32,
}

impl fmt::Display for PriorityTransfer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let PriorityTransfer { peer, peer_priority, priority } = self;
        write!(
            f,
            "prefers {peer} as leader: its leader priority of {peer_priority} is higher than \
             {priority}"
        )
    }
}

/// One member's state of the policy.
#[derive(Clone)]
pub(crate) struct PriorityPolicy {
    priority: LeaderPriority,
    interval: Duration,
    /// Each peer's last announcement, or `None` if the peer does not support priorities. An absent
    /// peer is never a target.
    peers: SmallMap<NodeId, Option<PriorityAnnouncement>>,
    pub(crate) readiness: Readiness,
    announced: Option<(PriorityAnnouncement, Instant)>,
    probations: Probations,
    /// Empty unless this member leads.
    followers: SmallMap<NodeId, FollowerHealth>,
    polled_at: Instant,
    preferred_successor: Option<NodeId>,
}

#[derive(Clone, Default)]
struct FollowerHealth {
    priority: LeaderPriority,
    ack_lag: LagTracker,
    acked: u64,
    last_contact: Instant,
    /// Whether the follower acknowledges each entry soon after its commit.
    is_caught_up: bool,
    healthy_since: Option<Instant>,
}

impl PriorityPolicy {
    pub(crate) fn new(options: &Options) -> PriorityPolicy {
        let interval = options.stall_timeout.max(INTERVAL_MIN);
        PriorityPolicy {
            priority: options.leader_priority,
            interval,
            peers: SmallMap::new(),
            readiness: Readiness::new(interval),
            announced: None,
            probations: Probations::new(interval),
            followers: SmallMap::new(),
            polled_at: Instant::ZERO,
            preferred_successor: None,
        }
    }

    pub(crate) fn is_active(&self) -> bool {
        // The end of a backlog must be announced too.
        let announcements = self
            .peers
            .values()
            .flatten()
            .chain(self.announced.iter().map(|(announcement, _)| announcement));
        let mut priorities = announcements
            .map(|announcement| announcement.priority)
            .chain([self.current_priority()]);
        priorities.any(|priority| priority != LeaderPriority::default())
    }

    fn current_priority(&self) -> LeaderPriority {
        if self.readiness.is_behind { LeaderPriority::LOWEST } else { self.priority }
    }

    pub(crate) fn on_announcement(
        &mut self,
        peer: NodeId,
        announcement: Option<PriorityAnnouncement>,
    ) {
        self.peers.insert(peer, announcement);
    }

    /// Restarts a peer's probation.
    pub(crate) fn on_link_changed(&mut self, peer: NodeId) {
        self.followers.remove(&peer);
        self.preferred_successor.take_if(|successor| *successor == peer);
    }

    /// The target for a transfer that names none. `None` if priorities make no difference, so that
    /// the protocol chooses.
    pub(crate) fn preferred_successor(&self) -> Option<NodeId> {
        if self.is_active() { self.preferred_successor } else { None }
    }

    /// Returns this member's announcement if it has changed or is due to be repeated.
    pub(crate) fn announce(
        &mut self,
        now: Instant,
        reachable_voters: Option<usize>,
    ) -> Option<PriorityAnnouncement> {
        let announcement =
            PriorityAnnouncement { priority: self.current_priority(), reachable_voters };
        let is_current = |(last, at)| {
            last == announcement && now.since(at) < self.interval * ANNOUNCEMENT_INTERVALS
        };
        if self.announced.is_some_and(is_current) {
            return None;
        }
        self.announced = Some((announcement, now));
        Some(announcement)
    }

    /// Updates the health of the followers. `leader` is the serving leader, if any.
    pub(crate) fn observe(
        &mut self,
        now: Instant,
        leader: Option<NodeId>,
        view: &PriorityView<'_>,
    ) {
        self.probations.observe_leader(now, leader);

        // After a pause of this process, it is unknown whether a follower stayed healthy meanwhile.
        let silence_max = self.interval * SILENCE_INTERVALS_MAX;
        let was_paused = now.since(core::mem::replace(&mut self.polled_at, now)) > silence_max;
        let responsive = view
            .successors
            .iter()
            .filter(|&&(_, _, last_contact)| now.since(last_contact) <= silence_max);
        self.followers.retain(|id, _| {
            !was_paused && responsive.clone().any(|(successor, ..)| successor == id)
        });

        let voters = responsive.clone().count() + 1;
        for &(id, acked, last_contact) in responsive {
            let (priority, is_ready) = match self.peers.get(&id) {
                Some(Some(peer)) => (peer.priority, peer.reachable_voters >= Some(voters)),
                Some(None) => (LeaderPriority::default(), true),
                None => (LeaderPriority::default(), false),
            };

            let follower = self.followers.get_or_default(id);
            // Proposals are blocked while the target of a transfer catches up.
            follower.is_caught_up =
                follower.ack_lag.update(now, view.committed, acked) <= self.interval / 2;
            follower.healthy_since =
                (is_ready && follower.is_caught_up).then(|| follower.healthy_since.unwrap_or(now));
            follower.priority = priority;
            follower.acked = acked;
            follower.last_contact = last_contact;
        }

        self.preferred_successor = self.choose_successor(view.configuration);
    }

    /// Returns the transfer to start now, if any.
    pub(crate) fn take_transfer(&mut self, now: Instant) -> Option<PriorityTransfer> {
        let candidates =
            self.followers.iter().filter(|(_, follower)| follower.priority > self.priority);
        let candidates = candidates.filter_map(|(&id, follower)| {
            Some((id, follower, follower.healthy_since? + self.probations.duration(now, id)))
        });

        // Waiting briefly for a better candidate saves a second transfer.
        let wait_until = candidates.clone().map(|(.., eligible_at)| eligible_at).min()?
            + self.interval * PROBATION_INTERVALS;
        let (peer, follower, eligible_at) = candidates
            .filter(|&(.., eligible_at)| eligible_at <= wait_until)
            .max_by_key(|&(_, follower, eligible_at)| (follower.priority, Reverse(eligible_at)))?;

        // Start only right after a response: the target may have failed since an older one.
        if now < eligible_at || now.since(follower.last_contact) > self.interval / 10 {
            return None;
        }

        let transfer = PriorityTransfer {
            peer,
            peer_priority: follower.priority.get(),
            priority: self.priority.get(),
        };
        self.probations.on_transfer(now, peer);
        self.followers.clear();
        Some(transfer)
    }

    /// A departing leader needs a successor at once, so there is no probation.
    fn choose_successor(&self, configuration: &Configuration) -> Option<NodeId> {
        // Even a follower that is not ready, for example because it has just resigned, is better
        // than one with a backlog.
        let has_lowest =
            self.followers.values().any(|follower| follower.priority == LeaderPriority::LOWEST);
        let candidates = self
            .followers
            .iter()
            .filter(|(_, it)| it.healthy_since.is_some() || has_lowest && it.is_caught_up);
        let rank = |it: &FollowerHealth| {
            (
                it.priority > LeaderPriority::LOWEST,
                it.healthy_since.is_some(),
                it.priority,
                it.acked,
            )
        };
        let (&id, best) = candidates.max_by_key(|(_, follower)| rank(follower))?;

        let outranks_another =
            self.followers.values().any(|follower| follower.priority < best.priority);
        // If no quorum would remain, the protocol decides whether a transfer is useful.
        (outranks_another && configuration.is_quorum(|voter| self.followers.contains_key(&voter)))
            .then_some(id)
    }
}
