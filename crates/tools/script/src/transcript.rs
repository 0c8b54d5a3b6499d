//! The output of a command, line by line.

use crate::display;
use crate::recorded_step::FollowerProgress;
use consensus::{Instant, NodeId, SmallMap};
use journal::Event;

/// The lines that a command prints.
#[derive(Clone, Default)]
pub(crate) struct Transcript {
    /// Whether all output is discarded. Frequent callers check this before they format a line.
    pub(crate) is_muted: bool,
    lines: Vec<(String, LineKind)>,
    /// Time of the last line. A line with a later time gets a new heading.
    last_time: Instant,
    /// Counts of the messages that were not printed one by one, by name and outcome.
    routine: SmallMap<(&'static str, MessageOutcome), MessageCountsByLink>,
}

/// The meaning of a line, so that the recorder need not interpret its text.
#[derive(Clone, PartialEq)]
pub(crate) enum LineKind {
    Plain,
    TimeHeading,
    Decision { member: u64, event: Event, text: String },
    Progress(FollowerProgress),
}

/// The outcome of a message that is only counted.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum MessageOutcome {
    /// Still in flight.
    Sent,
    /// Delivered with no effect.
    Arrived,
    Lost,
}

/// Message counts by sender and receiver.
type MessageCountsByLink = SmallMap<(NodeId, NodeId), usize>;

impl Transcript {
    /// Adds a line for an event at `now`.
    pub(crate) fn emit(&mut self, now: Instant, line: String) {
        if self.is_muted {
            return;
        }
        self.advance_to(now);
        self.emit_untimed(line);
    }

    /// Adds a member's decision.
    pub(crate) fn decision(&mut self, now: Instant, member: NodeId, event: Event, text: String) {
        self.advance_to(now);
        self.push(
            format!("{member}: {text}"),
            LineKind::Decision { member: member.0, event, text },
        );
    }

    pub(crate) fn push(&mut self, line: String, kind: LineKind) {
        self.lines.push((line, kind));
    }

    fn advance_to(&mut self, now: Instant) {
        // Compare formatted times, so that the nanosecond by which a deadline exceeds the election
        // timeout adds no heading.
        if display::instant(now) != display::instant(self.last_time) {
            self.push(format!("at {}", display::instant(now)), LineKind::TimeHeading);
        }
        self.last_time = now;
    }

    /// Adds a line without a time heading.
    pub(crate) fn emit_untimed(&mut self, line: String) {
        self.push(line, LineKind::Plain);
    }

    /// Number of lines. Callers compare it to detect new output.
    pub(crate) fn len(&self) -> usize {
        self.lines.len()
    }

    /// Inserts a line at index `at` and indents the following lines as its effects.
    pub(crate) fn insert_cause(&mut self, at: usize, line: String) {
        // Keep a time heading above the inserted line.
        let at = at
            + usize::from(
                self.lines.get(at).is_some_and(|(_, kind)| *kind == LineKind::TimeHeading),
            );
        for (effect, _) in &mut self.lines[at..] {
            effect.insert_str(0, "  ");
        }
        self.lines.insert(at, (line, LineKind::Plain));
    }

    /// Counts a message instead of printing it.
    pub(crate) fn count(
        &mut self,
        from: NodeId,
        to: NodeId,
        name: &'static str,
        outcome: MessageOutcome,
    ) {
        if !self.is_muted {
            *self.routine.get_or_default((name, outcome)).get_or_default((from, to)) += 1;
        }
    }

    /// Returns the lines from index `at`, without time headings.
    pub(crate) fn since(&self, at: usize) -> impl Iterator<Item = &(String, LineKind)> {
        self.lines[at..].iter().filter(|(_, kind)| *kind != LineKind::TimeHeading)
    }

    /// Prints and resets the message counts.
    pub(crate) fn summarize(&mut self) {
        for ((name, outcome), links) in std::mem::take(&mut self.routine) {
            let verb = match outcome {
                MessageOutcome::Sent => "sent",
                MessageOutcome::Arrived => "delivered with no effect",
                MessageOutcome::Lost => "lost",
            };
            let links: Vec<String> =
                links.into_iter().map(|((from, to), n)| format!("{from} → {to} {n}×")).collect();
            self.emit_untimed(format!("({name} {verb}: {})", links.join(", ")));
        }
    }

    /// Drains the transcript into a string.
    pub(crate) fn finish(&mut self) -> String {
        self.summarize();
        self.lines.drain(..).map(|(line, _)| line + "\n").collect()
    }
}
