//! Compares the archived nodes with the ensemble's.

use super::archived::{ancestors, is_sequential, parent, temporary_acl_marker};
use super::{COUNTER_LAG_MAX, CurrentNode, NodeRecovery, PlannedWrite};
use crate::recover::PIPELINE_DEPTH;
use crate::recover::error::Result;
use crate::recover::report::{Category, Report};
use std::collections::{BTreeMap, BTreeSet};
use znodes::{Acl, ErrorCode};
use zookeeper_client::{hides_hashes, is_ephemeral, sequence_counter};

#[derive(Default)]
struct Comparison {
    plan: Report,
    /// The nodes that are ephemeral in the ensemble, and so cannot have children.
    ephemerals: BTreeSet<String>,
    /// The missing nodes that are skipped for lack of credentials.
    protected: BTreeSet<String>,
    /// The lag of each sequence counter after the creations that are planned so far.
    counter_lags: BTreeMap<String, u32>,
}

impl NodeRecovery<'_> {
    pub(super) fn compare(&mut self, overwrite: bool) -> Result<Report> {
        let mut comparison = Comparison::default();
        for batch in self.archived.paths().chunks(PIPELINE_DEPTH) {
            self.compare_batch(batch, overwrite, &mut comparison)?;
        }

        let Comparison { mut plan, counter_lags, .. } = comparison;
        for (path, lag) in counter_lags {
            if lag > COUNTER_LAG_MAX {
                plan.add(Category::CounterTooHigh, path);
            } else if lag > 0 && !self.unfinished.contains(&path) {
                plan.add_lagging_counter(&path, lag);
                self.lagging_counters.push(path);
            }
        }
        self.temporary_acls.iter().for_each(|path| plan.add(Category::TemporaryAcl, path));
        Ok(plan)
    }

    fn compare_batch(
        &mut self,
        paths: &[String],
        overwrite: bool,
        comparison: &mut Comparison,
    ) -> Result<()> {
        let mut existing = Vec::new();
        for (path, current) in paths.iter().zip(self.read_nodes(paths)?) {
            let may_be_another_node = match &current {
                Ok(current) => !self.archived.is_same_node(path, &current.stat),
                Err(error) => error.is(ErrorCode::NoAuth),
            };
            if may_be_another_node && is_sequential(path) {
                self.taken_names.insert(path.clone());
            }

            match current {
                _ if self.archived.is_ephemeral(path) => {
                    comparison.plan.add(Category::Ephemeral, path)
                }
                _ if ancestors(path).any(|ancestor| comparison.ephemerals.contains(ancestor)) => {
                    comparison.plan.add(Category::EphemeralNow, path);
                }
                Ok(current) if is_ephemeral(&current.stat) => {
                    comparison.plan.add(Category::EphemeralNow, path);
                    comparison.ephemerals.insert(path.clone());
                }
                Ok(current)
                    if self.is_name_taken(path) && current.data != self.archived.data(path) =>
                {
                    comparison.plan.add(Category::NameTaken, path);
                    // An interrupted run may have left a temporary ACL.
                    existing.push(path.clone());
                }
                Ok(current) => {
                    self.compare_data(path, &current, overwrite, &mut comparison.plan);
                    self.compare_counter(path, sequence_counter(&current.stat), comparison);
                    existing.push(path.clone());
                }
                Err(error) if error.is(ErrorCode::NoNode) && self.is_name_taken(path) => {
                    comparison.plan.add(Category::NameTaken, path)
                }
                Err(error) if error.is(ErrorCode::NoNode) => self.plan_creation(path, comparison),
                Err(error) if error.is(ErrorCode::NoAuth) && self.archived.is_above_root(path) => {}
                Err(error) if error.is(ErrorCode::NoAuth) && !overwrite => {
                    comparison.plan.add(Category::Unreadable, path)
                }
                Err(error) => comparison.plan.add_failure(path, &error.message()),
            }
        }

        for (path, acl) in existing.iter().zip(self.read_acls(&existing)?) {
            match acl {
                Ok(acl) => self.compare_acl(path, &acl, &mut comparison.plan),
                Err(error) if error.is(ErrorCode::NoNode) => {}
                Err(error) => comparison.plan.add_failure(path, &error.message()),
            }
        }
        Ok(())
    }

    fn plan_creation(&mut self, path: &str, comparison: &mut Comparison) {
        if parent(path).is_some_and(|parent| comparison.protected.contains(parent))
            || self.archived.needs_credentials(path)
        {
            comparison.plan.add(Category::NeedsCredentials, path);
            comparison.protected.insert(path.to_owned());
            self.unfinished.extend(parent(path).map(str::to_owned));
            return;
        }

        comparison.plan.add(Category::Create, path);
        self.writes.push(PlannedWrite { path: path.to_owned(), seen: None });
        if self.archived.needs_temporary_acl(path) {
            self.temporary_acls.insert(path.to_owned());
        }

        self.compare_counter(path, 0, comparison);
        if let Some(lag) = parent(path).and_then(|parent| comparison.counter_lags.get_mut(parent)) {
            *lag = lag.saturating_sub(1);
        }
    }

    fn compare_data(
        &mut self,
        path: &str,
        current: &CurrentNode,
        overwrite: bool,
        plan: &mut Report,
    ) {
        if self.archived.is_above_root(path) {
            return;
        }
        if current.data == self.archived.data(path) {
            plan.add(
                if self.is_name_taken(path) { Category::Unconfirmed } else { Category::Identical },
                path,
            );
        } else if overwrite {
            plan.add(Category::Overwrite, path);
            self.writes.push(PlannedWrite { path: path.to_owned(), seen: Some(current.stat) });
        } else {
            plan.add(Category::Different, path);
        }
    }

    fn compare_counter(&self, path: &str, current: u32, comparison: &mut Comparison) {
        let lag = self.archived.counter(path).saturating_sub(current);
        if lag > 0 {
            comparison.counter_lags.insert(path.to_owned(), lag);
        }
    }

    fn compare_acl(&mut self, path: &str, current: &[Acl], plan: &mut Report) {
        if current.contains(&temporary_acl_marker()) {
            self.temporary_acls.insert(path.to_owned());
            return;
        }
        let is_comparable = !self.archived.is_above_root(path)
            && !self.is_name_taken(path)
            && !hides_hashes(current);
        if is_comparable && self.archived.acl(path) != current {
            plan.add(Category::DifferentAcl, path);
        }
    }
}
