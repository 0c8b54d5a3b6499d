//! The trace of a run, as text and as a hash.

use crate::registers::mix;
use consensus::Instant;
use std::fmt::Write as _;

/// The trace of a run. The hash covers all events, even if no text is recorded.
#[derive(Debug, Default)]
pub(crate) struct Trace {
    wanted: bool,
    text: String,
    hash: u64,
}

impl Trace {
    pub(crate) fn new(wanted: bool) -> Trace {
        Trace { wanted, ..Trace::default() }
    }

    /// Records an event: `what` goes into the hash, `line` into the text.
    #[inline]
    pub(crate) fn note(&mut self, now: Instant, what: u64, line: impl FnOnce() -> String) {
        self.hash = mix(mix(self.hash, now.as_nanos()), what);
        if self.wanted {
            self.write(now, &line());
        }
    }

    /// From now on there is text.
    pub(crate) fn write_text(&mut self) {
        self.wanted = true;
    }

    /// Whether there is text.
    pub(crate) fn is_text(&self) -> bool {
        self.wanted
    }

    fn write(&mut self, now: Instant, line: &str) {
        let nanos = now.as_nanos();
        writeln!(self.text, "{:>6}.{:06} s  {line}", nanos / 1_000_000_000, nanos / 1_000 % 1_000_000)
            .expect("writing to a string never fails");
    }

    pub(crate) fn hash(&self) -> u64 {
        self.hash
    }

    /// Returns the text so far.
    pub(crate) fn take(&mut self) -> String {
        std::mem::take(&mut self.text)
    }
}
