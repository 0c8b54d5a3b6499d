//! Znode path parsing and validation.

/// Root of ZooKeeper's reserved subtree.
pub(crate) const ZOOKEEPER: &str = "/zookeeper";
/// Root of the quota limits and usage.
pub(crate) const QUOTA: &str = "/zookeeper/quota";
/// The ensemble's configuration.
pub(crate) const CONFIG: &str = "/zookeeper/config";

/// Returns the parent path, or `None` for the root.
pub(crate) fn parent(path: &str) -> Option<&str> {
    match path.rfind('/') {
        Some(0) if path.len() > 1 => Some("/"),
        Some(0) | None => None,
        Some(slash) => Some(&path[..slash]),
    }
}

/// Iterates over the members of an ordered set that are `path` or its ancestors, longest first.
/// `floor` returns the greatest member that is not greater than its argument.
///
/// Looking up each ancestor would take time quadratic in the length of a deep path.
pub(crate) fn ancestors_in<'a>(
    path: &str,
    floor: impl Fn(&str) -> Option<&'a str>,
) -> impl Iterator<Item = &'a str> {
    let mut next = Some(path);
    core::iter::from_fn(move || {
        loop {
            let candidate = next?;
            let member = floor(candidate)?;
            if member == candidate {
                next = parent(candidate);
                return Some(member);
            }

            // An ancestor that is longer than the common prefix would sort after `member`.
            let common = member.bytes().zip(candidate.bytes()).take_while(|(a, b)| a == b).count();
            let mut rest = candidate.bytes().take(common + 1);
            let slash = rest.rposition(|byte| byte == b'/');
            next = slash.map(|slash| &candidate[..slash.max(1)]).filter(|&next| next != candidate);
        }
    })
}

/// Returns the last path component.
pub(crate) fn name(path: &str) -> &str {
    path.rfind('/').map_or(path, |slash| &path[slash + 1..])
}

/// Whether the node is reserved and cannot be deleted (Java: `DataTree.isSpecialPath`).
pub(crate) fn is_special(path: &str) -> bool {
    matches!(path, "/" | ZOOKEEPER | QUOTA | CONFIG)
}

/// Validates a path (Java: `PathUtils.validatePath`). It must start with a slash and not end with
/// one, have no empty, `.` or `..` component, and contain no character that is unsafe in terminals
/// or XML.
pub(crate) fn is_valid(path: &str) -> bool {
    let Some(rest) = path.strip_prefix('/') else { return false };
    if rest.is_empty() {
        return true;
    }
    rest.split('/').all(|part| !matches!(part, "" | "." | "..") && part.chars().all(is_allowed))
}

fn is_allowed(c: char) -> bool {
    // Java checks UTF-16 code units, so it rejects every character outside the BMP as a surrogate
    // pair.
    !matches!(c, '\0'..='\u{1f}' | '\u{7f}'..='\u{9f}' | '\u{e000}'..='\u{f8ff}' | '\u{fff0}'..)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn root_has_no_parent() {
        assert_eq!(parent("/"), None);
        assert_eq!(parent("/a"), Some("/"));
        assert_eq!(parent("/a/b"), Some("/a"));
        assert_eq!((name("/a/b"), name("/a"), name("/")), ("b", "a", ""));
    }

    #[test]
    fn validation_matches_java() {
        for good in
            ["/", "/a", "/a/b", "/a/..b", "/.a", "/a...", "/zookeeper/quota", "/\u{e9}", "/a b"]
        {
            assert!(is_valid(good), "{good:?}");
        }
        for bad in [
            "", "a", "a/b", "/a/", "//", "//a", "/a//b", "/.", "/..", "/a/.", "/a/../b", "/a\0",
            "/\u{1}", "/\u{7f}", "/\u{9f}",
        ] {
            assert!(!is_valid(bad), "{bad:?}");
        }
        for bad in ["/\u{e000}", "/\u{f8ff}", "/\u{fff0}", "/\u{ffff}", "/\u{1f600}"] {
            assert!(!is_valid(bad), "{bad:?}");
        }
    }

    #[test]
    fn ancestors_in_a_set_are_found_without_a_lookup_per_level() {
        let names =
            ["", "/", "/a", "/a!", "/a/", "/a/b", "/a/b/c", "/a/bb", "/a/é", "/a/è/c", "/b"];
        for mask in 0..1 << names.len() {
            let members = names.iter().enumerate().filter(|(bit, _)| mask >> bit & 1 == 1);
            let set: alloc::collections::BTreeSet<&str> = members.map(|(_, name)| *name).collect();
            let floor = |path: &str| set.iter().copied().rfind(|&member| member <= path);
            for path in ["/", "/a", "/a/b/c/d", "/a/bb/c", "/a/é/c", "/a!/b", "/c"] {
                let all = core::iter::successors(Some(path), |path| parent(path));
                assert!(ancestors_in(path, floor).eq(all.filter(|path| set.contains(path))));
            }
        }

        let lookups = core::cell::Cell::new(0);
        let floor = |_: &str| {
            lookups.update(|lookups| lookups + 1);
            Some("/a")
        };
        assert!(ancestors_in(&"/a".repeat(1_000), floor).take(1).eq(["/a"]));
        assert_eq!(lookups.get(), 2);
    }
}
