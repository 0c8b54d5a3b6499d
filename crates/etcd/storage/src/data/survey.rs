//! Reads the intact rows of a data file without modifying it, for offline verification and salvage.

use super::btree::{LostNode, Tree, TreeReader, is_leaf};
use super::error::DataError;
use super::file::{
    CHANGES, DataTotals, HEAD, LEASES, MARKS, META, RECEIVED, TOTALS, after, revision, revision_key,
};
use super::marks;
use super::pages::RawPages;
use super::stream::REVISION_MAX;
use bytes::Bytes;
use keyspace::{KeyChange, Revision, SnapshotHead, row};
use redb::TableHandle;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use storage::repair::{Component, Damage};
use storage::{Disk, Identity};

/// The part of each table that startup verifies. Commits rewrite mostly the last pages.
const STARTUP_CHECK_BYTES: usize = 16 << 20;

/// A data file that may be corrupt.
pub struct DataFileSurvey {
    file: String,
    reader: TreeReader,
}

/// The state of a data file after one flush.
pub struct SurveyedCommit {
    tables: BTreeMap<Bytes, Bytes>,
    /// `None` if the metadata is lost.
    pub head: Option<SnapshotHead>,
    pub change_count: Option<u64>,
    /// Whether the file is a received snapshot, which may be ahead of the WAL.
    pub is_received: bool,
}

/// An unreadable part of a table.
pub struct LostRows {
    pub revisions: RangeInclusive<Revision>,
    checksum: u128,
}

impl DataFileSurvey {
    pub(crate) fn open(
        disk: &Disk,
        path: &str,
        identity: Identity,
    ) -> Result<DataFileSurvey, DataError> {
        let pages = RawPages::open(disk, path, identity)?;
        let corrupt_offsets = BTreeSet::from_iter(pages.header.is_none().then_some(0));
        Ok(DataFileSurvey {
            file: disk.describe(path),
            reader: TreeReader { pages, corrupt_offsets, lost_nodes: 0 },
        })
    }

    /// Reads every page that is in use, and describes the corrupt ones.
    pub fn verify(&mut self) -> Option<Damage> {
        for catalog in
            self.reader.pages.header.map(|header| Tree::catalogs(&header)).unwrap_or_default()
        {
            for definition in self.rows(catalog).0.values() {
                self.reader.walk(Tree::of_table(definition), |_, _| {});
            }
        }
        let TreeReader { corrupt_offsets, lost_nodes, .. } = &self.reader;
        let detail = match corrupt_offsets.first() {
            Some(first) => format!(
                "corrupt or missing pages: {}, the first at byte {first}",
                corrupt_offsets.len()
            ),
            None if *lost_nodes > 0 => {
                format!("outdated pages, as after a lost write: {lost_nodes}")
            }
            None => return None,
        };
        Some(Damage { component: Component::DataFile, file: self.file.clone(), detail })
    }

    /// Whether the superblock refers to pages that later commits have reused, as in a copy of a
    /// running member. redb would trust them.
    pub(super) fn is_superblock_outdated(&mut self) -> bool {
        let catalogs =
            self.reader.pages.header.map(|header| Tree::catalogs(&header)).unwrap_or_default();
        catalogs.into_iter().any(|catalog| {
            self.reader.has_outdated_node(catalog, STARTUP_CHECK_BYTES)
                || self.rows(catalog).0.values().any(|table| {
                    self.reader.has_outdated_node(Tree::of_table(table), STARTUP_CHECK_BYTES)
                })
        })
    }

    /// The last commit, unless its list of tables is lost.
    pub fn last_commit(&mut self) -> Option<SurveyedCommit> {
        let (tables, is_complete) = self.rows(Tree::catalogs(&self.reader.pages.header?)[0]);
        is_complete.then(|| self.commit(tables))
    }

    /// Searches the whole file for the latest commit with readable metadata. Later commits may have
    /// reused some of its pages.
    pub fn search_commit(&mut self) -> Option<SurveyedCommit> {
        let mut catalogs = Vec::new();
        self.reader.scan_leaves(None, |rows| {
            if rows.first().is_some_and(|(name, _)| name == CHANGES.name()) {
                catalogs.push(rows.into_iter().collect());
            }
        });
        let commits = catalogs
            .into_iter()
            .map(|tables| self.commit(tables))
            .filter(|commit| commit.head.is_some());
        commits.max_by_key(|commit| {
            (commit.head.as_ref().map(|head| head.applied), Reverse(commit.change_count))
        })
    }

    /// The TTL of each readable lease, and whether all are readable.
    pub fn leases(&mut self, commit: &SurveyedCommit) -> (BTreeMap<i64, i64>, bool) {
        let (rows, is_complete) = self.rows(table(&commit.tables, LEASES.name()));
        let leases = rows.iter().filter_map(|(id, terms)| {
            Some((i64::from_le_bytes(*id.first_chunk()?), row::decode_lease(terms)?.ttl))
        });
        (leases.collect(), is_complete)
    }

    /// Visits the readable changes in order.
    pub fn changes(
        &mut self,
        commit: &SurveyedCommit,
        mut visit: impl FnMut(Revision, KeyChange),
    ) -> Vec<LostRows> {
        let lost = self.reader.walk(table(&commit.tables, CHANGES.name()), |key, row| {
            visit_change(&key, row, &mut visit)
        });
        lost.iter().map(LostRows::of).collect()
    }

    /// Visits the readable part of the index: the changes without their values.
    pub fn marks(&mut self, commit: &SurveyedCommit, mut visit: impl FnMut(Revision, KeyChange)) {
        self.reader.walk(table(&commit.tables, MARKS.name()), |key, row| {
            for (at, mark) in decode_key(&key)
                .into_iter()
                .flat_map(|first| marks::decode_row(first, &row))
                .flatten()
            {
                row::decode_mark_as_change(at, mark)
                    .into_iter()
                    .for_each(|change| visit(at, change));
            }
        });
    }

    /// Searches the whole file for changes. Also finds compacted ones, and may visit a change
    /// repeatedly.
    pub fn search_changes(&self, mut visit: impl FnMut(Revision, KeyChange)) {
        let visit_leaf = |rows: Vec<(Bytes, Bytes)>| {
            rows.into_iter().for_each(|(key, row)| visit_change(&key, row, &mut visit))
        };
        self.reader.scan_leaves(Some(size_of::<u128>()), visit_leaf);
    }

    fn commit(&mut self, tables: BTreeMap<Bytes, Bytes>) -> SurveyedCommit {
        let (meta, _) = self.rows(table(&tables, META.name()));
        SurveyedCommit {
            tables,
            head: meta.get(HEAD.as_bytes()).and_then(|head| SnapshotHead::decode(head).ok()),
            change_count: meta
                .get(TOTALS.as_bytes())
                .and_then(|totals| DataTotals::decode(totals))
                .map(|totals| totals.changes),
            is_received: meta.contains_key(RECEIVED.as_bytes()),
        }
    }

    fn rows(&mut self, tree: Option<Tree>) -> (BTreeMap<Bytes, Bytes>, bool) {
        let mut rows = BTreeMap::new();
        let lost = self.reader.walk(tree, |key, value| drop(rows.insert(key, value)));
        (rows, lost.is_empty())
    }
}

impl LostRows {
    fn of(node: &LostNode) -> LostRows {
        let first = node.after.as_deref().and_then(decode_key).map_or(Revision::default(), after);
        LostRows {
            revisions: first..=node.upto.as_deref().and_then(decode_key).unwrap_or(REVISION_MAX),
            checksum: node.checksum,
        }
    }

    /// Whether a surviving checksum proves that exactly these changes were lost.
    pub fn matches(&self, changes: &[(Revision, KeyChange)]) -> bool {
        let mut encoded = vec![Vec::new(); changes.len()];
        changes
            .iter()
            .zip(&mut encoded)
            .for_each(|((_, change), out)| row::encode_change(change, out));
        let rows: Vec<_> = changes
            .iter()
            .zip(&encoded)
            .map(|((at, _), row)| (revision_key(*at), &row[..]))
            .collect();
        is_leaf(&rows, self.checksum)
    }
}

fn table(tables: &BTreeMap<Bytes, Bytes>, name: &str) -> Option<Tree> {
    Tree::of_table(tables.get(name.as_bytes())?)
}

fn decode_key(key: &[u8]) -> Option<Revision> {
    Some(revision(u128::from_le_bytes(*key.first_chunk()?)))
}

fn visit_change(key: &[u8], row: Bytes, visit: &mut impl FnMut(Revision, KeyChange)) {
    if let Some(at) = decode_key(key)
        && let Some(change) = row::decode_change(at, row)
    {
        visit(at, change);
    }
}
