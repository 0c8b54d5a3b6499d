//! Compares the replies and events of [`super::tree_clients`] with the model.
//!
//! A reply must match the model at its zxid. By then, the client must have received exactly the
//! events up to that zxid which its watches and permissions select, in order.

use super::Zab;
use super::checked_tree::ZooKeeperStack;
use super::session_checks::{CheckError, ends_session};
use super::session_clients::SessionClientsAndPorts;
use super::tree_clients::{TreeClient, WatchEvent, WatchKind, creates_ephemeral};
use super::tree_history::{TreeHistory, permission_invariant};
use super::tree_model::{ModelNode, TreeModel, Trigger, parent, permits};
use crate::liveness;
use crate::plan::Plan;
use crate::world::World;
use checker::{Invariant, SharedChecker, ZabRules};
use consensus::Position;
use std::time::Duration;
use znodes::{AddMode, ErrorCode, OpResponse, Permissions, QueryOp, WatchEventKind, WatcherType};
use zookeeper_wire::client::{FrameFromServer, ReplyBody, RequestBody};

/// Timeout, in seconds, for abandoned nodes to expire in the calm phase.
const EXPIRY_SECONDS_MAX: u32 = 60;

type Reply = Result<ReplyBody, i32>;

/// Waits until all nodes that can expire are gone.
pub(super) fn await_node_expiry(world: &mut World<Zab<ZooKeeperStack>>, core: &[usize]) {
    for waited in 0.. {
        let zxid =
            world.checker.borrow().committed.last().map_or(0, |last| last.position.zxid() as i64);
        let will_expire =
            |node: &ModelNode| node.is_due(i64::MAX) || node.stat.ephemeral_owner != 0;
        let nodes = world.clients.tree_history.borrow().model_at(zxid).nodes.clone();
        let Some((path, node)) = nodes.iter().find(|(_, node)| will_expire(node)) else { break };
        if waited == EXPIRY_SECONDS_MAX {
            return world.violate(
                Invariant::NodesExpireWhenDue,
                format!("{path} ({:?}) did not expire", node.mode),
            );
        }
        if !world.run_until(world.time.now() + Duration::from_secs(1)) {
            return;
        }
    }
    liveness::await_convergence(world, core);
}

/// A leader reports the start of its epoch in place of the last transaction before it.
fn last_transaction(checker: &SharedChecker<ZabRules>, zxid: i64) -> i64 {
    let position = Position::from_zxid(zxid as u64);
    if position.index > 0 {
        return zxid;
    }
    let committed = &checker.borrow().committed;
    committed[..committed.partition_point(|entry| entry.position < position)]
        .last()
        .map_or(0, |entry| entry.position.zxid() as i64)
}

impl TreeClient {
    /// Checks the events that must precede the reply to `request`.
    fn check_events(
        &mut self,
        history: &TreeHistory,
        zxid: i64,
        request: &RequestBody,
    ) -> Result<(), CheckError> {
        let mut expected = match request {
            RequestBody::SetWatches(restored) => {
                self.missed_events(history.model_at(zxid), restored.relative_zxid)
            }
            _ => Vec::new(),
        };
        let checked = self.connection.checked_zxid.unwrap_or(zxid);
        self.connection.checked_zxid = Some(checked.max(zxid));
        for version in history.versions_between(checked, zxid) {
            let fired = version.triggers.iter().filter(|trigger| self.fire(trigger));
            expected
                .extend(fired.map(|trigger| (version.zxid, trigger.kind, trigger.path.clone())));
        }
        let due = self.connection.events.iter().take_while(|(at, ..)| *at <= zxid).count();
        let received: Vec<WatchEvent> = self.connection.events.drain(..due).collect();
        if received == expected {
            return Ok(());
        }
        Err((
            Invariant::WatchesAreReliable,
            format!("received {received:x?} up to 0x{zxid:x}, expected {expected:x?}"),
        ))
    }

    /// Consumes the child watches whose nodes have changed after `zxid`, and are readable.
    /// Persistent watches get no missed events.
    fn missed_events(&mut self, model: &TreeModel, zxid: i64) -> Vec<WatchEvent> {
        let ids = &self.connection.ids;
        let mut missed = Vec::new();
        self.watches.retain(|(kind, path)| {
            match (kind, model.nodes.get(path)) {
                (WatchKind::Children, None) => {
                    missed.push((-1, WatchEventKind::Deleted, path.clone()))
                }
                (WatchKind::Children, Some(node))
                    if node.stat.pzxid > zxid && permits(&node.acl, Permissions::READ, ids) =>
                {
                    missed.push((-1, WatchEventKind::ChildrenChanged, path.clone()))
                }
                _ => return true,
            }
            false
        });
        missed
    }

    /// Returns whether the client gets an event. A child watch is consumed even without read
    /// permission.
    fn fire(&mut self, Trigger { kind, path, acl }: &Trigger) -> bool {
        let affects_children =
            matches!(kind, WatchEventKind::ChildrenChanged | WatchEventKind::Deleted);
        let once = affects_children && self.watches.remove(&(WatchKind::Children, path.clone()));
        let has = |kind, path: &str| self.watches.contains(&(kind, path.to_owned()));
        let mut ancestors = std::iter::successors(Some(path.as_str()), |path| parent(path));
        let recursive = *kind != WatchEventKind::ChildrenChanged
            && ancestors.any(|path| has(WatchKind::Recursive, path));
        (once || recursive || has(WatchKind::Persistent, path))
            && permits(acl, Permissions::READ, &self.connection.ids)
    }

    /// Returns the expected reply to a read or a watch request, and updates the watches.
    fn serve(&mut self, model: &TreeModel, request: &RequestBody) -> Result<ReplyBody, ErrorCode> {
        let kind =
            |is_recursive| if is_recursive { WatchKind::Recursive } else { WatchKind::Persistent };
        match request {
            RequestBody::Read { op, watch } => {
                let response = model.read(&self.connection.ids, op)?;
                if let (QueryOp::GetChildren { path }, true) = (op, watch) {
                    self.watches.insert((WatchKind::Children, path.clone()));
                }
                return Ok(ReplyBody::Response(response));
            }
            RequestBody::AddWatch { path, mode } => {
                self.watches.insert((kind(*mode == AddMode::PersistentRecursive), path.clone()));
            }
            RequestBody::RemoveWatches { path, watcher_type } => {
                let watch = (kind(*watcher_type == WatcherType::PersistentRecursive), path.clone());
                self.watches.take(&watch).ok_or(ErrorCode::NoWatcher)?;
            }
            _ => {}
        }
        Ok(ReplyBody::Done)
    }
}

fn compare(
    request: &RequestBody,
    zxid: i64,
    reply: &Reply,
    expected: &Reply,
) -> Result<(), CheckError> {
    if reply == expected {
        return Ok(());
    }
    let invariant = if matches!(request, RequestBody::Write(_)) {
        Invariant::ResponsesAreDurable
    } else {
        Invariant::ReadsMatchTheirZxid
    };
    let invariant =
        permission_invariant([reply, expected].map(|reply| reply.as_ref().err().copied()))
            .unwrap_or(invariant);
    Err((invariant, format!("{request:?} at 0x{zxid:x} returned {reply:?}, expected {expected:?}")))
}

impl SessionClientsAndPorts {
    pub(super) fn check_tree_frame(
        &mut self,
        checker: &SharedChecker<ZabRules>,
        plan: &Plan<Zab<ZooKeeperStack>>,
        client: usize,
        frame: FrameFromServer,
    ) -> Result<(), CheckError> {
        let (zxid, mut reply) = match frame {
            FrameFromServer::Event { zxid, event, path } => {
                self.count_check("modeled watch events");
                self.tree_client(client).connection.events.push((zxid, event, path));
                return Ok(());
            }
            FrameFromServer::Reply { zxid, reply, .. } => (last_transaction(checker, zxid), reply),
        };
        let request = self
            .tree_client(client)
            .connection
            .requests
            .pop_front()
            .expect("the reply's order is already checked");
        if matches!(request, RequestBody::Auth { .. }) {
            return compare(&request, zxid, &reply, &Ok(ReplyBody::Done));
        }
        let error = reply.as_ref().err().copied();
        self.check_session_kind(plan, client, zxid, error)?;
        if error.is_some_and(ends_session) {
            return Ok(());
        }
        self.count_check(if error == Some(ErrorCode::NoAuth.number()) {
            "requests denied"
        } else {
            "modeled replies"
        });
        if let Ok(ReplyBody::Response(OpResponse::Children { children, .. })) = &mut reply {
            children.sort_unstable();
        }
        let history = self.tree_history.clone();
        let session_client = &self.session_clients[client];
        let history = history.borrow();
        let session = session_client.session;
        let rejection = match request {
            RequestBody::Write(_) if session_client.is_read_only => Some(ErrorCode::NotReadOnly),
            _ if creates_ephemeral(&request) && session_client.lacks_ephemerals => {
                Some(ErrorCode::EphemeralOnLocalSession)
            }
            _ => None,
        };
        let tree_client = self.tree_client(client);
        tree_client.check_events(&history, zxid, &request)?;
        let expected = match (&request, rejection) {
            (_, Some(rejection)) => Err(rejection),
            (RequestBody::Write(op), None) => {
                let sent = (session, op, &tree_client.connection.ids);
                let write = history
                    .writes
                    .get(&zxid)
                    .filter(|(write, _)| (write.session, &write.op, &write.ids) == sent);
                let missing = || {
                    (
                        Invariant::ResponsesAreDurable,
                        format!("{sent:?} is not the write at 0x{zxid:x}: {reply:?}"),
                    )
                };
                write.ok_or_else(missing)?.1.clone().map(ReplyBody::Response)
            }
            _ => tree_client.serve(history.model_at(zxid), &request),
        };
        compare(&request, zxid, &reply, &expected.map_err(ErrorCode::number))
    }

    pub(super) fn count_check(&mut self, name: &'static str) {
        *self.check_counts.get_or_default(name) += 1;
    }
}
