//! Generates random ZooKeeper server settings.

use crate::fault::Fault;
use crate::options::SimOptions;
use consensus::{Configuration, NodeId, Rng};
use std::time::Duration;
use zookeeper_storage::Options;

/// The settings of all servers.
#[derive(Clone, Debug)]
pub(crate) struct EnsembleSettings {
    pub(super) zab: zab::Config,
    pub(super) observer_config: zab::ObserverConfig,
    pub(super) storage: Options,
    /// Whether disks may be wiped. Some of these runs set `zookeeper.db.autocreate=false`, as an
    /// ensemble with Java servers needs.
    pub(super) may_wipe_disks: bool,
    /// Whether membership changes use `reconfig` instead of rolling restarts.
    pub(super) reconfigures: bool,
    /// The member that behaves like a [Java server](super::java_server).
    pub(super) java_server: Option<usize>,
    /// See
    /// [`SystemUnderTest::calm_period`](crate::system_under_test::SystemUnderTest::calm_period).
    pub(super) calm_period: Option<Duration>,
}

/// Faults that do not apply to Zab. TCP never drops, duplicates or reorders data; it only loses
/// entire connections.
const IMPOSSIBLE_FAULTS: [Fault; 5] =
    [Fault::Drop, Fault::Duplicate, Fault::Reorder, Fault::CorruptDataFile, Fault::DeadStream];

/// Disabled with `db.autocreate=false`. A wiped server may then rejoin only once every possible
/// leader has noticed that it is down, which requires reliable clocks. So does the wait for a Java
/// server.
const CLOCK_FAULTS: [Fault; 3] = [Fault::ClockDrift, Fault::ClockJump, Fault::ClockFreeze];

pub(super) fn generate(options: &SimOptions, rng: &mut Rng) -> EnsembleSettings {
    let mut zab = zab::Config::new(NodeId(1), Configuration::default());
    zab.tick = Duration::from_millis([50, 100, 200][rng.below(3) as usize]);
    zab.init_limit = [10, 20][rng.below(2) as usize];
    zab.sync_limit = [4, 8][rng.below(2) as usize];
    zab.notification_interval_max = Duration::from_millis([800, 1_600][rng.below(2) as usize]);
    zab.early_finalize =
        options.is_enabled(crate::SwitchableMechanism::EarlyFinalize) && rng.one_in(1, 2);
    zab.history_bytes_max = [32 << 20, 16 << 10, 1 << 10][rng.below(3) as usize];
    zab.fetch_bytes_max = [1 << 20, 8 << 10][rng.below(2) as usize];
    zab.inflight_bytes_max = [128 << 20, 256 << 10][rng.below(2) as usize];
    zab.uncommitted_bytes_max = [64 << 20, 32 << 10][rng.below(2) as usize];
    zab.apply_bytes_max = [1 << 20, 16 << 10][rng.below(2) as usize];
    // In some seeds the transaction counter of an epoch soon overflows.
    zab.epoch_entries_max =
        [zab.epoch_entries_max, zab.epoch_entries_max, 40, 600][rng.below(4) as usize];
    if options.measures_recovery() {
        let early_finalize = options.is_enabled(crate::SwitchableMechanism::EarlyFinalize);
        zab =
            zab::Config { early_finalize, ..zab::Config::new(NodeId(1), Configuration::default()) };
    }
    // A wiped server knows only the initial membership.
    let wants_reverts = options.faults.contains(&Fault::Revert);
    let may_wipe_disks =
        (rng.one_in(1, 3) || wants_reverts) && options.member_changes != Some(true);
    let drawn = Rng::new(options.seed ^ 0x2ec0_4f16).one_in(1, 3);
    let reconfigures = !may_wipe_disks && options.member_changes.unwrap_or(drawn);
    let mut storage = Options {
        preallocate_bytes: [4 << 10, 64 << 10][rng.below(2) as usize],
        zero_fill_bytes: [512, 4 << 10][rng.below(2) as usize],
        batch_bytes: [1 << 10, 64 << 10][rng.below(2) as usize],
        tail_bytes: [0, 1 << 10, 64 << 10][rng.below(3) as usize],
        snapshot_retain_count: Some(1 + rng.below(2) as usize),
        ..Options::default()
    };
    let mut observer_config = zab::ObserverConfig::default();
    let mut observer_rng = Rng::new(options.seed ^ 0x0b5e_44e5);
    if options.observers > 0 && !options.measures_recovery() && observer_rng.one_in(1, 2) {
        observer_config.masters = true;
        observer_config.reconnect_delay =
            [Duration::ZERO, zab.tick][observer_rng.below(2) as usize];
    }
    let mut java_rng = Rng::new(options.seed ^ 0x6a61_7661);
    let wants_java_server = java_rng.one_in(1, 4);
    let wants_calm = Rng::new(options.seed ^ 0x6361_6c6d).one_in(1, 2);
    let has_java_server = options.protocol == crate::SimTarget::ZooKeeper
        && !options.measures_recovery()
        && wants_java_server;
    // Mostly the last member, which is an observer if there is one.
    let members = options.members + options.observers;
    let java_server =
        has_java_server.then(|| (java_rng.below(members as u64 * 3) as usize).min(members - 1));
    if has_java_server {
        // As in production, syncLimit must exceed the shortest session timeout and the time for an
        // early election.
        zab.tick = Duration::from_millis(200);
        zab.sync_limit = 12;
    }
    // The Java server's sessions are checked only after it has served one leader for syncLimit.
    let calm_period = (has_java_server && wants_calm).then(|| zab.tick * zab.sync_limit * 2);
    let reconfigures =
        reconfigures && (calm_period.is_none() || options.member_changes == Some(true));
    if calm_period.is_some() {
        zab.epoch_entries_max =
            zab::Config::new(NodeId(1), Configuration::default()).epoch_entries_max;
    }
    // A Java server keeps no records.
    storage.autocreate = !may_wipe_disks
        || java_server.is_none()
            && (Rng::new(options.seed ^ 0x7769_7065).one_in(2, 3) || wants_reverts);
    EnsembleSettings {
        zab,
        observer_config,
        storage,
        may_wipe_disks,
        reconfigures,
        java_server,
        calm_period,
    }
}

impl EnsembleSettings {
    /// Whether only its peers' records keep a server that has lost its disk from voting.
    pub(super) fn relies_on_records(&self) -> bool {
        self.may_wipe_disks && self.storage.autocreate
    }
}

pub(super) fn supports_fault(config: &EnsembleSettings, fault: Fault) -> bool {
    match fault {
        Fault::Revert => config.relies_on_records(),
        Fault::Wipe => config.may_wipe_disks,
        // A copy would respond to a wiped server in place of its original.
        Fault::Copy => !config.relies_on_records(),
        // A repair relies on the promises of the other servers.
        Fault::CorruptLog => !config.may_wipe_disks,
        // A membership change needs every server in order to complete.
        Fault::ServerListChange => !config.may_wipe_disks,
        fault if CLOCK_FAULTS.contains(&fault) => {
            config.storage.autocreate && config.java_server.is_none()
        }
        fault => !IMPOSSIBLE_FAULTS.contains(&fault),
    }
}

/// Minimum downtime of a wiped server. Without records, it is twice the time that a leader can last
/// without a quorum.
pub(super) fn wipe_downtime(config: &EnsembleSettings) -> Duration {
    if config.relies_on_records() {
        Duration::ZERO
    } else {
        config.zab.tick * (config.zab.sync_limit + 1) * 2
    }
}

/// Maximum time for all servers to learn that the leader is gone. A follower times out after
/// `syncLimit` ticks, and a LOOKING server resends its vote at least once per maximum notification
/// interval. Ten such timeouts allow for several failed elections, each costing `initLimit` ticks.
pub(super) fn election_timeout(config: &EnsembleSettings) -> Duration {
    let zab::Config { tick, sync_limit, notification_interval_max, .. } = &config.zab;
    *tick * *sync_limit + *notification_interval_max
}
