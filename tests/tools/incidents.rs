//! What happens to clusters at night, and what `quorate why` makes of it in the morning: it names what was done, and nothing else.
//!
//! Each test does one thing to real processes, then reads the journals of all members that keep one. The quickest run with all others; `cargo xtask
//! prove` runs the rest. Those with Go's and Java's servers are in `originals::incidents`.
//!
//! | done | etcd | ZooKeeper | with Go's or Java's servers |
//! |---|---|---|---|
//! | killed, told to stop, paused | x | x | x |
//! | disk that hangs, clock that is set | x | x | |
//! | link cut in both directions | x | x | x |
//! | link cut in one direction, or again and again | x | x | |
//! | leadership moved by hand, log damaged, network too slow | x | | |
//! | majority lost | x | x | x |
//! | all killed at once | x | x | |
//! | disk full, leader removed | x | | |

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

/// What is said of an incident, whoever was hit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Cause {
    Killed,
    /// It was killed or stopped, and only its own journal would say which.
    Ended,
    Stopped,
    Moved,
    /// It was stopped or moved, and only its own journal would say which.
    HandedOver,
    Paused,
    HungDisk,
    /// Nothing came through, in either direction.
    Cut,
    /// What it sent did not arrive.
    Mute,
    /// What it was sent did not arrive.
    Deaf,
    Flapping,
    ClockSet,
    LostQuorum,
    Damaged,
    SlowNetwork,
    FullDisk,
    Removed,
    /// All members, at the same time.
    AllStopped,
}

impl Cause {
    /// Whether this may pass for `other` where journals are missing.
    fn looks_like(self, other: Cause) -> bool {
        match other {
            Cause::HandedOver => matches!(self, Cause::Stopped | Cause::Moved | Cause::HungDisk | Cause::Removed),
            // Whoever lost one direction was cut off in that.
            Cause::Cut => matches!(self, Cause::Mute | Cause::Deaf | Cause::Flapping),
            Cause::Killed => matches!(self, Cause::AllStopped | Cause::FullDisk),
            Cause::Ended => matches!(self, Cause::Killed | Cause::Stopped | Cause::AllStopped),
            _ => false,
        }
    }
}

/// Words that stand in no other cause's sentence.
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

/// The incident that this thread is about, as its test is called.
fn incident() -> String {
    let thread = std::thread::current();
    let name =
        thread.name().unwrap_or("?").replace("tools::", "").replace("originals::incidents", "others").replace("incidents::", "");
    name.replace("::", ": ").replace('_', " ")
}

/// All that `quorate why` says of these folders.
pub fn told(folders: &[PathBuf]) -> String {
    let output = Command::new(env!("CARGO_BIN_EXE_quorate")).args(["why", "--all"]).args(folders).output().expect("quorate runs");
    assert!(output.status.success(), "{}", said(&output));
    String::from_utf8(output.stdout).expect("text")
}

/// The last end of `leader` must be put down to `causes`. A machine that is busy may have had other leaders before.
///
/// A member whose disk hung, or that was paused, writes its journal after the others. Until then the story may say less, but nothing wrong.
pub fn assert_end_names(causes: &[Cause], leader: &str, folders: &[PathBuf]) {
    let mut found = None;
    wait(&format!("the end of {leader} to be told"), || {
        found = last_end(leader, folders);
        found.is_some()
    });
    let (mut story, begin) = (found.expect("waited for it"), Instant::now());
    wait("all journals to be written", || {
        story = last_end(leader, folders).expect("it was told");
        let (_, named) = named(&story);
        named == causes || !is_true(&named, causes) || begin.elapsed() > Duration::from_secs(20)
    });
    assert_names(causes, &story, folders);
}

/// Whether all that is named was done, or may pass for what was done.
fn is_true(named: &[Cause], causes: &[Cause]) -> bool {
    named.iter().all(|named| causes.contains(named) || causes.iter().any(|cause| cause.looks_like(*named)))
}

fn last_end(leader: &str, folders: &[PathBuf]) -> Option<String> {
    let all = told(folders);
    all.split("\n\n").filter(|story| story.contains(&format!("Before, {leader} led"))).last().map(str::to_owned)
}

/// What the sentences that give reasons name.
fn named(story: &str) -> (String, Vec<Cause>) {
    let why: Vec<&str> = story.lines().filter(|line| line.starts_with("Why: ") || line.starts_with("Also: ")).collect();
    let why = why.join(" ");
    let named = SENTENCES.iter().filter(|(_, words)| why.contains(words)).map(|(cause, _)| *cause).collect();
    (why, named)
}

/// The sentence that gives the reason must be that of `causes`, and of nothing else.
pub fn assert_names(causes: &[Cause], story: &str, folders: &[PathBuf]) {
    let (why, named) = named(story);
    report(causes, &why, named == causes);
    if named != causes {
        show(folders);
        panic!("{causes:?} was done, and {named:?} is said:\n{story}");
    }
    eprintln!("{causes:?}: {story}");
}

/// Whoever has lost some of the journals learns less, and nothing that is wrong.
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
            panic!("{causes:?} was done, and {named:?} is said from {part:?}:\n{story}");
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

/// A row for the table that `cargo xtask prove` shows at the end: the incident, what was done, what is said, and whether that is right.
fn report(causes: &[Cause], why: &str, is_right: bool) {
    let Some(path) = std::env::var_os("QUORATE_INCIDENTS_REPORT") else { return };
    let row = format!("{}\t{causes:?}\t{}\t{why}\n", incident(), if is_right { "right" } else { "WRONG" });
    let file = File::options().create(true).append(true).open(path);
    file.and_then(|mut file| file.write_all(row.as_bytes())).expect("the report can be written");
}

/// For so long something goes on that is to be noticed.
pub fn while_it_lasts(seconds: u64) {
    std::thread::sleep(Duration::from_secs(seconds) + Duration::from_secs(seconds) * variation::drawn("length", 5) as u32 / 4);
}
