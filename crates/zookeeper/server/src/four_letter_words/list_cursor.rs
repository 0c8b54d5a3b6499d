//! Paged listings of watches and ephemeral nodes, which may be too large to generate at once.
//!
//! The next page is generated once the client has read the previous one, so memory use is bounded by one page, and other tasks
//! run in between. An item that exists throughout is listed exactly once. An item that is added or removed concurrently may or
//! may not be listed.

use crate::clients::Clients;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;
use zookeeper_member::ConnectionId;

/// Target page size. A page may exceed it slightly.
const PAGE_BYTES: usize = 64 << 10;

/// A list, and the position up to which it was written.
pub(crate) enum PathListCursor {
    /// Each session with the paths that it watches.
    Watchers(LastWrittenPath<ConnectionId>),
    /// Each path with the sessions that watch it.
    Watched(Option<Arc<str>>),
    /// Each session with its ephemeral nodes.
    Ephemerals(LastWrittenPath<i64>),
}

/// The last path that was written, and the watcher or session it was listed under.
type LastWrittenPath<K> = Option<(K, Arc<str>)>;

/// An item of a list: a session or a path.
#[derive(Clone, Copy)]
pub(crate) enum SessionOrPath<'a> {
    Session(i64),
    Path(&'a str),
}

/// The output to which a list is written.
pub(crate) trait ListSink {
    /// Starts the group of lines for `name`.
    fn heading(&mut self, name: SessionOrPath<'_>);
    fn line(&mut self, name: SessionOrPath<'_>);
    /// Size of the current page, in bytes.
    fn len(&self) -> usize;
}

impl PathListCursor {
    /// Writes the next page. Returns whether more pages follow.
    pub(crate) fn write_page(&mut self, clients: &Clients, sink: &mut impl ListSink) -> bool {
        let connections = clients.connections();
        match self {
            PathListCursor::Watchers(cursor) => {
                paths(connections.watches().by_watcher(), |paths| paths, cursor, |id| connections.session_of(id), sink)
            }
            PathListCursor::Ephemerals(cursor) => paths(clients.core().tree().ephemerals(), |paths| paths, cursor, Some, sink),
            PathListCursor::Watched(cursor) => {
                let last = cursor.take();
                for (path, watchers) in connections.watches().by_path(last.as_deref()) {
                    let mut sessions = watchers.filter_map(|id| connections.session_of(id)).peekable();
                    if sessions.peek().is_some() {
                        sink.heading(SessionOrPath::Path(path));
                    }
                    sessions.for_each(|session| sink.line(SessionOrPath::Session(session)));
                    if sink.len() >= PAGE_BYTES {
                        *cursor = Some(path.clone());
                        return true;
                    }
                }
                false
            }
        }
    }
}

/// Writes one page of paths grouped by session, resuming after `cursor`.
fn paths<K: Ord + Copy, P>(
    all: &BTreeMap<K, P>,
    set: fn(&P) -> &BTreeSet<Arc<str>>,
    cursor: &mut LastWrittenPath<K>,
    session: impl Fn(K) -> Option<i64>,
    sink: &mut impl ListSink,
) -> bool {
    let from = cursor.as_ref().map_or(Bound::Unbounded, |(key, _)| Bound::Included(*key));
    for (&key, paths) in all.range((from, Bound::Unbounded)) {
        let last = cursor.take().filter(|(last_key, _)| *last_key == key).map(|(_, path)| path);
        let Some(session) = session(key) else { continue };
        if last.is_none() {
            sink.heading(SessionOrPath::Session(session));
        }

        let start = last.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
        for path in set(paths).range::<str, _>((start, Bound::Unbounded)) {
            sink.line(SessionOrPath::Path(path));
            if sink.len() >= PAGE_BYTES {
                *cursor = Some((key, path.clone()));
                return true;
            }
        }
    }
    false
}
