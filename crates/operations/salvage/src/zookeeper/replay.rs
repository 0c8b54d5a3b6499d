//! Applies the valid transactions to a tree, across gaps.
//!
//! A transaction states its result, so it is correct even after a gap. It also carries the digest
//! of the leader's tree: if the last digest matches, later transactions have overwritten everything
//! that the gaps contained.

use super::fragments::logged_paths;
use crate::report::{LostWrites, Salvage, Unit, key_name};
use anyhow::{Result, anyhow, bail};
use consensus::{Position, StateMachine};
use std::collections::{BTreeMap, BTreeSet};
use znodes::{
    Acl, Change, MultiOpResult, OpResponse, Permissions, Tree, TreeDigest, Txn, TxnOpCode,
};
use zookeeper_storage::Survey;
use zookeeper_wire::txn;

pub(super) struct Replay {
    tree: Tree,
    pub(super) gaps: Vec<Gap>,
    /// The last transaction that is known to have existed.
    pub(super) end: Position,
    /// Whether the tree matches the digest at the end of the history, if there is one.
    pub(super) digest_matches: Option<bool>,
    /// The last transaction that is missing or unverified.
    uncertain_upto: Option<Position>,
    /// The last known write to each path since the snapshot, and whether the node existed after it.
    expected: BTreeMap<String, (Position, bool)>,
    /// The paths of the writes that the tree rejected.
    unapplied: BTreeSet<String>,
    /// Whether any node is known to have had a restrictive ACL.
    uses_acls: bool,
}

pub(super) struct Gap {
    pub(super) after: Position,
    last: Option<Position>,
}

impl Gap {
    pub(super) fn lost_writes(&self) -> LostWrites {
        LostWrites {
            unit: Unit::Zxid,
            first: self.after.zxid() + 1,
            last: self.last.map(Position::zxid),
        }
    }
}

impl Replay {
    pub(super) fn run(tree: Tree, survey: &Survey) -> Result<Replay> {
        let base = tree.applied();
        let uses_acls = tree.has_restricted_nodes();
        let (gaps, expected, unapplied) = Default::default();
        let mut replay = Replay {
            tree,
            gaps,
            end: base,
            digest_matches: None,
            uncertain_upto: None,
            expected,
            unapplied,
            uses_acls,
        };
        let is_corrupt_after = |position| {
            survey.log.corrupt.iter().any(|range| range.after == position && range.offset > 0)
        };
        let snapshots = || survey.corrupt_snapshots.iter().map(|snapshot| snapshot.position);
        for (&position, payload) in
            survey.log.transactions.iter().filter(|(position, _)| **position > base)
        {
            let txn = txn::decode(payload).map_err(|error| {
                anyhow!("cannot replay transaction {:#x}: {error}", position.zxid())
            })?;
            let previous = replay.end;
            let matched = replay.digest_matches;
            replay.apply(txn)?;
            // Zxids do not reveal a gap before a new epoch.
            let hides_gap = position.epoch > previous.epoch
                && (survey.links.get(&position).map_or_else(
                    || is_corrupt_after(previous),
                    |link| *link > previous && link.index > 0,
                ) || (replay.digest_matches != Some(true)
                    && snapshots().any(|at| previous < at && at < position))
                    || (replay.digest_matches == Some(false) && matched != Some(false)));
            if hides_gap || !previous.precedes_zxid(position) {
                replay.add_gap(previous, Some(position.before_zxid()));
            }
        }
        let last = replay.end;
        replay.end = snapshots().chain(survey.synced).fold(last, Position::max);
        let has_corrupt_end = survey.log.corrupt.last().is_some_and(|range| {
            range.before.is_none() && (range.after >= base || survey.synced.is_none())
        });
        if replay.end > last || has_corrupt_end {
            replay.add_gap(
                last,
                survey.synced.filter(|synced| *synced == replay.end && *synced > last),
            );
            replay.digest_matches = None;
        }
        Ok(replay)
    }

    /// Records that the tree came from an unverified snapshot. The digest does not cover the
    /// contents of ACLs. The snapshot may lack nodes that the `verified` replay has, or that its
    /// gaps created.
    pub(super) fn distrust(&mut self, snapshot: Position, verified: Replay) {
        self.expect_paths(verified.tree.paths("/").iter().map(String::as_str), snapshot);
        self.gaps = verified.gaps;
        self.uncertain_upto = self.uncertain_upto.max(Some(snapshot));
        self.uses_acls = true;
        self.digest_matches = None;
    }

    /// Records nodes that seem to have existed at `position`.
    pub(super) fn expect_paths<'a>(
        &mut self,
        paths: impl Iterator<Item = &'a str>,
        position: Position,
    ) {
        paths.for_each(|path| self.expect(path, position, true));
        // The lost snapshot held the ACL of the root, too.
        self.uses_acls = true;
    }

    pub(super) fn finish(mut self, survey: &Survey, warnings: &mut Vec<String>) -> (Tree, Salvage) {
        if survey.log.has_invalid_end && survey.synced.is_none() {
            self.add_gap(self.end, None);
            self.digest_matches = None;
        }
        let mut salvage = Salvage {
            lost_writes: self.gaps.iter().map(Gap::lost_writes).collect(),
            ..Salvage::default()
        };
        salvage.lost_keys = self.unapplied_nodes();
        let Some(uncertain_upto) = self.uncertain_upto else {
            self.close_sessions(warnings);
            return (self.tree, salvage);
        };
        let is_proven = self.digest_matches == Some(true);
        if is_proven {
            warnings.push(
                "the last digest proves that the lost writes affect no node outside /zookeeper"
                    .to_owned(),
            );
        } else {
            let first_gap = self.gaps.first().map_or(self.end, |gap| gap.after);
            for range in survey
                .log
                .corrupt
                .iter()
                .filter(|range| range.before.is_none_or(|before| before > first_gap))
            {
                for (path, is_set_acl) in logged_paths(&range.bytes) {
                    self.expect(path, range.after, true);
                    self.uses_acls |= is_set_acl;
                }
            }
            let lost = self
                .expected
                .iter()
                .filter(|(path, (_, exists))| *exists && self.tree.stat(path).is_none());
            salvage.lost_keys = lost.map(|(path, _)| key_name(path.as_bytes())).collect();
            salvage.auth_uncertain = self.uses_acls;
        }
        self.close_sessions(warnings);
        if !is_proven {
            let is_old = |path: &&String| {
                self.tree
                    .stat(path)
                    .is_some_and(|stat| stat.mzxid <= uncertain_upto.zxid().cast_signed())
            };
            salvage.uncertain_keys = self
                .tree
                .paths("/")
                .iter()
                .filter(is_old)
                .map(|path| key_name(path.as_bytes()))
                .collect();
        }
        (self.tree, salvage)
    }

    /// The nodes that are missing because their writes failed. Writes also fail harmlessly on a
    /// fuzzy snapshot, so a node that the digest covers counts only if the digest differs.
    fn unapplied_nodes(&self) -> BTreeSet<String> {
        let is_lost = |path: &&String| {
            (self.digest_matches == Some(false) || path.starts_with("/zookeeper/"))
                && self.expected.get(*path).is_some_and(|(_, exists)| *exists)
                && self.tree.stat(path).is_none()
        };
        self.unapplied.iter().filter(is_lost).map(|path| key_name(path.as_bytes())).collect()
    }

    fn add_gap(&mut self, after: Position, last: Option<Position>) {
        self.gaps.push(Gap { after, last });
        self.uncertain_upto = Some(last.unwrap_or(Position::from_zxid(i64::MAX.cast_unsigned())));
    }

    fn apply(&mut self, mut txn: Txn) -> Result<()> {
        let position = txn.header.position;
        let previous = self.end;
        let digest = txn.digest.filter(|digest| digest.version == TreeDigest::VERSION);
        let mut changes = match txn.change {
            Change::Multi(changes) => changes,
            change => vec![(txn.header.kind, change)],
        };
        let is_rejected = changes.iter().any(|(_, change)| matches!(change, Change::Error { .. }));
        if is_rejected {
            changes.clear();
        }
        let mut applied = Vec::new();
        for (kind, change) in changes {
            self.track(&change, position);
            // The node's deletion was lost. A node that a fuzzy snapshot has from a later
            // transaction stays.
            if let Change::Create { path, .. } = &change
                && self.tree.stat(path).is_some_and(|stat| stat.czxid <= previous.zxid().cast_signed())
                && !applied.iter().any(|(_, earlier)| matches!(earlier, Change::Delete { path: deleted } if deleted == path))
            {
                applied.push((TxnOpCode::DELETE, Change::Delete { path: path.clone() }));
            }
            applied.push((kind, change));
        }
        let paths: Vec<_> =
            applied.iter().map(|(_, change)| written_path(change).cloned()).collect();
        txn.change = Change::Multi(applied);
        let mismatches = self.tree.digest_mismatches().0;
        let results = match self.tree.apply(position, txn, &mut Vec::new()) {
            Ok(OpResponse::Multi(results)) => results,
            other => bail!("cannot replay transaction {:#x}: {other:?}", position.zxid()),
        };
        let failed = paths
            .into_iter()
            .zip(results)
            .filter(|(_, result)| matches!(result, MultiOpResult::Failed { .. }));
        self.unapplied.extend(failed.filter_map(|(path, _)| path));
        self.end = position;
        // The tree does not count a mismatch while it is fuzzy.
        let matches = digest.map(|digest| digest.value == self.tree.digest());
        self.digest_matches =
            matches.filter(|matches| *matches || self.tree.digest_mismatches().0 > mismatches);
        Ok(())
    }

    fn track(&mut self, change: &Change, position: Position) {
        match change {
            Change::Create { path, acl, .. } | Change::SetAcl { path, acl, .. } => {
                self.uses_acls |= !acl.iter().any(|Acl { permissions, id }| {
                    *permissions == Permissions::ALL && id.scheme == "world"
                });
                self.expect(path, position, true);
            }
            Change::SetData { path, .. } => self.expect(path, position, true),
            Change::Delete { path } => self.expect(path, position, false),
            Change::CloseSession { paths } => {
                paths.iter().for_each(|path| self.expect(path, position, false))
            }
            Change::CreateSession { .. }
            | Change::Check { .. }
            | Change::Error { .. }
            | Change::Multi(_) => {}
        }
    }

    fn expect(&mut self, path: &str, position: Position, exists: bool) {
        if self.expected.get(path).is_none_or(|(known, _)| *known <= position) {
            self.expected.insert(path.to_owned(), (position, exists));
        }
    }

    /// A client that resumed its session would assume that its locks and watches are intact.
    fn close_sessions(&mut self, warnings: &mut Vec<String>) {
        let sessions = self.tree.sessions().len();
        let nodes = self.tree.node_count();
        self.tree.close_sessions();
        if sessions > 0 {
            let deleted = nodes - self.tree.node_count();
            warnings.push(format!(
                "closed {sessions} sessions and deleted their {deleted} ephemeral nodes"
            ));
        }
    }
}

fn written_path(change: &Change) -> Option<&String> {
    match change {
        Change::Create { path, .. }
        | Change::SetData { path, .. }
        | Change::SetAcl { path, .. } => Some(path),
        _ => None,
    }
}
