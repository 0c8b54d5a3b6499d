//! An archive that a command reads while the members may write to it and delete from it.

use crate::args::TargetArgs;
use archive::{Contents, Loader, Location, Moment, Product, Restored, Result, Store, Target};
use cli::progress::with_progress;
use std::sync::Arc;

/// Maximum number of times that a command starts again because its objects have expired meanwhile.
pub(crate) const REPEATS_MAX: usize = 5;
pub(crate) const MANIFEST_LOST: &str =
    "the manifest is missing, corrupt or outdated, so only revisions and zxids can be restored";

pub(crate) struct Archive {
    location: Location,
    pub(crate) store: Arc<dyn Store>,
    pub(crate) contents: Contents,
}

pub(crate) fn parse_location(url: &str) -> Result<Location> {
    Location::parse(url).map_err(|error| format!("invalid archive: {error}"))
}

impl Archive {
    pub(crate) fn open(url: &str) -> Result<Archive> {
        let location = parse_location(url)?;
        let store = location.open()?;
        let contents = read(&location, &*store)?;
        if contents.is_manifest_lost {
            eprintln!("Warning: {MANIFEST_LOST}");
        }
        Ok(Archive { location, store, contents })
    }

    pub(crate) fn product(&self) -> Product {
        self.contents.catalog.product()
    }

    pub(crate) fn read_again(&self) -> Result<Contents> {
        read(&self.location, &*self.store)
    }

    pub(crate) fn replay<L: Loader>(&self, args: &TargetArgs, loader: L) -> Result<(L::Machine, Moment)> {
        let restored = self.restore(args.target(self.product())?, args.timeline, loader)?;
        Ok((restored.machine, restored.moment))
    }

    pub(crate) fn restore<L: Loader>(
        &self,
        target: Target,
        timeline: Option<u64>,
        mut loader: L,
    ) -> Result<Restored<L::Machine>> {
        let mut catalog = self.contents.catalog.clone();
        let mut repeats = 0;
        loop {
            let oldest = catalog.ranges().first().map(|range| range.first);
            if let Some(timeline) = timeline.filter(|timeline| !catalog.select_timeline(*timeline)) {
                return Err(format!("the archive has no timeline {timeline}; `quorate backup list` shows the timelines"));
            }

            let error =
                match with_progress("replaying the archive", || archive::restore(&*self.store, &catalog, target, &mut loader)) {
                    Ok(restored) => {
                        restored.warnings.iter().for_each(|warning| eprintln!("Warning: {warning}"));
                        return Ok(restored);
                    }
                    Err(error) => error,
                };

            // Retention may have deleted the base snapshot, which a later one can replace.
            let Ok(contents) = self.read_again() else { return Err(error) };
            catalog = contents.catalog;
            repeats += 1;
            if repeats > REPEATS_MAX || catalog.ranges().first().map(|range| range.first) == oldest {
                return Err(error);
            }
        }
    }
}

fn read(location: &Location, store: &dyn Store) -> Result<Contents> {
    let contents = with_progress("listing the archive", || Contents::read(store))?;
    contents.ok_or_else(|| format!("{location} contains no archive; pass the backup URL of the members"))
}
