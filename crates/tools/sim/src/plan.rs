//! Derives the plan of a run from its seed: fault kinds, fault rate and member settings.
//!
//! Seeds vary the election timeout, the round-trip time, Pre-Vote and the cluster size. Without
//! Pre-Vote, a returning member can disrupt the leader, so those seeds leave no member partially
//! connected. Some seeds add:
//!
//! - **Separate threads** for the protocol and the replica (`member_queues.rs`).
//! - **Membership changes** during faults (`on_raft/operator.rs`).
//! - **Re-bootstrap.** A quorum's disks are replaced, and a second cluster bootstraps on them, on
//!   the same network. No message may cross between the clusters (`HistoriesNeverMix`), and the old
//!   data must survive. A member can detect a replaced disk only for a peer that it has seen, so a
//!   quorum is replaced only if the others have seen all of it.

use crate::fault::Fault;
use crate::feature::Feature;
use crate::hosts::{HOST_FAULTS, HostPlan};
use crate::network::PathConditions;
use crate::options::{SimOptions, SimTarget};
use crate::registers::RegisterMachine;
use crate::system_under_test::SystemUnderTest;
use crate::world::id;
use consensus::{Configuration, Instant, Rng};
use std::time::Duration;
use storage::LogOptions;

#[derive(Clone, Debug)]
pub(crate) struct Plan<P: SystemUnderTest> {
    pub(crate) seed: u64,
    /// The number of members, observers included.
    pub(crate) members: usize,
    /// Number of observers. They have the highest indexes.
    pub(crate) observers: usize,
    /// Maximum number of members that may join later. 0 disables membership changes through the
    /// log.
    pub(crate) joins_max: usize,
    /// End of the chaos phase.
    pub(crate) chaos_until: Instant,
    /// The kinds of faults in this run. (Swarm testing: a random subset each time finds more bugs
    /// than all kinds at once.)
    pub(crate) enabled: Vec<Fault>,
    pub(crate) features: Vec<Feature>,
    /// Typical interval between faults. The maximum is twice this.
    pub(crate) fault_interval: Duration,
    /// Maximum duration of a random fault.
    pub(crate) fault_duration_max: Duration,
    /// Whether these settings are expected to let a partitioned member depose the leader. False if
    /// the user disabled a mechanism, so that the resulting disruption is reported.
    pub(crate) isolated_members_disrupt: bool,
    /// Network conditions in the absence of faults.
    pub(crate) healthy_conditions: PathConditions,
    pub(crate) hosts: HostPlan,
    /// Minimum and maximum sync latency.
    pub(crate) sync_latency: (Duration, Duration),
    /// Maximum latency of reading old log entries.
    pub(crate) read_latency_max: Duration,
    pub(crate) config: P::Config,
    pub(crate) replica: replica::Options,
    pub(crate) log: LogOptions,
    pub(crate) snapshots_kept: usize,
    pub(crate) workload: WorkloadOptions,
    /// Maximum drift of healthy clocks, in parts per thousand.
    pub(crate) drift: u64,
}

/// What a seed concentrates on. Consecutive seeds take turns, so that even a short search covers
/// each.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Focus {
    /// Frequent membership changes, with faults aimed at them.
    Membership,
    /// Leadership transfers, with faults aimed at elections and synchronization.
    RareStates,
    /// Many kinds of random, long and overlapping faults.
    RandomFaults,
}

impl Focus {
    pub(crate) fn of(seed: u64) -> Focus {
        [Focus::RandomFaults, Focus::Membership, Focus::RareStates][(seed % 3) as usize]
    }
}

/// Workload of the register clients.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WorkloadOptions {
    pub(crate) clients: usize,
    /// Maximum number of operations that a client sends at once.
    pub(crate) burst: u64,
    /// Maximum time between a response and the next call.
    pub(crate) think_time: Duration,
    /// Average rate above which clients slow down. Most operations between two faults cost time and
    /// test nothing new.
    pub(crate) operations_per_second_max: u64,
    pub(crate) keys: u64,
    /// Whether clients use compare-and-swap.
    pub(crate) swaps: bool,
    /// Percentage of reads.
    pub(crate) read_percent: u64,
    /// Percentage of reads served from a member's local state.
    pub(crate) local_read_percent: u64,
    /// Maximum padding of a write, in bytes.
    pub(crate) padding: u64,
    pub(crate) request_timeout: Duration,
}

/// Maximum one-way latency in the recovery scenario.
const RECOVERY_DELAY_MAX: Duration = Duration::from_millis(40);

/// Faults excluded from swarm selection: they result from other faults, follow the chaos phase, or
/// are selected separately.
const EXCLUDED_FROM_SWARM: &[Fault] = &[
    Fault::LostWrites,
    Fault::LostRename,
    Fault::ClusterRecreated,
    Fault::Copy,
    Fault::StalledThread,
];

/// Faults of only some connections between two members. They are selected with a separate RNG.
pub(crate) const STREAM_FAULTS: [Fault; 2] = [Fault::BlockedPort, Fault::DeadStream];

impl<P: SystemUnderTest> Plan<P> {
    pub(crate) fn new(options: &SimOptions, rng: &mut Rng) -> Plan<P> {
        let mut config = P::random_config(options, rng);
        let bursts = rng.below(3);
        let padding =
            if options.measures_recovery() { 8 } else { [8, 64, 64, 1_500][rng.below(4) as usize] };
        P::adjust_config(&mut config, rng);
        let delay_max = if options.measures_recovery() {
            RECOVERY_DELAY_MAX
        } else {
            P::message_delay_max(&config)
        };
        let healthy_conditions = random_healthy_conditions(delay_max, rng);
        let mut host_rng = Rng::new(options.seed ^ 0x686f_7374);
        let mut enabled = swarm::<P>(&config, rng);
        enabled.extend(HOST_FAULTS.into_iter().filter(|_| host_rng.one_in(1, 3)));
        let mut stream_rng = Rng::new(options.seed ^ 0x7374_726d);
        enabled.extend(
            STREAM_FAULTS
                .into_iter()
                .filter(|&fault| stream_rng.one_in(1, 3) && P::supports_fault(&config, fault)),
        );
        let reverts = Rng::new(options.seed ^ 0x7276_7274).one_in(1, 3)
            && P::supports_fault(&config, Fault::Revert);
        enabled.extend([Fault::Revert; 2].into_iter().filter(|_| reverts));
        let focus = Focus::of(options.seed);
        // Rare states need a cluster that makes progress.
        let (fault_intervals, fault_seconds_max) = match focus {
            Focus::RandomFaults => ([150, 300, 1_000, 3_000], 60),
            Focus::Membership | Focus::RareStates => ([700, 1_000, 2_000, 3_000], 4),
        };
        if focus == Focus::RareStates {
            enabled.retain(|&fault| fault == Fault::ServerListChange || rng.one_in(1, 3));
            enabled.extend([Fault::Transfer, Fault::Delay]);
            enabled.sort_unstable();
            enabled.dedup();
        }
        // A ZooKeeper server can be repaired any number of times, and most damage needs no leader.
        if P::SESSIONS
            && options.seed.is_multiple_of(4)
            && P::supports_fault(&config, Fault::CorruptLog)
        {
            enabled.extend(vec![Fault::CorruptLog; enabled.len() / 2 + 1]);
        }
        if options.measures_recovery() {
            enabled.clear();
        } else if !options.faults.is_empty() {
            enabled = options
                .faults
                .iter()
                .copied()
                .filter(|&fault| P::supports_fault(&config, fault))
                .collect();
        }
        Plan {
            seed: options.seed,
            members: options.members + options.observers,
            observers: options.observers,
            joins_max: P::joins_max(options),
            chaos_until: Instant::ZERO + Duration::from_secs(options.seconds),
            enabled,
            features: Feature::select(options),
            hosts: HostPlan::new(options, &mut host_rng),
            fault_interval: P::calm_period(&config)
                .unwrap_or(Duration::from_millis(fault_intervals[rng.below(4) as usize])),
            fault_duration_max: P::calm_period(&config)
                .unwrap_or(Duration::from_secs(fault_seconds_max)),
            isolated_members_disrupt: !P::tolerates_isolated_members(&config)
                && options.disabled.is_empty(),
            healthy_conditions,
            sync_latency: [(50, 200), (500, 3_000), (5_000, 20_000)]
                .map(|(low, high)| (Duration::from_micros(low), Duration::from_micros(high)))
                [rng.below(3) as usize],
            replica: {
                let mut settings = replica_options(options, rng);
                P::adjust_replica_options(&mut settings);
                settings
            },
            log: LogOptions {
                segment_bytes: [16 << 10, 64 << 10, 256 << 10][rng.below(3) as usize],
                preallocate_bytes: [4 << 10, 16 << 10][rng.below(2) as usize],
                record_bytes: [1 << 10, 4 << 10, 64 << 10][rng.below(3) as usize],
            },
            snapshots_kept: 1 + rng.below(2) as usize,
            workload: WorkloadOptions {
                clients: 2 + rng.below(9) as usize,
                // In some seeds clients send nothing for seconds, and then many requests at once.
                burst: 1 + rng.below([6, 6, 100][bursts as usize]),
                think_time: Duration::from_millis(
                    [5, 40, 200, 3_000][if bursts == 2 { 3 } else { rng.below(3) as usize }],
                ),
                operations_per_second_max: if options.seed.is_multiple_of(25) {
                    100_000
                } else {
                    [20, 50, 120][rng.below(3) as usize]
                },
                keys: 1 + rng.below(30),
                swaps: <P::Machine as RegisterMachine>::SUPPORTS_SWAP && rng.one_in(3, 4),
                read_percent: [0, 10, 50, 50, 80][rng.below(5) as usize],
                local_read_percent: if P::SESSIONS {
                    [0, 50, 50, 100][rng.below(4) as usize]
                } else {
                    0
                },
                padding,
                // Allow for the round trips from follower to leader and from leader to quorum.
                request_timeout: Duration::from_millis(500 + rng.below(9_500))
                    + healthy_conditions.delay.1 * 10,
            },
            drift: P::drift(&config),
            // Slow log reads delay a member's view of the membership.
            read_latency_max: Duration::from_millis(
                if P::joins_max(options) > 0 && rng.one_in(1, 4) { 50 } else { 2 },
            ),
            config,
        }
    }

    /// Maximum number of members over the whole run.
    pub(crate) fn members_max(&self) -> usize {
        self.members + self.joins_max
    }

    pub(crate) fn uses(&self, feature: Feature) -> bool {
        self.features.contains(&feature)
    }

    pub(crate) fn is_enabled(&self, fault: Fault) -> bool {
        self.enabled.contains(&fault)
    }

    /// The initial configuration, with all voters and observers.
    pub(crate) fn configuration(&self) -> Configuration {
        let voters = self.members - self.observers;
        Configuration {
            learners: (voters..self.members).map(id).collect(),
            ..Configuration::of((0..voters).map(id))
        }
    }
}

/// Enables each kind of fault with probability 1/2. Requires at least six, so that the run has
/// enough coverage.
fn swarm<P: SystemUnderTest>(config: &P::Config, rng: &mut Rng) -> Vec<Fault> {
    let usable = |fault: &&Fault| {
        let is_excluded = EXCLUDED_FROM_SWARM.contains(fault)
            || HOST_FAULTS.contains(fault)
            || STREAM_FAULTS.contains(fault);
        !is_excluded && **fault != Fault::Revert && P::supports_fault(config, **fault)
    };
    loop {
        let selected: Vec<Fault> =
            Fault::ALL.iter().filter(usable).copied().filter(|_| rng.one_in(1, 2)).collect();
        if selected.len() >= 6 {
            return selected;
        }
    }
}

fn replica_options(options: &SimOptions, rng: &mut Rng) -> replica::Options {
    replica::Options {
        batch_delay_max: Duration::from_millis(match options.protocol {
            // Matches the etcd server's setting.
            SimTarget::Etcd => 3,
            // Long enough that faults often hit while proposals are queued. Not taken from the RNG,
            // which would change the runs of all other seeds.
            SimTarget::Raft if options.seed % 4 == 3 && !options.measures_recovery() => 30,
            _ => 0,
        }),
        waiting_bytes_max: [64 << 20, 16 << 10][rng.below(2) as usize],
        batch_bytes_max: [1 << 20, 1 << 10][rng.below(2) as usize],
        // The recovery bounds do not allow for a snapshot transfer.
        snapshot_entries: if options.measures_recovery() {
            100_000
        } else {
            [20, 50, 50, 200, 1_000][rng.below(5) as usize]
        },
        snapshot_chunk_bytes: [64, 1 << 10][rng.below(2) as usize],
        backlog_bytes_max: if options.seed % 5 == 2 && !options.measures_recovery() {
            16 << 10
        } else {
            256 << 20
        },
        early_apply_bytes_max: if options.seed % 4 == 1 { 2 << 10 } else { 16 << 20 },
        entries_kept: [0, 10, 200][rng.below(3) as usize],
        ..replica::Options::default()
    }
}

/// Picks the fault-free latency: local, metropolitan, national, or the maximum that the settings
/// allow.
fn random_healthy_conditions(message_delay_max: Duration, rng: &mut Rng) -> PathConditions {
    let presets = [(50, 150), (100, 1_000), (1_000, 20_000)]
        .map(|(low, high)| (Duration::from_micros(low), Duration::from_micros(high)));
    let (low, high) = if rng.one_in(1, 6) {
        (message_delay_max / 2, message_delay_max)
    } else {
        presets[rng.below(3) as usize]
    };
    PathConditions::healthy(low.min(message_delay_max), high.min(message_delay_max))
}
