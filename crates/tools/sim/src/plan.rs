//! Draws the plan of a run from its seed: which faults, how often, and the members' settings.

use crate::fault::Fault;
use crate::network::PathConditions;
use crate::options::{SimOptions, SimTarget};
use crate::registers::RegisterMachine;
use crate::system_under_test::SystemUnderTest;
use crate::world::id;
use consensus::{Chance, Configuration, Instant};
use std::time::Duration;
use storage::LogOptions;

/// The plan of a run.
#[derive(Clone, Debug)]
pub(crate) struct Plan<P: SystemUnderTest> {
    pub(crate) seed: u64,
    /// The number of members, observers included.
    pub(crate) members: usize,
    /// How many of them, the last ones, are observers.
    pub(crate) observers: usize,
    /// How many more may join later. If it is 0 the members do not change through the log.
    pub(crate) newcomers: usize,
    /// When the faults end.
    pub(crate) chaos_until: Instant,
    /// The kinds of faults in this run. (Swarm testing: a random subset each time finds more bugs than all kinds at once.)
    pub(crate) enabled: Vec<Fault>,
    /// The scale of the time between two faults, which is at most twice this.
    pub(crate) fault_interval: Duration,
    /// With these settings, a member that cannot reach all others may depose a leader, and users accept that. (This is false if a
    /// mechanism was switched off: then the user wants to see the harm.)
    pub(crate) isolated_members_disrupt: bool,
    /// The network without faults.
    pub(crate) healthy_conditions: PathConditions,
    /// The shortest and the longest time of a sync.
    pub(crate) sync_latency: (Duration, Duration),
    /// The longest time in which old entries are read from the log.
    pub(crate) read_latency_max: Duration,
    pub(crate) config: P::Config,
    pub(crate) replica: replica::Options,
    pub(crate) log: LogOptions,
    pub(crate) snapshots_kept: usize,
    pub(crate) workload: WorkloadOptions,
    /// How many parts in a thousand clocks may drift without a fault.
    pub(crate) drift: u64,
    /// The known bug to put back.
    #[cfg(feature = "mutants")]
    pub(crate) mutant: Option<crate::options::Mutant>,
}

/// What the register clients do.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WorkloadOptions {
    pub(crate) clients: usize,
    /// The most operations that one client sends at once.
    pub(crate) burst: u64,
    /// The longest time between an answer and the next call.
    pub(crate) think_time: Duration,
    pub(crate) keys: u64,
    /// Whether clients use compare-and-swap.
    pub(crate) swaps: bool,
    /// Percentage of reads.
    pub(crate) reads: u64,
    /// Percentage of the reads that are local: they return what one member holds.
    pub(crate) local_reads: u64,
    /// The limit of the padding in a write, in bytes.
    pub(crate) padding: u64,
    /// A client gives up after this time.
    pub(crate) request_timeout: Duration,
}

/// Faults that a plan never switches on: they follow from others, come after the chaos, or are drawn separately.
const NEVER_SWITCHED_ON: &[Fault] =
    &[Fault::LostWrites, Fault::LostRename, Fault::ClusterRecreated, Fault::Copy, Fault::StalledThread];

impl<P: SystemUnderTest> Plan<P> {
    pub(crate) fn new(options: &SimOptions, chance: &mut Chance) -> Plan<P> {
        let mut config = P::draw_config(options, chance);
        let bursts = chance.below(3);
        let padding = [8, 64, 64, 1_500][chance.below(4) as usize];
        P::adjust_config(&mut config, chance);
        let healthy_conditions = draw_healthy_conditions(P::message_delay_max(&config), chance);
        Plan {
            seed: options.seed,
            members: options.members + options.observers,
            observers: options.observers,
            newcomers: P::newcomers(options),
            chaos_until: Instant::ZERO + Duration::from_secs(options.seconds),
            enabled: swarm::<P>(&config, chance),
            fault_interval: Duration::from_millis([150, 300, 1_000, 3_000][chance.below(4) as usize]),
            isolated_members_disrupt: !P::tolerates_isolated_members(&config) && options.off.is_empty(),
            healthy_conditions,
            sync_latency: [(50, 200), (500, 3_000), (5_000, 20_000)]
                .map(|(low, high)| (Duration::from_micros(low), Duration::from_micros(high)))[chance.below(3) as usize],
            replica: {
                let mut settings = replica_options(options, chance);
                P::adjust_replica_options(&mut settings);
                #[cfg(feature = "mutants")]
                if options.mutant == Some(crate::options::Mutant::ShedsWrites) {
                    (settings.overload, settings.waiting_bytes_max) = (replica::OverloadPolicy::Shed, 4 << 10);
                }
                settings
            },
            log: LogOptions {
                segment_bytes: [16 << 10, 64 << 10, 256 << 10][chance.below(3) as usize],
                step_bytes: [4 << 10, 16 << 10][chance.below(2) as usize],
                record_bytes: [1 << 10, 4 << 10, 64 << 10][chance.below(3) as usize],
            },
            snapshots_kept: 1 + chance.below(2) as usize,
            workload: WorkloadOptions {
                clients: 2 + chance.below(9) as usize,
                // In some seeds clients send nothing for seconds, and then many requests at once.
                burst: 1 + chance.below([6, 6, 100][bursts as usize]),
                think_time: Duration::from_millis([5, 40, 200, 3_000][if bursts == 2 { 3 } else { chance.below(3) as usize }]),
                keys: 1 + chance.below(30),
                swaps: <P::Machine as RegisterMachine>::SUPPORTS_SWAP,
                reads: [10, 50, 80][chance.below(3) as usize],
                local_reads: if P::SESSIONS { 50 } else { 0 },
                padding,
                // Long enough for an answer: a follower asks the leader, and the leader asks a quorum.
                request_timeout: Duration::from_millis(500 + chance.below(9_500)) + healthy_conditions.delay.1 * 10,
            },
            drift: P::drift(&config),
            // A member that reads its log slowly learns late who the members are.
            read_latency_max: Duration::from_millis(if P::newcomers(options) > 0 && chance.one_in(1, 4) { 50 } else { 2 }),
            config,
            #[cfg(feature = "mutants")]
            mutant: options.mutant,
        }
    }

    /// Whether each new disk gets a birth of its own: always, except with a known bug.
    pub(crate) fn new_disk_gets_new_birth(&self) -> bool {
        #[cfg(feature = "mutants")]
        if self.mutant == Some(crate::options::Mutant::ReusesBirth) {
            return false;
        }
        true
    }

    /// How many members there may ever be.
    pub(crate) fn members_max(&self) -> usize {
        self.members + self.newcomers
    }

    pub(crate) fn is_enabled(&self, fault: Fault) -> bool {
        self.enabled.contains(&fault)
    }

    /// The first configuration: all voters and observers.
    pub(crate) fn configuration(&self) -> Configuration {
        let voters = self.members - self.observers;
        Configuration { learners: (voters..self.members).map(id).collect(), ..Configuration::of((0..voters).map(id)) }
    }
}

/// Draws the kinds of faults, each with a chance of one half. At least six, or the run would test too little.
fn swarm<P: SystemUnderTest>(config: &P::Config, chance: &mut Chance) -> Vec<Fault> {
    let usable = |fault: &&Fault| !NEVER_SWITCHED_ON.contains(fault) && P::supports_fault(config, **fault);
    loop {
        let drawn: Vec<Fault> = Fault::ALL.iter().filter(usable).copied().filter(|_| chance.one_in(1, 2)).collect();
        if drawn.len() >= 6 {
            return drawn;
        }
    }
}

fn replica_options(options: &SimOptions, chance: &mut Chance) -> replica::Options {
    replica::Options {
        batch_delay_max: Duration::from_millis(match options.protocol {
            // As in an etcd member.
            SimTarget::Etcd => 3,
            // So long that faults often find proposals waiting. It is not drawn: that would change what every other seed means.
            SimTarget::Raft if options.seed % 4 == 3 => 30,
            _ => 0,
        }),
        waiting_bytes_max: [64 << 20, 16 << 10][chance.below(2) as usize],
        batch_bytes_max: [1 << 20, 1 << 10][chance.below(2) as usize],
        snapshot_entries: [50, 200, 1_000][chance.below(3) as usize],
        snapshot_chunk_bytes: [64, 1 << 10][chance.below(2) as usize],
        entries_kept: [0, 10, 200][chance.below(3) as usize],
        #[cfg(feature = "mutants")]
        mutant: match options.mutant {
            Some(crate::options::Mutant::ForwardTwice) => Some(replica::Mutant::ForwardTwice),
            Some(crate::options::Mutant::ForwardDue) => Some(replica::Mutant::ForwardDue),
            Some(crate::options::Mutant::IgnoresLeadership) => Some(replica::Mutant::IgnoresLeadership),
            _ => None,
        },
        ..replica::Options::default()
    }
}

/// Draws the network without faults: members in one room, in one town, in one country, or as far apart as their settings allow.
fn draw_healthy_conditions(message_delay_max: Duration, chance: &mut Chance) -> PathConditions {
    let near =
        [(50, 150), (100, 1_000), (1_000, 20_000)].map(|(low, high)| (Duration::from_micros(low), Duration::from_micros(high)));
    let (low, high) =
        if chance.one_in(1, 6) { (message_delay_max / 2, message_delay_max) } else { near[chance.below(3) as usize] };
    PathConditions::healthy(low.min(message_delay_max), high.min(message_delay_max))
}
