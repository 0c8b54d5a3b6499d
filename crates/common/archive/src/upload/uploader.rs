//! Compares the archive's head with the member's log, and appends segments.

use super::jobs::Jobs;
use super::known::KnownArchive;
use super::turn::{Turn, Work};
use super::{Backup, LogLookup, MemberDirs, Source, now_ms};
use crate::format::{Mark, Segment};
use crate::name::{LOG_DIR, SegmentName};
use crate::{Moment, Result, Store};
use consensus::{Entry, Position};
use runtime::clock::random_u64;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tracing::{info, warn};

const SEGMENT_BYTES: usize = 8 << 20;
/// The number of unarchived entries at which the owner uploads ahead of time. ZooKeeper's purge keeps a number of transactions.
const URGENT_ENTRIES: u64 = 25_000;
/// A base snapshot is due when the log after it has its size, and at least this one.
const LOG_BYTES_MIN: u64 = 1 << 30;
/// Interval at which a lasting error is logged again.
const LOG_INTERVAL: Duration = Duration::from_secs(60);
const PROBE_NAME: &str = "probe";
const NEW_LOCATION: &str = "Give this cluster's backup an empty directory or prefix";

pub(super) struct Uploader {
    backup: Backup,
    source: Arc<dyn Source>,
    member_dirs: Vec<PathBuf>,
    known: KnownArchive,
    /// Opened again after an error, which reloads the credentials.
    store: Option<Arc<dyn Store>>,
    head: Option<SegmentName>,
    turn: Turn,
    jobs: Jobs,
    /// A position of the archive that this member has not applied, and since when.
    awaited: Option<(Position, Instant)>,
    /// The id of a head that this member cannot continue, and when the archive last accepted a write.
    probed: Option<(u64, Instant)>,
    logged_at: Option<Instant>,
}

/// How the archive relates to the member's log.
enum Relation {
    Empty,
    /// The log continues from this head.
    Continues(SegmentName),
    /// The archive is this cluster's, but the log starts after this head.
    Gap(SegmentName),
    /// The member has not applied the head's last entry.
    Behind,
}

impl Uploader {
    pub(super) fn new(backup: Backup, source: Arc<dyn Source>, dirs: MemberDirs) -> Uploader {
        Uploader {
            known: KnownArchive::load(dirs.state_file, &backup.settings().location),
            turn: Turn::new(backup.settings().interval, random_u64()),
            jobs: Jobs::new(backup.clone(), source.clone()),
            backup,
            source,
            member_dirs: dirs.data,
            store: None,
            head: None,
            awaited: None,
            probed: None,
            logged_at: None,
        }
    }

    /// Does what is due. Returns whether it has contacted the archive.
    pub(super) fn step(&mut self, now: Instant) -> Result<bool> {
        self.jobs.poll(now);
        let Some(applied) = self.backup.state().timeline.latest() else { return Ok(false) };
        if let Some((store, head)) =
            self.store.as_ref().zip(self.head.as_ref()).filter(|_| self.turn.is_owner() && !self.turn.is_seized())
        {
            self.jobs.start(store, head, now)?;
        }
        if !self.turn.should_look(self.work(applied), now) {
            return Ok(false);
        }
        let store = self.find_head(now).inspect_err(|_| self.turn.on_unreachable(now))?;
        if !self.turn.is_owner() {
            self.jobs.on_standby();
        }
        // The listing may have taken long.
        let applied = self.backup.state().timeline.latest().unwrap_or(applied);
        // An entry is applied once a quorum has it. Until this log has it too, it may still have uncommitted entries before it.
        let last = match self.source.find(applied.position)? {
            LogLookup::Found(last) => Some(last),
            LogLookup::Start => None,
            LogLookup::Compacted | LogLookup::Absent => return Ok(false),
        };
        let relation = self.relate(applied.position, now)?;
        let is_archived = match relation {
            Relation::Continues(head) => last.as_ref().is_none_or(|last| last.position == head.last),
            // A segment needs an entry by which the other members can recognize their history.
            Relation::Empty => last.is_none(),
            Relation::Gap(_) | Relation::Behind => false,
        };
        if is_archived {
            self.backup.state().timeline.forget_upto(applied.position);
        }
        let has_base = self.jobs.base.is_some_and(|base| base.name.position <= applied.position);
        let is_due = self.turn.should_write(self.work(applied), now);
        let (name, segment) = match (relation, last) {
            (Relation::Continues(head), last) if is_due || has_base => self.next_segment(&head, applied, last)?,
            (Relation::Empty, Some(last)) if is_due => self.first_segment(None, applied, &last),
            (Relation::Gap(head), Some(last)) if self.may_record_gap(&*store, &head, now)? => {
                self.first_segment(Some(&head), applied, &last)
            }
            _ => return Ok(true),
        };
        self.write(&store, name, &segment, now).map(|()| true)
    }

    /// Uploads the remaining writes out of turn, because the whole cluster may be stopping.
    pub(super) fn finish(&mut self) -> Result<()> {
        self.turn.seize();
        let mut previous = None;
        while self.backup.state().timeline.oldest_ms().is_some() && previous != Some(self.head) {
            previous = Some(self.head);
            self.step(Instant::now())?;
        }
        Ok(())
    }

    /// Reports the result of a step, and returns the time until the next.
    pub(super) fn pause_after(&mut self, result: Result<bool>) -> Duration {
        let Err(error) = result else {
            if result == Ok(true) && self.backup.state().failing_since_ms[0].take().is_some() && self.logged_at.take().is_some() {
                info!("the backup works again");
            }
            let has_backlog = self.turn.is_owner() && result == Ok(true);
            return if has_backlog { Duration::from_millis(1) } else { self.turn.part(0.02).min(Duration::from_millis(200)) };
        };
        (self.store, self.probed) = (None, None);
        self.backup.state().failing_since_ms[0].get_or_insert(now_ms());
        if self.logged_at.is_none_or(|at| at.elapsed() >= LOG_INTERVAL) {
            warn!(error, "the backup failed; retrying");
            self.logged_at = Some(Instant::now());
        }
        self.turn.part(0.1).min(Duration::from_secs(5))
    }

    /// The head may have stopped only because the archive was full. So the other members get their chance after a successful write.
    fn may_record_gap(&mut self, store: &dyn Store, head: &SegmentName, now: Instant) -> Result<bool> {
        if let Some((_, probed_at)) = self.probed.filter(|(id, _)| *id == head.id) {
            return Ok(self.probed.take_if(|_| self.turn.has_waited_for_others(probed_at, now)).is_some());
        }
        if self.turn.has_head_stopped(now) {
            store.put(PROBE_NAME, vec![0; SEGMENT_BYTES].into()).and_then(|()| store.delete(PROBE_NAME))?;
            self.probed = Some((head.id, Instant::now()));
        }
        Ok(false)
    }

    fn work(&self, applied: Mark) -> Work {
        let age =
            self.backup.state().timeline.oldest_ms().map(|oldest_ms| Duration::from_millis(now_ms().saturating_sub(oldest_ms)));
        let is_large = |head: SegmentName| {
            applied.position.epoch == head.last.epoch && applied.position.index > head.last.index + URGENT_ENTRIES
        };
        // Writes that a full segment had no room for are older than the segment.
        let is_overdue = age.is_some_and(|age| age > self.turn.part(0.5));
        match age {
            _ if self.jobs.base.is_some() || is_overdue || self.head.is_some_and(is_large) => {
                Work::Urgent(age.unwrap_or_default())
            }
            Some(age) => Work::Writes(age),
            None if self.jobs.hash.is_some() => Work::Writes(Duration::ZERO),
            None => Work::None,
        }
    }

    fn find_head(&mut self, now: Instant) -> Result<Arc<dyn Store>> {
        let open = || self.backup.settings().location.open_for_member(!self.known.has_used_location(), &self.member_dirs);
        let store = self.store.clone().map_or_else(open, Ok)?;
        let newest =
            |after: &str| store.list(LOG_DIR, after).map(|names| names.iter().filter_map(|it| SegmentName::parse(it)).max());
        let sequence = self.head.map_or(self.known.sequence(), |head| head.sequence);
        self.head = match newest(&SegmentName::prefix(sequence))? {
            None if sequence > 0 => newest("")?,
            head => head,
        };
        self.turn.on_head(self.head.map_or(0, |head| head.id), now);
        Ok(self.store.insert(store).clone())
    }

    /// Fails if the archive belongs to another cluster. The log must have the entry at `applied`.
    fn relate(&mut self, applied: Position, now: Instant) -> Result<Relation> {
        let Some(head) = self.head else { return Ok(Relation::Empty) };
        let (location, is_known) = (&self.backup.settings().location, self.known.is(head.archive));
        let foreign = |reason: &str| {
            self.backup.state().is_rejected = true;
            Err(format!("{location} {reason} the archive belongs to another cluster, or this one was restored. {NEW_LOCATION}"))
        };
        if head.product != self.source.product() {
            return foreign(&format!("is an archive of {}. So", head.product.name()));
        }
        let is_up_to_date = self.backup.state().timeline.is_up_to_date();
        self.awaited.take_if(|(position, _)| *position <= applied || !is_up_to_date);
        if head.last > applied {
            // A member that is up to date applies a committed entry soon after another has archived it.
            let (_, since) = *self.awaited.get_or_insert((head.last, now));
            if !self.turn.has_waited_for_others(since, now) {
                return Ok(Relation::Behind);
            }
            // A restored copy of a data directory has the file. Its log may be compacted before it reaches the head.
            let rejected = foreign("has writes that this member lacks. Unless the member is only lagging,");
            return self.known.forget().and(rejected);
        }
        match self.source.find(head.last)? {
            LogLookup::Found(entry) if entry.position == head.last && checksum(&entry) == head.last_checksum => {}
            LogLookup::Start if is_known => {}
            LogLookup::Compacted if is_known => return Ok(Relation::Gap(head)),
            // Another member may still continue it. If this one is new, the head then reaches its log.
            LogLookup::Start | LogLookup::Compacted if !self.turn.has_head_stopped(now) => return Ok(Relation::Behind),
            LogLookup::Start if head.last == applied => {
                self.backup.state().timeline.forget_upto(applied);
                return Ok(Relation::Behind);
            }
            LogLookup::Start | LogLookup::Compacted => {
                return foreign("ends before this member's log, and has never matched it. Probably");
            }
            LogLookup::Found(_) | LogLookup::Absent => {
                let rejected = foreign("has other writes than this member. So");
                return self.known.forget().and(rejected);
            }
        }
        self.on_archived(&head).map(|()| Relation::Continues(head))
    }

    fn on_archived(&mut self, head: &SegmentName) -> Result<()> {
        let mut state = self.backup.state();
        state.timeline.forget_upto(head.last);
        (state.archived, state.is_rejected, state.written_ms) = (Some(head.last), false, Some(head.written_ms));
        state.lacks_base_since_ms = (head.base_ms == 0).then(|| state.lacks_base_since_ms.unwrap_or_else(now_ms));
        drop(state);
        self.known.remember(head)
    }

    /// The segment that starts the archive or follows a gap. It has no entries.
    fn first_segment(&self, head: Option<&SegmentName>, applied: Mark, last: &Entry) -> (SegmentName, Segment) {
        let sequence = head.map_or(0, |head| head.sequence + 1);
        let name = SegmentName {
            sequence,
            last: last.position,
            last_checksum: checksum(last),
            id: new_id(),
            parent: 0,
            archive: head.map_or_else(new_id, |head| head.archive),
            chain: sequence,
            end: applied.moment,
            written_ms: applied.moment.time_ms,
            base_ms: 0,
            bytes_until_base: 0,
            has_hash: false,
            product: self.source.product(),
        };
        (name, Segment::default())
    }

    /// `last` is the last applied entry with data.
    fn next_segment(&mut self, head: &SegmentName, applied: Mark, last: Option<Entry>) -> Result<(SegmentName, Segment)> {
        let goal = last.map_or(head.last, |last| last.position);
        let mut entries = if goal > head.last { self.source.read(head.last, goal, SEGMENT_BYTES)? } else { Vec::new() };
        entries.truncate(entries.iter().rposition(|entry| !entry.data.is_empty()).map_or(0, |index| index + 1));
        let mut name = SegmentName { sequence: head.sequence + 1, id: new_id(), parent: head.id, ..*head };
        match entries.last() {
            Some(entry) => (name.last, name.last_checksum) = (entry.position, checksum(entry)),
            None if goal > head.last => return Err(format!("the log no longer has the entries after {}", head.last)),
            None => {}
        }
        let is_complete = name.last == goal;
        let state = self.backup.state();
        let mut marks = state.timeline.marks_upto(if is_complete { applied.position } else { name.last });
        let is_current = is_complete && state.timeline.is_up_to_date() && state.timeline.latest() == Some(applied);
        drop(state);
        // The timeline may have merged the mark with a later one. The entries without data change nothing.
        if is_complete && !entries.is_empty() && marks.last().is_none_or(|mark| mark.position < goal) {
            marks.push(applied);
        }
        marks.iter_mut().for_each(|mark| mark.position = mark.position.min(name.last));
        if let Some(Mark { moment, .. }) = marks.last() {
            name.end = Moment { time_ms: moment.time_ms.max(head.end.time_ms), point: moment.point };
            name.written_ms = moment.time_ms;
        }
        if is_current {
            name.end.time_ms = name.end.time_ms.max(now_ms());
        }
        name.bytes_until_base = name.bytes_until_base.saturating_sub(entries.iter().map(|entry| entry.data.len() as u64).sum());
        self.jobs.base.take_if(|base| base.chain != (head.archive, head.chain));
        if let Some(base) =
            self.jobs.base.filter(|base| base.name.position <= if is_complete { applied.position } else { name.last })
        {
            (name.base_ms, name.bytes_until_base) = (base.name.moment.time_ms, base.bytes.max(LOG_BYTES_MIN));
        }
        let hash = self.jobs.hash.filter(|hash| is_complete && hash.point <= name.end.point);
        Ok((SegmentName { has_hash: hash.is_some(), ..name }, Segment { marks, hash, entries }))
    }

    fn write(&mut self, store: &Arc<dyn Store>, name: SegmentName, segment: &Segment, now: Instant) -> Result<()> {
        if !self.turn.is_owner() {
            info!(from = name.product.point(self.head.map_or(name.end, |head| head.end).point), "this member uploads the backup");
        }
        self.turn.on_writing(name.id);
        if let Err(error) = segment.encode().put(&**store, &name.to_string()) {
            return self.jobs.make_room(store, now).and(Err(error));
        }
        self.turn.on_written(now);
        if let Some(head) = self.head.replace(name).filter(|_| name.parent == 0) {
            let [from, to] = [head.end, name.end].map(|moment| name.product.describe(moment));
            warn!(from, to, "the archive has a gap, because the log has moved on; starting from a new base snapshot");
        }
        self.jobs.base.take_if(|base| base.name.moment.time_ms == name.base_ms || name.parent == 0);
        self.jobs.hash.take_if(|_| name.has_hash);
        self.on_archived(&name)?;
        // Of two members that start the archive at the same time, only one may take the base snapshot.
        if name.parent == 0 { self.find_head(now).map(drop) } else { Ok(()) }
    }
}

fn checksum(entry: &Entry) -> u32 {
    crc32c::crc32c(&entry.data)
}

fn new_id() -> u64 {
    (random_u64() >> 16).max(1)
}
