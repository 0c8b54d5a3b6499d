//! The trace of a run, as text and as a hash.

use crate::fault::{Fault, FaultCounts};
use checker::mix;
use consensus::Instant;
use journal::Event;
use std::fmt::{self, Write as _};

/// The trace of a run. The hash covers all events, even if no text is recorded.
#[derive(Debug, Default)]
pub(crate) struct Trace {
    text_enabled: bool,
    lines: Vec<(Instant, TraceLine)>,
    hash: u64,
    pub(crate) faults: FaultCounts,
}

/// A line of the trace. The variant determines how a recording treats it.
#[derive(Debug)]
pub(crate) enum TraceLine {
    Plain(String),
    /// A sent message or a response to a client. Recordings show only its effects.
    Traffic(String),
    /// A member noticed the loss of a connection.
    Disconnect(String),
    /// The simulator injected or repaired a fault.
    Fault(String),
    Decision {
        member: u64,
        event: Box<Event>,
        text: String,
    },
}

impl From<String> for TraceLine {
    fn from(text: String) -> TraceLine {
        TraceLine::Plain(text)
    }
}

impl fmt::Display for TraceLine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            TraceLine::Plain(text) | TraceLine::Traffic(text) | TraceLine::Disconnect(text) => {
                f.write_str(text)
            }
            TraceLine::Fault(text) => write!(f, "** {text}"),
            TraceLine::Decision { member, text, .. } => write!(f, "m{member}: {text}"),
        }
    }
}

impl Trace {
    pub(crate) fn new(text_enabled: bool) -> Trace {
        Trace { text_enabled, ..Trace::default() }
    }

    /// Records an event: `hash_input` goes into the hash, and `line` into the text.
    #[inline]
    pub(crate) fn record<L: Into<TraceLine>>(
        &mut self,
        now: Instant,
        hash_input: u64,
        line: impl FnOnce() -> L,
    ) {
        self.hash = mix(mix(self.hash, now.as_nanos()), hash_input);
        if self.text_enabled {
            self.lines.push((now, line().into()));
        }
    }

    /// Counts a fault and records it.
    pub(crate) fn fault(&mut self, now: Instant, fault: Fault, line: impl FnOnce() -> String) {
        self.faults.count(fault);
        self.record(now, 1_000 + fault as u64, || TraceLine::Fault(format!("{fault}: {}", line())));
    }

    pub(crate) fn enable_text(&mut self) {
        self.text_enabled = true;
    }

    pub(crate) fn is_text_enabled(&self) -> bool {
        self.text_enabled
    }

    pub(crate) fn hash(&self) -> u64 {
        self.hash
    }

    /// Returns the text so far.
    pub(crate) fn take(&mut self) -> String {
        let mut text = String::new();
        for (now, line) in self.lines.drain(..) {
            let nanos = now.as_nanos();
            writeln!(
                text,
                "{:>6}.{:06} s  {line}",
                nanos / 1_000_000_000,
                nanos / 1_000 % 1_000_000
            )
            .expect("writing to a string never fails");
        }
        text
    }

    /// Removes and returns the lines so far.
    pub(crate) fn take_lines(&mut self) -> Vec<TraceLine> {
        self.lines.drain(..).map(|(_, line)| line).collect()
    }
}
