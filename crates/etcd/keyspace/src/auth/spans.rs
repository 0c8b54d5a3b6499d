//! The union of the key ranges of several permissions (etcd: range_perm_cache.go).

use super::Permission;
use alloc::vec::Vec;
use bytes::Bytes;

/// The exclusive end of a key span.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum SpanEnd {
    Before(Bytes),
    Unbounded,
}

impl SpanEnd {
    /// Converts a non-empty `range_end`.
    pub(super) fn from_range_end(range_end: &Bytes) -> SpanEnd {
        if range_end[..] == *b"\0" {
            SpanEnd::Unbounded
        } else {
            SpanEnd::Before(range_end.clone())
        }
    }

    fn is_after(&self, key: &[u8]) -> bool {
        match self {
            SpanEnd::Before(end) => key < &end[..],
            SpanEnd::Unbounded => true,
        }
    }
}

/// Sorted key spans that neither overlap nor touch.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct KeySpans(Vec<(Bytes, SpanEnd)>);

impl KeySpans {
    /// Merges the ranges of `permissions`.
    pub(super) fn from_permissions<'a>(
        permissions: impl Iterator<Item = &'a Permission>,
    ) -> KeySpans {
        let mut all: Vec<(Bytes, SpanEnd)> =
            permissions.map(|permission| (permission.key.clone(), end(permission))).collect();
        all.sort_unstable();
        let mut spans: Vec<(Bytes, SpanEnd)> = Vec::new();
        for (start, end) in all {
            match spans.last_mut() {
                Some((_, last))
                    if last.is_after(&start) || *last == SpanEnd::Before(start.clone()) =>
                {
                    if end > *last {
                        *last = end;
                    }
                }
                _ => spans.push((start, end)),
            }
        }
        KeySpans(spans)
    }

    /// The end of the span that contains `key`.
    pub(super) fn end_at(&self, key: &[u8]) -> Option<&SpanEnd> {
        let index = self.0.partition_point(|(start, _)| &start[..] <= key);
        let (_, end) = &self.0[..index].last()?;
        end.is_after(key).then_some(end)
    }
}

/// The exclusive end of a permission's range.
pub(super) fn end(permission: &Permission) -> SpanEnd {
    if permission.range_end.is_empty() {
        // The key's immediate successor.
        let mut next = Vec::with_capacity(permission.key.len() + 1);
        next.extend_from_slice(&permission.key);
        next.push(0);
        SpanEnd::Before(next.into())
    } else {
        SpanEnd::from_range_end(&permission.range_end)
    }
}

/// Whether the union of `spans` covers a range, which must not be reversed. An empty `range_end`
/// denotes a single key.
pub(super) fn cover<'a>(
    spans: impl Iterator<Item = &'a KeySpans> + Clone,
    key: &Bytes,
    range_end: &Bytes,
) -> bool {
    let required_end = (!range_end.is_empty()).then(|| SpanEnd::from_range_end(range_end));
    let mut at = key.clone();
    loop {
        let Some(reached) = spans.clone().filter_map(|spans| spans.end_at(&at)).max() else {
            return false;
        };
        match (&required_end, reached) {
            (None, _) => return true,
            (Some(required_end), reached) if reached >= required_end => return true,
            (Some(_), SpanEnd::Before(next)) => at = next.clone(),
            (Some(_), SpanEnd::Unbounded) => return true,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::PermissionKind;
    use super::*;

    fn spans(ranges: &[(&'static str, &'static str)]) -> KeySpans {
        let permission = |&(key, range_end): &(&'static str, &'static str)| Permission {
            kind: PermissionKind::Read,
            key: key.into(),
            range_end: range_end.into(),
        };
        KeySpans::from_permissions(ranges.iter().map(permission).collect::<Vec<_>>().iter())
    }

    #[test]
    fn adjacent_ranges_are_merged() {
        let all = spans(&[
            ("c", "d"),
            ("a", "b"),
            ("b", "c"),
            ("b", "bb"),
            ("x", ""),
            ("y", "\0"),
            ("z", ""),
        ]);
        assert_eq!(all.0.len(), 3);
        let covers = |key: &'static str, end: &'static str| {
            cover([&all].into_iter(), &key.into(), &end.into())
        };
        assert!(
            covers("a", "d")
                && covers("b", "")
                && covers("x", "")
                && covers("x", "x\0")
                && covers("y", "\0")
        );
        assert!(
            !covers("a", "e")
                && !covers("d", "")
                && !covers("x", "y")
                && !covers("x", "xx")
                && !covers("a", "\0")
        );
    }

    #[test]
    fn roles_jointly_cover_a_range() {
        let one = spans(&[("a", "c"), ("e", "g")]);
        let other = spans(&[("c", "e"), ("g", "\0")]);
        let covers = |key: &'static str, end: &'static str| {
            cover([&one, &other].into_iter(), &key.into(), &end.into())
        };
        assert!(covers("a", "\0") && covers("b", "f"));
        assert!(!covers("Z", "b") && !covers("", "\0"));
    }
}
