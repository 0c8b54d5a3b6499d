//! The objects of an archive, and restores from them.

use super::cluster::{State, apply};
use archivist::{
    BaseName, Catalog, Listing, Manifest, Run, Segment, SegmentName, SegmentReader, TimeError,
};
use consensus::{Entry, Position};
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::rc::Rc;

#[derive(Clone, Default)]
pub struct Store {
    /// The real time, for readers.
    pub now_ms: u64,
    pub manifest: Option<Rc<Manifest>>,
    pub objects: BTreeMap<String, Object>,
    /// Writes fail while the store has this number of objects.
    pub capacity: Option<usize>,
    /// Whether all writes fail, even those of notes. Deletions succeed.
    pub rejects_writes: bool,
    /// They take no space.
    pub notes: BTreeSet<String>,
    /// Objects in cold storage.
    pub unreadable: BTreeSet<String>,
}

#[derive(Clone)]
pub enum Object {
    Segment(Segment),
    Part(State),
}

impl Store {
    pub fn is_full(&self) -> bool {
        self.rejects_writes || self.capacity.is_some_and(|capacity| self.objects.len() >= capacity)
    }

    pub fn listing(&self) -> Listing {
        Listing::new(self.objects.keys().chain(&self.notes))
    }

    pub fn delete(&mut self, names: &[String]) {
        self.objects.retain(|name, _| !names.contains(name));
        self.notes.retain(|name| !names.contains(name));
    }

    pub fn head(&self) -> Option<SegmentName> {
        self.manifest.as_ref()?.head()
    }

    pub fn catalog(&self) -> Option<Catalog> {
        let listing = self.listing();
        Catalog::new(
            self.manifest.as_deref(),
            self.contained_manifest(self.manifest.as_deref()),
            listing,
        )
    }

    pub fn contained_manifest(&self, stored: Option<&Manifest>) -> Option<Manifest> {
        let read = |name: &SegmentName| {
            Ok::<_, Infallible>(self.segment(name).manifest.as_deref().cloned())
        };
        Manifest::from_segments(stored, &self.listing(), read).unwrap()
    }

    /// Every state from `base` to the end of its run.
    pub fn replay(&self, catalog: &Catalog, run: &Run, base: &BaseName) -> Vec<(Position, State)> {
        let Object::Part(state) = self.objects[&catalog.parts_of(base)[0].to_string()] else {
            panic!("invalid part")
        };
        let mut states = vec![(base.position, state)];
        for entry in run.after(base).iter().flat_map(|name| &self.segment(name).entries) {
            let (position, state) = states[states.len() - 1];
            if entry.position > position {
                states.push((entry.position, apply(state, entry)));
            }
        }
        states
    }

    pub fn restore_time(
        &self,
        catalog: &Catalog,
        time_ms: u64,
    ) -> Result<State, TimeError<Infallible>> {
        let selection = catalog.select_time(time_ms, &mut &*self)?;
        let run = &catalog.runs()[selection.run];
        let base = run
            .bases
            .iter()
            .rfind(|base| base.position <= selection.position)
            .expect("a base precedes the selection");
        let states = self.replay(catalog, run, base);
        Ok(states
            .iter()
            .find(|(position, _)| *position == selection.position)
            .expect("the run has the selection")
            .1)
    }

    fn segment(&self, name: &SegmentName) -> &Segment {
        let Some(Object::Segment(segment)) = self.objects.get(&name.to_string()) else {
            panic!("{name} is missing")
        };
        segment
    }
}

impl SegmentReader for &Store {
    type Error = Infallible;

    fn read(&mut self, name: &SegmentName) -> Result<Segment, Infallible> {
        Ok(self.segment(name).clone())
    }

    fn now_ms(&self) -> u64 {
        self.now_ms
    }

    fn time_ms(&self, _: &Entry) -> Option<u64> {
        None
    }
}
