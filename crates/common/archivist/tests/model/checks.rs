//! The invariants. They compare the archive with what production has really committed.

use super::cluster::{Role, State};
use super::{INTERVAL, Link, MINUTE, SECOND, START, Store, TICK, World};
use archivist::{Catalog, Manifest, TIME_TOLERANCE_MS};
use std::collections::BTreeSet;
use std::ops::RangeInclusive;

/// The time without a fault after which a member must do its part.
const FIT_MS: u64 = 4 * INTERVAL;
/// Maximum time until a write is archived, if a member is fit. Each request takes a tick.
const ARCHIVED_MS_MAX: u64 = INTERVAL + 2 * SECOND;
/// Maximum number of requests of one member in a minute, in any state.
const REQUESTS_PER_MINUTE_MAX: u64 = 150;

#[derive(Default)]
pub struct Oracle {
    /// The archive was changed behind production's back, and the members may not have noticed yet.
    pub is_tampered: bool,
    /// Every member has joined the tenure, and nothing has happened that needs a new timeline or a
    /// longer lease.
    pub is_settled: bool,
    /// A member's clock is wrong, and no other clock can show it yet.
    pub has_hidden_clock_error: bool,
    /// The times at which a clock was wrong, by the real time and by that clock.
    pub misread: Vec<RangeInclusive<u64>>,
    /// The times whose state no member can know.
    pub unknowable: Vec<RangeInclusive<u64>>,
    /// When an emulated conditional write last replaced another version than it expected.
    pub lost_update_ms: u64,
    /// When a segment last had the maximum size.
    pub(super) full_segment_ms: u64,
    settled_ms: u64,
    highest_point: u64,
    history: Vec<Record>,
    requests_before_minute: u64,
}

/// A state of production.
struct Record {
    state: State,
    since_ms: u64,
    /// The longest setting of the members that were fit at that time.
    retention_ms: u64,
    was_restorable: bool,
}

impl Oracle {
    /// Objects were deleted, so the states so far may be gone.
    pub fn accept_loss(&mut self) {
        self.is_tampered = true;
        self.highest_point = 0;
        self.shorten_retention(0);
    }

    pub(super) fn shorten_retention(&mut self, retention_ms: u64) {
        self.history
            .iter_mut()
            .for_each(|record| record.retention_ms = record.retention_ms.min(retention_ms));
    }

    /// The writes of this time are lost, and may not have been archived.
    pub(super) fn on_recovery(&mut self, lost: RangeInclusive<u64>) {
        self.is_settled = false;
        self.unknowable.push(*lost.start()..=lost.end() + TICK);
    }

    fn states_during(&self, from_ms: u64, until_ms: u64) -> impl Iterator<Item = State> {
        let first =
            self.history.partition_point(|record| record.since_ms <= from_ms).saturating_sub(1);
        self.history[first..]
            .iter()
            .take_while(move |record| record.since_ms <= until_ms)
            .map(|record| record.state)
    }
}

impl World {
    /// Replays every run, and tries a number of random times.
    pub fn check_archive(&mut self, times: usize) {
        let catalog = self.store.catalog();
        let (restorable, latest) =
            catalog.as_ref().map(|catalog| self.replay_all(catalog)).unwrap_or_default();
        if self.oracle.is_tampered {
            return;
        }

        for record in &mut self.oracle.history {
            let is_due = record.since_ms + record.retention_ms > self.now_ms + 2 * INTERVAL;
            let is_restorable = is_due && restorable.contains(&record.state);
            assert!(
                is_restorable || !is_due || !record.was_restorable,
                "history is erased: {}",
                record.since_ms - START
            );
            record.was_restorable = is_restorable;
        }
        self.members().for_each(|node| self.check_green(node, latest));

        let highest = catalog.as_ref().map_or(0, Catalog::highest_point);
        assert!(
            highest >= self.oracle.highest_point,
            "a restore could reuse a revision: {highest}"
        );
        self.oracle.highest_point =
            self.oracle.highest_point.max(self.store.head().map_or(0, |head| head.end.point));

        let Some(catalog) = catalog.filter(|_| !self.oracle.has_hidden_clock_error) else { return };
        for _ in 0..times {
            let span_ms = if self.rng.one_in(1, 2) { MINUTE } else { 6 * MINUTE };
            let time_ms = self.now_ms - self.rng.below(span_ms);
            self.check_time(&catalog, time_ms);
        }
    }

    /// The fraction of the times that a restore accepts, in percent. Each result must be correct.
    pub fn restorable_percent(&self, times: RangeInclusive<u64>) -> usize {
        let catalog = self.store.catalog().unwrap();
        let times = times.step_by(1900);
        100 * times.clone().filter(|time_ms| self.check_time(&catalog, *time_ms)).count()
            / times.count()
    }

    /// Whether every state that production had in this time can be restored by its revision or
    /// zxid.
    pub fn has_states(&self, times: RangeInclusive<u64>) -> bool {
        let (restorable, _) = self.replay_all(&self.store.catalog().unwrap());
        self.oracle
            .states_during(*times.start(), *times.end())
            .all(|state| restorable.contains(&state))
    }

    /// A copy of the archive must restore `state` or a later one at its end, and whatever time it
    /// accepts. Returns the share of the `times` that it accepts, in percent.
    pub fn check_copy(
        &mut self,
        mut copy: Store,
        state: State,
        times: RangeInclusive<u64>,
    ) -> usize {
        copy.now_ms = self.now_ms;
        let original = std::mem::replace(&mut self.store, copy);
        assert!(
            self.replay_all(&self.store.catalog().unwrap()).0.contains(&state),
            "a copy lacks a state"
        );
        assert!(self.latest_state().is_some(), "a copy has no latest state");
        let percent = self.restorable_percent(times);
        self.store = original;
        percent
    }

    pub fn latest_state(&self) -> Option<State> {
        self.replay_all(&self.store.catalog()?).1
    }

    pub(super) fn check_tick(&mut self) {
        let state = self.clusters[0].last().state;
        if self.oracle.history.last().is_none_or(|record| record.state != state) {
            let fit = self
                .fit_members()
                .map(|node| &self.nodes[node])
                .filter(|node| self.oracle.is_settled && node.clock_error_ms == 0);
            let retention_ms = fit
                .map(|node| node.retention_ms)
                .max()
                .or(self.nodes.iter().map(|node| node.retention_ms).min())
                .unwrap();

            // A recovery returns to a state whose retention began earlier.
            let is_repeated = !self.oracle.is_settled
                && self.oracle.history.iter().any(|record| record.state == state);
            let retention_ms = if is_repeated { 0 } else { retention_ms };
            self.oracle.history.push(Record {
                state,
                since_ms: self.now_ms,
                retention_ms,
                was_restorable: false,
            });
        }

        // Slow requests extend the lease.
        if self.oracle.is_tampered
            || self.nodes.iter().any(|node| matches!(node.link, Link::Slow(_)))
        {
            self.oracle.is_settled = false;
        }
        if !self.oracle.is_settled {
            self.oracle.settled_ms = self.now_ms;
        }
        if self.now_ms.is_multiple_of(SECOND) {
            self.check_timeliness();
        }
        if self.now_ms.is_multiple_of(17 * SECOND) {
            self.check_archive(3);
        }
        if self.now_ms.is_multiple_of(MINUTE) {
            let requests = self.counts.requests - self.oracle.requests_before_minute;
            assert!(
                requests <= REQUESTS_PER_MINUTE_MAX * self.nodes.len() as u64,
                "too many requests: {requests}"
            );
            self.oracle.requests_before_minute = self.counts.requests;
        }
    }

    pub(super) fn check_writer(&mut self, node: usize) {
        match self.clusters[self.nodes[node].cluster].role {
            Role::Production => {}
            // It cannot be told from a recovery.
            Role::CopyAtSameAddresses if self.fit_members().next().is_none() => {
                self.oracle.is_tampered = true
            }
            role => panic!("another cluster takes the archive: {role:?}"),
        }
    }

    pub(super) fn check_manifest_write(
        &mut self,
        node: usize,
        manifest: &Manifest,
        expected: Option<&Manifest>,
    ) {
        let head = manifest.head().unwrap();
        let generation = manifest.generation();
        let lease_ms = manifest.lease_ms();
        self.trace(format_args!(
            "m{node} writes {generation}: {}/{} to {}, lease {lease_ms}",
            head.timeline, head.sequence, head.last
        ));
        if self.trace_level > 1 {
            println!("{manifest:?}");
        }

        // Any cluster may wake the holder.
        if expected.is_none_or(|expected| expected.generation() != generation) {
            self.check_writer(node);
            self.holder = node;
        }
        if expected != self.store.manifest.as_deref() {
            self.trace(format_args!("an update is lost"));
            self.oracle.is_tampered = true;
            self.oracle.lost_update_ms = self.now_ms;
        }

        let Some(previous) = self.store.head() else { return };
        self.counts.bases_recorded += u64::from(head.base_id > previous.base_id);
        if head.timeline > previous.timeline && !self.oracle.is_tampered {
            for node in self.fit_members().map(|node| &self.nodes[node]) {
                let mut log =
                    self.clusters[0].log[node.compacted + 1..].iter().map(|commit| &commit.entry);
                let has_head = log.any(|it| {
                    it.position == previous.last
                        && crc32c::crc32c(&it.data) == previous.last_checksum
                });
                assert!(!has_head, "a gap was avoidable");
            }
        }
    }

    fn fit_members(&self) -> impl Iterator<Item = usize> {
        self.members().filter(|node| self.nodes[*node].faulty_ms + FIT_MS < self.now_ms)
    }

    /// All restorable states, and the latest.
    fn replay_all(&self, catalog: &Catalog) -> (BTreeSet<State>, Option<State>) {
        let mut restorable = Vec::new();
        let mut latest = None;
        for run in catalog.runs() {
            latest = None;
            for base in &run.bases {
                let states = self.store.replay(catalog, run, base);
                let end = states[states.len() - 1].1;
                match latest.replace(end) {
                    Some(other) => assert_eq!(end, other, "the base snapshots of a run disagree"),
                    None => restorable.extend(states.iter().map(|(_, state)| *state)),
                }
            }
        }
        (restorable.into_iter().collect(), latest)
    }

    fn check_green(&self, node: usize, latest: Option<State>) {
        // A member cannot know the age of the writes that it finds when it joins a leader.
        if !self.is_green(node)
            || self.nodes[node].is_paused
            || self.now_ms <= self.nodes[node].leaderless_ms + 3 * INTERVAL
        {
            return;
        }

        let lag_ms = self.lag_ms(node);
        let mut states =
            self.oracle.states_during(self.now_ms - lag_ms - TIME_TOLERANCE_MS - TICK, self.now_ms);
        let is_restorable = states.any(|state| Some(state) == latest);
        assert!(is_restorable, "green but not restorable: m{node} with lag {lag_ms}");
    }

    fn check_timeliness(&self) {
        let is_ready = |node: usize| self.nodes[node].faulty_ms < self.oracle.settled_ms;
        if !self.oracle.is_settled || !self.fit_members().any(is_ready) {
            return;
        }

        // A holder with a backlog is replaced only when it is silent. Its successor has to catch
        // up.
        let grace_ms =
            if self.now_ms < self.oracle.full_segment_ms + 3 * INTERVAL { 2 * INTERVAL } else { 0 };
        let production = &self.clusters[0];
        let due = &production.log[..=production.index_at(self.now_ms - ARCHIVED_MS_MAX - grace_ms)];
        let last = due
            .iter()
            .rfind(|commit| !commit.entry.data.is_empty())
            .map(|commit| commit.entry.position);
        assert!(
            last <= self.store.head().map(|head| head.last),
            "the archive falls behind: {last:?}"
        );
    }

    fn check_time(&self, catalog: &Catalog, time_ms: u64) -> bool {
        let offset_ms = time_ms.saturating_sub(START);
        let result = self.store.restore_time(catalog, time_ms);
        let Ok(state) = result else {
            if self.trace_level > 1 {
                println!("time {offset_ms}: {result:?}");
            }
            return false;
        };

        let is_unknowable = self.oracle.unknowable.iter().any(|times| times.contains(&time_ms));
        // The store's clock shows whole seconds, so the correction of a wrong clock is inexact.
        let is_corrected = !self.oracle.misread.is_empty()
            || self.nodes.iter().any(|node| node.clock_error_ms != 0);
        let error_ms = if is_corrected { SECOND } else { TICK };
        let mut states =
            self.oracle.states_during(time_ms - TIME_TOLERANCE_MS - error_ms, time_ms + error_ms);
        if !is_unknowable && !states.any(|it| it == state) {
            let found = self
                .oracle
                .history
                .iter()
                .find(|record| record.state == state)
                .map(|record| record.since_ms - START);
            panic!("a restore by time is wrong: {offset_ms} selects the state of {found:?}");
        }
        true
    }
}
