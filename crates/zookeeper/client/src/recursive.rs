//! Lists a subtree, deletes it, or sets its ACLs, for `quorate zk` and `zkCli.sh`.
//!
//! Requests are sent again after a connection loss, so a write may find its own earlier effect.

mod command;

pub(crate) use command::{is_recursive, run};

use crate::tree::{CONNECTION_LOSSES_MAX, Reconnect, try_pipeline};
use crate::walk::{Node, Order, Parents, Walk};
use anyhow::anyhow;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressFinish, ProgressStyle};
use std::io::IsTerminal;
use std::mem;
use std::time::Duration;
use znodes::{Acl, ErrorCode, MultiOpResult, OpResponse, QueryOp, Stat, WriteOp};
use zookeeper_wire::client::{ReplyBody, RequestWithHeader};

/// Default number of deletes per multi, as in Java's `deleteall`.
pub(crate) const MULTI_NODES: usize = 1000;
/// Maximum size of a multi, well below the default `jute.maxbuffer` of 1 MiB.
const MULTI_BYTES_MAX: usize = 128 << 10;
/// Size of a delete within a multi, without its path.
const DELETE_BYTES: usize = 17;
/// Number of writes, or total length of their paths, that starts a round trip.
const BATCH_NODES: usize = 2000;
const BATCH_PATH_BYTES: usize = 1 << 20;
/// Maximum number of passes over a subtree that gets new nodes while it is deleted.
const DELETE_PASSES_MAX: usize = 50;
/// Maximum number of rejected nodes that an error names.
const EXAMPLES_MAX: usize = 10;
/// Time before the progress bar appears.
const PROGRESS_DELAY: Duration = Duration::from_millis(300);

pub(crate) enum RecursionError {
    Rejected(Rejections),
    /// No server is available, or the requests failed on every connection.
    Connection(String),
    Other(anyhow::Error),
}

/// The nodes whose requests the server rejected.
#[derive(Default)]
pub(crate) struct Rejections {
    /// The first paths, with their error codes.
    examples: Vec<(String, i32)>,
    count: usize,
}

impl Rejections {
    /// Formats a line for each example.
    pub(crate) fn text(&self, line: impl Fn(&str, i32) -> String) -> String {
        let mut lines: Vec<_> =
            self.examples.iter().map(|(path, code)| line(path, *code)).collect();
        if self.count > lines.len() {
            lines.push(format!("and {} more nodes", self.count - lines.len()));
        }
        lines.join("\n")
    }
}

type Result<T> = std::result::Result<T, RecursionError>;
type Replies = Vec<std::result::Result<ReplyBody, i32>>;

/// One recursive command. Its progress bar disappears when it is dropped.
pub(crate) struct Recursion<'a, C> {
    client: &'a mut C,
    /// The number of nodes that are known to be deleted or updated.
    pub(crate) changed_nodes: u64,
    rejections: Rejections,
    connection_losses: usize,
    attempts: usize,
    bar: ProgressBar,
    shows_bar: bool,
}

/// A node that awaits its write.
struct Target {
    path: String,
    /// `None` if the node cannot be read.
    stat: Option<Stat>,
}

impl<'a, C: Reconnect> Recursion<'a, C> {
    pub(crate) fn new(client: &'a mut C) -> Recursion<'a, C> {
        let style = ProgressStyle::with_template("{msg} {wide_bar} {human_pos}/{human_len} nodes");
        let bar = ProgressBar::with_draw_target(Some(0), ProgressDrawTarget::hidden())
            .with_style(style.expect("the template is valid"))
            .with_finish(ProgressFinish::AndClear);
        Recursion {
            client,
            changed_nodes: 0,
            rejections: Rejections::default(),
            connection_losses: 0,
            attempts: CONNECTION_LOSSES_MAX,
            bar,
            shows_bar: true,
        }
    }

    /// Prints the text that `format` appends for each node, parents first. Continues past
    /// descendants that cannot be read, and fails afterwards. Returns the number of nodes.
    pub(crate) async fn list(
        &mut self,
        root: &str,
        sets_watches: bool,
        format: impl FnMut(&mut C, &Node<'_>, &mut String),
    ) -> Result<u64> {
        // On a terminal, the paths show the progress.
        self.shows_bar = !std::io::stdout().is_terminal();
        if sets_watches {
            // The watches of the nodes that the walk has read ahead are lost with the connection.
            self.attempts = 1;
        }
        self.read(Walk::new(&[root], Order::ParentsFirst).with_watches(sets_watches), format).await
    }

    /// Deletes nothing unless every node can be read. Continues past nodes that the caller may not
    /// delete, and fails afterwards.
    pub(crate) async fn delete(&mut self, root: &str, mut multi_nodes: usize) -> Result<()> {
        check_deletable(root).map_err(RecursionError::Other)?;
        self.sync(root).await?;
        let mut parents = Parents::default();
        self.read(Walk::new(&[root], Order::ParentsFirst), |_, node, _| parents.record(node))
            .await?;

        self.bar.set_message("Deleting");
        // The first pass reads no leaf again. If one has got children since, a later pass does.
        let mut parents = Some(parents);
        for _ in 0..DELETE_PASSES_MAX {
            let mut walk = Walk::new(&[root], Order::ChildrenFirst).with_parents(parents.take());
            let mut is_root_left = false;
            while let Some(targets) = self.next_targets(&mut walk, true).await? {
                is_root_left = self.delete_batch(&targets, &mut multi_nodes).await?;
                self.show_progress(self.changed_nodes, &walk);
            }
            self.check_rejections()?;
            if !is_root_left {
                return Ok(());
            }
        }
        Err(RecursionError::Other(anyhow!(
            "a client keeps creating nodes in the subtree; stop it, or revoke its permission to \
             create"
        )))
    }

    /// Updates children first, because the new ACL may deny access to them. Continues past nodes
    /// that the caller may not update, and fails afterwards.
    pub(crate) async fn set_acl(&mut self, root: &str, acl: &[Acl], version: i32) -> Result<()> {
        self.sync(root).await?;
        self.bar.set_message("Setting the ACL");
        let mut roots = vec![root.to_owned()];
        let mut includes_roots = true;
        // A further pass covers the descendants of the nodes that only the new ACL lets us list.
        while !roots.is_empty() {
            let mut walk = Walk::new(&mem::take(&mut roots), Order::ChildrenFirst);
            while let Some(targets) = self.next_targets(&mut walk, includes_roots).await? {
                roots.extend(self.set_acl_batch(targets, acl, version).await?);
                self.show_progress(self.changed_nodes, &walk);
            }
            includes_roots = false;
        }
        if self.changed_nodes == 0 && self.rejections.count == 0 {
            self.reject(root, ErrorCode::NoNode.number())?;
        }
        self.check_rejections()
    }

    async fn read(
        &mut self,
        mut walk: Walk,
        mut format: impl FnMut(&mut C, &Node<'_>, &mut String),
    ) -> Result<u64> {
        self.bar.set_message("Listing");
        let mut nodes = 0;
        while self.advance(&mut walk).await? {
            let mut text = String::new();
            while let Some(node) = walk.pop() {
                if let Err(code) = node.stat {
                    self.reject(node.path, code)?;
                }
                if node.stat.is_ok() || !node.is_root {
                    format(self.client, &node, &mut text);
                    nodes += 1;
                }
            }
            crate::actions::print(&text).map_err(RecursionError::Other)?;
            self.show_progress(nodes, &walk);
        }
        self.check_rejections().map(|()| nodes)
    }

    /// Returns the nodes for one round trip of writes, or `None` at the end of the walk.
    async fn next_targets(
        &mut self,
        walk: &mut Walk,
        includes_roots: bool,
    ) -> Result<Option<Vec<Target>>> {
        let mut targets = Vec::new();
        let mut path_bytes = 0;
        while targets.len() < BATCH_NODES && path_bytes < BATCH_PATH_BYTES {
            let Some(node) = walk.pop() else {
                if self.advance(walk).await? { continue } else { break }
            };
            match node.stat {
                Err(code) if code == ErrorCode::NoNode.number() => {}
                Ok(_) if node.is_root && !includes_roots => {}
                Err(code) if node.is_root && !includes_roots || !is_denied(code) => {
                    self.reject(node.path, code)?
                }
                stat => {
                    path_bytes += node.path.len();
                    targets.push(Target { path: node.path.to_owned(), stat: stat.ok() });
                }
            }
        }
        Ok((!targets.is_empty()).then_some(targets))
    }

    /// Returns whether the last node remains because it has children.
    async fn delete_batch(&mut self, targets: &[Target], multi_nodes: &mut usize) -> Result<bool> {
        let delete = |target: &Target| WriteOp::Delete { path: target.path.clone(), version: -1 };
        let mut remaining: Vec<&Target> = targets.iter().collect();
        if *multi_nodes > 1 {
            let groups = split(targets, *multi_nodes);
            let multi = |group: &&[Target]| {
                RequestWithHeader::write(0, WriteOp::Multi(group.iter().map(delete).collect()))
            };
            let mut calls: Vec<_> = groups.iter().map(multi).collect();
            match self.try_send(&mut calls, CONNECTION_LOSSES_MAX - 1).await? {
                Ok(replies) => {
                    let failed =
                        groups.iter().zip(&replies).filter(|(_, reply)| !is_applied(reply));
                    remaining = failed.flat_map(|(group, _)| *group).collect();
                    self.changed_nodes += (targets.len() - remaining.len()) as u64;
                }
                // A server closes the connection if a request exceeds its `jute.maxbuffer`.
                Err(_) => *multi_nodes = 1,
            }
        }

        // One node fails its whole multi, so the others are deleted individually.
        let mut calls: Vec<_> =
            remaining.iter().map(|target| RequestWithHeader::write(0, delete(target))).collect();
        let replies = self.send(&mut calls).await?;
        let mut is_last_left = false;
        for (target, reply) in remaining.into_iter().zip(replies) {
            match reply {
                Err(code) if code == ErrorCode::NotEmpty.number() => {
                    if target.stat.is_none() {
                        self.reject(&target.path, ErrorCode::NoAuth.number())?;
                    }
                    is_last_left = targets.last().is_some_and(|last| last.path == target.path);
                }
                Err(code) if code != ErrorCode::NoNode.number() => {
                    self.reject(&target.path, code)?
                }
                _ => self.changed_nodes += 1,
            }
        }
        Ok(is_last_left)
    }

    /// Returns the updated nodes whose children could not be listed.
    async fn set_acl_batch(
        &mut self,
        targets: Vec<Target>,
        acl: &[Acl],
        version: i32,
    ) -> Result<Vec<String>> {
        let set = |target: &Target| {
            let op = WriteOp::SetAcl { path: target.path.clone(), acl: acl.to_vec(), version };
            RequestWithHeader::write(0, op)
        };
        let losses_before = self.connection_losses;
        let replies = self.send(&mut targets.iter().map(set).collect::<Vec<_>>()).await?;
        let is_repeated = self.connection_losses > losses_before;

        let mut unlisted = Vec::new();
        let mut uncertain = Vec::new();
        for (Target { path, stat }, reply) in targets.into_iter().zip(replies) {
            match (reply, stat) {
                (Ok(ReplyBody::Response(OpResponse::Stat(new))), None) if new.num_children > 0 => {
                    self.changed_nodes += 1;
                    unlisted.push(path);
                }
                (Ok(_), _) => self.changed_nodes += 1,
                (Err(code), _) if code == ErrorCode::NoNode.number() => {}
                (Err(code), Some(stat)) if is_repeated => uncertain.push((path, stat, code)),
                (Err(code), _) => self.reject(&path, code)?,
            }
        }

        // An ACL that the lost request has set may reject its repetition. The node then has a new
        // ACL version, or is no longer readable.
        let exists = |(path, ..): &(String, Stat, i32)| {
            RequestWithHeader::read(0, QueryOp::Exists { path: path.clone() }, false)
        };
        let replies = self.send(&mut uncertain.iter().map(exists).collect::<Vec<_>>()).await?;
        for ((path, old, code), reply) in uncertain.into_iter().zip(replies) {
            let is_updated = match reply {
                Ok(ReplyBody::Response(OpResponse::Stat(new))) => new.aversion != old.aversion,
                other => other.is_err_and(is_denied),
            };
            if is_updated { self.changed_nodes += 1 } else { self.reject(&path, code)? }
        }
        Ok(unlisted)
    }

    /// Waits until the server has caught up with its leader, so that the walk misses no node.
    async fn sync(&mut self, root: &str) -> Result<()> {
        let op = QueryOp::Sync { path: Some(root.to_owned()) };
        self.send(&mut [RequestWithHeader::read(0, op, false)]).await.map(drop)
    }

    /// Makes one round trip. Returns false at the end of the walk.
    async fn advance(&mut self, walk: &mut Walk) -> Result<bool> {
        let Some(mut calls) = walk.requests() else { return Ok(false) };
        walk.on_replies(self.send(&mut calls).await?);
        Ok(true)
    }

    async fn send(&mut self, calls: &mut [RequestWithHeader]) -> Result<Replies> {
        self.try_send(calls, self.attempts).await?.map_err(RecursionError::Connection)
    }

    /// If all `attempts` lose their connection, the inner error holds the last reason.
    async fn try_send(
        &mut self,
        calls: &mut [RequestWithHeader],
        mut attempts: usize,
    ) -> Result<std::result::Result<Replies, String>> {
        loop {
            attempts -= 1;
            let outcome = try_pipeline(self.client, calls).await;
            match outcome.map_err(|error| RecursionError::Connection(format!("{error:#}")))? {
                Err(reason) if attempts > 0 => {
                    self.connection_losses += 1;
                    self.bar.suspend(|| eprintln!("{reason}; reconnecting"));
                }
                outcome => return Ok(outcome),
            }
        }
    }

    /// Records a rejection. Fails at once unless the cause is specific to the node.
    fn reject(&mut self, path: &str, code: i32) -> Result<()> {
        let is_specific = is_denied(code) || code == ErrorCode::BadVersion.number();
        self.rejections.count += 1;
        if self.rejections.examples.len() < EXAMPLES_MAX || !is_specific {
            self.rejections.examples.push((path.to_owned(), code));
        }
        if is_specific { Ok(()) } else { self.check_rejections() }
    }

    fn check_rejections(&mut self) -> Result<()> {
        match self.rejections.count {
            0 => Ok(()),
            _ => Err(RecursionError::Rejected(mem::take(&mut self.rejections))),
        }
    }

    fn show_progress(&mut self, nodes: u64, walk: &Walk) {
        let total = self.bar.length().unwrap_or(0).max(walk.found_nodes()).max(nodes);
        self.bar.set_length(total);
        self.bar.set_position(nodes);
        if self.bar.elapsed() >= PROGRESS_DELAY && mem::take(&mut self.shows_bar) {
            self.bar.set_draw_target(ProgressDrawTarget::stderr());
        }
    }
}

/// The servers never delete these nodes, so a recursive delete would destroy data and then fail.
fn check_deletable(root: &str) -> anyhow::Result<()> {
    match root {
        "/" | "/zookeeper" => Err(anyhow!("{root} cannot be deleted; name one of its subtrees")),
        _ => Ok(()),
    }
}

/// Splits the deletes into multis.
fn split(mut targets: &[Target], nodes_max: usize) -> Vec<&[Target]> {
    let mut groups = Vec::new();
    while !targets.is_empty() {
        let mut bytes = 0;
        let fitting = targets.iter().take(nodes_max).take_while(|target| {
            bytes += DELETE_BYTES + target.path.len();
            bytes <= MULTI_BYTES_MAX
        });
        let (group, rest) = targets.split_at(fitting.count().max(1));
        groups.push(group);
        targets = rest;
    }
    groups
}

fn is_applied(reply: &std::result::Result<ReplyBody, i32>) -> bool {
    matches!(reply, Ok(ReplyBody::Response(OpResponse::Multi(results)))
        if results.iter().all(|result| matches!(result, MultiOpResult::Done { .. })))
}

fn is_denied(code: i32) -> bool {
    code == ErrorCode::NoAuth.number()
}
