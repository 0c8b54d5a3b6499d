//! Checks that relative Markdown links point to existing files and headings.

use crate::shell::{read, root};
use anyhow::Result;
use std::collections::BTreeMap;
use std::path::{Component, Path, PathBuf};
use std::process::Command;

pub(super) fn check(errors: &mut Vec<String>) -> Result<()> {
    let tracked = read(
        Command::new("git")
            .args(["ls-files", "--cached", "--others", "--exclude-standard", "*.md"])
            .current_dir(root()),
    )?;
    let text =
        |path: &str| Some((PathBuf::from(path), std::fs::read_to_string(root().join(path)).ok()?));
    let pages: BTreeMap<PathBuf, String> = tracked.lines().filter_map(text).collect();
    for (page, text) in &pages {
        for link in links(text) {
            if let Some(kind) = missing(&pages, page, link) {
                errors.push(format!("{}: broken link {link}: no such {kind}", page.display()));
            }
        }
    }
    Ok(())
}

/// Returns which part of a link's target is missing, if any.
fn missing(pages: &BTreeMap<PathBuf, String>, page: &Path, link: &str) -> Option<&'static str> {
    let (file, heading) =
        link.split_once('#').map_or((link, None), |(file, heading)| (file, Some(heading)));
    let target =
        if file.is_empty() { page.to_owned() } else { normalized(&page.parent()?.join(file)) };
    if !root().join(&target).exists() {
        return Some("file");
    }
    let known = |heading| {
        pages.get(&target).is_some_and(|text| anchors(text).iter().any(|anchor| anchor == heading))
    };
    heading.is_some_and(|heading| !known(heading)).then_some("heading")
}

/// Resolves `..` components, to match the paths that git lists.
fn normalized(path: &Path) -> PathBuf {
    path.components().fold(PathBuf::new(), |mut normalized, part| {
        if part == Component::ParentDir {
            normalized.pop();
        } else {
            normalized.push(part);
        }
        normalized
    })
}

/// Returns the lines outside indented code blocks.
fn prose(text: &str) -> impl Iterator<Item = &str> {
    text.lines().filter(|line| !line.starts_with("    "))
}

/// Returns the targets of all relative links.
fn links(text: &str) -> Vec<&str> {
    let found = prose(text)
        .flat_map(|line| line.split("](").skip(1))
        .filter_map(|rest| rest.split(')').next());
    found.filter(|link| !link.contains("://")).collect()
}

/// Returns the heading anchors: lowercase letters and digits, with `-` for spaces.
fn anchors(text: &str) -> Vec<String> {
    let headings = prose(text).filter(|line| line.starts_with('#'));
    let anchor = |line: &str| {
        let title = line.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        title.chars().filter(|c| c.is_alphanumeric() || "-_".contains(*c)).collect()
    };
    headings.map(anchor).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detects_broken_links() {
        let text = "# Four-letter words, `srvr`\n[a](#four-letter-words-srvr) [b](#none) \
             [c](https://example.com/#x)\n    [d](#code)\n";
        let pages = BTreeMap::from([(PathBuf::from("README.md"), text.to_owned())]);
        let errors: Vec<_> = links(text)
            .into_iter()
            .filter(|link| missing(&pages, Path::new("README.md"), link).is_some())
            .collect();
        assert_eq!(errors, ["#none"]);
        assert_eq!(
            missing(&pages, Path::new("docs/none.md"), "../README.md#none"),
            Some("heading")
        );
        assert_eq!(missing(&pages, Path::new("docs/none.md"), "LICENSE"), Some("file"));
    }
}
