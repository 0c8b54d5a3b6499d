//! The sizes of reads and writes by namespace, the first component of a path (Java:
//! `DataTree.updateReadStat`, `updateWriteStat`).

use crate::Distribution;
use crate::summary::SparseDistribution;
use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use znodes::Stat;

/// Maximum number of namespaces with metrics of their own. Java has no limit, but any client can
/// create namespaces.
const NAMESPACES_MAX: usize = 256;
/// Maximum length of such a namespace.
const NAMESPACE_BYTES_MAX: usize = 255;
/// Stands for all namespaces beyond these limits.
const OTHER: &str = "quorate_other";
/// Size of an encoded Stat.
pub(crate) const STAT_BYTES: usize = 68;

/// Sizes in bytes, by namespace. Operations on the root belong to none.
#[derive(Clone, Debug, Default)]
pub struct NamespaceSizes(BTreeMap<Box<str>, Distribution>);

impl NamespaceSizes {
    /// The namespaces in order, with their sizes.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &Distribution)> {
        self.0.iter().map(|(namespace, sizes)| (&**namespace, sizes))
    }

    /// The sizes of all namespaces as one, for a caller that may not see their names.
    pub fn anonymous(&self) -> NamespaceSizes {
        let mut total = NamespaceSizes::default();
        for sizes in self.0.values() {
            update(&mut total.0, OTHER, |total| total.add_all(sizes));
        }
        total
    }

    /// At the limit, drops the namespaces that no longer exist, so that new ones get their own
    /// metrics.
    pub(crate) fn prune(&mut self, exists: impl Fn(&str) -> bool) {
        if self.0.len() >= NAMESPACES_MAX {
            self.0.retain(|namespace, _| &**namespace == OTHER || exists(namespace));
        }
    }

    /// Records a read that returned `content_bytes` of data or child names.
    pub(crate) fn record_read(&mut self, path: &str, content_bytes: usize) {
        update(&mut self.0, namespace(path), |sizes| sizes.add(read_size(path, content_bytes)));
    }

    pub(crate) fn record_write(&mut self, path: &str, data_bytes: usize) {
        update(&mut self.0, namespace(path), |sizes| sizes.add((path.len() + data_bytes) as u64));
    }

    pub(crate) fn record_relayed(&mut self, relayed: &RelayedSizes) {
        for (namespace, batch) in &relayed.0 {
            update(&mut self.0, namespace, |sizes| sizes.merge(batch));
        }
    }
}

/// The sizes of the reads that a relay has served since the server last took them.
#[derive(Debug, Default)]
pub(crate) struct RelayedSizes(BTreeMap<Box<str>, SparseDistribution>);

impl RelayedSizes {
    /// Like [`NamespaceSizes::record_read`].
    pub(crate) fn record_read(&mut self, path: &str, content_bytes: usize) {
        update(&mut self.0, namespace(path), |sizes| sizes.add(read_size(path, content_bytes)));
    }
}

fn update<T: Default>(
    entries: &mut BTreeMap<Box<str>, T>,
    namespace: &str,
    record: impl FnOnce(&mut T),
) {
    if namespace.is_empty() {
        return;
    }
    if let Some(entry) = entries.get_mut(namespace) {
        record(entry);
    } else if entries.len() >= NAMESPACES_MAX && namespace != OTHER {
        update(entries, OTHER, record);
    } else {
        record(entries.entry(namespace.into()).or_default());
    }
}

pub(crate) fn data_bytes(stat: &Stat) -> usize {
    usize::try_from(stat.data_length).unwrap_or(0)
}

fn read_size(path: &str, content_bytes: usize) -> u64 {
    (path.len() + content_bytes + STAT_BYTES) as u64
}

/// Empty for the root.
fn namespace(path: &str) -> &str {
    let namespace = path.split('/').nth(1).unwrap_or_default();
    if namespace.len() > NAMESPACE_BYTES_MAX { OTHER } else { namespace }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::format;

    fn counts(sizes: &NamespaceSizes) -> BTreeMap<&str, u64> {
        sizes.iter().map(|(namespace, sizes)| (namespace, sizes.summary().count())).collect()
    }

    #[test]
    fn namespaces_beyond_the_limits_share_one_entry() {
        let mut sizes = NamespaceSizes::default();
        sizes.record_write("/", 1);
        (0..NAMESPACES_MAX + 10)
            .for_each(|index| sizes.record_write(&format!("/n{index}/child"), 1));
        sizes.record_write("/n0", 1);
        assert_eq!(
            (counts(&sizes).len(), counts(&sizes)[OTHER], counts(&sizes)["n0"]),
            (NAMESPACES_MAX + 1, 10, 2)
        );

        sizes.prune(|namespace| namespace == "n0");
        sizes.record_write("/new", 1);
        sizes.record_write(&format!("/{}", "x".repeat(NAMESPACE_BYTES_MAX + 1)), 1);
        sizes.prune(|_| false);
        assert_eq!(counts(&sizes), [("n0", 2), ("new", 1), (OTHER, 11)].into());
    }

    #[test]
    fn relayed_reads_count_like_those_of_the_server() {
        let mut relayed = RelayedSizes::default();
        let mut direct = NamespaceSizes::default();
        for index in 0..2000 {
            let path = format!("/n{}", index % (NAMESPACES_MAX + 10));
            relayed.record_read(&path, index);
            direct.record_read(&path, index);
        }
        assert_eq!(relayed.0.len(), NAMESPACES_MAX + 1);

        let mut merged = NamespaceSizes::default();
        merged.record_relayed(&relayed);
        assert_eq!(format!("{merged:?}"), format!("{direct:?}"));
    }
}
