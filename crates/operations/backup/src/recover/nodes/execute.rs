//! Performs the planned writes. A rejection affects only its node and that node's descendants.

use super::archived::{ancestors, is_sequential, parent, temporary_acl_marker};
use super::{COUNTER_LAG_MAX, NodeRecovery, PlannedWrite};
use crate::recover::PIPELINE_DEPTH;
use crate::recover::error::{RecoverError, Result};
use crate::recover::report::{Category, Report};
use anyhow::anyhow;
use std::mem;
use znodes::{ErrorCode, WriteOp};
use zookeeper_client::{ServerReply, TreeRequestError, is_ephemeral, sequence_counter};

impl PlannedWrite {
    fn success(&self) -> Category {
        if self.seen.is_some() { Category::Overwritten } else { Category::Created }
    }
}

impl NodeRecovery<'_> {
    pub(super) fn write_nodes(&mut self, done: &mut Report) -> Result<()> {
        for batch in mem::take(&mut self.writes).chunks(PIPELINE_DEPTH) {
            // A producer may take a sequential name first, so the descendants wait for the reply to
            // its creation.
            let stage = |write: &PlannedWrite| {
                ancestors(&write.path).filter(|ancestor| is_sequential(ancestor)).count()
            };
            let mut unchanged = self.filter_unchanged(batch, done)?;
            unchanged.sort_by_cached_key(|write| stage(write));

            for writes in unchanged.chunk_by(|one, other| stage(one) == stage(other)) {
                let (taken, free): (Vec<&PlannedWrite>, Vec<&PlannedWrite>) =
                    writes.iter().partition(|write| self.is_name_taken(&write.path));
                taken.iter().for_each(|write| done.add(Category::NameTaken, &write.path));
                self.write_batch(&free, done)?;
            }
        }
        Ok(())
    }

    pub(super) fn raise_counters(&mut self, done: &mut Report) -> Result<()> {
        for path in mem::take(&mut self.lagging_counters) {
            // The missing children will raise the counter in the next run.
            if self.unfinished.contains(&path) {
                continue;
            }
            let result = match self.read_nodes([&path])?.remove(0) {
                Ok(current) => {
                    let lag = self
                        .archived
                        .counter(&path)
                        .saturating_sub(sequence_counter(&current.stat));
                    self.client
                        .raise_counter(&path, lag.min(COUNTER_LAG_MAX))
                        .map_err(RecoverError::Write)?
                }
                Err(error) if error.is(ErrorCode::NoNode) => continue,
                Err(error) => Err(anyhow!(error.message())),
            };

            match result {
                Ok(()) => done.add(Category::RaisedCounter, path),
                Err(error) => {
                    done.add_failure(
                        &path,
                        &format!("cannot raise the sequence counter: {error:#}"),
                    );
                    self.unfinished.insert(path);
                }
            }
        }
        Ok(())
    }

    pub(super) fn restore_acls(&mut self, done: &mut Report) -> Result<()> {
        let paths = Vec::from_iter(mem::take(&mut self.temporary_acls));
        for batch in paths.chunks(PIPELINE_DEPTH) {
            let (unfinished, finished): (Vec<String>, Vec<String>) = self
                .filter_marked(batch)?
                .into_iter()
                .partition(|path| self.unfinished.contains(path));
            unfinished.iter().for_each(|path| done.add(Category::TemporaryAcl, path));

            let ops = finished.iter().map(|path| WriteOp::SetAcl {
                path: path.clone(),
                acl: self.archived.acl(path),
                version: 0,
            });
            let replies = self.client.write_all(ops).map_err(RecoverError::Write)?;

            // A request that was repeated after a connection loss fails, even though the ACL is
            // restored.
            let still_marked = self.filter_marked(&finished)?;
            for (path, reply) in finished.iter().zip(replies) {
                match reply {
                    Err(error) if still_marked.contains(path) => {
                        done.add_failure(
                            path,
                            &format!("cannot replace the temporary ACL: {}", error.message()),
                        );
                    }
                    _ => done.add(Category::RestoredAcl, path),
                }
            }
        }
        Ok(())
    }

    /// Drops the overwrites of nodes that have changed since the plan. The version alone misses a
    /// node that was recreated.
    fn filter_unchanged<'w>(
        &mut self,
        batch: &'w [PlannedWrite],
        done: &mut Report,
    ) -> Result<Vec<&'w PlannedWrite>> {
        let (overwrites, mut unchanged): (Vec<&PlannedWrite>, Vec<&PlannedWrite>) =
            batch.iter().partition(|write| write.seen.is_some());
        if !overwrites.is_empty() {
            self.client.sync().map_err(RecoverError::Read)?;
        }

        let nodes = self.read_nodes(overwrites.iter().map(|write| &write.path))?;
        for (write, current) in overwrites.into_iter().zip(nodes) {
            match current {
                Ok(current) if write.seen.is_some_and(|seen| seen.mzxid == current.stat.mzxid) => {
                    unchanged.push(write)
                }
                Err(error) if !error.is(ErrorCode::NoNode) => {
                    done.add_failure(&write.path, &error.message())
                }
                _ => done.add(Category::Changed, &write.path),
            }
        }
        Ok(unchanged)
    }

    fn write_batch(&mut self, batch: &[&PlannedWrite], done: &mut Report) -> Result<()> {
        let ops = batch.iter().map(|PlannedWrite { path, seen }| match seen {
            Some(seen) => WriteOp::SetData {
                path: path.clone(),
                data: self.archived.data(path),
                version: seen.version,
            },
            None => self.archived.creation(path),
        });
        let replies = self.client.write_all(ops).map_err(RecoverError::Write)?;

        let mut conflicts = Vec::new();
        for (write, mut reply) in batch.iter().zip(replies) {
            let lacks_parent = write.seen.is_none()
                && reply.as_ref().is_err_and(|error| error.is(ErrorCode::NoNode));
            let has_failed_parent =
                parent(&write.path).is_some_and(|parent| self.unfinished.contains(parent));
            if lacks_parent && !has_failed_parent {
                reply = self.create_with_expired_parents(&write.path)?;
            }
            match reply {
                Ok(_) => done.add(write.success(), &write.path),
                Err(error)
                    if error.is(ErrorCode::NodeExists) || error.is(ErrorCode::BadVersion) =>
                {
                    conflicts.push(write)
                }
                Err(error) if error.is(ErrorCode::NoNode) && write.seen.is_some() => {
                    conflicts.push(write)
                }
                Err(error) => {
                    done.add_failure(&write.path, &explain(&error));
                    if write.seen.is_none() {
                        self.unfinished.insert(write.path.clone());
                        self.unfinished.extend(parent(&write.path).map(str::to_owned));
                    }
                }
            }
        }

        // A write that was repeated after a connection loss conflicts with its first attempt.
        let nodes = self.read_nodes(conflicts.iter().map(|write| &write.path))?;
        for (write, current) in conflicts.into_iter().zip(nodes) {
            let is_written = current.is_ok_and(|node| {
                node.data == self.archived.data(&write.path) && !is_ephemeral(&node.stat)
            });
            if write.seen.is_none() && is_sequential(&write.path) {
                self.taken_names.insert(write.path.clone());
                done.add(
                    if is_written { Category::Unconfirmed } else { Category::NameTaken },
                    &write.path,
                );
            } else {
                done.add(if is_written { write.success() } else { Category::Changed }, &write.path);
            }
        }
        Ok(())
    }

    /// Retries a creation, preceded by the containers and TTL nodes above it, which the leader may
    /// have deleted meanwhile.
    fn create_with_expired_parents(&mut self, path: &str) -> Result<ServerReply> {
        let parents: Vec<&str> =
            ancestors(path).take_while(|ancestor| self.archived.may_expire(ancestor)).collect();
        self.temporary_acls.extend(parents.iter().copied().map(str::to_owned));
        for &expired in &parents {
            if self.archived.counter(expired) > 0
                && !self.lagging_counters.iter().any(|lagging| lagging == expired)
            {
                self.lagging_counters.push(expired.to_owned());
            }
        }

        let ops = parents.into_iter().rev().chain([path]).map(|path| self.archived.creation(path));
        Ok(self
            .client
            .write_all(ops)
            .map_err(RecoverError::Write)?
            .pop()
            .expect("one reply per request"))
    }

    /// Returns the nodes that have a temporary ACL now.
    fn filter_marked(&mut self, paths: &[String]) -> Result<Vec<String>> {
        let mut marked = Vec::new();
        for (path, acl) in paths.iter().zip(self.read_acls(paths)?) {
            match acl {
                Ok(acl) if acl.contains(&temporary_acl_marker()) => marked.push(path.clone()),
                Err(error) if !error.is(ErrorCode::NoNode) && !error.is(ErrorCode::NoAuth) => {
                    return Err(RecoverError::Read(anyhow!("{path}: {}", error.message())));
                }
                _ => {}
            }
        }
        Ok(marked)
    }
}

fn explain(error: &TreeRequestError) -> String {
    match error {
        TreeRequestError::ConnectionLost(reason) => {
            format!("{reason}; the node may exceed the servers' jute.maxbuffer")
        }
        _ if error.is(ErrorCode::NoNode) => "its parent is missing".to_owned(),
        _ => error.message(),
    }
}
