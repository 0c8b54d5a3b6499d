//! Rejects import cycles between the top-level modules of a server crate.
//!
//! The check is textual: it follows `crate::` and `super::` paths outside of comments and tests.

use crate::shell::{read, root};
use anyhow::{Result, bail};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::process::Command;

type Imports = BTreeMap<String, BTreeSet<String>>;

pub(super) fn check(errors: &mut Vec<String>) -> Result<()> {
    for directory in ["crates/etcd/server/src", "crates/zookeeper/server/src"] {
        let path = root().join(directory);
        let files = read(Command::new("git").args(["ls-files", "*.rs"]).current_dir(&path))?;
        let mut imports = Imports::new();
        for file in files.lines().filter(|file| !file.contains("tests")) {
            let module = identifier(file);
            let source = fs::read_to_string(path.join(file)).unwrap_or_default();
            let source = source.replace(&"super::".repeat(file.split('/').count()), "crate::");
            imports
                .entry(module.clone())
                .or_default()
                .extend(imported_modules(&source).filter(|import| *import != module));
        }
        if imports.is_empty() {
            bail!("no source files found in {directory}");
        }
        let cycle = cyclic_modules(imports);
        if !cycle.is_empty() {
            errors.push(format!(
                "{directory}: import cycle among {}; move the shared types to a lower module",
                cycle.join(", ")
            ));
        }
    }
    Ok(())
}

fn imported_modules(source: &str) -> impl Iterator<Item = String> {
    let code = source
        .lines()
        .take_while(|line| !line.ends_with("mod tests {"))
        .filter(|line| !line.trim().starts_with("//"));
    code.flat_map(|line| line.split("crate::").skip(1)).flat_map(|path| {
        match path.strip_prefix('{') {
            Some(group) => group.split(',').map(identifier).collect(),
            None => vec![identifier(path)],
        }
    })
}

fn identifier(text: &str) -> String {
    text.trim_start().chars().take_while(|c| c.is_alphanumeric() || *c == '_').collect()
}

/// Removes modules without imports or without importers until only cycles remain.
fn cyclic_modules(mut imports: Imports) -> Vec<String> {
    loop {
        let before = imports.clone();
        imports.retain(|module, used| {
            used.iter().any(|other| before.contains_key(other))
                && before.values().any(|used| used.contains(module))
        });
        if imports.len() == before.len() {
            return imports.into_keys().collect();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_only_the_modules_of_a_cycle() {
        let sources = [
            ("a", "use crate::b::B;"),
            ("b", "use crate::{d, c};"),
            ("c", "crate::b::f();"),
            ("d", "// crate::a"),
        ];
        let imports =
            sources.map(|(module, source)| (module.to_owned(), imported_modules(source).collect()));
        assert_eq!(cyclic_modules(imports.into()), ["b", "c"]);
    }
}
