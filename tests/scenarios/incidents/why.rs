//! Checks the explanations of `quorate why`.

use crate::harness::Cluster;
use crate::support::{quorate_binary, stderr_text, wait};
use std::fs::File;
use std::io::Write;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

/// A cause that `quorate why` can report, independent of the affected member.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Cause {
    Killed,
    /// Killed, stopped or behind a rejecting firewall. Only the member's own journal distinguishes
    /// them.
    Disconnected,
    Stopped,
    ManualTransfer,
    /// A graceful stop or a manual transfer. Only the member's own journal distinguishes the two.
    LeadershipTransferred,
    Paused,
    HungDisk,
    /// Traffic was blocked in both directions.
    Partitioned,
    OutboundBlocked,
    InboundBlocked,
    Flapping,
    ClockJump,
    LostQuorum,
    Corrupt,
    SlowNetwork,
    FullDisk,
    Removed,
    AllStopped,
}

impl Cause {
    /// Whether this cause may be reported as `other` when journals are missing.
    fn may_appear_as(self, other: Cause) -> bool {
        match other {
            Cause::LeadershipTransferred => {
                matches!(
                    self,
                    Cause::Stopped
                        | Cause::ManualTransfer
                        | Cause::HungDisk
                        | Cause::FullDisk
                        | Cause::Removed
                )
            }
            // A one-way partition is still a partition.
            Cause::Partitioned => {
                matches!(self, Cause::OutboundBlocked | Cause::InboundBlocked | Cause::Flapping)
            }
            Cause::Killed => self == Cause::AllStopped,
            // A ZooKeeper leader also closes its connections when it steps down.
            Cause::Disconnected => matches!(
                self,
                Cause::Killed
                    | Cause::Stopped
                    | Cause::AllStopped
                    | Cause::HungDisk
                    | Cause::InboundBlocked
                    | Cause::Removed
            ),
            _ => false,
        }
    }
}

/// Phrases that each identify one cause in the output. A bare "was shut down" or "was paused" would
/// also match diagnoses that list several possible causes.
const CAUSE_PHRASES: [(Cause, &str); 20] = [
    (Cause::Killed, "process died"),
    (Cause::Disconnected, "were closed or refused"),
    (Cause::Stopped, "was shut down and transferred leadership"),
    (Cause::Stopped, "was shut down with no member"),
    (Cause::ManualTransfer, "leadership was transferred from"),
    (Cause::LeadershipTransferred, "transferred leadership: "),
    (Cause::Paused, "was paused for"),
    (Cause::Paused, "appears to have been paused"),
    (Cause::HungDisk, "disk stalled"),
    (Cause::Partitioned, "was partitioned"),
    (Cause::OutboundBlocked, "outbound messages were lost"),
    (Cause::InboundBlocked, "inbound messages were lost"),
    (Cause::Flapping, "was flapping"),
    (Cause::ClockJump, "clock jumped"),
    (Cause::LostQuorum, "quorum was lost"),
    (Cause::Corrupt, "has been failing to start"),
    (Cause::SlowNetwork, "too short for this network"),
    (Cause::FullDisk, "disk was full"),
    (Cause::Removed, "was removed from the cluster"),
    (Cause::AllStopped, "all members stopped"),
];

/// Returns the data directories of the Quorate members. The originals keep no journal.
pub fn journal_dirs(cluster: &Cluster) -> Vec<PathBuf> {
    cluster
        .all_but(&cluster.originals)
        .into_iter()
        .map(|member| cluster.members.dir(member))
        .collect()
}

/// Returns the output of `quorate why --all` for `dirs`.
pub fn run_why(dirs: &[PathBuf]) -> String {
    let output = Command::new(quorate_binary())
        .args(["why", "--all"])
        .args(dirs)
        .output()
        .expect("run quorate");
    assert!(output.status.success(), "{}", stderr_text(&output));
    String::from_utf8(output.stdout).expect("UTF-8 output")
}

/// Asserts that `leader`'s latest loss of leadership is attributed to `causes`. A busy machine may
/// have caused earlier leader changes.
///
/// A member that was paused or whose disk stalled writes its journal late. Until then, the
/// explanation may be incomplete but not incorrect.
pub fn assert_leader_loss_causes(causes: &[Cause], leader: &str, dirs: &[PathBuf]) {
    let mut found = None;
    wait(&format!("{leader}'s loss of leadership to be reported"), || {
        found = last_leader_loss(leader, dirs);
        found.is_some()
    });
    let mut explanation = found.expect("leader change is reported");
    let started = Instant::now();
    wait("all journals to be written", || {
        explanation = last_leader_loss(leader, dirs).expect("leader change is reported");
        let (_, reported) = reported(&explanation);
        reported == causes
            || !is_consistent(&reported, causes)
            || started.elapsed() > Duration::from_secs(20)
    });
    assert_causes(causes, &explanation, dirs);
}

/// Whether every reported cause was injected, or is a less specific form of one that was.
fn is_consistent(reported: &[Cause], causes: &[Cause]) -> bool {
    reported.iter().all(|reported| {
        causes.contains(reported) || causes.iter().any(|cause| cause.may_appear_as(*reported))
    })
}

fn last_leader_loss(leader: &str, dirs: &[PathBuf]) -> Option<String> {
    let all = run_why(dirs);
    all.split("\n\n")
        .filter(|explanation| explanation.contains(&format!("Previous leader: {leader}")))
        .last()
        .map(str::to_owned)
}

/// Extracts the reason lines and the causes that they mention.
fn reported(explanation: &str) -> (String, Vec<Cause>) {
    let reason: Vec<&str> = explanation
        .lines()
        .filter(|line| line.starts_with("Why: ") || line.starts_with("Also: "))
        .collect();
    let reason = reason.join(" ");
    let reported = CAUSE_PHRASES
        .iter()
        .filter(|(_, phrase)| reason.contains(phrase))
        .map(|(cause, _)| *cause)
        .collect();
    (reason, reported)
}

/// Asserts that `explanation` reports exactly `causes`.
pub fn assert_causes(causes: &[Cause], explanation: &str, dirs: &[PathBuf]) {
    let (reason, reported) = reported(explanation);
    report(causes, &reason, reported == causes);
    if reported != causes {
        dump_journals(dirs);
        panic!("injected {causes:?}, but reported {reported:?}:\n{explanation}");
    }
    eprintln!("{causes:?}: {explanation}");
}

/// Asserts that no proper subset of the journals yields an incorrect cause.
pub fn assert_subsets_consistent(causes: &[Cause], leader: &str, dirs: &[PathBuf]) {
    for mask in 1..(1_usize << dirs.len()) - 1 {
        let subset: Vec<PathBuf> = dirs
            .iter()
            .enumerate()
            .filter(|(index, _)| mask >> index & 1 == 1)
            .map(|(_, dir)| dir.clone())
            .collect();
        let Some(explanation) = last_leader_loss(leader, &subset) else { continue };
        let (reason, reported) = reported(&explanation);
        eprintln!("{causes:?}, from {} of {}: {reason}", subset.len(), dirs.len());
        if !is_consistent(&reported, causes) {
            report(causes, &format!("from {subset:?}: {reason}"), false);
            dump_journals(dirs);
            panic!(
                "injected {causes:?}, but reported {reported:?} from {subset:?}:\n{explanation}"
            );
        }
    }
}

fn dump_journals(dirs: &[PathBuf]) {
    for dir in dirs {
        let journal = ["member/journal", "quorate.journal"]
            .map(|name| std::fs::read_to_string(dir.join(name)).unwrap_or_default());
        eprintln!("--- {}\n{}", dir.display(), journal.concat());
    }
}

/// Appends a row to the summary table of `cargo xtask prove`: incident, injected causes, verdict
/// and reported reason.
fn report(causes: &[Cause], reason: &str, is_correct: bool) {
    let Some(path) = std::env::var_os("QUORATE_INCIDENTS_REPORT") else { return };
    let name = std::thread::current().name().unwrap_or("?").replace("scenarios::incidents::", "");
    let row =
        format!("{name}\t{causes:?}\t{}\t{reason}\n", if is_correct { "right" } else { "WRONG" });
    let file = File::options().create(true).append(true).open(path);
    file.and_then(|mut file| file.write_all(row.as_bytes())).expect("write report");
}
