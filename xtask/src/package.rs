//! Packages the libraries for a registry.
//!
//! In the repository, the crates have the short names that Git and path dependencies use, and
//! cannot be published: `raft` is TiKV's name on crates.io. So this module copies them into a
//! second workspace, with manifests that it derives from `cargo metadata`. A package gets the
//! prefix `quorate-`, and its library keeps the short name, so that a program's code is the same
//! for both.

use crate::shell::{cargo, metadata, root, run, run_quiet};
use anyhow::{Context, Result, bail};
use serde_json::Value;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

pub(crate) const PREFIX: &str = "quorate-";

/// The crates with a stable API, and their guides.
const PUBLIC: [(&str, Option<&str>); 4] = [
    ("consensus", None),
    ("raft", None),
    ("zab", None),
    ("raft-node", Some("crates/raft-node/README.md")),
];

/// The crates that `raft-node` needs.
const INTERNAL: [&str; 7] =
    ["identity", "journal", "replica", "resolver", "runtime", "storage", "tls"];

/// Features that only the servers and the tests use. The packages omit them, and the dependencies
/// that only they enable.
const OMITTED_FEATURES: [&str; 2] = ["servers", "mutants"];

/// Returns the `.crate` files.
pub(crate) fn package() -> Result<Vec<PathBuf>> {
    let workspace = root().join("target/crates");
    let _ = fs::remove_dir_all(workspace.join("crates"));
    write(
        &workspace.join("Cargo.toml"),
        "[workspace]\nresolver = \"3\"\nmembers = [\"crates/*\"]\n",
    )?;
    copy(&root().join("Cargo.lock"), &workspace)?;

    let metadata = metadata()?;
    let mut files = Vec::new();
    for package in
        items(&metadata["packages"]).filter(|package| is_packaged(text(&package["name"])))
    {
        stage(package, &workspace.join("crates").join(text(&package["name"])))?;
        files.push(workspace.join(format!(
            "target/package/{PREFIX}{}-{}.crate",
            text(&package["name"]),
            text(&package["version"])
        )));
    }

    // Cargo's own verification would reuse its build of an earlier package with the same version.
    run(cargo("check")
        .args(["--workspace", "--all-features", "--lib", "--examples", "--target-dir", "target"])
        .current_dir(&workspace))?;
    run(cargo("package")
        .args(["--workspace", "--no-verify", "--allow-dirty", "--target-dir", "target"])
        .current_dir(&workspace))?;
    files.iter().for_each(|file| println!("{}", file.display()));
    Ok(files)
}

/// Checks that the packages depend only on each other and the registry.
pub(crate) fn check_dependencies() -> Result<()> {
    let metadata = metadata()?;
    let mut packages =
        items(&metadata["packages"]).filter(|package| is_packaged(text(&package["name"])));
    packages.try_for_each(|package| manifest(package).map(drop))
}

/// Copies a crate to `dir`. Its tests stay behind, because they use files of the repository.
fn stage(package: &Value, dir: &Path) -> Result<()> {
    let source = Path::new(text(&package["manifest_path"])).with_file_name("");
    write(&dir.join("Cargo.toml"), &manifest(package)?)?;
    write(&dir.join("README.md"), &readme(package)?)?;

    let paths = [source.join("src"), source.join("examples"), root().join("LICENSE")];
    paths.iter().filter(|path| path.exists()).try_for_each(|path| copy(path, dir))
}

fn readme(package: &Value) -> Result<String> {
    let name = text(&package["name"]);
    let heading = format!("# {PREFIX}{name}\n\n{}.\n\n", text(&package["description"]));
    match PUBLIC.iter().find(|(public, _)| *public == name) {
        Some((_, Some(guide))) => {
            fs::read_to_string(root().join(guide)).with_context(|| format!("cannot read {guide}"))
        }
        Some((_, None)) => Ok(format!(
            "{heading}Import it as `{name}`. For a complete Raft member, use `{PREFIX}raft-node`.\n"
        )),
        None => Ok(format!(
            "{heading}This is a part of `{PREFIX}raft-node`. Its API can change in any release.\n"
        )),
    }
}

/// JSON's strings, booleans and arrays are valid TOML, so the values of the metadata are printed as
/// they are.
fn manifest(package: &Value) -> Result<String> {
    let name = text(&package["name"]);
    let mut lines = vec!["[package]".to_owned(), format!("name = \"{PREFIX}{name}\"")];
    for key in ["version", "description", "edition", "rust_version", "license"] {
        lines.push(format!("{} = {}", key.replace('_', "-"), package[key]));
    }
    lines.push(format!(
        "\n[lib]\nname = \"{}\"\ntest = false\ndoctest = false",
        name.replace('-', "_")
    ));
    lines.push("\n[lints.rust]\nunexpected_cfgs = \"allow\"".to_owned());

    lines.push("\n[features]".to_owned());
    let mut enabled = Vec::new();
    for (feature, values) in package["features"].as_object().into_iter().flatten() {
        if !OMITTED_FEATURES.contains(&feature.as_str()) {
            let values: Vec<&str> =
                items(values).map(text).filter(|value| !OMITTED_FEATURES.contains(value)).collect();
            lines.push(format!("{feature} = {}", Value::from(values.clone())));
            enabled.extend(values);
        }
    }

    lines.push("\n[dependencies]".to_owned());
    for dependency in
        items(&package["dependencies"]).filter(|dependency| dependency["kind"].is_null())
    {
        let switch = format!("dep:{}", text(&dependency["name"]));
        if dependency["optional"] == false || enabled.contains(&switch.as_str()) {
            lines.push(dependency_line(package, dependency)?);
        }
    }
    Ok(lines.join("\n") + "\n")
}

fn dependency_line(package: &Value, dependency: &Value) -> Result<String> {
    let name = text(&dependency["name"]);
    let source = if dependency["path"].is_null() {
        format!("version = {}", dependency["req"])
    } else if is_packaged(name) {
        // The crates are released together, and the internal ones have no stable API.
        format!(
            "package = \"{PREFIX}{name}\", path = \"../{name}\", version = \"={}\"",
            text(&package["version"])
        )
    } else {
        let dependent = text(&package["name"]);
        bail!(
            "{dependent} depends on {name}, which is not packaged: remove the dependency, or add \
             it to {}",
            file!()
        );
    };

    Ok(format!(
        "{name} = {{ {source}, optional = {}, default-features = {}, features = {} }}",
        dependency["optional"], dependency["uses_default_features"], dependency["features"]
    ))
}

fn is_packaged(name: &str) -> bool {
    INTERNAL.contains(&name) || PUBLIC.iter().any(|(public, _)| *public == name)
}

fn items(array: &Value) -> impl Iterator<Item = &Value> {
    array.as_array().into_iter().flatten()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn write(path: &Path, content: &str) -> Result<()> {
    fs::create_dir_all(path.with_file_name(""))
        .and_then(|()| fs::write(path, content))
        .with_context(|| format!("cannot write {}", path.display()))
}

fn copy(path: &Path, dir: &Path) -> Result<()> {
    run_quiet(Command::new("cp").arg("-R").arg(path).arg(dir))
}
