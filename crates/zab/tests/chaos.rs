//! Randomized test: committed entries survive crashes, disconnects and slow disks.
//!
//! Unlike the simulator, it has weighted quorums, and limits of a few bytes. The servers run with
//! replicas, so the simulator's invariants are checked after every step.

use crate::support::{Cluster, millis, run_until_all_serve};
use consensus::{Consensus as _, Rng};
use std::collections::BTreeSet;
use zab::{Config, Decision, SyncMode};

#[test]
fn committed_entries_survive_random_faults() {
    let env_or = |name: &str, default: u64| {
        std::env::var(name).ok().and_then(|text| text.parse().ok()).unwrap_or(default)
    };
    let first = env_or("FIRST", 0);
    let count = env_or("SEEDS", 300);
    let mut syncs = BTreeSet::new();
    for seed in first..first + count {
        eprintln!("seed {seed}");
        syncs.extend(run(seed, if seed % 3 == 0 { tiny_limits } else { small_limits }));
    }
    assert!(syncs.len() == 4 || count < 300, "not every sync mode was covered: {syncs:?}");
}

/// Small limits, so that runs reach them.
pub(crate) fn small_limits(config: &mut Config) {
    config.tick = millis(200);
    config.history_bytes_max = 6 * 129;
    config.fetch_bytes_max = 3;
    config.apply_bytes_max = 3;
    config.observer_election_delay = millis(20);
}

/// Like `small_limits`, but also provokes zxid rollover and dropped learners, and disables early
/// finalize.
fn tiny_limits(config: &mut Config) {
    small_limits(config);
    config.early_finalize = false;
    config.epoch_entries_max = 4;
    config.inflight_bytes_max = 36;
    config.uncommitted_bytes_max = 24;
}

/// Injects random faults, then heals the cluster and checks that all servers converge. Returns the
/// sync modes that occurred.
pub(crate) fn run(seed: u64, configure: fn(&mut Config)) -> BTreeSet<&'static str> {
    let (count, observers) =
        [(3, 0), (5, 0), (4, 1), (1, 0), (2, 0), (5, 1), (3, 0)][(seed % 7) as usize];
    let mut arguments = format!("{count} observers={observers} replica=on seed={seed}");
    if seed % 14 == 8 {
        // Server 3 forms a quorum with 1 or 2. Server 5 is never elected.
        arguments += r#" group.0="1:2:3:5" group.1="4" weight.3=2 weight.4=0 weight.5=0"#;
    }
    // Read-only mode applies uncommitted transactions after a restart. They must be discarded
    // before normal service resumes.
    if seed % 4 == 3 {
        arguments += " readonly=1ms";
    }
    let has_detector = seed % 5 < 2;
    if has_detector {
        arguments += " detector=on";
    }

    let mut search = Search {
        cluster: Cluster::of(&arguments, configure),
        rng: Rng::new(seed),
        count,
        has_detector,
        syncs: BTreeSet::new(),
    };
    for _ in 0..2_000 {
        search.random_step();
    }
    search.check_convergence();
    (1..=count).for_each(|server| search.record_syncs(server));
    search.syncs
}

struct Search {
    cluster: Cluster,
    rng: Rng,
    count: u64,
    has_detector: bool,
    syncs: BTreeSet<&'static str>,
}

impl Search {
    fn random_step(&mut self) {
        let server = 1 + self.rng.below(self.count);
        let peer = 1 + self.rng.below(self.count);
        let command = match self.rng.below(1_000) {
            0..30 if !self.cluster.is_running(server) => {
                self.record_syncs(server);
                format!("restart {server} tail={}", self.choose(["on", "off"]))
            }
            30..36 if server != peer => format!("cut {server}-{peer}"),
            36..46 => "heal".into(),
            46..70 => format!("advance {}", self.choose(["20ms", "200ms"])),
            70..72 => return self.fail_power(),
            200..400 => return self.cluster.sync(server, 1),
            400.. => return self.deliver(),
            _ if !self.cluster.is_running(server) => return,
            72..77 => return self.crash(server),
            77..85 => format!("snapshot {server}"),
            85..125 => format!("propose {server} x"),
            125 => format!("transfer {server}"),
            126 => format!("transfer {server} {peer}"),
            127..131 => format!("read {server}"),
            131..141 if self.has_detector => format!("suspect {server}"),
            141..161 => format!("disk {server} {}", self.choose(["manual", "manual", "instant"])),
            161..166 => format!("replica {server} pause"),
            166..200 => format!("replica {server} resume"),
            _ => return,
        };
        self.cluster.command(&command);
    }

    fn choose<const N: usize>(&mut self, words: [&'static str; N]) -> &'static str {
        words[self.rng.below(N as u64) as usize]
    }

    /// Delivers the oldest message of a random connection.
    fn deliver(&mut self) {
        let connection = |it: &script::InFlight<script::Zab>| (it.from, it.to, it.message.link());
        let index = self.rng.below(self.cluster.messages().count().max(1) as u64) as usize;
        let chosen = self.cluster.messages().nth(index).map(connection);
        if let Some(envelope) = self.cluster.take(|it| Some(connection(it)) == chosen) {
            self.cluster.deliver(envelope);
        }
    }

    /// Crashes some or all servers.
    fn fail_power(&mut self) {
        for server in 1..=self.count {
            if self.cluster.is_running(server) && self.rng.one_in(2, 3) {
                self.crash(server);
            }
        }
    }

    /// Crashes a server. Some of its peers notice immediately.
    fn crash(&mut self, server: u64) {
        self.cluster.crash(server, self.rng.one_in(1, 2), &mut self.rng);
        for peer in 1..=self.count {
            if self.cluster.is_running(peer) && self.rng.one_in(3, 4) {
                self.cluster.command(&format!("refuse {server} at {peer}"));
            }
        }
    }

    /// Records the sync modes in a server's decisions, which a restart clears.
    fn record_syncs(&mut self, server: u64) {
        self.syncs.extend(self.cluster.decisions(server).filter_map(|decision| match decision {
            Decision::SyncStarted { sync: SyncMode::Diff { .. }, .. } => Some("diff"),
            Decision::SyncStarted { sync: SyncMode::Truncate { .. }, .. } => Some("trunc"),
            Decision::SyncStarted { sync: SyncMode::Snapshot { .. }, .. } => Some("snap"),
            Decision::WantsSnapshot { .. } => Some("snap-request"),
            _ => None,
        }));
    }

    /// Heals all faults, and checks that all servers apply a new write and keep serving.
    fn check_convergence(&mut self) {
        self.cluster.command("heal");
        for server in 1..=self.count {
            if !self.cluster.is_running(server) {
                self.record_syncs(server);
                self.cluster.command(&format!("restart {server}"));
            }
            self.cluster.command(&format!("disk {server} instant"));
            self.cluster.command(&format!("replica {server} resume"));
        }

        // The pending writes may exhaust a few more epochs.
        run_until_all_serve(&mut self.cluster, millis(60_000));
        self.cluster.run(millis(5_000));
        let leader = run_until_all_serve(&mut self.cluster, millis(60_000));

        let before = self.cluster.applied(leader);
        self.cluster.command(&format!("propose {leader} last"));
        self.cluster.run(millis(2_000));
        let last = self.cluster.applied(leader);
        assert!(last > before, "the write was not committed");
        for server in 1..=self.count {
            assert!(self.cluster.core(server).serving(), "server {server} stopped serving");
            assert_eq!(self.cluster.applied(server), last, "server {server}");
        }
    }
}
