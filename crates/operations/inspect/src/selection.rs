//! The keys or nodes that a command covers.

use anyhow::{Result, bail};
use archive::Product;
use bytes::Bytes;
use etcd_client::prefix_range;
use keyspace::KeyRange;
use std::ffi::OsStr;

/// An etcd key or prefix, or a ZooKeeper node or subtree.
pub(crate) struct Selection {
    product: Product,
    /// Empty for everything. A path has no trailing slash.
    pub(crate) name: Bytes,
    is_exact: bool,
}

impl Selection {
    pub(crate) fn new(product: Product, name: Option<&OsStr>, is_exact: bool) -> Result<Selection> {
        let mut name = name.unwrap_or_default().as_encoded_bytes();
        if product == Product::ZooKeeper && !name.is_empty() {
            if !str::from_utf8(name).is_ok_and(|path| path.starts_with('/') && !path.contains("//"))
            {
                let path = crate::printable_name(name);
                bail!("invalid path \"{path}\": expected an absolute path, such as /app");
            }
            name = name.strip_suffix(b"/").unwrap_or(name);
        }
        Ok(Selection { product, name: Bytes::copy_from_slice(name), is_exact })
    }

    pub(crate) fn is_everything(&self) -> bool {
        self.name.is_empty() && !self.is_exact
    }

    pub(crate) fn contains(&self, name: &[u8]) -> bool {
        match (name.strip_prefix(&self.name[..]), self.product) {
            (None, _) => false,
            (Some(b""), _) | (Some(b"/"), Product::ZooKeeper) => true,
            (Some(_), _) if self.is_exact => false,
            (Some(_), Product::Etcd) => true,
            (Some(rest), Product::ZooKeeper) => rest.starts_with(b"/"),
        }
    }

    /// Whether the range of an etcd request has a selected key.
    pub(crate) fn overlaps(&self, key: &Bytes, range_end: &Bytes) -> bool {
        let first = if self.is_exact { self.name.clone() } else { prefix_range(&self.name).0 };
        self.contains(key) || range_contains(key, range_end, &first)
    }
}

pub(crate) fn range_contains(key: &Bytes, range_end: &Bytes, candidate: &Bytes) -> bool {
    match KeyRange::new(key, range_end) {
        KeyRange::One(key) => key == candidate,
        KeyRange::Span(start, end) => start <= candidate && end.is_none_or(|end| candidate < end),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn selected(product: Product, name: &str, is_exact: bool) -> Vec<&'static str> {
        let selection = Selection::new(product, Some(name.as_ref()), is_exact).unwrap();
        let names = ["/", "/a", "/a/b", "/ab"];
        names.into_iter().filter(|name| selection.contains(name.as_bytes())).collect()
    }

    #[test]
    fn subtree_ends_at_a_slash_but_prefix_does_not() {
        assert_eq!(selected(Product::Etcd, "/a", false), ["/a", "/a/b", "/ab"]);
        assert_eq!(selected(Product::ZooKeeper, "/a/", false), ["/a", "/a/b"]);
        assert_eq!(selected(Product::ZooKeeper, "/", false).len(), 4);
        assert_eq!(selected(Product::ZooKeeper, "/", true), ["/"]);
        assert_eq!(selected(Product::Etcd, "/a", true), ["/a"]);
    }

    #[test]
    fn deleted_range_overlaps_the_prefixes_around_and_inside_it() {
        for (name, overlaps) in [("/a/b", true), ("/", true), ("/b", false), ("/a.", false)] {
            let selection = Selection::new(Product::Etcd, Some(name.as_ref()), false).unwrap();
            assert_eq!(selection.overlaps(&"/a/".into(), &"/a0".into()), overlaps, "{name}");
        }
    }
}
