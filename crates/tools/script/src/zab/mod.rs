//! The script [`Protocol`] implementation for Zab and Fast Leader Election.

mod corrupt;
mod display;
mod java;
pub(crate) mod memberships;
mod settings;

use crate::args::{self, Args, BadArgument};
use crate::disk::{Disk, DiskImage};
use crate::protocol::{Protocol, RecoveredState};
use crate::world::World;
use checker::{Checker, SharedChecker, ZabCheckerState, ZabRules, member_index};
use consensus::{
    Configuration, DirId, Entry, HardState, Instant, LinkKind, NodeId, PeerRecords, Position,
};
use core::time::Duration;
use settings::Settings;
use std::error::Error;
use zab::{EpochHistory, Membership, Message, Packet, PeerReport, ReconfigInfo, Recovered};

/// Selects ZooKeeper's Fast Leader Election and Zab as the protocol of a script.
#[derive(Clone)]
pub struct Zab;

/// What a server stores besides its epochs and its history.
#[derive(Clone, Default)]
pub struct StoredFiles {
    memberships: Vec<Membership>,
    records: Option<(DirId, PeerRecords)>,
    epochs: EpochHistory,
    has_forgotten: bool,
}

impl Protocol for Zab {
    type Message = Message;
    type Decision = zab::Decision;
    type Core = zab::Zab;
    type Rules = ZabRules;
    type Imitation = java::Java;
    type Settings = Settings;
    type Config = zab::Config;
    type Names = ();
    type Attachment = (ReconfigInfo, Option<(NodeId, Vec<Configuration>)>, Option<PeerReport>);
    type ExtraState = StoredFiles;

    const EPOCH: &'static str = "epoch";
    const CANDIDATE: &'static str = "is looking";
    const LINK: LinkKind = LinkKind::Election;
    const HAS_INITIAL_SNAPSHOT: bool = true;
    const SNAPSHOT_HAS_MEMBERSHIP: bool = false;
    const ORDERS_WRITES: bool = true;
    const ORIGINAL_LISTENS_ONLY_AS_LEADER: bool = true;

    fn configuration(settings: &Settings, count: u64) -> Configuration {
        settings.configuration(count)
    }

    fn link(message: &Message) -> LinkKind {
        message.link()
    }

    fn next_position(previous: Position, epoch: u64) -> Position {
        Position::new(epoch, if previous.epoch == epoch { previous.index + 1 } else { 1 })
    }

    fn fetch_index(position: Position) -> u64 {
        position.zxid()
    }

    /// Starts at the last entry at or before `first`, or at the first entry if the log starts right
    /// after `first`. Returns `None` if the log starts later, because zxids do not reveal which
    /// entries are missing.
    fn fetch_offset(base: Position, log: &[Entry], first: u64) -> Option<usize> {
        let at_or_before = log.iter().rposition(|entry| entry.position.zxid() <= first);
        let is_successor =
            |entry: &Entry| base.zxid() == first || entry.position.zxid() == first + 1;
        at_or_before.or(log.first().is_some_and(is_successor).then_some(0))
    }

    fn hard_state(hard_state: &HardState) -> String {
        format!("accepted epoch {}, current epoch {}", hard_state.epoch, hard_state.current)
    }

    /// Zab votes are not persisted. An observer votes for no candidate.
    fn vote(core: Option<&zab::Zab>, _: &HardState) -> Option<NodeId> {
        u64::try_from(core?.vote().leader).ok().map(NodeId)
    }

    fn hard_state_for_epoch(epoch: u64) -> HardState {
        HardState { epoch, current: epoch, ..HardState::default() }
    }

    fn set(settings: &mut Settings, key: &str, value: &str) -> Result<bool, Box<dyn Error>> {
        settings.set(key, value)
    }

    fn election_timeout(settings: &Settings) -> Duration {
        settings.sync_timeout()
    }

    fn start(settings: &Settings, state: RecoveredState<'_, StoredFiles>) -> zab::Zab {
        let log = state.disk;
        let recovered = Recovered {
            hard_state: log.hard_state,
            snapshot: state.applied,
            last: log.last(),
            tail: if settings.loads_tail { log.entries.clone() } else { Vec::new() },
            before: if settings.loads_tail { log.base } else { log.last() },
            trusted: true,
        };
        let mut config =
            settings.config_for(state.id, &state.members.new, &state.extra_state.memberships);
        config.early_finalize &= !state.is_original;
        if let Some(setup) = &mut config.reconfiguration {
            memberships::add_logged(setup, &log.entries);
        }

        let core = match log.repair_bound {
            Some(bound) => {
                zab::Zab::repairing(config, log.hard_state, bound, state.seed, state.now)
            }
            None => zab::Zab::new(config, recovered, state.seed, state.now),
        };
        let mut core = core.with_observing(settings.observer_config);
        if settings.has_records && !state.is_original {
            let unique =
                checker::mix(state.seed, state.now.since(Instant::ZERO).as_micros() as u64);
            let new = (DirId::new(unique | 1).expect("the id is odd"), PeerRecords::default());
            let (dir_id, records) = state.extra_state.records.clone().unwrap_or(new);
            core.enable_peer_records(dir_id, records);
            core.restore_epochs(state.extra_state.epochs.clone());
        }
        let core = core.with_read_only_after(settings.read_only_after);
        if state.has_replica && !state.is_original {
            core.with_empty_write("empty".into())
        } else {
            core
        }
    }

    fn attachment(core: &zab::Zab, message: &Message) -> Self::Attachment {
        let lists = matches!(message, Message::Notification(_))
            .then(|| (core.id(), memberships::lists(core)));
        (
            core.reconfig_info(message),
            lists,
            core.report().filter(|_| message.link() == LinkKind::Election),
        )
    }

    fn receive_attachment(core: &mut zab::Zab, (reconfig_info, lists, report): Self::Attachment) {
        core.receive_reconfig_info(reconfig_info);
        core.receive_report(report);
        if let Some((sender, lists)) = lists {
            core.record_peer_configurations(sender, &lists);
        }
    }

    fn save_extra_state(
        core: &zab::Zab,
        files: &mut StoredFiles,
        checker: Option<&SharedChecker<ZabRules>>,
    ) {
        let StoredFiles { memberships, records, epochs, has_forgotten } = files;
        *has_forgotten = core.has_forgotten();
        let (stored, history) =
            core.report().map(|report| ((report.dir_id, report.records), report.epochs)).unzip();
        *records = stored;
        *epochs = history.unwrap_or_default();

        if core.config().reconfiguration.is_none() {
            return memberships::save_lists(core, memberships, checker);
        }
        if core.memberships().eq(memberships.iter()) {
            return;
        }
        *memberships = core.memberships().cloned().collect();
        if let Some(checker) = checker {
            checker.borrow_mut().on_memberships(member_index(core.id()), memberships);
        }
    }

    /// The memberships are stored with the configuration.
    fn wipe_extra_state(files: &mut StoredFiles) {
        (files.records, files.epochs) = Default::default();
    }

    fn has_forgotten(files: &StoredFiles) -> bool {
        files.has_forgotten
    }

    /// The server is one of several voters of a fixed membership, and all other servers have the
    /// evidence and their own data.
    fn tolerates_loss(world: &World<Zab>, id: NodeId, kept: &Disk) -> bool {
        let position = kept.synced.last().max(Position::new(kept.synced.hard_state.current, 0));
        let is_evident = world.members.values().all(|member| {
            let records = member.extra_state.records.as_ref();
            let has_evidence =
                records.is_some_and(|(_, records)| records.has_forgotten(id, None, position));
            has_evidence && !member.has_forgotten() && member.disk.synced.repair_bound.is_none()
        });

        let voters = &world.configuration.voters;
        is_evident
            && kept.synced.repair_bound.is_none()
            && !world.settings.reconfig
            && voters.contains(&id)
            && voters.len() > 1
    }

    fn saved_memberships(
        StoredFiles { memberships, .. }: &StoredFiles,
    ) -> Option<Vec<(Position, Configuration)>> {
        (!memberships.is_empty())
            .then(|| memberships.iter().map(|it| (it.version, it.configuration.clone())).collect())
    }

    fn checker_record(settings: &Settings, configuration: &Configuration) -> ZabCheckerState {
        let reconfigures = settings.reconfig.then(|| configuration.clone());
        ZabCheckerState::new(reconfigures, settings.read_only_after.is_some(), true)
    }

    fn on_start(checker: &mut Checker<ZabRules>, id: NodeId, disk: &DiskImage, is_original: bool) {
        if is_original {
            checker.set_java_server(member_index(id));
        }
        checker.on_recovered(member_index(id), disk.repair_bound);
    }

    fn identify_peer(
        _: &Settings,
        core: &mut zab::Zab,
        peer: NodeId,
        is_peer_original: bool,
        _: bool,
    ) {
        core.set_peer_is_java(peer, is_peer_original);
    }

    fn follows_forwarded_writes(message: &Message) -> bool {
        matches!(message, Message::Packet(Packet::SyncRequest))
    }

    /// An observer that changes its master must not: its writes may still be on their way through
    /// the former master.
    fn resubmits_writes(settings: &Settings) -> bool {
        !settings.observer_config.masters
    }

    fn describe_membership(StoredFiles { memberships, .. }: &StoredFiles) -> Option<String> {
        let versions: Vec<String> = memberships
            .iter()
            .map(|membership| format!("version {}", membership.version))
            .collect();
        (!versions.is_empty()).then(|| versions.join(", pending "))
    }

    fn config(settings: &mut Settings, id: NodeId) -> &mut zab::Config {
        settings.config_mut(id)
    }

    fn event(decision: &Self::Decision) -> journal::Event {
        decision.into()
    }

    fn name(message: &Message) -> &'static str {
        display::name(message)
    }

    fn describe((): &mut (), message: &Message) -> String {
        display::describe(message)
    }

    fn replicates_log(message: &Message) -> bool {
        message.link() == LinkKind::Quorum
    }

    fn is_routine(_: &Settings, message: &Message) -> bool {
        matches!(message, Message::Packet(Packet::Ping { .. }))
    }

    /// `reconfig 3 1 2 4 [observers="3"]`: a client of member 3 sets the voters to 1, 2 and 4.
    fn command(
        world: &mut World<Zab>,
        name: &str,
        args: &mut Args<'_>,
    ) -> Result<bool, Box<dyn Error>> {
        if name == "corrupt" {
            return corrupt::run(world, args).map(|()| true);
        }
        if name == "accept-loss" {
            let id = args.node()?;
            world.member_mut(id)?.process.iter_mut().for_each(|core| core.accept_loss());
            return world.step(id, consensus::Input::Timeout).map(|()| true);
        }
        if name == "java" {
            return java::java(world, args).map(|()| true);
        }
        if name == "gap" {
            return java::gap(world, args).map(|()| true);
        }
        if name != "reconfig" {
            return Ok(false);
        }
        let id = args.node()?;
        let voters = args.nodes()?;
        if voters.is_empty() {
            return Err(BadArgument::boxed("", "the ids of the new voters"));
        }
        let observers =
            args.key("observers").unwrap_or_default().split_whitespace().map(args::node);
        world.write(
            id,
            vec![memberships::change(&voters, &observers.collect::<Result<Vec<_>, _>>()?)],
        )?;
        Ok(true)
    }
}
