//! Decides what a member does when its disk fills up.
//!
//! | Its disk | The other voters | The member |
//! |---|---|---|
//! | Low or fuller | have no quorum with room | raises NOSPACE, so that only deletes and compactions remain |
//! | Low | have a quorum with room | continues, because an alarm would stop a healthy majority |
//! | Full | have a quorum with room | *suspends*: it still votes, but takes no entries and serves no clients |
//! | Exhausted, or full and suspended | have a quorum with more room | suspends, or stays suspended |
//!
//! Suspension never costs the quorum. Among the suspended members, take the one with the most room:
//! a quorum has more, and so has no suspended member. It is no risk to safety either, because Raft
//! tolerates lost appends.
//!
//! A suspended member misses the compaction that would free its disk, so it needs the leader's
//! smaller snapshot. If that does not fit beside its data file, it *discards* the file and
//! continues as a witness, as after corruption. It keeps its log and its vote. Only a member
//! without room does so, and only while a quorum has room and intact data files.

use alloc::vec::Vec;
use consensus::Instant;
use core::fmt;
use core::time::Duration;
use replica::SpaceLevel;

/// Minimum and maximum pause after a snapshot did not fit.
const TRANSFER_PAUSE_MIN: Duration = Duration::from_secs(1);
const TRANSFER_PAUSE_MAX: Duration = Duration::from_secs(30);

/// Less space than this beyond the reserve counts as none.
const SPARE_BYTES_MIN: u64 = 1 << 20;

/// A snapshot is worth its transfer if it shrinks the data by more than the size divided by this
/// value.
const RELIEF_DIVISOR: u64 = 8;

/// What a member tells its peers about its storage. Go members and earlier releases have the
/// default.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct StorageCondition {
    /// The level of its fullest disk.
    pub space: SpaceLevel,
    /// The size of its keyspace, including the history.
    pub data_bytes: Option<u64>,
    /// Whether it takes no entries.
    pub is_suspended: bool,
    /// Whether it lacks its data file or entries of its log.
    pub is_repairing: bool,
    /// Whether it has an [impairment](replica::Impairment), is still starting, or is receiving a
    /// snapshot.
    pub is_impaired: bool,
    /// Whether it has closed its client ports.
    pub is_withdrawn: bool,
}

/// A member's knowledge of the cluster's disks.
#[derive(Debug)]
pub struct SpaceView<'a> {
    /// This member's condition.
    pub own: StorageCondition,
    /// The space on its disk beyond the reserve.
    pub spare_bytes: u64,
    /// See [`replica::SpaceLimits::shortfall`].
    pub shortfall_bytes: u64,
    /// Whether the last snapshot did not fit on its disk.
    pub has_failed_transfer: bool,
    /// Whether this member votes.
    pub is_voter: bool,
    /// The other voters. `None` is one that is not connected.
    pub other_voters: &'a [Option<StorageCondition>],
    /// Whether a voter was lost, or this member has started, less than a request timeout ago.
    pub is_absence_recent: bool,
    /// The leader, if it is another member.
    pub leader: Option<StorageCondition>,
}

/// The result of [`SpaceView::decide`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SpaceAction {
    /// Take entries and writes.
    Proceed,
    /// Take entries, and keep the NOSPACE alarm raised.
    RaiseAlarm,
    /// Give up leadership, then take no entries.
    Suspend,
}

/// Spaces out snapshot transfers that fail for lack of space. Each one fills the disk.
#[derive(Debug, Default)]
pub struct TransferBackoff {
    pause: Duration,
    retry_at: Instant,
}

impl StorageCondition {
    /// Whether the member counts as healthy in a membership change.
    pub fn is_fit(self) -> bool {
        !self.is_suspended && !self.is_repairing
    }

    /// Whether the member may be the target of a leadership transfer.
    pub fn can_lead(self) -> bool {
        self.is_fit() && !self.is_withdrawn
    }

    /// Whether the member could take over the clients of another.
    pub fn can_serve(self) -> bool {
        self.is_fit() && !self.is_impaired
    }

    /// Whether this member has compacted history that the suspended `peer` still stores. A snapshot
    /// then frees the peer's disk, whereas the log would first fill it further.
    pub fn can_relieve(self, peer: StorageCondition) -> bool {
        self.data_bytes
            .zip(peer.data_bytes)
            .is_some_and(|(own, peer)| own < peer - peer / RELIEF_DIVISOR)
    }

    /// The inverse of `Display`. Unknown words are ignored, so that later releases can add some.
    pub fn parse(text: &[u8]) -> StorageCondition {
        let words = || core::str::from_utf8(text).unwrap_or_default().split_whitespace();
        StorageCondition {
            space: SpaceLevel::ALL
                .into_iter()
                .find(|level| words().any(|word| word == level.name()))
                .unwrap_or_default(),
            data_bytes: words().find_map(|word| word.strip_prefix("data=")?.parse().ok()),
            is_suspended: words().any(|word| word == "suspended"),
            is_repairing: words().any(|word| word == "repairing"),
            is_impaired: words().any(|word| word == "impaired"),
            is_withdrawn: words().any(|word| word == "withdrawn"),
        }
    }
}

impl fmt::Display for StorageCondition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.space.name())?;
        if let Some(bytes) = self.data_bytes {
            write!(f, " data={bytes}")?;
        }
        let flags = [
            (self.is_suspended, " suspended"),
            (self.is_repairing, " repairing"),
            (self.is_impaired, " impaired"),
            (self.is_withdrawn, " withdrawn"),
        ];
        flags.into_iter().filter(|(is_set, _)| *is_set).try_for_each(|(_, word)| f.write_str(word))
    }
}

impl SpaceView<'_> {
    /// See the [module documentation](self).
    pub fn decide(&self) -> SpaceAction {
        let own = self.own.space;
        // With its index, a small value can take up to twice its size in the data file.
        let snapshot_helps = self.leader.is_some_and(|leader| {
            leader.can_relieve(self.own)
                && leader.data_bytes.is_some_and(|bytes| bytes.saturating_mul(2) < self.spare_bytes)
        });

        // The transfer itself may leave the disk full. And if another program has taken the
        // headroom, there is none to protect: the reserve keeps this member's clients served, as Go
        // etcd's preallocated log does.
        let suspends_at = if snapshot_helps || self.spare_bytes < SPARE_BYTES_MIN {
            SpaceLevel::Exhausted
        } else {
            SpaceLevel::Full
        };
        // If the others are low too, the alarm stops the writes, and this member must not miss the
        // compaction that follows.
        let peer_limit =
            if own == SpaceLevel::Full && !self.own.is_suspended { SpaceLevel::Low } else { own };
        if own >= suspends_at
            && self.others_form_quorum(|peer| peer.is_some_and(|peer| peer.space < peer_limit))
        {
            return SpaceAction::Suspend;
        }

        // While there is headroom, the restart of a peer is no reason to reject writes.
        let can_wait = own == SpaceLevel::Low || own == SpaceLevel::Full && self.is_absence_recent;
        let has_room = |peer: Option<StorageCondition>| {
            peer.map_or(can_wait, |peer| peer.space < SpaceLevel::Low)
        };
        if own >= SpaceLevel::Low && self.is_voter && !self.others_form_quorum(has_room) {
            SpaceAction::RaiseAlarm
        } else {
            SpaceAction::Proceed
        }
    }

    /// Whether the leader's snapshot fits only in place of this member's data file, and the cluster
    /// can spare that file.
    pub fn should_discard_data(&self) -> bool {
        if self.own.is_repairing {
            return false;
        }
        let Some(leader) = self.leader else { return false };
        // Without a shortfall, the full disk is a separate one for the log.
        let awaits_relief =
            self.own.is_suspended && self.shortfall_bytes > 0 && leader.can_relieve(self.own);
        // The disk may have grown since the last transfer.
        let has_room = self.own.space < SpaceLevel::Low
            && leader.data_bytes.is_some_and(|bytes| bytes.saturating_mul(2) < self.spare_bytes);
        let is_stuck =
            awaits_relief || self.has_failed_transfer && self.own.is_withdrawn && !has_room;

        let freed_bytes = self
            .own
            .data_bytes
            .zip(leader.data_bytes)
            .and_then(|(own, leader)| own.checked_sub(leader));
        let is_intact = |peer: StorageCondition| peer.can_serve() && peer.space < SpaceLevel::Low;
        is_stuck
            && freed_bytes >= Some(self.shortfall_bytes)
            && self.others_form_quorum(|peer| peer.is_some_and(is_intact))
    }

    /// Whether the log may lose the entries that are kept for slow followers. A voter that is down
    /// then needs a snapshot, and its disk is probably as full as this one.
    pub fn may_trim_log(&self) -> bool {
        let snapshot_fits =
            self.own.data_bytes.is_some_and(|bytes| bytes.saturating_mul(2) < self.spare_bytes);
        snapshot_fits
            || self.own.space >= SpaceLevel::Full
            || self.other_voters.iter().all(Option::is_some)
    }

    /// Whether the connected voters with room form a quorum, so that no disk justifies an alarm.
    pub fn quorum_has_room(&self) -> bool {
        let voters: Vec<_> = self
            .other_voters
            .iter()
            .copied()
            .chain(self.is_voter.then_some(Some(self.own)))
            .collect();
        voters.iter().flatten().filter(|voter| voter.space < SpaceLevel::Low).count()
            > voters.len() / 2
    }

    fn others_form_quorum(&self, counts: impl Fn(Option<StorageCondition>) -> bool) -> bool {
        let voters = self.other_voters.len() + usize::from(self.is_voter);
        self.other_voters.iter().filter(|&&peer| counts(peer)).count() > voters / 2
    }
}

impl TransferBackoff {
    /// Whether a transfer may start.
    pub fn allows(&self, now: Instant) -> bool {
        now >= self.retry_at
    }

    /// Whether the last transfer ran out of space.
    pub fn has_failed(&self) -> bool {
        !self.pause.is_zero()
    }

    /// Records the end of a transfer.
    pub fn record(&mut self, now: Instant, ran_out_of_space: bool) {
        self.pause = if ran_out_of_space {
            (self.pause * 2).clamp(TRANSFER_PAUSE_MIN, TRANSFER_PAUSE_MAX)
        } else {
            Duration::ZERO
        };
        self.retry_at = now + self.pause;
    }
}

#[cfg(test)]
mod tests {
    use super::SpaceAction::{Proceed, RaiseAlarm, Suspend};
    use super::*;
    use alloc::string::ToString;
    use replica::SpaceLevel::{Enough, Full, Low};

    fn at(space: SpaceLevel) -> StorageCondition {
        StorageCondition { space, ..StorageCondition::default() }
    }

    fn view(own: StorageCondition, other_voters: &[Option<StorageCondition>]) -> SpaceView<'_> {
        SpaceView {
            own,
            spare_bytes: 50 << 20,
            shortfall_bytes: 30 << 20,
            has_failed_transfer: false,
            is_voter: true,
            other_voters,
            is_absence_recent: false,
            leader: None,
        }
    }

    /// The actions of the running voters. `None` is a stopped one.
    fn actions(cluster: &[Option<SpaceLevel>]) -> Vec<SpaceAction> {
        let decide = |(me, own): (usize, &Option<SpaceLevel>)| {
            let others: Vec<_> = (0..cluster.len())
                .filter(|&other| other != me)
                .map(|other| cluster[other].map(at))
                .collect();
            Some(view(at((*own)?), &others).decide())
        };
        cluster.iter().enumerate().filter_map(decide).collect()
    }

    #[test]
    fn full_minority_suspends_and_full_majority_raises_the_alarm() {
        assert_eq!(actions(&[Some(Low)]), [RaiseAlarm]);
        assert_eq!(actions(&[Some(Low), Some(Enough), None]), [Proceed, Proceed]);
        assert_eq!(actions(&[Some(Full), Some(Enough), None]), [RaiseAlarm, Proceed]);
        assert_eq!(actions(&[Some(Full), Some(Enough), Some(Enough)]), [Suspend, Proceed, Proceed]);
        assert_eq!(
            actions(&[Some(Full), Some(Low), Some(Enough)]),
            [RaiseAlarm, RaiseAlarm, Proceed]
        );
    }

    #[test]
    fn no_combination_of_disks_costs_the_quorum_or_stops_a_healthy_majority() {
        for voters in 1..=5 {
            for combination in 0..6_usize.pow(voters) {
                let level =
                    |member| SpaceLevel::ALL.get(combination / 6_usize.pow(member) % 6).copied();
                let cluster: Vec<_> = (0..voters).map(level).collect();
                let actions = actions(&cluster);
                let quorum = cluster.len() / 2 + 1;
                let running = |is_counted: fn(SpaceLevel) -> bool| {
                    cluster.iter().flatten().filter(|&&own| is_counted(own)).count()
                };
                let replicating = actions.iter().filter(|&&action| action != Suspend).count();
                assert!(replicating >= quorum.min(actions.len()), "{cluster:?}");
                if running(|own| own < Low) >= quorum {
                    assert!(!actions.contains(&RaiseAlarm), "{cluster:?}");
                } else if running(|own| own < Full) < quorum && actions.len() >= quorum {
                    assert!(actions.contains(&RaiseAlarm), "{cluster:?}");
                }
            }
        }
    }

    #[test]
    fn suspended_member_takes_a_snapshot_that_frees_its_disk() {
        let sized = |space, mebibytes: u64| StorageCondition {
            data_bytes: Some(mebibytes << 20),
            ..at(space)
        };
        for (leader_bytes, expected) in [(900, Suspend), (100, Suspend), (10, Proceed)] {
            let leader = Some(sized(Enough, leader_bytes));
            assert_eq!(
                SpaceView { leader, ..view(sized(Full, 1000), &[leader; 2]) }.decide(),
                expected,
                "{leader_bytes}"
            );
        }
    }

    #[test]
    fn data_is_discarded_only_if_that_makes_room_and_a_quorum_is_intact() {
        let sized = |space, mebibytes: u64| StorageCondition {
            data_bytes: Some(mebibytes << 20),
            ..at(space)
        };
        let own = StorageCondition { is_suspended: true, ..sized(Full, 100) };
        let repairing = StorageCondition { is_repairing: true, ..at(Enough) };
        for (leader, other, expected) in [
            (sized(Enough, 60), Some(at(Enough)), true),
            (sized(Enough, 80), Some(at(Enough)), false),
            (at(Enough), Some(at(Enough)), false),
            (sized(Enough, 60), Some(at(Low)), false),
            (sized(Enough, 60), Some(repairing), false),
            (sized(Enough, 60), None, false),
        ] {
            let others = [Some(leader), other];
            assert_eq!(
                SpaceView { leader: Some(leader), ..view(own, &others) }.should_discard_data(),
                expected,
                "{others:?}"
            );
        }
    }

    #[test]
    fn failed_transfer_discards_no_data_once_the_disk_has_room() {
        let leader = StorageCondition { data_bytes: Some(400 << 20), ..at(Enough) };
        let own = StorageCondition { is_withdrawn: true, ..leader };
        let others = [Some(leader); 2];
        let discards = |spare_bytes| {
            SpaceView {
                leader: Some(leader),
                has_failed_transfer: true,
                shortfall_bytes: 0,
                spare_bytes,
                ..view(own, &others)
            }
            .should_discard_data()
        };
        assert_eq!([discards(350 << 20), discards(900 << 20)], [true, false]);
    }

    #[test]
    fn member_whose_disk_another_program_filled_serves_on_half_of_its_reserve() {
        let others = [Some(at(Enough)); 2];
        let action = |space| SpaceView { spare_bytes: 0, ..view(at(space), &others) }.decide();
        assert_eq!([action(Full), action(SpaceLevel::Exhausted)], [Proceed, Suspend]);
    }

    #[test]
    fn restart_of_a_peer_raises_no_alarm() {
        let others = [Some(at(Enough)), None];
        assert_eq!(
            SpaceView { is_absence_recent: true, ..view(at(Full), &others) }.decide(),
            Proceed
        );
        assert!(
            view(at(Enough), &others).quorum_has_room()
                && !view(at(Low), &others).quorum_has_room()
        );
    }

    #[test]
    fn log_is_kept_for_an_absent_voter_that_has_no_room_for_a_snapshot() {
        for (space, bytes, peer, expected) in [
            (Low, 100, None, false),
            (Low, 10, None, true),
            (Full, 100, None, true),
            (Low, 100, Some(at(Low)), true),
        ] {
            let own = StorageCondition { data_bytes: Some(bytes << 20), ..at(space) };
            assert_eq!(
                view(own, &[Some(at(Low)), peer]).may_trim_log(),
                expected,
                "{space:?} {bytes} {peer:?}"
            );
        }
    }

    #[test]
    fn condition_round_trips_and_ignores_unknown_words() {
        let condition = StorageCondition {
            space: Full,
            data_bytes: Some(7),
            is_suspended: true,
            is_repairing: true,
            is_impaired: true,
            is_withdrawn: true,
        };
        assert_eq!(
            StorageCondition::parse((condition.to_string() + " later=1").as_bytes()),
            condition
        );
        assert_eq!(StorageCondition::parse(b"\xff"), StorageCondition::default());
    }

    #[test]
    fn transfers_back_off_until_one_fits() {
        let mut backoff = TransferBackoff::default();
        let at = |seconds| Instant::ZERO + Duration::from_secs(seconds);
        (0..3).for_each(|_| backoff.record(at(0), true));
        assert!(!backoff.allows(at(3)) && backoff.allows(at(4)));
        backoff.record(at(4), false);
        assert!(backoff.allows(at(4)));
    }
}
