//! The server's side of reads on other threads: publishing nodes, permitting relays to read, and counting those reads.
//!
//! Each [flush](Connections::flush) has three steps. A relay may answer reads between any two calls that it makes to [`Sockets`]:
//!
//! | step | so that |
//! |---|---|
//! | 1. Nodes that have changed are withdrawn | no read misses a change that this server has reported to any client |
//! | 2. Answers and watch events go to the relays, with a [`ReadPermit`] if nothing else waits | a read follows all earlier output to its client |
//! | 3. Nodes that were read are published, with the tree's zxid | no read shows a change, or names its zxid, before its watch event |

use crate::connection::ConnectionStage;
use crate::login::LoginStage;
use crate::published::{PublishedNode, UpdateKind};
use crate::read::SimpleRead;
use crate::relay::BUFFER_BYTES;
use crate::{
    ConnectionId, Connections, PublishedNodes, PublishedUpdate, ReadPermit, RelayedReads, ServerView, SessionTouch, Sockets,
};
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
    /// The zxid and the time when the tree was last looked at.
    seen: (i64, Instant),
    /// The same as they were last published.
    published: (i64, Instant),
    is_serving: bool,
}

impl Connections {
    /// From now on each connection has a [`crate::ConnectionRelay`]. These are the nodes for them to read, to be kept up by [`Sockets::update`].
    pub fn begin_publishing(&mut self) -> PublishedNodes {
        self.publisher = Some(Publisher::default());
        PublishedNodes::new(&self.settings)
    }

    /// Counts the reads that a connection's relay has answered. Call it before the connection [receives](Connections::receive) more or is
    /// removed. Call it for all connections before counters are read, before [`Connections::close_silent`], and when [signs of life are
    /// wanted](crate::turn::wants_signs_of_life).
    pub fn count_relayed(&mut self, id: ConnectionId, reads: &RelayedReads) {
        #[cfg(feature = "mutants")]
        if self.mutant == Some(crate::Mutant::IgnoresRelayedReads) {
            return;
        }
        self.counters.bytes_received_count += reads.request_bytes;
        self.counters.response_bytes += reads.reply_bytes;
        self.counters.readlatency.add_zeros(reads.count);
        self.totals.received += reads.count;
        self.totals.sent += reads.count;
        self.totals.latency.add_zeros(reads.count);
        self.totals.response_bytes.append(reads.reply_sizes);
        let Some(connection) = self.get_mut(id) else { return };
        connection.stats.relayed(reads);
        connection.active = connection.active.max(reads.at);
        if connection.stage == ConnectionStage::Closing {
            let sign = SessionTouch { session: connection.session, timeout: connection.timeout, at: reads.at };
            self.last_signs.push(sign);
        } else {
            connection.heard = connection.heard.max(Some(reads.at));
        }
    }

    /// Notes what has changed in the tree, before anything is read from it.
    pub(crate) fn note_changes(&mut self, view: &ServerView<'_>) {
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

    /// A read was answered here that a relay could answer the next time.
    pub(crate) fn publish_node(&mut self, view: &ServerView<'_>, id: ConnectionId, read: &SimpleRead<'_>) {
        if self.publisher.is_some()
            && view.serving
            && !read.watch
            && let Some(node) = self.get(id).and_then(|connection| copy(view, read, &connection.ids))
            && let Some(publisher) = &mut self.publisher
        {
            publisher.read.push(node);
        }
    }

    /// Step 1.
    pub(crate) fn withdraw(&mut self, sockets: &mut dyn Sockets) {
        let Some(publisher) = &mut self.publisher else { return };
        let paths = take(&mut publisher.outdated);
        if take(&mut publisher.is_all_outdated) {
            sockets.update(PublishedUpdate(UpdateKind::WithdrawAll));
        } else if !paths.is_empty() {
            sockets.update(PublishedUpdate(UpdateKind::Withdraw(paths)));
        }
    }

    /// For step 2: whether a connection's relay may answer reads, once it has received all of the connection's output.
    pub(crate) fn permit(&mut self, id: ConnectionId) -> Option<ReadPermit> {
        let (zxid, _) = self.publisher.as_ref().filter(|publisher| publisher.is_serving)?.seen;
        let connection = self.get(id)?;
        let is_served = connection.stage == ConnectionStage::Open && !connection.ignores_input && !connection.is_read_only;
        let is_idle =
            connection.queue.is_empty() && connection.input.is_empty() && !matches!(connection.login, LoginStage::Judged { .. });
        if !(is_served && is_idle && self.has_required_login(connection)) {
            return None;
        }
        let connection = self.get_mut(id)?;
        // Ids are only ever added.
        if connection.shared_ids.len() != connection.ids.len() {
            connection.shared_ids = connection.ids.as_slice().into();
        }
        Some(ReadPermit { received_bytes: connection.received_bytes, zxid, ids: connection.shared_ids.clone() })
    }

    /// Step 3. What is published holds for a tick, and is renewed long before.
    pub(crate) fn publish(&mut self, sockets: &mut dyn Sockets) {
        let Some(publisher) = self.publisher.as_mut().filter(|publisher| publisher.is_serving) else { return };
        let ((zxid, now), (zxid_before, before), tick) = (publisher.seen, publisher.published, self.settings.tree.tick);
        if zxid != zxid_before || !publisher.read.is_empty() || now.since(before) >= tick / 4 {
            publisher.published = publisher.seen;
            sockets.update(PublishedUpdate(UpdateKind::Publish { nodes: take(&mut publisher.read), zxid, until: now + tick }));
        }
    }
}

/// What a relay needs to answer this read. `None`: the read has failed, or its answer is more than a relay sends at once.
fn copy(view: &ServerView<'_>, read: &SimpleRead<'_>, ids: &[Id]) -> Option<PublishedNode> {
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
