//! An archive that a command reads while the members may write to it and delete from it.

use anyhow::{Context, Result, bail};
use archive::{Contents, Loader, Location, Product, Restored, Store, Target, read_manifest};
use cli::progress::with_progress;
use std::sync::Arc;
use std::time::{Duration, Instant, UNIX_EPOCH};

/// Maximum number of times that a command starts again because its objects have expired meanwhile.
pub const REPEATS_MAX: usize = 5;
pub const MANIFEST_LOST: &str =
    "the manifest is missing, corrupt or outdated, so some times may not be restorable";
/// The pause between two reads of the manifest of an idle cluster.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

pub struct Archive {
    location: Location,
    pub store: Arc<dyn Store>,
    pub contents: Contents,
}

pub fn parse_location(url: &str) -> Result<Location> {
    Location::parse(url).context("invalid archive")
}

impl Archive {
    pub fn open(url: &str) -> Result<Archive> {
        let location = parse_location(url)?;
        let store = location.open()?;
        let contents = read(&location, &*store)?;
        if contents.is_manifest_lost {
            eprintln!("Warning: {MANIFEST_LOST}");
        }
        Ok(Archive { location, store, contents })
    }

    pub fn product(&self) -> Product {
        self.contents.catalog.product()
    }

    /// An idle cluster extends the archive only every few minutes. Waits for that if the archive
    /// ends before `time_ms`, and returns the new contents.
    pub fn wait_for_time(&self, time_ms: u64) -> Result<Option<Contents>> {
        let mut extended: Option<Contents> = None;
        for _ in 0..REPEATS_MAX {
            let catalog = &extended.as_ref().unwrap_or(&self.contents).catalog;
            let wait = Duration::from_millis(catalog.renewal_wait_ms(time_ms, wall_ms()));
            if wait.is_zero() || self.contents.is_manifest_lost {
                break;
            }

            let started = Instant::now();
            with_progress("waiting for the cluster to archive that time", || {
                while started.elapsed() < wait
                    && read_manifest(&*self.store)?.generation() <= catalog.generation()
                {
                    std::thread::sleep(POLL_INTERVAL);
                }
                anyhow::Ok(())
            })?;
            extended = Some(self.read_again()?);
        }
        Ok(extended)
    }

    pub fn read_again(&self) -> Result<Contents> {
        read(&self.location, &*self.store)
    }

    pub fn restore<L: Loader>(
        &self,
        target: Target,
        timeline: Option<u64>,
        mut loader: L,
    ) -> Result<Restored<L::Machine>> {
        let extended =
            if let Target::Time(time_ms) = target { self.wait_for_time(time_ms)? } else { None };
        let mut catalog =
            extended.map_or_else(|| self.contents.catalog.clone(), |contents| contents.catalog);
        let mut repeats = 0;
        loop {
            let oldest = catalog.ranges().first().map(|range| range.first);
            if let Some(timeline) = timeline
                && !catalog.select_timeline(timeline)
            {
                bail!(
                    "the archive has no timeline {timeline}; `quorate backup list` shows the \
                     timelines"
                );
            }

            let error = match with_progress("replaying the archive", || {
                archive::restore(&*self.store, &catalog, target, &mut loader)
            }) {
                Ok(restored) => {
                    restored.warnings.iter().for_each(|warning| eprintln!("Warning: {warning}"));
                    return Ok(restored);
                }
                Err(error) => error,
            };

            // Retention may have deleted the base snapshot, which a later one can replace.
            let Ok(contents) = self.read_again() else { return Err(error.into()) };
            catalog = contents.catalog;
            repeats += 1;
            if repeats > REPEATS_MAX || catalog.ranges().first().map(|range| range.first) == oldest
            {
                return Err(error.into());
            }
        }
    }
}

fn read(location: &Location, store: &dyn Store) -> Result<Contents> {
    let contents = with_progress("listing the archive", || Contents::read(store))?;
    contents.with_context(|| {
        format!("{location} contains no archive; pass the backup URL of the members")
    })
}

fn wall_ms() -> u64 {
    u64::try_from(UNIX_EPOCH.elapsed().unwrap_or_default().as_millis()).unwrap_or(u64::MAX)
}
