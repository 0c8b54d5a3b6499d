//! Checks that a watcher received every event for its keys exactly once and in order, across reconnections.

use crate::etcd::under_load::chaos::linear::Log;
use crate::etcd::under_load::chaos::model::{Change, Held, Key};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Heard {
    Event {
        revision: i64,
        key: Key,
        now: Option<Held>,
        /// The previous value, if requested.
        before: Option<Held>,
        /// Receive time on the test clock.
        at: u64,
        /// Sequence number of the response that contained the event.
        response: u32,
    },
    /// A progress notification: all events up to this revision were delivered.
    Bookmark { revision: i64 },
    /// The next revision was compacted, and the watcher resumes at `to`.
    Jump { to: i64 },
}

/// A watcher's parameters and the notifications that it received.
#[derive(Clone, Debug, Default)]
pub struct Watched {
    pub name: String,
    pub from: Key,
    pub to: Key,
    pub before: bool,
    pub puts: bool,
    pub deletes: bool,
    /// Start revision.
    pub start: i64,
    pub heard: Vec<Heard>,
    /// Revision up to which the watcher waited for events.
    pub end: i64,
    /// Number of times that the watch was re-created.
    pub resumed: u32,
}

/// Fails with the first mismatch between `log` and the watcher's events. `compactions` holds the request time and revision of
/// each compaction.
pub fn check(log: &Log, watched: &Watched, compacted: &[(u64, i64)]) -> Result<(), String> {
    let wrong = |what: String| {
        Err(format!("watcher {} ({:08}..{:08} from {}): {what}", watched.name, watched.from, watched.to, watched.start))
    };
    let wanted = |change: &Change| {
        (watched.from..watched.to).contains(&change.key) && if change.now.is_some() { watched.puts } else { watched.deletes }
    };
    let mut expected = log.from(watched.start).filter(|(_, change)| wanted(change)).peekable();
    // The previous event with its response number, and the latest bookmark.
    let mut last: Option<(i64, Key, u32)> = None;
    let mut complete = watched.start - 1;
    for heard in &watched.heard {
        match *heard {
            Heard::Event { revision, key, now, before, at, response } => {
                if let Some((last_revision, last_key, last_response)) = last {
                    if (revision, key) == (last_revision, last_key) {
                        return wrong(format!("event for {key:08} at {revision} was duplicated"));
                    }
                    if revision < last_revision {
                        return wrong(format!(
                            "event for {key:08} at {revision} came after {last_revision}: duplicated or out of order"
                        ));
                    }
                    if revision == last_revision && response != last_response {
                        return wrong(format!("revision {revision} was split over two responses"));
                    }
                }
                if revision <= complete {
                    return wrong(format!("event for {key:08} at {revision} came after a bookmark at {complete}"));
                }
                match expected.next() {
                    None => return wrong(format!("{key:08} = {now:?} at {revision} never happened")),
                    Some((at, change)) if (at, change.key) != (revision, key) => {
                        let what = if (at, change.key) < (revision, key) { "lost" } else { "spurious or out of order" };
                        return wrong(format!(
                            "an event was {what}: received {key:08} at {revision}, expected {:08} at {at}",
                            change.key
                        ));
                    }
                    Some((_, change)) if change.now != now => {
                        return wrong(format!("{key:08} at {revision} was {:?}, but received as {now:?}", change.now));
                    }
                    // The previous value may be compacted before a lagging watcher receives the event.
                    Some((_, change))
                        if watched.before
                            && change.before != before
                            && !(before.is_none() && compacted.iter().any(|&(called, upto)| called < at && upto >= revision)) =>
                    {
                        return wrong(format!("value of {key:08} before {revision} was {:?}, but received as {before:?}", change.before));
                    }
                    Some(_) => {}
                }
                last = Some((revision, key, response));
            }
            Heard::Bookmark { revision } => {
                if let Some((at, change)) = expected.next_if(|(at, _)| *at <= revision) {
                    return wrong(format!("an event was lost: a bookmark at {revision} came before {:08} at {at}", change.key));
                }
                complete = complete.max(revision);
            }
            Heard::Jump { to } => while expected.next_if(|(at, _)| *at < to).is_some() {},
        }
    }
    match expected.next_if(|(at, _)| *at <= watched.end) {
        Some((at, change)) => {
            wrong(format!("an event was lost: {:08} at {at}; the watcher waited up to revision {}", change.key, watched.end))
        }
        None => Ok(()),
    }
}
