//! Rebuilds a state from a base snapshot and the segments after it.

mod error;
mod nearest;
mod target;
mod walk;

pub use error::RestoreError;
pub use target::Target;
pub use walk::walk;

use crate::format::{decode_segment, read_segment};
use crate::prefetch::prefetch;
use crate::{Damage, ProductError, Store};
use archivist::{BaseName, Catalog, Moment, Product, Segment, SegmentName, StateHash};
use bytes::Bytes;
use consensus::{Entry, Position};
use error::ReplayError;
use nearest::{Point, nearest};
use target::Stop;

/// A product's state machine.
pub trait Machine {
    fn apply(&mut self, entry: &Entry) -> Result<(), ProductError>;

    /// The revision or the zxid.
    fn point(&self) -> u64;

    /// The time that the leader has put into the entry, if the product has one.
    fn time_ms(_entry: &Entry) -> Option<u64> {
        None
    }

    /// Computes the hash if the machine is in the state to which `recorded` belongs.
    fn hash_like(&mut self, recorded: &StateHash) -> Result<Option<u64>, ProductError>;
}

/// Builds a product's state machine from a snapshot.
pub trait Loader {
    type Machine: Machine;

    fn load(
        &mut self,
        chunks: &mut dyn Iterator<Item = Bytes>,
    ) -> Result<Self::Machine, ProductError>;
}

pub struct Restored<M> {
    pub machine: M,
    /// The state, and the time of its last write or of its base snapshot.
    pub moment: Moment,
    pub timeline: u64,
    /// The highest revision or zxid that the archive has ever had, on any timeline.
    pub highest_point: u64,
    pub warnings: Vec<String>,
}

impl<M> Restored<M> {
    /// The revision or zxid, its time and its timeline.
    pub fn describe(&self, product: Product) -> String {
        Point { timeline: self.timeline, moment: self.moment }.describe(product)
    }
}

/// The result of replaying from one base snapshot to the next.
pub struct VerifiedRange {
    pub timeline: u64,
    pub first: Moment,
    pub last: Moment,
    /// The point at which the state's hash equals the recorded one. `None` if no hash was recorded
    /// in this range.
    pub result: Result<Option<u64>, Damage>,
}

/// Restores exactly the requested state. The error names the nearest states that can be restored.
pub fn restore<L: Loader>(
    store: &dyn Store,
    catalog: &Catalog,
    target: Target,
    loader: &mut L,
) -> Result<Restored<L::Machine>, RestoreError> {
    let (run, stop) = target.resolve::<L::Machine>(store, catalog)?;
    let mut bases: Vec<&BaseName> = run.bases.iter().filter(|base| stop.admits(base)).collect();
    // A later base snapshot of the same revision may have other leases or users than the write of
    // that revision saw.
    let is_exact = |base: &BaseName| stop == Stop::Point(base.moment.point);
    bases.sort_by_key(|base| !is_exact(base));

    let timeline = run.timeline;
    let on_timeline = |moment| Point { timeline, moment };
    let mut damage = Vec::new();
    while let Some(base) = bases.pop() {
        let mut replay = match Replay::load(store, catalog, timeline, base, loader) {
            Ok(replay) => replay,
            Err(ReplayError::Damaged(error)) => {
                damage.push(error);
                continue;
            }
            Err(ReplayError::Fatal(error)) => return Err(error),
        };

        match replay.run(run.after(base), stop) {
            Ok(()) => {
                let replaced = damage
                    .iter()
                    .map(|error| format!("{error}; another base snapshot was used instead"));
                let moment = replay.moment();
                let warnings =
                    replaced.chain(target.lost_end(catalog, on_timeline(moment))).collect();
                let highest_point = catalog.highest_point().max(moment.point);
                return Ok(Restored {
                    machine: replay.machine,
                    moment,
                    timeline,
                    highest_point,
                    warnings,
                });
            }
            Err(ReplayError::Damaged(error)) if bases.iter().any(|base| is_exact(base)) => {
                bases.retain(|base| is_exact(base));
                damage.push(error);
            }
            Err(ReplayError::Damaged(error)) => {
                let next = run
                    .bases
                    .iter()
                    .find(|later| later.position > replay.applied)
                    .map(|later| later.moment);
                let nearest =
                    nearest(catalog, [replay.moment()].into_iter().chain(next).map(on_timeline));
                return Err(RestoreError::Damaged { damage: vec![error], nearest });
            }
            Err(ReplayError::Fatal(error)) => return Err(error),
        }
    }

    let before =
        catalog.ranges().into_iter().take_while(|range| Some(*range) != run.range()).last();
    let after =
        run.bases.iter().find(|base| !stop.admits(base)).map(|base| on_timeline(base.moment));
    Err(RestoreError::Damaged {
        damage,
        nearest: nearest(catalog, before.iter().map(Point::last_of).chain(after)),
    })
}

/// Replays the whole archive. Fails only if it cannot be read.
pub fn verify<L: Loader>(
    store: &dyn Store,
    catalog: &Catalog,
    loader: &mut L,
) -> Result<Vec<VerifiedRange>, RestoreError> {
    let mut ranges = Vec::new();
    for run in catalog.runs() {
        for (number, base) in run.bases.iter().enumerate() {
            let segments = run.after(base);
            let next = run.bases.get(number + 1);
            let count = next
                .and_then(|next| segments.iter().position(|segment| segment.base_id == next.id));
            let segments = &segments[..count.map_or(segments.len(), |count| count + 1)];
            let last = next
                .map(|next| next.moment)
                .or(run.range().map(|range| range.last))
                .unwrap_or(base.moment);

            let result = match verify_range(store, catalog, run.timeline, base, segments, loader) {
                Ok(matched) => Ok(matched),
                Err(ReplayError::Damaged(error)) => Err(error),
                Err(ReplayError::Fatal(error)) => return Err(error),
            };
            ranges.push(VerifiedRange { timeline: run.timeline, first: base.moment, last, result });
        }
    }
    Ok(ranges)
}

/// Checks only the last hash. It covers the earlier writes, and etcd reads all its data to compute
/// one.
fn verify_range<L: Loader>(
    store: &dyn Store,
    catalog: &Catalog,
    timeline: u64,
    base: &BaseName,
    segments: &[SegmentName],
    loader: &mut L,
) -> Result<Option<u64>, ReplayError> {
    let with_hash = segments.iter().rfind(|segment| segment.has_hash);
    let hash = with_hash
        .map(|name| read_segment(store, name))
        .transpose()?
        .and_then(|segment| segment.hash);
    let mut replay = Replay::load(store, catalog, timeline, base, loader)?;
    replay.unchecked_hash = hash;
    replay.check_hash()?;
    replay.run(segments, Stop::End)?;
    if replay.unchecked_hash.is_some() {
        return Ok(None);
    }
    Ok(hash.map(|hash| hash.point))
}

struct Replay<'a, M> {
    store: &'a dyn Store,
    product: Product,
    timeline: u64,
    machine: M,
    applied: Position,
    /// The time of the last entry or mark that was reached.
    time_ms: u64,
    unchecked_hash: Option<StateHash>,
}

impl<'a, M: Machine> Replay<'a, M> {
    fn load(
        store: &'a dyn Store,
        catalog: &Catalog,
        timeline: u64,
        base: &BaseName,
        loader: &mut impl Loader<Machine = M>,
    ) -> Result<Self, ReplayError> {
        let mut failure = None;
        let loaded = prefetch(store, catalog.parts_of(base), |parts| {
            loader
                .load(&mut parts.map_while(|part| part.map_err(|error| failure = Some(error)).ok()))
        });
        if let Some(error) = failure {
            return Err(ReplayError::from(error));
        }
        let machine = loaded.map_err(|error| {
            ReplayError::Fatal(RestoreError::Load { base: base.to_string(), error })
        })?;
        let product = catalog.product();
        let applied = base.position;
        let time_ms = base.moment.time_ms;
        Ok(Replay { store, product, timeline, machine, applied, time_ms, unchecked_hash: None })
    }

    fn moment(&self) -> Moment {
        Moment { time_ms: self.time_ms, point: self.machine.point() }
    }

    fn run(&mut self, segments: &[SegmentName], stop: Stop) -> Result<(), ReplayError> {
        prefetch(self.store, segments, |payloads| {
            for name in segments {
                if self.has_reached(stop) {
                    break;
                }
                let segment =
                    decode_segment(name, payloads.next().expect("each name has a payload")?)?;
                if !self.apply_segment(name, &segment, stop)? {
                    break;
                }
            }
            Ok(())
        })
    }

    fn has_reached(&self, stop: Stop) -> bool {
        match stop {
            Stop::Position(position) => self.applied >= position,
            Stop::Point(point) => self.machine.point() >= point,
            Stop::End => false,
        }
    }

    /// Returns false instead of passing the stop.
    fn apply_segment(
        &mut self,
        name: &SegmentName,
        segment: &Segment,
        stop: Stop,
    ) -> Result<bool, ReplayError> {
        let mut marks = segment.marks.iter().peekable();
        for entry in &segment.entries {
            while marks.next_if(|mark| mark.position < entry.position).is_some() {}
            if entry.position <= self.applied {
                continue;
            }
            if !self.apply(entry, stop)? {
                return Ok(false);
            }

            let mark = marks.peek();
            self.time_ms =
                M::time_ms(entry).or(mark.map(|mark| mark.moment.time_ms)).unwrap_or(self.time_ms);
            if let Some(mark) = mark
                .filter(|mark| mark.position == self.applied && self.contradicts(mark.moment.point))
            {
                let [found, recorded] = [self.machine.point(), mark.moment.point]
                    .map(|point| self.product.point(point));
                return Err(ReplayError::Damaged(Damage::PointMismatch {
                    name: name.to_string(),
                    found,
                    recorded,
                }));
            }
        }
        Ok(true)
    }

    /// A ZooKeeper server may have applied the start of an epoch after the last transaction.
    fn contradicts(&self, recorded: u64) -> bool {
        recorded != self.machine.point()
            && (self.product == Product::Etcd || Position::from_zxid(recorded).index != 0)
    }

    /// Returns false instead of passing the stop.
    fn apply(&mut self, entry: &Entry, stop: Stop) -> Result<bool, ReplayError> {
        if self.has_reached(stop)
            || matches!(stop, Stop::Position(position) if entry.position > position)
        {
            return Ok(false);
        }
        if let Stop::Point(point) = stop {
            // Clients see the zxid that starts an epoch, although no transaction has it.
            let is_passed = self.product == Product::ZooKeeper && entry.position.zxid() > point;
            if is_passed && Position::from_zxid(point).index == 0 {
                return Ok(false);
            }
            if is_passed {
                return Err(ReplayError::Fatal(RestoreError::UnknownZxid {
                    zxid: point,
                    before: self.machine.point(),
                    after: entry.position.zxid(),
                    timeline: self.timeline,
                }));
            }
        }

        let applied = self.machine.apply(entry);
        applied.map_err(|error| {
            ReplayError::Fatal(RestoreError::Apply { position: entry.position, error })
        })?;
        self.applied = entry.position;
        self.check_hash().map(|()| true)
    }

    fn check_hash(&mut self) -> Result<(), ReplayError> {
        let Some(recorded) = self.unchecked_hash.filter(|hash| hash.point == self.machine.point())
        else {
            return Ok(());
        };
        let Some(value) = self
            .machine
            .hash_like(&recorded)
            .map_err(|error| ReplayError::Fatal(RestoreError::Hash(error)))?
        else {
            return Ok(());
        };
        self.unchecked_hash = None;
        if value == recorded.value {
            return Ok(());
        }
        let point = self.product.point(recorded.point);
        Err(ReplayError::Damaged(Damage::HashMismatch {
            point,
            found: value,
            recorded: recorded.value,
        }))
    }
}
