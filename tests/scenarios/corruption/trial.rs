//! One trial, for any server.
//!
//! ```text
//!   write, with one member catching up ─▶ damage under load ─▶ check ─▶ kill all, verify offline ─▶ restart ─▶ check
//! ```
//!
//! The restart exposes damage that a cache has hidden. A member that exits is restarted once, as a service manager would.

use crate::harness::damage::{self, Damage, Files};
use super::history::{Contents, History};
use crate::support::{quorate_binary, wait};
use consensus::Rng;
use std::fmt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::sleep;
use std::time::{Duration, Instant};
use storage::Disk;
use storage::repair::{self, State};

pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// Time after which a running member that does not serve counts as stopped.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(60);
/// Duration of the load after the damage, which covers several scrubs.
const LOAD_DURATION: Duration = Duration::from_secs(4);
const WRITE_INTERVAL: Duration = Duration::from_millis(60);
/// Files that hold the only copy of a member's identity or vote.
const IDENTITY_FILES: [&str; 3] = ["myid", "acceptedEpoch", "currentEpoch"];

/// Three members.
pub trait Members {
    type Client: Client;
    fn is_quorate(&self) -> bool;
    fn client(&self, member: usize) -> Self::Client;
    fn dir(&self, member: usize) -> PathBuf;
    fn log(&self, member: usize) -> String;
    fn spawn(&mut self, member: usize);
    fn kill(&mut self, member: usize);
    fn has_exited(&mut self, member: usize) -> bool;
}

/// A client of one member. It reconnects after a failure.
pub trait Client: Send {
    fn put(&mut self, key: &str, value: Vec<u8>) -> bool;
    /// A linearizable read of all keys.
    fn contents(&mut self) -> Option<Contents>;
    /// Discards overwritten values, if the server retains them.
    fn compact(&mut self) {}
}

/// From best to worst.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Outcome {
    /// All members serve, and none reported a repair. Quorate's directories verify.
    Harmless,
    /// A member reported a repair, all members serve, and their directories verify.
    Healed,
    /// Like `Healed`, but only after an additional restart.
    HealedAtRestart,
    /// A member stopped, and its identity or vote was destroyed.
    IdentityLost,
    /// A member stopped for another reason.
    NeedsOperator,
    /// All members serve, but a directory does not verify.
    StillDamaged,
    LostWrite,
    WrongValue,
}

pub struct TrialResult {
    seed: u64,
    pub outcome: Outcome,
    pub damage: Vec<Damage>,
    detail: String,
}

impl TrialResult {
    pub fn is_acceptable(&self) -> bool {
        self.outcome <= if self.damage.len() == 1 { Outcome::IdentityLost } else { Outcome::NeedsOperator }
    }
}

impl fmt::Display for TrialResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "seed {}: {:?}", self.seed, self.outcome)?;
        self.damage.iter().try_for_each(|damage| write!(f, "; member {}: {}", damage.member + 1, damage.description))?;
        self.detail.lines().try_for_each(|line| write!(f, "\n    {line:.600}"))
    }
}

/// Odd seeds damage one member, and even seeds two.
pub fn run<M: Members>(members: M, seed: u64, files: Files) -> TrialResult {
    let clients = [0, 1, 2].map(|member| members.client(member));
    let mut trial = Trial { members, clients, history: History::default(), damage: Vec::new(), exits: [0; 3] };
    let mut rng = Rng::new(seed);
    trial.populate(&mut rng);
    let (outcome, detail) = match trial.damage_under_load(2 - seed as usize % 2, files, &mut rng).and_then(|()| trial.judge()) {
        Ok(outcome) => (outcome, String::new()),
        Err(failure) => failure,
    };
    let mut result = TrialResult { seed, outcome, damage: trial.damage, detail };
    if trial.members.is_quorate() && !result.is_acceptable() {
        result.detail.extend((0..3).map(|member| log_tail(&trial.members, member, 15)));
    }
    result
}

type Failure = (Outcome, String);

struct Trial<M: Members> {
    members: M,
    clients: [M::Client; 3],
    history: History,
    damage: Vec<Damage>,
    exits: [u32; 3],
}

impl<M: Members> Trial<M> {
    /// Writes enough for several snapshots and log compactions. One member misses some of them.
    fn populate(&mut self, rng: &mut Rng) {
        let lagging = rng.below(3) as usize;
        let other = (lagging + 1) % 3;
        self.write(other, 40);
        self.members.kill(lagging);
        self.write(other, 130);
        self.clients[other].compact();
        self.members.spawn(lagging);
        self.write(lagging, 20 + rng.below(60));
    }

    fn write(&mut self, member: usize, count: u64) {
        for _ in 0..count {
            wait("a write", || self.history.write(|key, value| self.clients[member].put(key, value)));
        }
    }

    fn damage_under_load(&mut self, count: usize, files: Files, rng: &mut Rng) -> Result<(), Failure> {
        let Trial { members, clients, history, damage, .. } = self;
        let first = rng.below(3) as usize;
        let victims: Vec<(usize, bool)> = (first..first + count).map(|member| (member % 3, rng.one_in(1, 2))).collect();
        let stopped = || victims.iter().filter(|(_, is_stopped)| *is_stopped).map(|(member, _)| *member);
        std::thread::scope(|scope| {
            let (stop, stop_requested) = mpsc::channel::<()>();
            let load = scope.spawn(move || {
                for step in
                    (0_usize..).take_while(|_| stop_requested.recv_timeout(WRITE_INTERVAL) == Err(RecvTimeoutError::Timeout))
                {
                    let client = &mut clients[step % 3];
                    history.write(|key, value| client.put(key, value));
                    if step % 10 == 9 {
                        client.contents().map_or(Ok(()), |contents| history.check(&contents))?;
                    }
                }
                Ok(())
            });
            sleep(rng.between(WRITE_INTERVAL, 5 * WRITE_INTERVAL));
            stopped().for_each(|member| members.kill(member));
            for &(member, is_stopped) in &victims {
                let mut inflicted = damage::inflict(member, &members.dir(member), files, &mut rng.fork());
                inflicted.description += if is_stopped { ", stopped" } else { ", running" };
                damage.push(inflicted);
            }
            stopped().for_each(|member| members.spawn(member));
            sleep(LOAD_DURATION);
            drop(stop);
            load.join().expect("join load thread")
        })
    }

    fn judge(&mut self) -> Result<Outcome, Failure> {
        self.check_members()?;
        let was_clean = self.kill_and_verify().is_ok();
        (0..3).for_each(|member| self.members.spawn(member));
        self.check_members()?;
        self.write(0, 1);
        if !was_clean {
            // Startup finds most damage, but the rest needs a scrub, which may be slow.
            let start = Instant::now();
            while start.elapsed() < RECOVERY_TIMEOUT
                && !self.damage.iter().all(|damage| has_repaired(&self.members.dir(damage.member)))
            {
                sleep(WRITE_INTERVAL);
            }
            self.check_members()?;
            self.kill_and_verify()?;
        }
        let is_repaired = (0..3).any(|member| has_repaired(&self.members.dir(member)));
        Ok(match (was_clean && self.exits == [0; 3], is_repaired) {
            (false, _) => Outcome::HealedAtRestart,
            (true, true) => Outcome::Healed,
            (true, false) => Outcome::Harmless,
        })
    }

    /// Checks the contents of every member that serves in time.
    fn check_members(&mut self) -> Result<(), Failure> {
        let (start, mut pending, mut stopped) = (Instant::now(), vec![0, 1, 2], Vec::new());
        while !pending.is_empty() && stopped.len() < 2 && start.elapsed() < RECOVERY_TIMEOUT {
            let member = pending.remove(0);
            if self.members.has_exited(member) {
                self.exits[member] += 1;
                if self.exits[member] > 1 {
                    stopped.push(member);
                    continue;
                }
                self.members.spawn(member);
            }
            if let Some(contents) = self.clients[member].contents() {
                self.history
                    .check(&contents)
                    .map_err(|(outcome, detail)| (outcome, format!("member {}: {detail}", member + 1)))?;
            } else {
                pending.push(member);
                sleep(Duration::from_millis(150));
            }
        }
        // The third member cannot serve without a quorum.
        if stopped.len() < 2 {
            stopped.extend(pending);
        }
        if stopped.is_empty() {
            return Ok(());
        }
        let has_lost_identity = |member: &usize| {
            self.damage.iter().any(|damage| damage.member == *member && IDENTITY_FILES.contains(&damage.file_name.as_str()))
        };
        let outcome = if stopped.iter().all(has_lost_identity) { Outcome::IdentityLost } else { Outcome::NeedsOperator };
        let logs: String = stopped.iter().map(|member| log_tail(&self.members, *member, 2)).collect();
        Err((outcome, format!("{}{logs}", if stopped.len() > 1 { "quorum lost" } else { "one member down" })))
    }

    fn kill_and_verify(&mut self) -> Result<(), Failure> {
        (0..3).for_each(|member| self.members.kill(member));
        for member in (0..3).filter(|_| self.members.is_quorate()) {
            let output = Command::new(quorate_binary()).arg("verify").arg(self.members.dir(member)).output().expect("run verify");
            if !output.status.success() {
                return Err((
                    Outcome::StillDamaged,
                    String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned(),
                ));
            }
        }
        Ok(())
    }
}

fn has_repaired(dir: &Path) -> bool {
    [dir, &dir.join("member")]
        .iter()
        .any(|dir| repair::history(&Disk::real(dir)).iter().any(|record| record.state == State::Repaired))
}

fn log_tail(members: &impl Members, member: usize, count: usize) -> String {
    let log = members.log(member);
    let lines: Vec<&str> = log.lines().collect();
    format!("\nlog of member {}:\n{}", member + 1, lines[lines.len().saturating_sub(count)..].join("\n"))
}
