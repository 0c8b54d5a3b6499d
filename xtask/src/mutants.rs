//! Mutation tests. A mutant is a deliberate bug, or a past fault, that a test or the explorer must
//! find.
//!
//! The mutants and their tests are not part of the source. `mutants/` has one patch per crate,
//! which is applied only to a copy.

use crate::explore;
use crate::shell::{metadata, read, root, run, run_quiet};
use crate::stages::TestResults;
use crate::test_run::TestRun;
use anyhow::{Context, Result, anyhow, bail};
use std::collections::BTreeMap;
use std::fs;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::path::{Path, PathBuf};
use std::process::Command;

/// The copy that `apply` creates and `save` reads.
const EDITED_COPY: &str = "target/mutants/edit";

/// The copy that `prove` tests.
const TESTED_COPY: &str = "target/mutants/prove";

/// Build output of the tested copy. In the workspace's own target directory, it would replace the
/// unpatched crates.
const BUILD_DIR: &str = "target/mutants/build";

/// The tag of the unpatched files in a copy.
const BASE_TAG: &str = "refs/tags/base";

/// Packages that have mutation tests, each in a test binary of the same name.
const TESTED_PACKAGES: [&str; 6] = ["sim", "raft", "zab", "identity", "archivist", "reconciler"];

/// Filter for the modules that contain mutation tests.
const TEST_FILTER: &str = "mutants::";

/// The number of mutation tests in the release gate.
const SAMPLE_SIZE: usize = 12;

pub(crate) fn mutants(arguments: &[String]) -> Result<()> {
    match arguments {
        [command] if command == "check" => check(),
        [command] if command == "apply" => apply(),
        [command] if command == "save" => save(),
        _ => Err(anyhow!("usage: cargo xtask mutants check | apply | save")),
    }
}

/// Checks that the patches apply. Compiles nothing.
pub(crate) fn check() -> Result<()> {
    let patches = patches()?;
    if patches.is_empty() {
        bail!("mutants/ contains no patches");
    }
    run_quiet(git(&root(), &["apply", "--check"]).args(patches)).map_err(|error| {
        anyhow!(
            "{error:#}\nThe patches in mutants/ no longer apply. Run `cargo xtask mutants apply`, \
             resolve the rejected hunks in {EDITED_COPY}, and run `cargo xtask mutants save`."
        )
    })
}

/// Builds a patched copy once, and runs a sample of its mutation tests that the seed selects, or
/// else all and the explorer.
pub(crate) fn prove(sample_seed: Option<u32>) -> Result<TestResults> {
    check()?;
    let copy = root().join(TESTED_COPY);
    if copy.exists() {
        fs::remove_dir_all(&copy).with_context(|| format!("cannot remove {}", copy.display()))?;
    }
    create_copy(&copy)?;
    run_quiet(git(&copy, &["apply"]).args(patches()?))?;
    let manifest = format!("{TESTED_COPY}/Cargo.toml");
    let mut selection = vec!["--manifest-path", &manifest, "--target-dir", BUILD_DIR];
    if sample_seed.is_none() {
        explore::find_mutants(&selection)?;
    }
    selection.extend(
        TESTED_PACKAGES.iter().flat_map(|package| ["--package", package, "--test", package]),
    );

    let filters = sample_seed.map_or_else(|| Ok(vec![TEST_FILTER.to_owned()]), sample)?;
    TestRun::default().run(&selection, &filters.iter().map(String::as_str).collect::<Vec<_>>())
}

/// Returns filters for [`SAMPLE_SIZE`] of the tests that the patches add.
fn sample(seed: u32) -> Result<Vec<String>> {
    let mut filters = Vec::new();
    for patch in patches()? {
        let text = fs::read_to_string(&patch)
            .with_context(|| format!("cannot read {}", patch.display()))?;
        let tests = text.split("\n+#[test]\n+fn ").skip(1).filter_map(|test| test.split_once('('));
        filters.extend(tests.map(|(name, _)| format!("{TEST_FILTER}{name}")));
    }

    filters
        .sort_by_key(|filter| BuildHasherDefault::<DefaultHasher>::new().hash_one((seed, filter)));
    filters.truncate(SAMPLE_SIZE);
    Ok(filters)
}

/// Creates a patched copy to edit. Hunks that do not apply are left in `.rej` files.
fn apply() -> Result<()> {
    let copy = root().join(EDITED_COPY);
    if copy.exists() {
        bail!(
            "{EDITED_COPY} exists: run `cargo xtask mutants save` to keep its changes, or delete it"
        );
    }
    create_copy(&copy)?;
    for patch in patches()? {
        if let Err(error) = run(git(&copy, &["apply", "--reject", "--quiet"]).arg(&patch)) {
            eprintln!("xtask: {error:#}");
            reject_missing_files(&copy, &patch)?;
        }
    }
    for reject in rejects(&copy)?.lines() {
        println!("Apply by hand, then delete: {EDITED_COPY}/{reject}");
    }
    println!("Edit the mutants in {EDITED_COPY}, then run `cargo xtask mutants save`.");
    Ok(())
}

/// Git writes no `.rej` file for a file that was moved or deleted, so `save` would drop its
/// mutants.
fn reject_missing_files(copy: &Path, patch: &Path) -> Result<()> {
    let text =
        fs::read_to_string(patch).with_context(|| format!("cannot read {}", patch.display()))?;
    for diff in text.split("\ndiff --git ") {
        let path = diff.lines().find_map(|line| line.strip_prefix("+++ b/"));
        if let Some(path) = path.filter(|path| !copy.join(path).exists()) {
            let reject = copy.join(format!("{path}.rej"));
            create_parent(&reject)?;
            fs::write(&reject, diff)
                .with_context(|| format!("cannot write {}", reject.display()))?;
        }
    }
    Ok(())
}

/// Replaces the patches with the changes in the edited copy, and removes the copy.
fn save() -> Result<()> {
    let copy = root().join(EDITED_COPY);
    if !copy.join(".git").exists() {
        bail!("{EDITED_COPY} is missing: run `cargo xtask mutants apply` first");
    }
    let rejects = rejects(&copy)?;
    if !rejects.is_empty() {
        bail!("apply these hunks in {EDITED_COPY} by hand, then delete the files:\n{rejects}");
    }
    run_quiet(&mut git(&copy, &["add", "--all"]))?;
    let diff = |format: &str, path: &str| {
        read(&mut git(&copy, &["diff-index", "--cached", format, BASE_TAG, "--", path]))
    };
    let packages = package_dirs()?;
    let mut updated: BTreeMap<&str, String> = BTreeMap::new();
    // Cargo updates the lock file of a copy by itself.
    for path in diff("--name-only", ".")?.lines().filter(|&path| path != "Cargo.lock") {
        let package = packages.iter().find(|(_, dir)| Path::new(path).starts_with(dir));
        let (name, _) = package
            .with_context(|| format!("{EDITED_COPY}/{path} is not part of a crate: revert it"))?;
        *updated.entry(name).or_default() += &diff("--patch", path)?;
    }
    for patch in patches()? {
        fs::remove_file(&patch).with_context(|| format!("cannot remove {}", patch.display()))?;
    }
    for (name, text) in updated {
        let patch = root().join(format!("mutants/{name}.patch"));
        create_parent(&patch)?;
        fs::write(&patch, text).with_context(|| format!("cannot write {}", patch.display()))?;
    }
    fs::remove_dir_all(&copy).with_context(|| format!("cannot remove {}", copy.display()))?;
    // The source may have changed since the copy was made.
    check()
}

/// Copies the files that Git does not ignore. The copy is a repository, or Git would use the
/// enclosing one and skip every path.
fn create_copy(copy: &Path) -> Result<()> {
    let files =
        read(&mut git(&root(), &["ls-files", "-z", "--cached", "--others", "--exclude-standard"]))?;
    for file in files.split('\0').filter(|file| root().join(file).is_file()) {
        let target = copy.join(file);
        create_parent(&target)?;
        fs::copy(root().join(file), &target)
            .with_context(|| format!("cannot write {}", target.display()))?;
    }
    run_quiet(&mut git(copy, &["init"]))?;
    run_quiet(&mut git(copy, &["add", "--all", "--force"]))?;
    let tree = read(&mut git(copy, &["write-tree"]))?;
    run_quiet(&mut git(copy, &["update-ref", BASE_TAG, tree.trim()]))
}

fn patches() -> Result<Vec<PathBuf>> {
    let files = read(&mut git(&root(), &["ls-files", "--cached", "--others", "mutants/*.patch"]))?;
    Ok(files.lines().map(|file| root().join(file)).filter(|patch| patch.is_file()).collect())
}

/// Lists the `.rej` files, one per line.
fn rejects(copy: &Path) -> Result<String> {
    read(&mut git(copy, &["ls-files", "--others", "*.rej"]))
}

/// Returns the name and relative directory of each workspace package.
fn package_dirs() -> Result<Vec<(String, PathBuf)>> {
    let metadata = metadata()?;
    let packages = metadata["packages"].as_array().into_iter().flatten().filter_map(|package| {
        let dir =
            Path::new(package["manifest_path"].as_str()?).parent()?.strip_prefix(root()).ok()?;
        Some((package["name"].as_str()?.to_owned(), dir.to_owned()))
    });
    Ok(packages.collect())
}

fn git(dir: &Path, arguments: &[&str]) -> Command {
    let mut git = Command::new("git");
    // Under a hook or `git rebase --exec`, these would redirect commands for a copy to the
    // contributor's repository.
    git.env_remove("GIT_DIR").env_remove("GIT_WORK_TREE").env_remove("GIT_INDEX_FILE");
    git.args(arguments).current_dir(dir);
    git
}

fn create_parent(file: &Path) -> Result<()> {
    let Some(dir) = file.parent() else { return Ok(()) };
    fs::create_dir_all(dir).with_context(|| format!("cannot create {}", dir.display()))
}
