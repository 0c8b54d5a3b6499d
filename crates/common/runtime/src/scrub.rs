//! The scrub thread, which periodically verifies a member's files at a limited rate.

use crate::clock::wall;
use crate::integrity::Integrity;
use journal::{Event, millis};
use std::convert::Infallible;
use std::io;
use std::num::NonZeroU64;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::{Duration, Instant};
use storage::scrub::{ScrubError, Scrubber};
use tracing::{debug, warn};

/// Delay of the first pass.
const START_DELAY: Duration = Duration::from_secs(5);
/// Ratio of the automatic interval to the duration of a pass.
const AUTO_INTERVAL_RATIO: u32 = 20;
const AUTO_INTERVAL_MIN: Duration = Duration::from_secs(30);
const AUTO_INTERVAL_MAX: Duration = Duration::from_secs(24 * 3600);
/// Minimum interval between journal entries for successful passes.
const RECORD_INTERVAL: Duration = Duration::from_secs(24 * 3600);

/// The schedule of the background scrub.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ScrubSettings {
    /// The pause between passes. `None` scales it with the duration of a pass, and zero disables
    /// the scrub.
    pub interval: Option<Duration>,
    /// Maximum read rate.
    pub bytes_per_second: NonZeroU64,
}

impl ScrubSettings {
    /// Minimum configurable rate. A lower value was probably meant in another unit.
    pub const BYTES_PER_SECOND_MIN: u64 = 64 << 10;

    fn pause_after(self, pass: Duration, has_failed: bool) -> Duration {
        let automatic = (pass * AUTO_INTERVAL_RATIO).clamp(AUTO_INTERVAL_MIN, AUTO_INTERVAL_MAX);
        self.interval.map_or(
            automatic,
            |interval| if has_failed { interval.min(automatic) } else { interval },
        )
    }

    fn read_time(self, bytes: u64) -> Duration {
        Duration::from_secs_f64(bytes as f64 / self.bytes_per_second.get() as f64)
    }
}

impl Default for ScrubSettings {
    fn default() -> ScrubSettings {
        ScrubSettings {
            interval: None,
            bytes_per_second: NonZeroU64::new(8 << 20).expect("the rate is nonzero"),
        }
    }
}

/// Stops the scrub when dropped.
pub struct ScrubHandle {
    _stop: Sender<Infallible>,
}

/// Runs `pass` on a new thread until it finds damage, which is reported to `integrity`. `record`
/// writes to the journal.
pub fn start(
    settings: ScrubSettings,
    integrity: Integrity,
    record: impl Fn(Event, String) + Send + 'static,
    mut pass: impl FnMut(&mut Scrubber<'_>) -> Result<(), ScrubError> + Send + 'static,
) -> io::Result<ScrubHandle> {
    let (_stop, stop) = channel();
    if settings.interval != Some(Duration::ZERO) {
        integrity.lock().scrub.enabled = true;
        let thread = ScrubThread { settings, integrity, stop };
        std::thread::Builder::new()
            .name("scrub".to_owned())
            .spawn(move || storage::paced(|| thread.run(&record, &mut pass)))?;
    }
    Ok(ScrubHandle { _stop })
}

struct ScrubThread {
    settings: ScrubSettings,
    integrity: Integrity,
    stop: Receiver<Infallible>,
}

impl ScrubThread {
    fn run(
        &self,
        record: &dyn Fn(Event, String),
        pass: &mut dyn FnMut(&mut Scrubber<'_>) -> Result<(), ScrubError>,
    ) {
        let mut pause =
            self.settings.interval.map_or(START_DELAY, |interval| interval.min(START_DELAY));
        let mut recorded_at: Option<Instant> = None;
        while self.sleep(pause) {
            let started_at = Instant::now();
            let mut scrubber = Scrubber::new(|bytes| self.throttle(bytes));
            let result = pass(&mut scrubber).and_then(|()| scrubber.pause());
            pause = self.settings.pause_after(started_at.elapsed(), result.is_err());
            let bytes = self.integrity.lock().scrub.current_pass_bytes.take().unwrap_or(0);
            match result {
                Ok(()) => {
                    let had_failed = self.count_pass();
                    let elapsed_ms = millis(started_at.elapsed());
                    let text =
                        format!("scrubbed its storage: read {bytes} bytes in {elapsed_ms} ms");
                    if had_failed || recorded_at.is_none_or(|at| at.elapsed() >= RECORD_INTERVAL) {
                        recorded_at = Some(Instant::now());
                        record(Event::ScrubFinished { bytes, elapsed_ms }, text);
                    } else {
                        debug!("{text}");
                    }
                }
                Err(ScrubError::Incomplete(reason)) => {
                    let previous = self.integrity.lock().scrub.error.replace(reason.clone());
                    if previous.as_ref() != Some(&reason) {
                        warn!("the scrub is incomplete and will be retried: {reason}");
                    }
                }
                Err(ScrubError::Damaged(damage)) => return self.integrity.report(damage),
                Err(ScrubError::Stopped) => return,
            }
        }
    }

    /// Returns whether the previous pass had failed.
    fn count_pass(&self) -> bool {
        let scrub = &mut self.integrity.lock().scrub;
        scrub.passes += 1;
        scrub.last_pass_unix_seconds = Some(wall().0.as_secs());
        scrub.error.take().is_some()
    }

    /// The time that the reads took is not deducted, so the scrub slows down on a busy disk.
    fn throttle(&self, bytes: u64) -> bool {
        let mut status = self.integrity.lock();
        status.scrub.bytes += bytes;
        *status.scrub.current_pass_bytes.get_or_insert(0) += bytes;
        drop(status);
        self.sleep(self.settings.read_time(bytes))
    }

    /// Returns false if the member is stopping.
    fn sleep(&self, duration: Duration) -> bool {
        self.stop.recv_timeout(duration) == Err(RecvTimeoutError::Timeout)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_follow_the_settings() {
        let automatic = ScrubSettings::default();
        let seconds = Duration::from_secs;
        assert_eq!(
            [0, 60, 10_000].map(|pass| automatic.pause_after(seconds(pass), false)),
            [30, 1200, 86_400].map(seconds)
        );
        let hourly = ScrubSettings { interval: Some(seconds(3600)), ..automatic };
        assert_eq!(
            [false, true].map(|has_failed| hourly.pause_after(seconds(1), has_failed)),
            [3600, 30].map(seconds)
        );
        assert_eq!(automatic.read_time(16 << 20), seconds(2));
    }
}
