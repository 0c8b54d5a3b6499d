//! The server's side of reads on other threads: publishing nodes and issuing read permits.
//!
//! Each [flush](crate::Connections::flush) has three steps. A relay may serve reads between any two
//! of the flush's calls to
//! [`Sockets`]:
//!
//! | Step | Guarantee |
//! |---|---|
//! | 1. Withdraw changed nodes | No read misses a change that this server has reported to any client |
//! | 2. Send replies and watch events to the relays, with a [`ReadPermit`] if nothing is pending | A read follows all earlier output to its client |
//! | 3. Publish the nodes that were read, with the tree's zxid | No read exposes a change or its zxid before its watch event |

use crate::connection::{Connection, ConnectionStage};
use crate::login::LoginStage;
use crate::published_nodes::{PublishedNode, UpdateKind};
use crate::read::SimpleRead;
use crate::relay::BUFFER_BYTES;
use crate::table::ConnectionTable;
use crate::{ConnectionId, LoginSettings, PublishedUpdate, ReadPermit, ServerView, Sockets};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use consensus::Instant;
use core::mem::take;
use core::time::Duration;
use znodes::Id;
use zookeeper_wire::opcode;

/// Maximum number of identities, and length of an ACL, for reads by a relay. A relay serves all
/// reads of its input at once, and the server's thread may have to wait for it.
const RELAYED_IDS_MAX: usize = 64;
const RELAYED_ACL_ENTRIES_MAX: usize = 64;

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

impl Publisher {
    /// Collects the paths that have changed. Must run before the tree is read.
    pub(crate) fn collect_changes(&mut self, view: &ServerView<'_>) {
        let stops_serving = core::mem::replace(&mut self.is_serving, view.serving) && !view.serving;
        match view.tree.take_outdated() {
            Some(paths) if !stops_serving => self.outdated.extend(paths),
            _ => self.is_all_outdated = true,
        }
        if self.is_all_outdated || !self.outdated.is_empty() {
            self.read.clear();
        }
        self.seen = (view.zxid, view.now);
    }

    /// Queues a node that was just read for publication, so that a relay can serve the next read.
    pub(crate) fn on_read(
        &mut self,
        table: &ConnectionTable,
        view: &ServerView<'_>,
        id: ConnectionId,
        read: &SimpleRead<'_>,
    ) {
        if view.serving && !read.watch {
            self.read.extend(
                table.get(id).and_then(|connection| copy_for_relay(view, read, &connection.ids)),
            );
        }
    }

    /// Step 1: withdraws changed nodes.
    pub(crate) fn withdraw(&mut self, sockets: &mut dyn Sockets) {
        let paths = take(&mut self.outdated);
        if take(&mut self.is_all_outdated) {
            sockets.update(PublishedUpdate(UpdateKind::WithdrawAll));
        } else if !paths.is_empty() {
            sockets.update(PublishedUpdate(UpdateKind::Withdraw(paths)));
        }
    }

    /// Step 2: returns a permit if the relay may serve reads once it has received all of the
    /// connection's output.
    pub(crate) fn permit(
        &self,
        connection: &mut Connection,
        logins: &LoginSettings,
        valid_until: Instant,
    ) -> Option<ReadPermit> {
        let is_served = connection.stage == ConnectionStage::Open
            && !connection.ignores_input
            && !connection.is_read_only;
        let is_idle = connection.queue.is_empty()
            && connection.input.is_empty()
            && !connection.awaits_earlier_writes
            && !matches!(connection.login, LoginStage::Verifying { .. });
        if !(self.is_serving && is_served && is_idle && logins.is_satisfied_by(&connection.ids)) {
            return None;
        }
        if connection.ids.len() > RELAYED_IDS_MAX {
            return None;
        }

        // Ids are only ever added.
        if connection.shared_ids.len() != connection.ids.len() {
            connection.shared_ids = connection.ids.as_slice().into();
        }
        Some(ReadPermit {
            client: connection.address,
            received_bytes: connection.received_bytes,
            zxid: self.seen.0.max(connection.zxid_seen),
            ids: connection.shared_ids.clone(),
            valid_until,
        })
    }

    /// Step 3: publishes nodes. A publication is valid for one tick, and is renewed well before it
    /// expires.
    pub(crate) fn publish(&mut self, sockets: &mut dyn Sockets, tick: Duration) {
        let (zxid, now) = self.seen;
        let (published_zxid, published_at) = self.published;
        if self.is_serving
            && (zxid != published_zxid
                || !self.read.is_empty()
                || now.since(published_at) >= tick / 4)
        {
            self.published = self.seen;
            sockets.update(PublishedUpdate(UpdateKind::Publish {
                nodes: take(&mut self.read),
                zxid,
                valid_until: now + tick,
            }));
        }
    }
}

/// Copies the state that a relay needs to serve this read. Returns `None` if the read failed or the
/// reply would exceed the relay's buffer.
fn copy_for_relay(
    view: &ServerView<'_>,
    read: &SimpleRead<'_>,
    ids: &[Id],
) -> Option<PublishedNode> {
    let (names, stat) = view.tree.children(read.path, ids).ok()?;
    if stat.data_length as usize > BUFFER_BYTES {
        return None;
    }
    let mut children = None;
    if matches!(read.op, opcode::GET_CHILDREN | opcode::GET_CHILDREN2) {
        if view.tree.children_bytes(read.path) + stat.num_children as usize > BUFFER_BYTES {
            return None;
        }
        let mut list = String::new();
        names.for_each(|name| list.extend([name, "/"]));
        children = Some(list.into());
    }
    let node =
        view.tree.share(read.path).filter(|node| node.acl.len() <= RELAYED_ACL_ENTRIES_MAX)?;
    Some(PublishedNode { node, children })
}
