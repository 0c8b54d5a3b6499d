//! Ours beside the originals, in one go on one machine: a table and a picture in `docs/`.
//!
//! Each load runs against the original's servers and against ours, one after the other, and never at the same time; and that several
//! times, because a machine is not as fast in one minute as in the next. Every figure comes from `quorate bench`, which anybody can run
//! alone. Ours is built as for a release, unless a binary is given.

mod cores;
mod etcd;
mod page;
mod picture;
mod zookeeper;

use crate::shell::{read, root};
use page::Page;
use serde_json::Value;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// A load, and what follows `quorate bench etcd` or `zookeeper` to make it.
struct Load {
    title: &'static str,
    arguments: &'static str,
    figures: &'static [Figure],
    /// How often it runs against either.
    rounds: usize,
}

const fn load(title: &'static str, arguments: &'static str, figures: &'static [Figure], rounds: usize) -> Load {
    Load { title, arguments, figures, rounds }
}

/// What is compared, and where it stands in what the bench prints.
struct Figure {
    what: &'static str,
    /// A JSON pointer; what ends with `server_memory` is a list of servers, of which the largest counts, in MB.
    pointer: &'static str,
    better: Better,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Better {
    Higher,
    Lower,
}

/// The end of a page about a release, and about another build.
const OF_RELEASE: &str = "Quorate was built with profile-guided optimization (`cargo xtask dist`).\n\
    The profile covers most of these workloads, so others may benefit less. `cargo build --release` does not use a profile.\n";
const OF_SOURCE_BUILD: &str = "Quorate was built without the profile-guided optimization of a release (`cargo xtask dist`).\n";

/// The most rounds of any load.
const ROUNDS: usize = 5;

/// Figures of one load, round by round.
struct Compared {
    load: &'static Load,
    rounds: Vec<Round>,
}

/// The original's figures and ours, in the order of the load's.
struct Round {
    theirs: Vec<f64>,
    ours: Vec<f64>,
}

impl Compared {
    /// What is in the middle of all rounds.
    fn median(&self, figure: impl Fn(&Round) -> f64) -> f64 {
        let mut values: Vec<f64> = self.rounds.iter().map(figure).collect();
        values.sort_by(f64::total_cmp);
        values[values.len() / 2]
    }

    fn theirs(&self, index: usize) -> f64 {
        self.median(|round| round.theirs[index])
    }

    fn ours(&self, index: usize) -> f64 {
        self.median(|round| round.ours[index])
    }
}

impl Round {
    /// By which factor ours is better.
    fn ratio(&self, index: usize, better: Better) -> f64 {
        let (theirs, ours) = (self.theirs[index], self.ours[index]);
        if better == Better::Higher { ours / theirs } else { theirs / ours }
    }
}

/// Measures the page that `arguments` name, or all, and writes `docs/bench-*.md` and their pictures.
pub(crate) fn bench(arguments: &[String]) -> Result<(), String> {
    let (which, built) = match arguments {
        [which @ .., flag, file] if flag == "--binary" => {
            (which, Some(fs::canonicalize(file).map_err(|error| format!("cannot use --binary {file}: {error}"))?))
        }
        which => (which, None),
    };
    let pages = match which {
        [] => vec![&etcd::PAGE, &zookeeper::PAGE],
        [one] if one == "etcd" => vec![&etcd::PAGE],
        [one] if one == "zookeeper" => vec![&zookeeper::PAGE],
        [one] if one == "cores" => Vec::new(),
        _ => {
            let expected = "etcd, zookeeper, cores or nothing, and then perhaps --binary FILE";
            return Err(format!("there is no bench {:?}; expected {expected}", which.join(" ")));
        }
    };
    crate::peers::fetch()?;
    let program = built.map_or_else(crate::dist::binary, Ok)?;
    for page in pages {
        let compared = compare(&program, page)?;
        let docs = root().join("docs");
        write(docs.join(format!("bench-{}.md", page.name)), &(page.text(&compared) + which_binary(&program)?))?;
        write(docs.join(format!("bench-{}.svg", page.name)), &page.picture(&compared))?;
    }
    if which.iter().all(|one| one == "cores") { cores::measure(&program) } else { Ok(()) }
}

/// The end of a page that measures this program.
fn which_binary(program: &Path) -> Result<&'static str, String> {
    let version = read(Command::new(program).args(["--version", "--verbose"]))?;
    Ok(if version.contains("not a release") { OF_SOURCE_BUILD } else { OF_RELEASE })
}

fn compare(program: &Path, page: &Page) -> Result<Vec<Compared>, String> {
    let mut compared: Vec<Compared> = page.loads.iter().map(|load| Compared { load, rounds: Vec::new() }).collect();
    for round in 1..=ROUNDS {
        for Compared { load, rounds } in compared.iter_mut().filter(|compared| round <= compared.load.rounds) {
            eprintln!("xtask: round {round} of {}: {}: {}, then ours", load.rounds, load.title, page.original);
            rounds
                .push(Round { theirs: measure(program, page, load, page.peer)?, ours: measure(program, page, load, "quorate")? });
        }
    }
    Ok(compared)
}

fn measure(program: &Path, page: &Page, load: &Load, peer: &str) -> Result<Vec<f64>, String> {
    let mut command = Command::new(program);
    command
        .args(["bench", page.name])
        .args(load.arguments.split(' '))
        .args(["--peer", peer, "--json"])
        .args(page.more)
        .current_dir(root());
    let printed = read(&mut command)?;
    let object: Value =
        serde_json::from_str(&printed).map_err(|error| format!("the bench printed no JSON ({error}): {printed}"))?;
    let figures = load.figures.iter();
    figures
        .map(|figure| found(&object, figure.pointer).ok_or_else(|| format!("the bench does not tell {}", figure.what)))
        .collect()
}

fn found(object: &Value, pointer: &str) -> Option<f64> {
    let value = object.pointer(pointer)?;
    if !pointer.ends_with("server_memory") && !pointer.ends_with("server_memory_watched") {
        return value.as_f64();
    }
    let bytes = value.as_array()?.iter().filter_map(|server| server["bytes"].as_f64());
    bytes.reduce(f64::max).map(|bytes| bytes / 1e6)
}

fn write(path: PathBuf, text: &str) -> Result<(), String> {
    fs::write(&path, text).map_err(|error| format!("cannot write {}: {error}", path.display()))?;
    println!("xtask: wrote {}", path.display());
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_largest_servers_memory_counts() {
        let object = json!({"latency_ms": {"p50": 1.5}, "server_memory": [{"bytes": 2_000_000}, {"bytes": 5_000_000}]});
        assert_eq!((found(&object, "/latency_ms/p50"), found(&object, "/server_memory")), (Some(1.5), Some(5.0)));
        assert_eq!(found(&object, "/nothing"), None);
    }
}
