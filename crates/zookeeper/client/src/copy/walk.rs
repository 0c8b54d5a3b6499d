//! Walks the source tree: parents before their children, many nodes at a time, and never all of
//! them in memory.

use super::compare::{NodeToCompare, PendingParent, is_ephemeral};
use super::{Copier, PassMode};
use anyhow::Result;
use std::collections::{BTreeSet, HashSet};
use std::{mem, vec};
use tokio::try_join;
use znodes::{ErrorCode, OpResponse, QueryOp, Stat, WriteOp};
use zookeeper_wire::client::{ReplyBody, RequestWithHeader};

/// Maximum number of nodes per batch.
const BATCH_NODES_MAX: usize = 1000;
/// Maximum number of child names listed per batch, unless a single node has more.
const BATCH_NAMES_MAX: usize = 20_000;
/// Maximum number of catch-up rounds for changes made during the copy.
const CATCH_UP_ROUNDS_MAX: usize = 10;

/// A pending step of the walk. The next step is last in the list.
enum WalkStep {
    /// List the children of a node.
    List(PendingParent),
    /// Compare these children of a node.
    Compare { parent: String, names: vec::IntoIter<String>, is_new: bool },
}

impl Copier {
    /// Compares every node.
    pub(super) async fn walk(&mut self) -> Result<()> {
        let root = self.compare(vec![NodeToCompare { path: String::new(), is_new: false }]).await?;
        let mut steps: Vec<WalkStep> = root.parents.into_iter().map(WalkStep::List).collect();
        while !steps.is_empty() {
            let parents = next_parents(&mut steps);
            if parents.is_empty() {
                let visits = next_visits(&mut steps);
                let compared = self.compare(visits).await?;
                steps.extend(compared.parents.into_iter().map(WalkStep::List));
            } else {
                steps.extend(self.list(parents).await?);
            }
            self.collect_events();
            self.progress.show_progress();
        }
        Ok(())
    }

    /// Lists the children of `parents`. Children that exist only on the target are handled
    /// immediately.
    async fn list(&mut self, parents: Vec<PendingParent>) -> Result<Vec<WalkStep>> {
        let list_request = |path| RequestWithHeader::read(0, QueryOp::GetChildren { path }, false);
        let mut on_source: Vec<RequestWithHeader> = parents
            .iter()
            .map(|parent| list_request(self.source.absolute_path(&parent.path)))
            .collect();
        let existing = parents.iter().filter(|parent| !parent.is_new);
        let mut on_target: Vec<RequestWithHeader> =
            existing.map(|parent| list_request(self.target.absolute_path(&parent.path))).collect();
        let (on_source, on_target) = try_join!(
            self.source.send_batch(&mut on_source),
            self.target.send_batch(&mut on_target)
        )?;
        self.collect_events();
        let mut on_target = on_target.into_iter();
        let mut steps = Vec::new();
        let mut target_only = Vec::new();
        for (PendingParent { path, is_new, .. }, on_source) in parents.into_iter().zip(on_source) {
            let found = if is_new { None } else { on_target.next() };
            let names = match on_source {
                Ok(ReplyBody::Response(OpResponse::Children { children, .. })) => children,
                Err(error) if !error.is(ErrorCode::NoNode) => {
                    self.progress.record_failure(
                        &path,
                        &format!("cannot list children on the source: {}", error.message()),
                    );
                    continue;
                }
                _ => continue,
            };
            if let Some(Ok(ReplyBody::Response(OpResponse::Children { children, .. }))) = found {
                let names: HashSet<&String> = names.iter().collect();
                let others = children
                    .iter()
                    .filter(|name| !names.contains(name))
                    .map(|name| format!("{path}/{name}"));
                target_only.extend(
                    others.filter(|path| !self.is_reserved(path) && !self.changed.contains(path)),
                );
            }
            let names: Vec<String> = names
                .into_iter()
                .filter(|name| !self.is_reserved(&format!("{path}/{name}")))
                .collect();
            steps.push(WalkStep::Compare { parent: path, names: names.into_iter(), is_new });
        }
        self.handle_target_only(target_only).await?;
        Ok(steps)
    }

    /// `/zookeeper` is internal to each ensemble.
    fn is_reserved(&self, path: &str) -> bool {
        path == "/zookeeper" && (self.source.chroot().is_empty() || self.target.chroot().is_empty())
    }

    /// Deletes or reports nodes that exist only on the target. Skips ephemeral nodes, which belong
    /// to the target's clients.
    async fn handle_target_only(&mut self, target_only: Vec<String>) -> Result<()> {
        if self.mode == PassMode::Check || target_only.is_empty() {
            return Ok(());
        }
        let exists = |path| RequestWithHeader::read(0, QueryOp::Exists { path }, false);
        let mut calls: Vec<RequestWithHeader> =
            target_only.iter().map(|path| exists(self.target.absolute_path(path))).collect();
        let reply = self.target.send_batch(&mut calls).await?;
        for (path, reply) in target_only.into_iter().zip(reply) {
            match reply {
                Ok(ReplyBody::Response(OpResponse::Stat(stat))) if !is_ephemeral(&stat) => {}
                _ => continue,
            }
            if !self.deletes {
                self.progress.target_only(&path);
                continue;
            }
            let target_path = self.target.absolute_path(&path);
            let found = self.target.connection().await?.tree(&target_path).await;
            let nodes = found.map_err(crate::actions::failure_at(&target_path))?;
            let paths = deletable_paths(&nodes);
            if paths.len() < nodes.len() {
                self.progress.record_kept(&path);
            }
            self.delete(paths, true).await?;
        }
        Ok(())
    }

    /// Deletes target nodes in reverse order. Nodes with ephemeral descendants remain.
    async fn delete(&mut self, paths: Vec<String>, is_stale: bool) -> Result<()> {
        for paths in paths.rchunks(BATCH_NODES_MAX) {
            let ops: Vec<WriteOp> = paths
                .iter()
                .rev()
                .map(|path| WriteOp::Delete { path: path.clone(), version: -1 })
                .collect();
            if self.mode == PassMode::DryRun {
                ops.iter().try_for_each(|op| self.progress.record_dry_run(op))?;
                continue;
            }
            let mut calls: Vec<RequestWithHeader> =
                ops.iter().map(|op| RequestWithHeader::write(0, op.clone())).collect();
            let reply = self.target.send_batch(&mut calls).await?;
            for (op, reply) in ops.iter().zip(reply) {
                match reply {
                    Ok(_) => self.progress.record_write(op, is_stale),
                    Err(error) if error.is(ErrorCode::NoNode) || error.is(ErrorCode::NotEmpty) => {}
                    Err(error) => {
                        let WriteOp::Delete { path, .. } = op else {
                            unreachable!("all ops are deletes")
                        };
                        self.progress.record_failure(
                            path,
                            &format!("cannot delete from the target: {}", error.message()),
                        );
                    }
                }
            }
        }
        Ok(())
    }

    /// Recompares the nodes that changed since their last comparison.
    pub(super) async fn catch_up(&mut self) -> Result<()> {
        for _ in 0..CATCH_UP_ROUNDS_MAX {
            // Watch events arrive before the reply to any later request.
            self.source.sync().await?;
            self.collect_events();
            self.changed.append(&mut self.retry_paths);
            if self.is_reserved("/zookeeper") {
                self.changed
                    .retain(|path| path != "/zookeeper" && !path.starts_with("/zookeeper/"));
            }
            if self.changed.is_empty() {
                break;
            }
            // Parents sort before their children.
            let mut paths = mem::take(&mut self.changed).into_iter();
            let mut deleted = Vec::new();
            loop {
                let visits: Vec<NodeToCompare> = paths
                    .by_ref()
                    .take(BATCH_NODES_MAX)
                    .map(|path| NodeToCompare { path, is_new: false })
                    .collect();
                if visits.is_empty() {
                    break;
                }
                deleted.extend(self.compare(visits).await?.deleted);
                self.progress.show_progress();
            }
            self.delete(
                deleted.iter().map(|path| self.target.absolute_path(path)).collect(),
                false,
            )
            .await?;
        }
        self.retry_paths = BTreeSet::new();
        Ok(())
    }
}

/// The paths of `nodes`, without ephemeral nodes and their ancestors.
fn deletable_paths(nodes: &[(String, Stat)]) -> Vec<String> {
    let mut kept = HashSet::new();
    for (path, _) in nodes.iter().filter(|(_, stat)| is_ephemeral(stat)) {
        kept.insert(path.as_str());
        kept.extend(path.match_indices('/').map(|(end, _)| &path[..end]));
    }
    nodes
        .iter()
        .map(|(path, _)| path)
        .filter(|path| !kept.contains(path.as_str()))
        .cloned()
        .collect()
}

/// Pops the next batch of parents to list. It is empty unless the next step is a `List`.
fn next_parents(steps: &mut Vec<WalkStep>) -> Vec<PendingParent> {
    let mut parents = Vec::new();
    let mut names = 0;
    while parents.len() < BATCH_NODES_MAX
        && names < BATCH_NAMES_MAX
        && let Some(WalkStep::List(parent)) = steps.pop_if(|step| matches!(step, WalkStep::List(_)))
    {
        names += usize::try_from(parent.children).unwrap_or(0);
        parents.push(parent);
    }
    parents
}

/// Pops the next batch of children to compare. It may be empty even if parents remain to be listed.
fn next_visits(steps: &mut Vec<WalkStep>) -> Vec<NodeToCompare> {
    let mut visits = Vec::new();
    while let Some(WalkStep::Compare { parent, names, is_new }) = steps.last_mut() {
        let more = names.by_ref().take(BATCH_NODES_MAX - visits.len());
        visits.extend(
            more.map(|name| NodeToCompare { path: format!("{parent}/{name}"), is_new: *is_new }),
        );
        if visits.len() == BATCH_NODES_MAX {
            break;
        }
        steps.pop();
    }
    visits
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_child_is_visited_once() {
        let parents =
            (0..200).map(|n| PendingParent { path: format!("/{n}"), children: 1000, is_new: true });
        let mut steps: Vec<WalkStep> = parents.map(WalkStep::List).collect();
        let mut seen = HashSet::new();
        while !steps.is_empty() {
            let parents = next_parents(&mut steps);
            assert!(parents.len() <= BATCH_NAMES_MAX / 1000, "{}", parents.len());
            for PendingParent { path, is_new, .. } in parents {
                let names: Vec<String> = (0..1000).map(|n| n.to_string()).collect();
                steps.push(WalkStep::Compare { parent: path, names: names.into_iter(), is_new });
            }
            let visits = next_visits(&mut steps);
            assert!(visits.len() <= BATCH_NODES_MAX, "{}", visits.len());
            assert!(visits.into_iter().all(|visit| seen.insert(visit.path)));
        }
        assert_eq!(seen.len(), 200_000);
    }
}
