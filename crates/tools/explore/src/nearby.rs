//! Searches around the golden scripts. They lead to the states of past faults, which random runs
//! seldom reach.
//!
//! Each cluster of a script is replayed with `replica=on`, up to the first command that such a
//! cluster does not support. After each command, every minimal set of members must recover beside
//! every tolerated fault. A guided search then resumes from these states.

use crate::finding::Finding;
use crate::guided;
use crate::run::{self, Counts, Run};
use crate::setup::{Explored, Setup};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

/// Commands that do not change the cluster.
const INSPECTIONS: [&str; 5] = ["status", "show", "members", "pending", "table"];

/// Begins a comment that excludes its script, and gives the reason.
const NOT_EXPLORED: &str = "# Not explored:";

/// The start of a search: a cluster of a golden script.
pub(crate) struct Origin {
    pub(crate) path: PathBuf,
    setup: Setup,
}

/// Reads the golden scripts of the protocol from the source tree.
pub(crate) fn origins<P: Explored>() -> io::Result<Vec<Origin>> {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR"))
        .with_file_name("script")
        .join("tests/scripts")
        .join(P::NAME);
    let mut origins = Vec::new();
    for path in files(&directory)? {
        let setups =
            clusters(&fs::read_to_string(&path)?).into_iter().filter_map(P::scripted_setup);
        origins.extend(setups.map(|setup| Origin { path: path.clone(), setup }));
    }
    Ok(origins)
}

pub(crate) fn search<P: Explored>(
    origin: &Origin,
    seed: u64,
    settings: &[String],
    counts: &mut Counts,
) -> Result<(), Finding> {
    let mut starts = Vec::new();
    for length in 1..=origin.setup.commands.len() {
        let mut setup = origin.setup.clone();
        setup.commands.truncate(length);
        setup.set(settings);

        match Run::<P>::start(setup) {
            Ok(run) => starts.push(run),
            Err(finding) if finding.failure.is_fault() => return Err(finding),
            Err(_) => break,
        }
    }

    for start in &starts {
        for set in run::minimal_sets(&start.view()) {
            start
                .setup
                .tolerated_faults
                .iter()
                .try_for_each(|others| start.check_recovery(&set, others, counts))?;
        }
    }
    if starts.is_empty() { Ok(()) } else { guided::search_from(starts, seed, counts) }
}

/// All files below `directory`, in order.
fn files(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let mut paths = Vec::new();
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        paths.extend(if path.is_dir() { files(&path)? } else { vec![path] });
    }
    paths.sort();
    Ok(paths)
}

/// The commands of each cluster in a golden script.
fn clusters(script: &str) -> Vec<Vec<String>> {
    if script.lines().any(|line| line.starts_with(NOT_EXPLORED)) {
        return Vec::new();
    }

    let inputs =
        script.split("\n\n").flat_map(|block| block.lines().take_while(|&line| line != "---"));
    let commands = inputs
        .map(|line| line.strip_prefix('(').and_then(|line| line.strip_suffix(')')).unwrap_or(line));

    let mut clusters: Vec<Vec<String>> = Vec::new();
    for command in commands {
        match command.split(' ').next().unwrap_or_default() {
            "cluster" => clusters.push(vec![format!("{command} replica=on")]),
            verb if verb.is_empty() || verb.starts_with('#') || INSPECTIONS.contains(&verb) => {}
            _ => {
                clusters.last_mut().into_iter().for_each(|cluster| cluster.push(command.to_owned()))
            }
        }
    }
    clusters
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn excluded_script_has_no_clusters() {
        assert!(clusters("# Not explored: loses data.\n(cluster 3)\nwipe 1 2\n---\n").is_empty());
    }

    #[test]
    fn script_is_split_into_the_commands_of_its_clusters() {
        let script = "# A comment.\n(cluster 3)\nrun 1s\nstatus\n---\n1 is leader\nkill 1\n\ncluster 5 \
             seed=1\n(kill 2)\n---\nok\n";
        assert_eq!(
            clusters(script),
            [["cluster 3 replica=on", "run 1s"], ["cluster 5 seed=1 replica=on", "kill 2"]]
        );
    }
}
