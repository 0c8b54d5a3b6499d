//! Walks the source tree: parents before their children, many nodes at a time, and never all of them in memory.

use super::compare::{NodeToCompare, PendingParent, is_ephemeral};
use super::{CheckRehearseOrCopy, Copier};
use std::collections::{BTreeSet, HashSet};
use std::{mem, vec};
use tokio::try_join;
use znodes::{ErrorCode, OpResponse, QueryOp, WriteOp};
use zookeeper_wire::client::{ReplyBody, RequestWithHeader};

/// Maximum number of nodes per batch.
const NODES: usize = 1000;
/// Maximum number of child names listed per batch, unless a single node has more.
const NAMES: usize = 20_000;
/// Maximum number of catch-up rounds for changes made during the copy.
const ROUNDS: usize = 10;

/// A pending step of the walk. The next step is last in the list.
enum WalkStep {
    /// List the children of a node.
    List(PendingParent),
    /// Compare these children of a node.
    Compare { parent: String, names: vec::IntoIter<String>, fresh: bool },
}

impl Copier {
    /// Compares every node.
    pub(super) async fn walk(&mut self) -> Result<(), String> {
        let top = self.compare(vec![NodeToCompare { path: String::new(), fresh: false }]).await?;
        let mut steps: Vec<WalkStep> = top.parents.into_iter().map(WalkStep::List).collect();
        while !steps.is_empty() {
            let parents = next_parents(&mut steps);
            if parents.is_empty() {
                let visits = next_visits(&mut steps);
                let compared = self.compare(visits).await?;
                steps.extend(compared.parents.into_iter().map(WalkStep::List));
            } else {
                steps.extend(self.list(parents).await?);
            }
            self.listen();
            self.tally.show_progress();
        }
        Ok(())
    }

    /// Lists the children of `parents`. Children that exist only on the target are handled immediately.
    async fn list(&mut self, parents: Vec<PendingParent>) -> Result<Vec<WalkStep>, String> {
        let ask = |path| RequestWithHeader::read(0, QueryOp::GetChildren { path }, false);
        let mut here: Vec<RequestWithHeader> = parents.iter().map(|parent| ask(self.source.at(&parent.path))).collect();
        let old = parents.iter().filter(|parent| !parent.fresh);
        let mut there: Vec<RequestWithHeader> = old.map(|parent| ask(self.target.at(&parent.path))).collect();
        let (here, there) = try_join!(self.source.ask(&mut here), self.target.ask(&mut there))?;
        self.listen();
        let mut there = there.into_iter();
        let mut steps = Vec::new();
        let mut only_there = Vec::new();
        for (PendingParent { path, fresh, .. }, here) in parents.into_iter().zip(here) {
            let found = if fresh { None } else { there.next() };
            let names = match here {
                Ok(ReplyBody::Answer(OpResponse::Children { children, .. })) => children,
                Err(refusal) if !refusal.is(ErrorCode::NoNode) => {
                    self.tally.fail(&path, &format!("cannot list children on the source: {}", refusal.sentence()));
                    continue;
                }
                _ => continue,
            };
            if let Some(Ok(ReplyBody::Answer(OpResponse::Children { children, .. }))) = found {
                let names: HashSet<&String> = names.iter().collect();
                let others = children.iter().filter(|name| !names.contains(name)).map(|name| format!("{path}/{name}"));
                only_there.extend(others.filter(|path| !self.is_apart(path) && !self.changed.contains(path)));
            }
            let names: Vec<String> = names.into_iter().filter(|name| !self.is_apart(&format!("{path}/{name}"))).collect();
            steps.push(WalkStep::Compare { parent: path, names: names.into_iter(), fresh });
        }
        self.attend(only_there).await?;
        Ok(steps)
    }

    /// `/zookeeper` is internal to each ensemble.
    fn is_apart(&self, path: &str) -> bool {
        path == "/zookeeper" && (self.source.chroot().is_empty() || self.target.chroot().is_empty())
    }

    /// Deletes or reports nodes that exist only on the target. Skips ephemeral nodes, which belong to the target's clients.
    async fn attend(&mut self, only_there: Vec<String>) -> Result<(), String> {
        if self.purpose == CheckRehearseOrCopy::Check || only_there.is_empty() {
            return Ok(());
        }
        let exists = |path| RequestWithHeader::read(0, QueryOp::Exists { path }, false);
        let mut calls: Vec<RequestWithHeader> = only_there.iter().map(|path| exists(self.target.at(path))).collect();
        let said = self.target.ask(&mut calls).await?;
        for (path, said) in only_there.into_iter().zip(said) {
            match said {
                Ok(ReplyBody::Answer(OpResponse::Stat(stat))) if !is_ephemeral(&stat) => {}
                _ => continue,
            }
            if !self.deletes {
                self.tally.only_there(&path);
                continue;
            }
            let whole = self.target.at(&path);
            let found = self.target.connection().await?.tree(&whole).await;
            let paths = found.map_err(|trouble| crate::actions::Failure::Trouble(trouble, whole).sentence())?;
            self.delete(paths, true).await?;
        }
        Ok(())
    }

    /// Deletes target nodes in reverse order. Nodes with ephemeral descendants remain.
    async fn delete(&mut self, paths: Vec<String>, is_old: bool) -> Result<(), String> {
        for paths in paths.rchunks(NODES) {
            let ops: Vec<WriteOp> = paths.iter().rev().map(|path| WriteOp::Delete { path: path.clone(), version: -1 }).collect();
            if self.purpose == CheckRehearseOrCopy::Rehearse {
                ops.iter().try_for_each(|op| self.tally.rehearse(op))?;
                continue;
            }
            let mut calls: Vec<RequestWithHeader> = ops.iter().map(|op| RequestWithHeader::write(0, op.clone())).collect();
            let said = self.target.ask(&mut calls).await?;
            for (op, said) in ops.iter().zip(said) {
                match said {
                    Ok(_) => self.tally.wrote(op, is_old),
                    Err(refusal) if refusal.is(ErrorCode::NoNode) || refusal.is(ErrorCode::NotEmpty) => {}
                    Err(refusal) => {
                        let WriteOp::Delete { path, .. } = op else { unreachable!("all ops are deletes") };
                        self.tally.fail(path, &format!("cannot delete from the target: {}", refusal.sentence()));
                    }
                }
            }
        }
        Ok(())
    }

    /// Recompares the nodes that changed since their last comparison.
    pub(super) async fn catch_up(&mut self) -> Result<(), String> {
        for _ in 0..ROUNDS {
            // Watch events arrive before the reply to any later request.
            self.source.sync().await?;
            self.listen();
            self.changed.append(&mut self.again);
            if self.is_apart("/zookeeper") {
                self.changed.retain(|path| path != "/zookeeper" && !path.starts_with("/zookeeper/"));
            }
            if self.changed.is_empty() {
                break;
            }
            // Parents sort before their children.
            let mut paths = mem::take(&mut self.changed).into_iter();
            let mut gone = Vec::new();
            loop {
                let visits: Vec<NodeToCompare> =
                    paths.by_ref().take(NODES).map(|path| NodeToCompare { path, fresh: false }).collect();
                if visits.is_empty() {
                    break;
                }
                gone.extend(self.compare(visits).await?.gone);
                self.tally.show_progress();
            }
            self.delete(gone.iter().map(|path| self.target.at(path)).collect(), false).await?;
        }
        self.again = BTreeSet::new();
        Ok(())
    }
}

/// Pops the next batch of parents to list. It is empty unless the next step is a `List`.
fn next_parents(steps: &mut Vec<WalkStep>) -> Vec<PendingParent> {
    let mut parents = Vec::new();
    let mut names = 0;
    while parents.len() < NODES
        && names < NAMES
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
    while let Some(WalkStep::Compare { parent, names, fresh }) = steps.last_mut() {
        let more = names.by_ref().take(NODES - visits.len());
        visits.extend(more.map(|name| NodeToCompare { path: format!("{parent}/{name}"), fresh: *fresh }));
        if visits.len() == NODES {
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
    fn every_child_of_every_parent_comes_once() {
        let parents = (0..200).map(|n| PendingParent { path: format!("/{n}"), children: 1000, fresh: true });
        let mut steps: Vec<WalkStep> = parents.map(WalkStep::List).collect();
        let mut seen = HashSet::new();
        while !steps.is_empty() {
            let parents = next_parents(&mut steps);
            assert!(parents.len() <= NAMES / 1000, "{}", parents.len());
            for PendingParent { path, fresh, .. } in parents {
                let names: Vec<String> = (0..1000).map(|n| n.to_string()).collect();
                steps.push(WalkStep::Compare { parent: path, names: names.into_iter(), fresh });
            }
            let visits = next_visits(&mut steps);
            assert!(visits.len() <= NODES, "{}", visits.len());
            assert!(visits.into_iter().all(|visit| seen.insert(visit.path)));
        }
        assert_eq!(seen.len(), 200_000);
    }
}
