//! The server's side of reads on other threads: publishing nodes, issuing read permits, and counting relayed reads.
//!
//! Each [flush](Connections::flush) has three steps. A relay may serve reads between any two of the flush's calls to [`Sockets`]:
//!
//! | Step | Guarantee |
//! |---|---|
//! | 1. Withdraw changed nodes | No read misses a change that this server has reported to any client |
//! | 2. Send replies and watch events to the relays, with a [`ReadPermit`] if nothing is pending | A read follows all earlier output to its client |
//! | 3. Publish the nodes that were read, with the tree's zxid | No read exposes a change or its zxid before its watch event |

use crate::connection::ConnectionStage;
use crate::login::LoginStage;
use crate::published_nodes::{PublishedNode, UpdateKind};
use crate::read::SimpleRead;
use crate::relay::BUFFER_BYTES;
use crate::{ConnectionId, Connections, PublishedNodes, PublishedUpdate, ReadPermit, RelayedReads, ServerView, Sockets};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use consensus::Instant;
use core::mem::take;
use znodes::Id;
use zookeeper_wire::opcode;

/// The nodes that the next flush withdraws and publishes.
#[derive(Default)]
pub(crate) struct Publisher {
    outdated: Vec<Arc<str>>,
    is_all_outdated: bool,
    read: Vec<PublishedNode>,
    /// The zxid and time at which the tree was last observed.
    seen: (i64, Instant),
    /// The value of `seen` at the last publication.
    published: (i64, Instant),
    is_serving: bool,
}

impl Connections {
    /// Enables a [`crate::ConnectionRelay`] for each connection. Returns the nodes that relays read, which [`Sockets::update`]
    /// must keep current.
    pub fn begin_publishing(&mut self) -> PublishedNodes {
        self.publisher = Some(Publisher::default());
        PublishedNodes::new(&self.settings, self.load_observer.clone())
    }

    /// Counts the reads served by a connection's relay. Call this before the connection [receives](Connections::receive) more
    /// input or is removed. Call it for all connections before reading counters, before [`Connections::close_idle`], and when
    /// [session touches are needed](crate::iteration::needs_session_touches).
    pub fn count_relayed(&mut self, id: ConnectionId, reads: &RelayedReads) {
        #[cfg(feature = "mutants")]
        if self.mutant == Some(crate::Mutant::IgnoresRelayedReads) {
            return;
        }
        self.counters.bytes_received_count += reads.request_bytes;
        self.counters.response_bytes += reads.reply_bytes;
        self.counters.readlatency.add_zeros(reads.count);
        self.tracer.requests += reads.count;
        self.totals.received += reads.count;
        self.totals.sent += reads.count;
        self.totals.latency.add_zeros(reads.count);
        self.totals.response_bytes.append(reads.reply_sizes);
        let Some(connection) = self.get_mut(id) else { return };
        connection.stats.record_relayed(reads);
        connection.zxid_seen = connection.zxid_seen.max(reads.zxid);
        connection.touch(reads.at);
    }

    /// Collects the paths that have changed. Must run before the tree is read.
    pub(crate) fn collect_changes(&mut self, view: &ServerView<'_>) {
        let Some(publisher) = &mut self.publisher else { return };
        let stops_serving = core::mem::replace(&mut publisher.is_serving, view.serving) && !view.serving;
        match view.tree.take_outdated() {
            Some(paths) if !stops_serving => publisher.outdated.extend(paths),
            _ => publisher.is_all_outdated = true,
        }
        if publisher.is_all_outdated || !publisher.outdated.is_empty() {
            publisher.read.clear();
        }
        publisher.seen = (view.zxid, view.now);
    }

    /// Queues a node that was just read for publication, so that a relay can serve the next read.
    pub(crate) fn publish_node(&mut self, view: &ServerView<'_>, id: ConnectionId, read: &SimpleRead<'_>) {
        if self.publisher.is_some()
            && view.serving
            && !read.watch
            && let Some(node) = self.get(id).and_then(|connection| copy_for_relay(view, read, &connection.ids))
            && let Some(publisher) = &mut self.publisher
        {
            publisher.read.push(node);
        }
    }

    /// Step 1: withdraws changed nodes.
    pub(crate) fn withdraw(&mut self, sockets: &mut dyn Sockets) {
        let Some(publisher) = &mut self.publisher else { return };
        let paths = take(&mut publisher.outdated);
        if take(&mut publisher.is_all_outdated) {
            sockets.update(PublishedUpdate(UpdateKind::WithdrawAll));
        } else if !paths.is_empty() {
            sockets.update(PublishedUpdate(UpdateKind::Withdraw(paths)));
        }
    }

    /// Step 2: returns a permit if the relay may serve reads once it has received all of the connection's output.
    pub(crate) fn permit(&mut self, id: ConnectionId) -> Option<ReadPermit> {
        let (zxid, _) = self.publisher.as_ref().filter(|publisher| publisher.is_serving && !self.is_holding())?.seen;
        let connection = self.get(id)?;
        let is_served = connection.stage == ConnectionStage::Open && !connection.ignores_input && !connection.is_read_only;
        let is_idle = connection.queue.is_empty()
            && connection.input.is_empty()
            && !connection.awaits_earlier_writes
            && !matches!(connection.login, LoginStage::Verifying { .. });
        if !(is_served && is_idle && self.has_required_login(connection)) {
            return None;
        }
        let valid_until = self.lease_end(connection);
        let connection = self.get_mut(id)?;
        // Ids are only ever added.
        if connection.shared_ids.len() != connection.ids.len() {
            connection.shared_ids = connection.ids.as_slice().into();
        }
        Some(ReadPermit {
            client: connection.address,
            received_bytes: connection.received_bytes,
            zxid: zxid.max(connection.zxid_seen),
            ids: connection.shared_ids.clone(),
            valid_until,
        })
    }

    /// Step 3: publishes nodes. A publication is valid for one tick, and is renewed well before it expires.
    pub(crate) fn publish(&mut self, sockets: &mut dyn Sockets) {
        let Some(publisher) = self.publisher.as_mut().filter(|publisher| publisher.is_serving) else { return };
        let ((zxid, now), (published_zxid, published_at), tick) = (publisher.seen, publisher.published, self.settings.tree.tick);
        if zxid != published_zxid || !publisher.read.is_empty() || now.since(published_at) >= tick / 4 {
            publisher.published = publisher.seen;
            sockets.update(PublishedUpdate(UpdateKind::Publish {
                nodes: take(&mut publisher.read),
                zxid,
                valid_until: now + tick,
            }));
        }
    }
}

/// Copies the state that a relay needs to serve this read. Returns `None` if the read failed or the reply would exceed the
/// relay's buffer.
fn copy_for_relay(view: &ServerView<'_>, read: &SimpleRead<'_>, ids: &[Id]) -> Option<PublishedNode> {
    let (names, stat) = view.tree.children(read.path, ids).ok()?;
    if stat.data_length as usize > BUFFER_BYTES {
        return None;
    }
    let mut children = None;
    if matches!(read.op, opcode::GET_CHILDREN | opcode::GET_CHILDREN2) {
        let (mut list, length_bytes) = (String::new(), 4 * stat.num_children as usize);
        for name in names {
            list.push_str(name);
            list.push('/');
            if length_bytes + list.len() > BUFFER_BYTES {
                return None;
            }
        }
        children = Some(list.into());
    }
    Some(PublishedNode { node: view.tree.share(read.path)?, children })
}
