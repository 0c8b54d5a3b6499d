//! Paged listings of watches and ephemeral nodes, which may be too large to generate at once.
//!
//! The next page is generated once the client has read the previous one, so memory use is bounded
//! by one page, and other tasks run in between. An item that exists throughout is listed exactly
//! once. An item that is added or removed concurrently may or may not be listed. Each page omits
//! the paths that the current ACLs hide from the caller.

use crate::clients::Clients;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;
use znodes::{Access, Id, Tree};
use zookeeper_member::ConnectionId;

/// Target page size. A page may exceed it slightly.
pub(super) const PAGE_BYTES: usize = 64 << 10;

/// A list for a caller with the identities `ids`.
pub(crate) struct PathList {
    pub(crate) cursor: PathListCursor,
    pub(crate) ids: Vec<Id>,
}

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

impl PathList {
    /// Writes the next page, which may be empty. Returns whether more pages follow.
    pub(crate) fn write_page(&mut self, clients: &Clients, sink: &mut dyn ListSink) -> bool {
        let connections = clients.connections();
        let tree = clients.core().tree();
        let mut page = Page { sink, tree: &tree, access: Access::new(&self.ids), hidden_bytes: 0 };

        match &mut self.cursor {
            PathListCursor::Watchers(cursor) => page.paths(
                connections.watches().by_watcher(),
                |paths| paths,
                cursor,
                |id| connections.session_of(id),
            ),
            PathListCursor::Ephemerals(cursor) => {
                page.paths(tree.ephemerals(), |paths| paths, cursor, Some)
            }
            PathListCursor::Watched(cursor) => {
                let last = cursor.take();
                for (path, watchers) in connections.watches().by_path(last.as_deref()) {
                    let mut sessions =
                        watchers.filter_map(|id| connections.session_of(id)).peekable();
                    if sessions.peek().is_some() && page.admit(path) {
                        page.sink.heading(SessionOrPath::Path(path));
                        sessions
                            .for_each(|session| page.sink.line(SessionOrPath::Session(session)));
                    }
                    if page.is_full() {
                        *cursor = Some(path.clone());
                        return true;
                    }
                }
                false
            }
        }
    }
}

/// The page that is being written.
struct Page<'a> {
    sink: &'a mut dyn ListSink,
    tree: &'a Tree,
    access: Access<'a>,
    /// Total length of the omitted paths. They count toward the page's size, which bounds its work.
    hidden_bytes: usize,
}

impl Page<'_> {
    /// Writes paths grouped by session, resuming after `cursor`. Returns whether more pages follow.
    fn paths<K: Ord + Copy, P>(
        &mut self,
        all: &BTreeMap<K, P>,
        set: fn(&P) -> &BTreeSet<Arc<str>>,
        cursor: &mut LastWrittenPath<K>,
        session: impl Fn(K) -> Option<i64>,
    ) -> bool {
        let from = cursor.as_ref().map_or(Bound::Unbounded, |(key, _)| Bound::Included(*key));
        for (&key, paths) in all.range((from, Bound::Unbounded)) {
            let last = cursor.take().filter(|(last_key, _)| *last_key == key).map(|(_, path)| path);
            let Some(session) = session(key) else { continue };
            if last.is_none() {
                self.sink.heading(SessionOrPath::Session(session));
            }

            let start = last.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
            for path in set(paths).range::<str, _>((start, Bound::Unbounded)) {
                if self.admit(path) {
                    self.sink.line(SessionOrPath::Path(path));
                }
                if self.is_full() {
                    *cursor = Some((key, path.clone()));
                    return true;
                }
            }
        }
        false
    }

    /// Returns whether the caller may see `path`, and otherwise counts it as hidden.
    fn admit(&mut self, path: &str) -> bool {
        let is_visible = self.tree.may_list(path, &self.access);
        if !is_visible {
            self.hidden_bytes += path.len();
        }
        is_visible
    }

    fn is_full(&self) -> bool {
        self.sink.len() + self.hidden_bytes >= PAGE_BYTES
    }
}
