//! Rebuilds a state from a base snapshot and the segments after it. One object is in memory at a time.

use crate::catalog::Run;
use crate::format::{ReadError, Segment, read_payload};
use crate::name::{BaseName, SegmentName};
use crate::{Catalog, Moment, Product, Result, StateHash, Store};
use bytes::Bytes;
use consensus::{Entry, Position};

/// A time is rejected if writes that are missing from the result may have been committed longer than this before it.
const TIME_TOLERANCE_MS: u64 = 1000;

/// A product's state machine.
pub trait Machine {
    fn apply(&mut self, entry: &Entry) -> Result<()>;

    /// The revision or the zxid.
    fn point(&self) -> u64;

    /// The time that the leader has put into the entry, if the product has one. It takes precedence over the marks.
    fn time_ms(_entry: &Entry) -> Option<u64> {
        None
    }

    /// Computes the hash if the machine is in the state to which `recorded` belongs.
    fn hash_like(&mut self, recorded: &StateHash) -> Result<Option<u64>>;
}

/// Builds a product's state machine from a snapshot.
pub trait Loader {
    type Machine: Machine;

    fn load(&mut self, chunks: &mut dyn Iterator<Item = Bytes>) -> Result<Self::Machine>;
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Target {
    /// Milliseconds since the Unix epoch.
    Time(u64),
    /// A revision or a zxid.
    Point(u64),
    Latest,
}

pub struct Restored<M> {
    pub machine: M,
    /// The state, and the last known time at which the cluster had it or an earlier one.
    pub moment: Moment,
    /// The damaged objects that another base snapshot has replaced.
    pub warnings: Vec<String>,
}

/// The result of replaying from one base snapshot to the next.
pub struct VerifiedRange {
    pub first: Moment,
    pub last: Moment,
    /// The point at which the state's hash equals the recorded one. `None` if no hash was recorded in this range.
    pub result: Result<Option<u64>>,
}

/// Restores exactly the requested state. The error names the nearest states that can be restored.
pub fn restore<L: Loader>(store: &dyn Store, catalog: &Catalog, target: Target, loader: &mut L) -> Result<Restored<L::Machine>> {
    let run = select_run(catalog, target)?;
    let mut bases: Vec<&BaseName> = run.bases.iter().filter(|base| target.admits(base.moment)).collect();
    // A later base snapshot of the same revision may have other leases or users than the write of that revision saw.
    let is_exact = |base: &BaseName| target == Target::Point(base.moment.point);
    bases.sort_by_key(|base| !is_exact(base));
    let mut warnings = Vec::new();
    while let Some(base) = bases.pop() {
        let mut replay = match Replay::load(store, catalog, base, loader) {
            Ok(replay) => replay,
            Err(ReadError::Damaged(error)) => {
                warnings.push(error);
                continue;
            }
            Err(ReadError::Unavailable(error)) => return Err(error),
        };
        match replay.run(run.after(base), target) {
            Ok(()) => return Ok(Restored { moment: replay.moment(), machine: replay.machine, warnings }),
            Err(ReadError::Damaged(error)) if bases.iter().any(|base| is_exact(base)) => {
                bases.retain(|base| is_exact(base));
                warnings.push(error);
            }
            Err(ReadError::Damaged(error)) => {
                return Err(error + &nearest(catalog, Some(replay.moment()), next_base(catalog, base)));
            }
            Err(ReadError::Unavailable(error)) => return Err(error),
        }
    }
    let before = catalog.ranges().iter().map(|range| range.last).rfind(|last| Some(*last) < run.bounds().map(|(first, _)| first));
    let after = catalog.runs.iter().flat_map(|run| &run.bases).map(|base| base.moment).find(|moment| !target.admits(*moment));
    Err(warnings.join("; ") + &nearest(catalog, before, after))
}

/// Replays the whole archive. Fails only if it cannot be read.
pub fn verify<L: Loader>(store: &dyn Store, catalog: &Catalog, loader: &mut L) -> Result<Vec<VerifiedRange>> {
    let mut ranges = Vec::new();
    for run in &catalog.runs {
        for (number, base) in run.bases.iter().enumerate() {
            let (segments, next) = (run.after(base), run.bases.get(number + 1));
            let count = next.and_then(|next| segments.iter().position(|segment| segment.base_ms == next.moment.time_ms));
            let segments = &segments[..count.map_or(segments.len(), |count| count + 1)];
            let last = next.map(|next| next.moment).or(run.bounds().map(|(_, last)| last)).unwrap_or(base.moment);
            let result = match verify_range(store, catalog, base, segments, loader) {
                Ok(matched) => Ok(matched),
                Err(ReadError::Damaged(error)) => Err(error),
                Err(ReadError::Unavailable(error)) => return Err(error),
            };
            ranges.push(VerifiedRange { first: base.moment, last, result });
        }
    }
    Ok(ranges)
}

/// Checks only the last hash. It covers the earlier writes, and etcd reads all its data to compute one.
fn verify_range<L: Loader>(
    store: &dyn Store,
    catalog: &Catalog,
    base: &BaseName,
    segments: &[SegmentName],
    loader: &mut L,
) -> Replayed<Option<u64>> {
    let with_hash = segments.iter().rfind(|segment| segment.has_hash);
    let hash = with_hash.map(|name| Segment::read(store, &name.to_string())).transpose()?.and_then(|segment| segment.hash);
    let mut replay = Replay::load(store, catalog, base, loader)?;
    replay.unchecked_hash = hash;
    replay.check_hash()?;
    replay.run(segments, Target::Latest)?;
    Ok(hash.filter(|_| replay.unchecked_hash.is_none()).map(|hash| hash.point))
}

fn select_run(catalog: &Catalog, target: Target) -> Result<&Run> {
    let is_before = |last: Moment| match target {
        Target::Time(time_ms) => last.time_ms < time_ms,
        Target::Point(point) => last.point < point,
        Target::Latest => catalog.unrestorable_end().is_some(),
    };
    let contains = |run: &&Run| run.bounds().is_some_and(|(first, last)| target.admits(first) && !is_before(last));
    catalog.runs.iter().rfind(contains).ok_or_else(|| {
        let (ranges, product) = (catalog.ranges(), catalog.product());
        let before = ranges.iter().map(|range| range.last).rfind(|last| is_before(*last));
        let after = ranges.iter().map(|range| range.first).find(|first| !target.admits(*first));
        let problem = match target {
            Target::Time(time_ms) => format!("{} is outside the archive", Moment { time_ms, point: 0 }.time()),
            Target::Point(point) => format!("{} is outside the archive", product.point(point)),
            Target::Latest => format!(
                "the archive ends with {}, but the base snapshot or a segment before it is missing or still being uploaded",
                product.describe(catalog.unrestorable_end().unwrap_or_default())
            ),
        };
        problem + &nearest(catalog, before, after)
    })
}

fn next_base(catalog: &Catalog, base: &BaseName) -> Option<Moment> {
    catalog.runs.iter().flat_map(|run| &run.bases).find(|later| later.position > base.position).map(|later| later.moment)
}

/// The end of an error message.
fn nearest(catalog: &Catalog, before: Option<Moment>, after: Option<Moment>) -> String {
    match [before, after].into_iter().flatten().map(|moment| catalog.product().describe(moment)).collect::<Vec<_>>().as_slice() {
        [] => ". No other point can be restored".to_owned(),
        [one] => format!(". The nearest restorable point is {one}"),
        both => format!(". The nearest restorable points are {}", both.join(" and ")),
    }
}

impl Target {
    /// Whether a state is at or before the target.
    fn admits(self, moment: Moment) -> bool {
        match self {
            Target::Time(time_ms) => moment.time_ms <= time_ms,
            Target::Point(point) => moment.point <= point,
            Target::Latest => true,
        }
    }
}

impl Run {
    /// The segments from the first that has a later entry than `base`, or that refers to it.
    fn after(&self, base: &BaseName) -> &[SegmentName] {
        let is_later = |segment: &SegmentName| segment.last > base.position || segment.base_ms == base.moment.time_ms;
        &self.segments[self.segments.iter().position(is_later).unwrap_or(self.segments.len())..]
    }
}

type Replayed<T> = std::result::Result<T, ReadError>;

struct Replay<'a, M> {
    store: &'a dyn Store,
    product: Product,
    machine: M,
    applied: Position,
    /// The time of the last entry or mark that was reached.
    time_ms: u64,
    unchecked_hash: Option<StateHash>,
}

impl<'a, M: Machine> Replay<'a, M> {
    fn load(store: &'a dyn Store, catalog: &Catalog, base: &BaseName, loader: &mut impl Loader<Machine = M>) -> Replayed<Self> {
        let mut failure = None;
        let parts = catalog.parts_of(base).unwrap_or_default().iter();
        let loaded = loader.load(
            &mut parts.map_while(|part| read_payload(store, &part.to_string()).map_err(|error| failure = Some(error)).ok()),
        );
        failure.map_or(Ok(()), Err)?;
        let machine = loaded.map_err(|error| ReadError::Unavailable(format!("cannot load {base}: {error}")))?;
        let (product, applied, time_ms) = (catalog.product(), base.position, base.moment.time_ms);
        Ok(Replay { store, product, machine, applied, time_ms, unchecked_hash: None })
    }

    fn moment(&self) -> Moment {
        Moment { time_ms: self.time_ms, point: self.machine.point() }
    }

    fn run(&mut self, segments: &[SegmentName], target: Target) -> Replayed<()> {
        // The entries after a segment's last mark get their time from the next segment.
        for (number, name) in segments.iter().enumerate() {
            if target == Target::Point(self.machine.point()) {
                return Ok(());
            }
            let Segment { marks, entries, .. } = Segment::read(self.store, &name.to_string())?;
            let mut entries = entries.iter().peekable();
            let has_times = entries.peek().is_some_and(|entry| M::time_ms(entry).is_some());
            for mark in &marks {
                if !has_times && mark.position > self.applied && !self.may_reach(mark.moment, mark.earliest_ms, target)? {
                    return Ok(());
                }
                while let Some(entry) = entries.next_if(|entry| entry.position <= mark.position) {
                    if !self.apply(entry, target)? {
                        return Ok(());
                    }
                }
                if mark.position == self.applied && mark.moment.point != self.machine.point() {
                    let [found, recorded] = [self.machine.point(), mark.moment.point].map(|point| self.product.point(point));
                    return Err(ReadError::Damaged(format!("replaying {name} gives {found}, but the cluster had {recorded}")));
                }
                if !has_times {
                    self.time_ms = self.time_ms.max(mark.moment.time_ms);
                }
            }
            if !has_times && entries.peek().is_some() && !self.may_reach_next_mark(&segments[number + 1..], target)? {
                return Ok(());
            }
            for entry in entries {
                if !self.apply(entry, target)? {
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    /// Whether the entries up to a mark may be applied. Fails if some of them may precede the target time and others follow it.
    fn may_reach(&self, mark: Moment, earliest_ms: u64, target: Target) -> Replayed<bool> {
        let Target::Time(time_ms) = target else { return Ok(true) };
        let earliest = Moment { time_ms: earliest_ms.max(self.time_ms), ..self.moment() };
        if mark.time_ms > time_ms && mark.point != earliest.point && earliest.time_ms + TIME_TOLERANCE_MS < time_ms {
            let [before, after] = [earliest, mark].map(|moment| self.product.describe(moment));
            return Err(ReadError::Unavailable(format!(
                "the times of the writes between {before} and {after} are unknown, because the uploading member was stopped or had \
                 no leader. Restore one of these two points, or any between them by its number"
            )));
        }
        Ok(mark.time_ms <= time_ms)
    }

    fn may_reach_next_mark(&self, later: &[SegmentName], target: Target) -> Replayed<bool> {
        if !matches!(target, Target::Time(_)) {
            return Ok(true);
        }
        for name in later {
            if let Some(mark) = Segment::read(self.store, &name.to_string())?.marks.first() {
                return self.may_reach(mark.moment, mark.earliest_ms, target);
            }
        }
        Ok(false)
    }

    /// Returns false instead of passing the target.
    fn apply(&mut self, entry: &Entry, target: Target) -> Replayed<bool> {
        if entry.position <= self.applied {
            return Ok(true);
        }
        let time_ms = M::time_ms(entry);
        if matches!(target, Target::Time(limit) if time_ms > Some(limit)) {
            return Ok(false);
        }
        if let Target::Point(point) = target {
            // Clients see the zxid that starts an epoch, although no transaction has it.
            let is_passed = self.product == Product::ZooKeeper && entry.position.zxid() > point;
            if self.machine.point() >= point || (is_passed && Position::from_zxid(point).index == 0) {
                return Ok(false);
            }
            if is_passed {
                return Err(ReadError::Unavailable(format!(
                    "no transaction has zxid {point:#x}. The nearest restorable points are zxid {:#x} and zxid {:#x}",
                    self.machine.point(),
                    entry.position.zxid()
                )));
            }
        }
        let applied = self.machine.apply(entry);
        applied.map_err(|error| ReadError::Unavailable(format!("cannot replay entry {}: {error}", entry.position)))?;
        (self.applied, self.time_ms) = (entry.position, time_ms.unwrap_or(self.time_ms));
        self.check_hash().map(|()| true)
    }

    fn check_hash(&mut self) -> Replayed<()> {
        let Some(recorded) = self.unchecked_hash.filter(|hash| hash.point == self.machine.point()) else { return Ok(()) };
        let Some(value) = self.machine.hash_like(&recorded).map_err(ReadError::Unavailable)? else { return Ok(()) };
        self.unchecked_hash = None;
        if value == recorded.value {
            return Ok(());
        }
        let point = self.product.point(recorded.point);
        Err(ReadError::Damaged(format!("the state at {point} has the hash {value}, but the cluster recorded {}", recorded.value)))
    }
}
