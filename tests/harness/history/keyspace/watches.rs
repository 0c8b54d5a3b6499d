//! Checks that a watcher received every event for its keys exactly once and in order, across
//! reconnections.

use super::linearizability::Log;
use super::model::{Change, Entry, Key};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Notification {
    Event {
        revision: i64,
        key: Key,
        current: Option<Entry>,
        /// The previous value, if requested.
        previous: Option<Entry>,
        /// Receive time on the test clock.
        at: u64,
        /// Sequence number of the response that contained the event.
        response: u32,
    },
    /// An event for a key of another workload, which only the audit watcher receives.
    Foreign { revision: i64 },
    /// A progress notification: all events up to this revision were delivered.
    Bookmark { revision: i64 },
    /// The next revision was compacted, and the watcher resumes at `to`.
    Compacted { to: i64 },
}

/// A watcher's parameters and the notifications that it received.
#[derive(Clone, Debug, Default)]
pub struct WatchHistory {
    pub name: String,
    pub from: Key,
    pub to: Key,
    pub prev_kv: bool,
    pub puts: bool,
    pub deletes: bool,
    /// Start revision.
    pub start: i64,
    pub notifications: Vec<Notification>,
    /// Revision up to which the watcher waited for events.
    pub end: i64,
    /// Number of times that the watch was re-created.
    pub resumed: u32,
}

/// Fails with the first mismatch between `log` and the watcher's events. `compactions` holds the
/// request time and revision of each compaction.
pub fn check(log: &Log, history: &WatchHistory, compactions: &[(u64, i64)]) -> Result<(), String> {
    let violation = |reason: String| {
        Err(format!(
            "watcher {} ({:08}..{:08} from {}): {reason}",
            history.name, history.from, history.to, history.start
        ))
    };
    let wanted = |change: &Change| {
        (history.from..history.to).contains(&change.key)
            && if change.current.is_some() { history.puts } else { history.deletes }
    };
    let mut expected = log.from(history.start).filter(|(_, change)| wanted(change)).peekable();
    // The previous event with its response number, and the latest bookmark.
    let mut last: Option<(i64, Key, u32)> = None;
    let mut bookmark = history.start - 1;
    for notification in &history.notifications {
        match *notification {
            Notification::Event { revision, key, current, previous, at, response } => {
                if let Some((last_revision, last_key, last_response)) = last {
                    if (revision, key) == (last_revision, last_key) {
                        return violation(format!(
                            "event for {key:08} at {revision} was duplicated"
                        ));
                    }
                    if revision < last_revision {
                        return violation(format!(
                            "event for {key:08} at {revision} came after {last_revision}: \
                             duplicated or out of order"
                        ));
                    }
                    if revision == last_revision && response != last_response {
                        return violation(format!(
                            "revision {revision} was split over two responses"
                        ));
                    }
                }
                if revision <= bookmark {
                    return violation(format!(
                        "event for {key:08} at {revision} came after a bookmark at {bookmark}"
                    ));
                }
                match expected.next() {
                    None => {
                        return violation(format!(
                            "{key:08} = {current:?} at {revision} never happened"
                        ));
                    }
                    Some((at, change)) if (at, change.key) != (revision, key) => {
                        let reason = if (at, change.key) < (revision, key) {
                            "lost"
                        } else {
                            "spurious or out of order"
                        };
                        return violation(format!(
                            "an event was {reason}: received {key:08} at {revision}, expected \
                             {:08} at {at}",
                            change.key
                        ));
                    }
                    Some((_, change)) if change.current != current => {
                        return violation(format!(
                            "{key:08} at {revision} was {:?}, but received as {current:?}",
                            change.current
                        ));
                    }
                    // The previous value may be compacted before a lagging watcher receives the
                    // event.
                    Some((_, change))
                        if history.prev_kv
                            && change.previous != previous
                            && !(previous.is_none()
                                && compactions.iter().any(|&(requested_at, upto)| {
                                    requested_at < at && upto >= revision
                                })) =>
                    {
                        return violation(format!(
                            "value of {key:08} before {revision} was {:?}, but received as \
                             {previous:?}",
                            change.previous
                        ));
                    }
                    Some(_) => {}
                }
                last = Some((revision, key, response));
            }
            Notification::Foreign { .. } => {}
            Notification::Bookmark { revision } => {
                if let Some((at, change)) = expected.next_if(|(at, _)| *at <= revision) {
                    return violation(format!(
                        "an event was lost: a bookmark at {revision} came before {:08} at {at}",
                        change.key
                    ));
                }
                bookmark = bookmark.max(revision);
            }
            Notification::Compacted { to } => {
                while expected.next_if(|(at, _)| *at < to).is_some() {}
            }
        }
    }
    match expected.next_if(|(at, _)| *at <= history.end) {
        Some((at, change)) => violation(format!(
            "an event was lost: {:08} at {at}; the watcher waited up to revision {}",
            change.key, history.end
        )),
        None => Ok(()),
    }
}
