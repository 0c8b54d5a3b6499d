//! The output of a command, line by line.

use crate::recorded_step::FollowerProgress;
use crate::words;
use consensus::{Instant, NodeId, SmallMap};
use journal::Event;

/// The lines that a command prints.
#[derive(Default)]
pub(crate) struct Transcript {
    lines: Vec<(String, LineKind)>,
    /// The moment under which the last line stands; a later one gets a heading.
    shown: Instant,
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
    /// It is under way.
    Sent,
    /// It arrived and changed nothing.
    Arrived,
    /// It was lost.
    Lost,
}

/// Message counts by sender and receiver.
type MessageCountsByLink = SmallMap<(NodeId, NodeId), usize>;

impl Transcript {
    /// Adds a line about what happened at `now`.
    pub(crate) fn say(&mut self, now: Instant, line: String) {
        self.advance_to(now);
        self.state(line);
    }

    /// Adds a member's decision.
    pub(crate) fn decision(&mut self, now: Instant, member: NodeId, event: Event, text: String) {
        self.advance_to(now);
        self.push(format!("{member}: {text}"), LineKind::Decision { member: member.0, event, text });
    }

    pub(crate) fn push(&mut self, line: String, kind: LineKind) {
        self.lines.push((line, kind));
    }

    fn advance_to(&mut self, now: Instant) {
        // A nanosecond is not worth a heading: it is the difference between "an election timeout" and "more than that".
        if words::moment(now) != words::moment(self.shown) {
            self.push(format!("at {}", words::moment(now)), LineKind::TimeHeading);
        }
        self.shown = now;
    }

    /// Adds a line about no moment in particular.
    pub(crate) fn state(&mut self, line: String) {
        self.push(line, LineKind::Plain);
    }

    /// How many lines there are, to ask later whether anything was said in between.
    pub(crate) fn len(&self) -> usize {
        self.lines.len()
    }

    /// Puts a line above those that were added since there were `at`, and these below it, since they follow from it.
    pub(crate) fn say_before(&mut self, at: usize, line: String) {
        // But below the heading, if what came since has one.
        let at = at + usize::from(self.lines.get(at).is_some_and(|(_, kind)| *kind == LineKind::TimeHeading));
        for (effect, _) in &mut self.lines[at..] {
            effect.insert_str(0, "  ");
        }
        self.lines.insert(at, (line, LineKind::Plain));
    }

    /// Counts a message instead of telling of it.
    pub(crate) fn count(&mut self, from: NodeId, to: NodeId, name: &'static str, fate: MessageOutcome) {
        *self.routine.get_or_default((name, fate)).get_or_default((from, to)) += 1;
    }

    /// The lines since there were `at`, without the headings.
    pub(crate) fn since(&self, at: usize) -> impl Iterator<Item = &(String, LineKind)> {
        self.lines[at..].iter().filter(|(_, kind)| *kind != LineKind::TimeHeading)
    }

    /// Tells of the messages that were only counted.
    pub(crate) fn summarize(&mut self) {
        for ((name, fate), links) in std::mem::take(&mut self.routine) {
            let verb = match fate {
                MessageOutcome::Sent => "sent",
                MessageOutcome::Arrived => "arrived, changing nothing",
                MessageOutcome::Lost => "lost",
            };
            let links: Vec<String> = links.into_iter().map(|((from, to), n)| format!("{from} → {to} {n}×")).collect();
            self.state(format!("({name} {verb}: {})", links.join(", ")));
        }
    }

    /// Everything, to be printed.
    pub(crate) fn finish(&mut self) -> String {
        self.summarize();
        self.lines.drain(..).map(|(line, _)| line + "\n").collect()
    }
}
