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
}
