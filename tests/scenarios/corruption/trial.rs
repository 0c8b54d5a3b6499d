//! One trial, for any server.
//!
//! ```text
//!   write, with one member catching up ─▶ damage under load ─▶ check ─▶ kill all, verify offline ─▶ restart ─▶ check
//! ```
//!
//! The restart exposes damage that a cache has hidden. A member that exits is restarted once, as a
//! service manager would.

use crate::harness::damage::{Damage, Files};
use crate::harness::report::{self, Finding};
use crate::harness::{Cluster, Fault, Load, Writer, Writers, checkers, ledger};
use consensus::Rng;
use std::fmt;
use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, Instant};
use storage::Disk;
use storage::repair::{self, State};

/// Time after which a running member that does not serve counts as stopped.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(60);
/// Duration of the load after the damage, which covers several scrubs.
const LOAD_DURATION: Duration = Duration::from_secs(4);
const POLL_INTERVAL: Duration = Duration::from_millis(150);
/// Files that hold the only copy of a member's identity or vote.
const IDENTITY_FILES: [&str; 3] = ["myid", "acceptedEpoch", "currentEpoch"];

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
        self.outcome
            <= if self.damage.len() == 1 { Outcome::IdentityLost } else { Outcome::NeedsOperator }
    }
}

impl fmt::Display for TrialResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "seed {}: {:?}", self.seed, self.outcome)?;
        self.damage.iter().try_for_each(|damage| {
            write!(f, "; member {}: {}", damage.member + 1, damage.description)
        })?;
        self.detail.lines().try_for_each(|line| write!(f, "\n    {line:.600}"))
    }
}

/// Odd seeds damage one member, and even seeds two.
pub fn run(cluster: Cluster, seed: u64, files: Files) -> TrialResult {
    let mut trial = Trial { cluster, exits: [0; 3] };
    let mut rng = Rng::new(seed);
    trial.populate(&mut rng);
    let judgment = trial
        .damage_under_load(2 - seed as usize % 2, files, &mut rng)
        .and_then(|()| trial.judge());
    let (outcome, detail) =
        judgment.map_or_else(|failure| failure, |outcome| (outcome, String::new()));

    trial.cluster.exits.clear();
    let mut result =
        TrialResult { seed, outcome, damage: std::mem::take(&mut trial.cluster.damage), detail };
    if trial.cluster.originals.is_empty() && !result.is_acceptable() {
        result.detail += &trial.cluster.log_tails(&[0, 1, 2], 15);
    }
    result
}

type Failure = (Outcome, String);

struct Trial {
    cluster: Cluster,
    exits: [u32; 3],
}

impl Trial {
    /// Writes enough for several snapshots and log compactions. One member misses some of them.
    fn populate(&mut self, rng: &mut Rng) {
        let lagging = rng.below(3) as usize;
        let other = (lagging + 1) % 3;
        let mut writer = Writer::new(&self.cluster, other, Load::LIGHT);
        writer.write(40);
        self.cluster.kill(&[lagging]);
        writer.write(130);
        self.cluster.compact(other);
        self.cluster.spawn(&[lagging]);
        Writer::new(&self.cluster, lagging, Load::LIGHT).write(20 + rng.below(60));
    }

    fn damage_under_load(
        &mut self,
        count: usize,
        files: Files,
        rng: &mut Rng,
    ) -> Result<(), Failure> {
        let first = rng.below(3) as usize;
        let victims: Vec<usize> = (first..first + count).map(|member| member % 3).collect();
        let stopped: Vec<usize> = victims.iter().copied().filter(|_| rng.one_in(1, 2)).collect();
        let _writers = Writers::start(
            &self.cluster,
            &[0, 1, 2],
            Load { interval: POLL_INTERVAL, ..Load::LIGHT },
        );
        sleep(rng.between(Duration::ZERO, 2 * POLL_INTERVAL));

        self.cluster.kill(&stopped);
        for member in victims {
            Fault::Corruption(files, rng.next_u64()).endure(
                &mut self.cluster,
                &[member],
                Duration::ZERO,
            );
        }
        self.cluster.spawn(&stopped);

        let start = Instant::now();
        for member in (0..3).cycle().take_while(|_| start.elapsed() < LOAD_DURATION) {
            sleep(4 * POLL_INTERVAL);
            self.audit(member)?;
        }
        Ok(())
    }

    fn judge(&mut self) -> Result<Outcome, Failure> {
        self.check_members()?;
        let was_clean = checkers::files(&mut self.cluster).is_ok();
        self.check_members()?;
        Writer::new(&self.cluster, 0, Load::LIGHT).write(1);

        if !was_clean {
            // Startup finds most damage, but the rest needs a scrub, which may be slow.
            let start = Instant::now();
            let is_repaired =
                |damage: &Damage| has_repaired(&self.cluster.members.dir(damage.member));
            while start.elapsed() < RECOVERY_TIMEOUT && !self.cluster.damage.iter().all(is_repaired)
            {
                sleep(POLL_INTERVAL);
            }
            self.check_members()?;
            checkers::files(&mut self.cluster)
                .map_err(|finding| (Outcome::StillDamaged, finding.subject))?;
        }

        let is_repaired = (0..3).any(|member| has_repaired(&self.cluster.members.dir(member)));
        Ok(match (was_clean && self.exits == [0; 3], is_repaired) {
            (false, _) => Outcome::HealedAtRestart,
            (true, true) => Outcome::Healed,
            (true, false) => Outcome::Harmless,
        })
    }

    /// Checks the contents of every member that serves in time.
    fn check_members(&mut self) -> Result<(), Failure> {
        let start = Instant::now();
        let mut pending = vec![0, 1, 2];
        let mut stopped = Vec::new();
        while !pending.is_empty() && stopped.len() < 2 && start.elapsed() < RECOVERY_TIMEOUT {
            let member = pending.remove(0);
            if self.cluster.members.has_exited(member) {
                self.exits[member] += 1;
                if self.exits[member] > 1 {
                    stopped.push(member);
                    continue;
                }
                self.cluster.spawn(&[member]);
            }
            if !self.audit(member)? {
                pending.push(member);
                sleep(POLL_INTERVAL);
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
            self.cluster.damage.iter().any(|damage| {
                damage.member == *member && IDENTITY_FILES.contains(&damage.file_name.as_str())
            })
        };
        let outcome = if stopped.iter().all(has_lost_identity) {
            Outcome::IdentityLost
        } else {
            Outcome::NeedsOperator
        };
        let logs = self.cluster.log_tails(&stopped, 2);
        Err((
            outcome,
            format!("{}{logs}", if stopped.len() > 1 { "quorum lost" } else { "one member down" }),
        ))
    }

    /// Checks a member's contents, and returns whether it has served them.
    fn audit(&self, member: usize) -> Result<bool, Failure> {
        let version = self.cluster.ledger.last_version();
        let Some(contents) = self.cluster.client(member, Load::LIGHT.timeout).contents() else {
            return Ok(false);
        };
        if let Some(key) = contents.keys().find(|key| !key.starts_with(ledger::PREFIX)) {
            return Err((
                Outcome::WrongValue,
                format!("member {}: {key:?} was never written", member + 1),
            ));
        }

        self.cluster.ledger.check(&contents, version..=u64::MAX).map(|()| true).map_err(
            |Finding { outcome, subject }| {
                let outcome = if outcome == report::Outcome::LostWrite {
                    Outcome::LostWrite
                } else {
                    Outcome::WrongValue
                };
                (outcome, format!("member {}: {subject}", member + 1))
            },
        )
    }
}

fn has_repaired(dir: &Path) -> bool {
    [dir, &dir.join("member")].iter().any(|dir| {
        repair::history(&Disk::real(dir)).iter().any(|record| record.state == State::Repaired)
    })
}
