//! Injects faults into real clusters and checks that `quorate why` reports exactly the injected cause.
//!
//! Each test injects one fault, then reads the journals of all members that keep one. The fastest tests run by default, and
//! `cargo xtask prove` runs the rest. Mixed-cluster tests are in `originals::incidents`.
//!
//! | Fault | etcd | ZooKeeper | With Go or Java servers |
//! |---|---|---|---|
//! | kill, graceful stop, pause | x | x | x |
//! | disk stall, clock jump | x | x | |
//! | symmetric partition | x | x | x |
//! | one-way partition, flapping link | x | x | |
//! | manual leadership transfer, corrupt WAL, slow network | x | | |
//! | quorum loss | x | x | x |
//! | all members killed | x | x | |
//! | full disk, leader removal | x | | |

pub mod etcd;
pub mod network;
mod saboteur;
pub mod variation;
pub mod zookeeper;

use crate::support::{said, wait};
use std::fs::File;
use std::io::Write;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

/// A cause that `quorate why` can report, independent of the affected member.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Cause {
    Killed,
    /// Killed or stopped. Only the member's own journal distinguishes the two.
    Ended,
    Stopped,
    Moved,
    /// A graceful stop or a manual transfer. Only the member's own journal distinguishes the two.
    HandedOver,
    Paused,
    HungDisk,
    /// Traffic was blocked in both directions.
    Cut,
    Mute,
    Deaf,
    Flapping,
    ClockSet,
    LostQuorum,
    Damaged,
    SlowNetwork,
    FullDisk,
    Removed,
    AllStopped,
}

impl Cause {
    /// Whether this cause may be reported as `other` when journals are missing.
    fn looks_like(self, other: Cause) -> bool {
        match other {
            Cause::HandedOver => matches!(self, Cause::Stopped | Cause::Moved | Cause::HungDisk | Cause::Removed),
            // A one-way partition is still a partition.
            Cause::Cut => matches!(self, Cause::Mute | Cause::Deaf | Cause::Flapping),
            Cause::Killed => matches!(self, Cause::AllStopped | Cause::FullDisk),
            Cause::Ended => matches!(self, Cause::Killed | Cause::Stopped | Cause::AllStopped),
            _ => false,
        }
    }
}

/// A phrase that uniquely identifies each cause in the output.
const SENTENCES: [(Cause, &str); 18] = [
    (Cause::Killed, "process died"),
    (Cause::Ended, "process ended: "),
    (Cause::Stopped, "was told to stop"),
    (Cause::Moved, "somebody moved leadership"),
    (Cause::HandedOver, "handed leadership over: "),
    (Cause::Paused, "stood still"),
    (Cause::HungDisk, "disk hung"),
    (Cause::Cut, "was cut off"),
    (Cause::Mute, "did not reach the others"),
    (Cause::Deaf, "did not reach it"),
    (Cause::Flapping, "came and went"),
    (Cause::ClockSet, "clock jumped"),
    (Cause::LostQuorum, "the majority was lost"),
    (Cause::Damaged, "does not start"),
    (Cause::SlowNetwork, "too short for this network"),
    (Cause::FullDisk, "No space left"),
    (Cause::Removed, "was removed from the cluster"),
    (Cause::AllStopped, "all members had stopped"),
];

/// Derives the incident's name from the current test's name.
fn incident() -> String {
    let thread = std::thread::current();
    let name =
        thread.name().unwrap_or("?").replace("tools::", "").replace("originals::incidents", "others").replace("incidents::", "");
    name.replace("::", ": ").replace('_', " ")
}

/// Returns the output of `quorate why --all` for `dirs`.
pub fn told(folders: &[PathBuf]) -> String {
    let output = Command::new(env!("CARGO_BIN_EXE_quorate")).args(["why", "--all"]).args(folders).output().expect("run quorate");
    assert!(output.status.success(), "{}", said(&output));
    String::from_utf8(output.stdout).expect("UTF-8 output")
}

/// Asserts that `leader`'s latest loss of leadership is attributed to `causes`. A busy machine may have caused earlier leader
/// changes.
///
/// A member that was paused or whose disk stalled writes its journal late. Until then, the explanation may be incomplete but not
/// incorrect.
pub fn assert_end_names(causes: &[Cause], leader: &str, folders: &[PathBuf]) {
    let mut found = None;
    wait(&format!("{leader}'s loss of leadership to be reported"), || {
        found = last_end(leader, folders);
        found.is_some()
    });
    let (mut story, begin) = (found.expect("leader change is reported"), Instant::now());
    wait("all journals to be written", || {
        story = last_end(leader, folders).expect("leader change is reported");
        let (_, named) = named(&story);
        named == causes || !is_true(&named, causes) || begin.elapsed() > Duration::from_secs(20)
    });
    assert_names(causes, &story, folders);
}

/// Whether every reported cause was injected, or is a less specific form of one that was.
fn is_true(named: &[Cause], causes: &[Cause]) -> bool {
    named.iter().all(|named| causes.contains(named) || causes.iter().any(|cause| cause.looks_like(*named)))
}

fn last_end(leader: &str, folders: &[PathBuf]) -> Option<String> {
    let all = told(folders);
    all.split("\n\n").filter(|story| story.contains(&format!("Before, {leader} led"))).last().map(str::to_owned)
}

/// Extracts the reason lines and the causes that they mention.
fn named(story: &str) -> (String, Vec<Cause>) {
    let why: Vec<&str> = story.lines().filter(|line| line.starts_with("Why: ") || line.starts_with("Also: ")).collect();
    let why = why.join(" ");
    let named = SENTENCES.iter().filter(|(_, words)| why.contains(words)).map(|(cause, _)| *cause).collect();
    (why, named)
}

/// Asserts that `explanation` reports exactly `causes`.
pub fn assert_names(causes: &[Cause], story: &str, folders: &[PathBuf]) {
    let (why, named) = named(story);
    report(causes, &why, named == causes);
    if named != causes {
        show(folders);
        panic!("injected {causes:?}, but reported {named:?}:\n{story}");
    }
    eprintln!("{causes:?}: {story}");
}

/// Asserts that no proper subset of the journals yields an incorrect cause.
pub fn assert_part_is_true(causes: &[Cause], leader: &str, folders: &[PathBuf]) {
    for chosen in 1..(1_usize << folders.len()) - 1 {
        let part: Vec<PathBuf> =
            folders.iter().enumerate().filter(|(place, _)| chosen >> place & 1 == 1).map(|(_, folder)| folder.clone()).collect();
        let Some(story) = last_end(leader, &part) else { continue };
        let (why, named) = named(&story);
        eprintln!("{causes:?}, from {} of {}: {why}", part.len(), folders.len());
        if !is_true(&named, causes) {
            report(causes, &format!("from {part:?}: {why}"), false);
            show(folders);
            panic!("injected {causes:?}, but reported {named:?} from {part:?}:\n{story}");
        }
    }
}

fn show(folders: &[PathBuf]) {
    for folder in folders {
        let journal =
            ["member/journal", "quorate.journal"].map(|name| std::fs::read_to_string(folder.join(name)).unwrap_or_default());
        eprintln!("--- {}\n{}", folder.display(), journal.concat());
    }
}

/// Appends a row to the summary table of `cargo xtask prove`: incident, injected causes, verdict and reported reason.
fn report(causes: &[Cause], why: &str, is_right: bool) {
    let Some(path) = std::env::var_os("QUORATE_INCIDENTS_REPORT") else { return };
    let row = format!("{}\t{causes:?}\t{}\t{why}\n", incident(), if is_right { "right" } else { "WRONG" });
    let file = File::options().create(true).append(true).open(path);
    file.and_then(|mut file| file.write_all(row.as_bytes())).expect("write report");
}

/// Keeps a fault active for one to two times `seconds`, depending on the variation.
pub fn while_it_lasts(seconds: u64) {
    std::thread::sleep(Duration::from_secs(seconds) + Duration::from_secs(seconds) * variation::drawn("length", 5) as u32 / 4);
}
