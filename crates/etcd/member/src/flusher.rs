//! Decides when the state machine's changes are flushed to the data file, and what may be released afterwards.
//!
//! ```text
//!   machine ── waits long, or is much ──▶ Flush ──▶ driver ──▶ on_flushed ──▶ memory may go
//!                                                                  └──▶ Durable, now and then: the log may be cut
//! ```
//!
//! One flush is on its way at a time; what changes meanwhile gathers for the next. A flush is never in a hurry: until it is durable
//! everything in it is in the log. But memory has a bound. When more waits than `refusing_bytes`, because the disk does not keep up,
//! clients' writes are refused; with twice as much, because others lead and go on, this member hears nothing from its peers until there
//! is room again.
//!
//! A flush slows the log's syncs on the same disk. All members apply the same entries, so with the same limits they would all flush at
//! once. With jitter, a quorum of the others can commit meanwhile.

use crate::Options;
use crate::mutant::Mutant;
use consensus::{Chance, Instant, Position, Snapshot, StateMachine};
use core::time::Duration;
use keyspace::{FlushBatch, Keyspace, ValueStore};

/// The flush state of the data file.
#[derive(Debug)]
pub(crate) struct Flusher<Proof> {
    options: Options,
    limits: FlushLimits,
    /// What the last flush stands for, while it is on its way.
    flushing: Option<Snapshot>,
    /// What the last flush held.
    flushed: Position,
    /// When the change that has waited longest came.
    since: Option<Instant>,
    /// The last applied entry, and when it was first seen here.
    latest: (Position, Instant),
    /// What the replica was last told.
    told: u64,
    /// Bytes flushed since then.
    bytes: usize,
    /// What is durable, and the proof if it became so here.
    durable: Position,
    newest: Option<Proof>,
    /// A peer's snapshot is about to take the place of everything here.
    installing: bool,
}

/// The next flush is due when either of these is reached.
#[derive(Debug)]
struct FlushLimits {
    patience: Duration,
    bytes: usize,
}

impl FlushLimits {
    /// For the flush that follows the one of `flushed`.
    fn after(flushed: Position, options: &Options) -> FlushLimits {
        let (patience, bytes) = (options.patience, options.flush_bytes);
        let Some(seed) = options.jitter_seed else { return FlushLimits { patience, bytes } };
        let mut chance = Chance::new(seed ^ flushed.index);
        FlushLimits {
            patience: chance.between(patience * 3 / 4, patience),
            bytes: bytes / 2 + chance.below(bytes as u64 + 1) as usize,
        }
    }
}

impl<Proof: Copy> Flusher<Proof> {
    /// For a machine whose file holds everything up to `applied`.
    pub(crate) fn new(applied: Position, options: Options) -> Flusher<Proof> {
        Flusher {
            limits: FlushLimits::after(applied, &options),
            options,
            flushing: None,
            flushed: applied,
            since: None,
            latest: (applied, Instant::ZERO),
            told: applied.index,
            bytes: 0,
            durable: applied,
            newest: None,
            installing: false,
        }
    }

    /// Whether a flush should start now. `hurry`: a request is waiting for the flush.
    pub(crate) fn is_due<V: ValueStore>(&mut self, now: Instant, machine: &Keyspace<V>, hurry: bool) -> bool {
        if self.flushing.is_some() || self.installing || machine.is_unfinished() || self.is_settled(machine) {
            return false;
        }
        if self.since.is_none() || self.latest.0 != machine.applied() {
            self.latest = (machine.applied(), now);
        }
        self.since.get_or_insert(now);
        let many = machine.applied().index - self.flushed.index >= self.options.cut_entries;
        hurry || many || machine.values().waiting_bytes() >= self.limits.bytes || now >= self.deadline()
    }

    /// When [`Flusher::is_due`] will say so, if nothing else happens.
    pub(crate) fn deadline(&self) -> Instant {
        match (self.since, &self.flushing) {
            (Some(since), None) if !self.installing => {
                // A sweep alone changes nothing that a copy of the file would miss.
                let delay = self.options.idle_flush_delay.filter(|_| self.latest.0 != self.flushed);
                delay.map_or(Instant::NEVER, |delay| self.latest.1 + delay).min(since + self.limits.patience)
            }
            _ => Instant::NEVER,
        }
    }

    /// What is to be written. `standing` says what the machine stands for.
    pub(crate) fn begin<V: ValueStore>(&mut self, standing: Snapshot, machine: &mut Keyspace<V>) -> FlushBatch {
        assert!(self.flushing.is_none() && standing.position == machine.applied(), "one flush at a time, of this moment");
        self.since = None;
        self.limits = FlushLimits::after(standing.position, &self.options);
        self.bytes += machine.values().waiting_bytes();
        self.flushed = standing.position;
        self.flushing = Some(standing);
        machine.flush()
    }

    /// The flush is durable up to `position`. What the replica is to be told of, if anything.
    pub(crate) fn on_flushed<V: ValueStore>(
        &mut self,
        position: Position,
        proof: Proof,
        machine: &mut Keyspace<V>,
    ) -> Option<Snapshot> {
        machine.flushed();
        let standing = self.flushing.take().expect("a flush was on its way");
        assert_eq!(standing.position, position, "what was flushed is durable");
        (self.durable, self.newest) = (position, Some(proof));
        if self.options.is_bent(Mutant::CutsAheadOfFlush) {
            return Some(Snapshot { position: machine.applied(), ..standing });
        }
        let entries = position.index - self.told;
        if self.installing || (entries < self.options.cut_entries && self.bytes < self.options.cut_bytes) {
            return None;
        }
        (self.told, self.bytes) = (position.index, 0);
        Some(standing)
    }

    /// Up to where a flush goes that is on its way.
    pub(crate) fn under_way(&self) -> Option<Position> {
        self.flushing.as_ref().map(|standing| standing.position)
    }

    /// The last entry whose effect is durable.
    pub(crate) fn durable(&self) -> Position {
        self.durable
    }

    pub(crate) fn newest(&self) -> Option<Proof> {
        self.newest
    }

    pub(crate) fn on_install(&mut self) {
        self.installing = true;
    }

    pub(crate) fn on_installed(&mut self, applied: Position) {
        *self = Flusher::new(applied, self.options.clone());
    }

    /// Whether everything that the machine holds is durable.
    pub(crate) fn is_settled<V: ValueStore>(&self, machine: &Keyspace<V>) -> bool {
        self.flushing.is_none() && machine.applied() == self.flushed && machine.values().waiting_bytes() == 0
    }

    /// Whether there is room for changes that can wait.
    pub(crate) fn has_room<V: ValueStore>(&self, machine: &Keyspace<V>) -> bool {
        machine.values().unwritten_bytes() <= self.options.full_bytes
    }

    pub(crate) fn refuses_writes<V: ValueStore>(&self, machine: &Keyspace<V>) -> bool {
        machine.values().unwritten_bytes() > self.options.refusing_bytes
    }

    pub(crate) fn is_deaf<V: ValueStore>(&self, machine: &Keyspace<V>) -> bool {
        machine.values().unwritten_bytes() > 2 * self.options.refusing_bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Machine, put};
    use consensus::{Configuration, NodeId};

    const NOW: Instant = Instant::ZERO;

    struct Member {
        machine: Machine,
        flusher: Flusher<()>,
    }

    impl Member {
        fn new(cut_entries: u64) -> Member {
            let options = Options { cut_entries, ..Options::default() };
            Member { machine: Machine::new(), flusher: Flusher::new(Position::ZERO, options) }
        }

        fn is_due(&mut self, now: Instant) -> bool {
            self.flusher.is_due(now, &self.machine, false)
        }

        fn begin(&mut self) -> Position {
            let configuration = Configuration::of([NodeId(2)]);
            let position = self.machine.applied();
            self.flusher.begin(Snapshot { position, configuration }, &mut self.machine);
            position
        }

        /// Ends the flush. Returns the index that is reported to the replica as durable, if any.
        fn end(&mut self, position: Position) -> Option<u64> {
            self.flusher.on_flushed(position, (), &mut self.machine).map(|standing| standing.position.index)
        }
    }

    #[test]
    fn an_idle_member_flushes_early() {
        let at = |ms| Instant::ZERO + Duration::from_millis(ms);
        let options = Options { idle_flush_delay: Some(Duration::from_millis(100)), ..Options::default() };
        let (mut flusher, mut machine) = (Flusher::<u32>::new(Position::ZERO, options), Machine::new());
        for ms in [0, 90, 180] {
            put(&mut machine, b"key", 1);
            assert!(!flusher.is_due(at(ms), &machine, false));
        }
        assert_eq!(flusher.deadline(), at(280));
        assert!(flusher.is_due(at(280), &machine, false));
    }

    #[test]
    fn a_little_waits_and_much_does_not() {
        let mut member = Member::new(1_000);
        let Options { patience, flush_bytes, .. } = Options::default();
        assert!(!member.is_due(NOW) && member.flusher.deadline() == Instant::NEVER, "nothing changed");
        put(&mut member.machine, b"key", 1);
        assert!(!member.is_due(NOW));
        assert_eq!(member.flusher.deadline(), NOW + patience);
        assert!(member.flusher.is_due(NOW, &member.machine, true), "somebody waits for it");
        put(&mut member.machine, b"key", 1);
        assert!(member.is_due(NOW + patience));
        let flush = member.begin();
        member.end(flush);
        assert!(member.flusher.is_settled(&member.machine) && !member.is_due(NOW + 2 * patience));
        assert_eq!(member.flusher.durable().index, 2);
        put(&mut member.machine, b"key", flush_bytes);
        assert!(member.is_due(NOW));
    }

    #[test]
    fn members_that_apply_the_same_entries_seldom_flush_together() {
        // Large values reach the limit in bytes first, small ones that in time.
        for (value_bytes, pause) in [(1_000, Duration::ZERO), (1, Duration::from_millis(20))] {
            let [one, other] = [1 << 32, 2 << 32].map(|seed| {
                let options = Options { flush_bytes: 100_000, jitter_seed: Some(seed), ..Options::default() };
                let mut member = Member { machine: Machine::new(), flusher: Flusher::new(Position::ZERO, options) };
                let mut flushes = alloc::vec::Vec::new();
                for entry in 0..3_000 {
                    put(&mut member.machine, b"key", value_bytes);
                    if member.is_due(NOW + entry * pause) {
                        let flush = member.begin();
                        member.end(flush);
                        flushes.push(entry);
                    }
                }
                flushes
            });
            assert!((25..45).contains(&one.len()), "{one:?}");
            assert!(one.iter().filter(|entry| other.contains(entry)).count() < 5, "{one:?} {other:?}");
        }
    }

    #[test]
    fn what_comes_during_a_flush_goes_with_the_next() {
        let mut member = Member::new(2);
        put(&mut member.machine, b"key", 1);
        put(&mut member.machine, b"key", 1);
        assert!(member.is_due(NOW), "so many entries");
        let flush = member.begin();
        put(&mut member.machine, b"key", Options::default().flush_bytes);
        assert!(!member.is_due(NOW + Options::default().patience), "one at a time");
        assert_eq!(member.flusher.deadline(), Instant::NEVER);
        assert_eq!(member.end(flush), Some(2));
        assert!(member.flusher.newest().is_some());
        assert!(!member.flusher.is_settled(&member.machine) && member.is_due(NOW));
        let flush = member.begin();
        assert_eq!(member.end(flush), None, "the log was cut an entry ago");
        assert!(member.flusher.is_settled(&member.machine));
    }

    #[test]
    fn nothing_is_written_while_a_snapshot_takes_the_place_of_everything() {
        let mut member = Member::new(1);
        put(&mut member.machine, b"key", 1);
        member.flusher.on_install();
        assert!(!member.is_due(NOW + Options::default().patience));
        member.machine = Machine::new();
        member.flusher.on_installed(Position::ZERO);
        put(&mut member.machine, b"key", 1);
        assert!(member.is_due(NOW));
    }

    #[test]
    fn a_disk_that_does_not_keep_up_stops_what_can_wait_first_and_peers_last() {
        let options = Options { full_bytes: 10, refusing_bytes: 100, ..Options::default() };
        let mut member = Member { machine: Machine::new(), flusher: Flusher::new(Position::ZERO, options) };
        let mut look = |bytes| {
            put(&mut member.machine, b"key", bytes);
            let Member { machine, flusher } = &member;
            (flusher.has_room(machine), flusher.refuses_writes(machine), flusher.is_deaf(machine))
        };
        assert_eq!(look(1), (true, false, false));
        assert_eq!(look(10), (false, false, false));
        assert_eq!(look(100), (false, true, false));
        assert_eq!(look(100), (false, true, true));
    }

    #[test]
    fn writes_are_rejected_once_more_than_256_mib_wait_for_the_data_file() {
        for excess in [0, 1] {
            let Member { mut machine, flusher } = Member::new(1);
            put(&mut machine, b"key", 1);
            let first = machine.values().unwritten_bytes();
            let overhead = first - 1;
            put(&mut machine, b"key", (256 << 20) - first - overhead + excess);
            assert_eq!(machine.values().unwritten_bytes(), (256 << 20) + excess);
            assert_eq!(flusher.refuses_writes(&machine), excess > 0);
        }
    }
}
