//! Formats positions, entries and times.

use bytes::Bytes;
use consensus::{DropReason, Entry, EntryKind, Instant, NodeId};
use core::time::Duration;

/// Placeholder payload for entries created by the `log` command, where only the position matters.
pub(crate) const FILLER: &[u8] = b".";

/// Formats a command in quotes.
pub(crate) fn command(data: &Bytes) -> String {
    format!("\"{}\"", String::from_utf8_lossy(data))
}

/// Formats entries as `(1, 1) no-op, (1, 2) "x"`, and runs of filler as `(4, 4)–(4, 5)`.
pub(crate) fn entries(entries: &[Entry]) -> String {
    let mut parts = Vec::new();
    let mut rest = entries;
    while let Some(first) = rest.first() {
        let run = rest
            .iter()
            .take_while(|entry| is_filler(entry) && entry.position.epoch == first.position.epoch)
            .count();
        if run > 1 {
            parts.push(format!("{}–{}", first.position, rest[run - 1].position));
        } else {
            parts.push(entry(first));
        }
        rest = &rest[run.max(1)..];
    }
    if parts.is_empty() { "nothing".into() } else { parts.join(", ") }
}

fn is_filler(entry: &Entry) -> bool {
    entry.data == FILLER && entry.kind == EntryKind::Command
}

fn entry(entry: &Entry) -> String {
    match entry.kind {
        EntryKind::Configuration => {
            format!("{} change: {}", entry.position, String::from_utf8_lossy(&entry.data))
        }
        EntryKind::Command if is_filler(entry) => entry.position.to_string(),
        EntryKind::Command if entry.data.is_empty() => format!("{} no-op", entry.position),
        EntryKind::Command => format!("{} {}", entry.position, command(&entry.data)),
    }
}

/// Formats member ids as `2, 3`.
pub(crate) fn nodes(nodes: impl IntoIterator<Item = NodeId>) -> String {
    nodes.into_iter().map(|node| node.to_string()).collect::<Vec<_>>().join(", ")
}

/// Describes why a request was dropped.
pub(crate) fn reason(reason: DropReason) -> &'static str {
    match reason {
        DropReason::NoLeader => "no known leader",
        DropReason::NotLeader => "not the leader",
        DropReason::Transferring => "leadership transfer in progress",
        DropReason::LeaderChanged => "leader changed",
        DropReason::Busy => "too many requests in flight",
        DropReason::BadTarget => "transfer target is not a voter",
        DropReason::TimedOut => "not completed within an election timeout",
        DropReason::Stale => "not newer than the local state",
        DropReason::Unsupported => "not supported by the protocol",
    }
}

/// Formats a duration as `150 ms`, omitting a zero fraction.
pub(crate) fn duration(duration: Duration) -> String {
    format!("{} ms", duration.as_micros() as f64 / 1e3)
}

/// Formats an instant as the time since the script started.
pub(crate) fn instant(instant: Instant) -> String {
    duration(instant.since(Instant::ZERO))
}

#[cfg(test)]
mod tests {
    use super::*;
    use consensus::Position;

    #[test]
    fn runs_of_filler_are_folded_by_epoch() {
        let make_entry = |epoch, index, data: &'static [u8]| Entry {
            position: Position::new(epoch, index),
            kind: EntryKind::Command,
            data: Bytes::from_static(data),
        };
        let log = [
            make_entry(1, 1, FILLER),
            make_entry(1, 2, FILLER),
            make_entry(2, 3, FILLER),
            make_entry(2, 4, b""),
            make_entry(2, 5, b"x"),
        ];
        assert_eq!(entries(&log), "(1, 1)–(1, 2), (2, 3), (2, 4) no-op, (2, 5) \"x\"");
        assert_eq!(entries(&[]), "nothing");
    }

    #[test]
    fn durations_omit_zero_fraction() {
        assert_eq!(duration(Duration::from_millis(150)), "150 ms");
        assert_eq!(duration(Duration::from_micros(1_500)), "1.5 ms");
    }
}
