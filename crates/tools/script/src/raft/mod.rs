//! The script [`Protocol`] implementation for Raft.

mod corrupt;
mod display;
mod go;
mod settings;
mod table;

use crate::args::Args;
use crate::commands::MEMBERS_MAX;
use crate::disk::{Disk, DiskImage};
use crate::members::ClusterMembership;
use crate::protocol::{Protocol, RecoveredState};
use crate::replicated::request;
use crate::world::World;
use bytes::Bytes;
use checker::{Checker, RaftCheckerState, RaftRules, SharedChecker, member_index};
use consensus::{Configuration, Consensus as _, Instant, NodeId, Output};
use core::time::Duration;
use display::ContextNames;
use raft::{Body, Joint, Message, PeerMemory, Recovered};
use settings::Settings;
use std::error::Error;

/// Selects Raft as the protocol of a script.
#[derive(Clone)]
pub struct Raft;

/// Returns the joint configuration, if one is active. The leader leaves it automatically.
fn joint(members: &ClusterMembership) -> Option<Joint> {
    (!members.old.is_empty())
        .then(|| Joint::new(members.old.clone(), members.new.clone()).ended_by(Bytes::from("end")))
}

impl Protocol for Raft {
    type Message = Message;
    type Decision = raft::Decision;
    type Core = raft::Raft;
    type Rules = RaftRules;
    type Imitation = go::Go;
    type Settings = Settings;
    type Config = raft::Config;
    type Names = ContextNames;
    type Attachment = ();
    type ExtraState = PeerMemory;

    const EPOCH: &'static str = "term";

    fn set(settings: &mut Settings, key: &str, value: &str) -> Result<bool, Box<dyn Error>> {
        settings.set(key, value)
    }

    fn election_timeout(settings: &Settings) -> Duration {
        settings.election_timeout()
    }

    fn start(settings: &Settings, state: RecoveredState<'_, PeerMemory>) -> raft::Raft {
        let log = state.disk;
        let mut terms: Vec<(u64, u64)> = Vec::new();
        for entry in &log.entries {
            if terms.last().is_none_or(|&(_, term)| term != entry.position.epoch) {
                terms.push((entry.position.index, entry.position.epoch));
            }
        }
        let recovered = Recovered {
            hard_state: log.hard_state,
            base: log.base,
            terms,
            last: log.last().index,
            applied: state.applied,
            configuration: state.members.configuration(),
        };
        let mut config = settings.config_for(state.id, state.timer);
        config.early_election &= !state.is_original;
        let mut core = raft::Raft::new(config, recovered, state.seed, state.now);
        Raft::resume(&mut core, state.members);
        for peer in (1..=MEMBERS_MAX).map(NodeId).filter(|_| !state.has_replica) {
            core.set_accepts_bound_reads(peer, settings.bound_reads());
        }
        if let Some(bound) = log.lost {
            core.recover_lost_entries(bound);
        }
        if settings.has_records && !state.is_original {
            core.remember_peers(state.extra_state.clone());
            (1..=MEMBERS_MAX).for_each(|peer| core.set_sends_reports(NodeId(peer), true));
        }
        core
    }

    fn save_extra_state(
        core: &raft::Raft,
        memory: &mut PeerMemory,
        _: Option<&SharedChecker<RaftRules>>,
    ) {
        memory.clone_from(core.peer_memory());
    }

    fn has_forgotten(memory: &PeerMemory) -> bool {
        memory.has_forgotten
    }

    /// Every other member has the evidence and all of its own data, and the member needs one of
    /// them for a quorum.
    fn tolerates_loss(world: &World<Raft>, id: NodeId, kept: &Disk) -> bool {
        let is_evident = world.members.values().all(|member| {
            let has_evidence = member.id == id
                || member.extra_state.records.has_forgotten(id, None, kept.synced.last());
            has_evidence
                && !member.is_original
                && !member.has_forgotten()
                && member.disk.synced.lost.is_none()
        });

        is_evident && kept.synced.lost.is_none() && {
            let mut reverted = world.members[&id].clone();
            reverted.disk = kept.clone();
            reverted.process = None;
            reverted
                .standing(&world.configuration)
                .memberships
                .iter()
                .all(|(_, members)| members.voters.len() > 1)
        }
    }

    fn reconfigure(
        core: &mut raft::Raft,
        now: Instant,
        members: &ClusterMembership,
        out: &mut Vec<Output<Message, raft::Decision>>,
    ) {
        match joint(members) {
            Some(joint) => core.reconfigure_jointly(now, joint, out),
            None => core.reconfigure(now, members.new.clone(), out),
        }
    }

    fn resume(core: &mut raft::Raft, members: &ClusterMembership) {
        if let Some(joint) = joint(members) {
            core.resume_joint(joint);
        }
    }

    fn checker_record(settings: &Settings, configuration: &Configuration) -> RaftCheckerState {
        RaftCheckerState::new(&settings.config_for(NodeId(0), None), configuration.clone())
    }

    fn on_start(checker: &mut Checker<RaftRules>, id: NodeId, disk: &DiskImage, _: bool) {
        if disk.lost.is_some() {
            checker.on_corrupt_wal_opened(member_index(id), disk.lost, disk.hard_state);
        }
    }

    fn on_write(checker: &mut Checker<RaftRules>, text: &str, op: u64) {
        if let Some(change) = request::member_change(text) {
            checker.on_change_proposed(op, change);
        }
    }

    fn check_election(world: &World<Raft>, id: NodeId, term: u64) {
        let running = world
            .members
            .values()
            .filter_map(|member| Some((member.process.as_deref()?, world.now)));
        world.reports.report(|checker| checker.check_leases(member_index(id), term, running));
    }

    fn identify_peer(
        settings: &Settings,
        core: &mut raft::Raft,
        peer: NodeId,
        is_peer_original: bool,
        is_original: bool,
    ) {
        let has_extensions = !is_peer_original && !is_original;
        core.set_accepts_bound_reads(peer, has_extensions && settings.bound_reads());
        core.set_accepts_bound_proposals(peer, has_extensions);
        core.set_sends_reports(peer, has_extensions);
    }

    fn config(settings: &mut Settings, id: NodeId) -> &mut raft::Config {
        settings.config_mut(id)
    }

    fn event(decision: &Self::Decision) -> journal::Event {
        decision.into()
    }

    fn name(message: &Message) -> &'static str {
        if message.is_report() { "Report" } else { display::name(&message.body) }
    }

    fn describe(names: &mut ContextNames, message: &Message) -> String {
        match &message.body {
            Body::HeartbeatAck { context } if message.is_report() => {
                format!("Report {}", String::from_utf8_lossy(context))
            }
            _ => display::describe(names, message),
        }
    }

    fn replicates_log(message: &Message) -> bool {
        matches!(message.body, Body::Append { .. })
    }

    fn is_routine(settings: &Settings, message: &Message) -> bool {
        // A context marks a pending read, except with lease reads, where it may only identify the
        // heartbeat that renews the lease.
        match &message.body {
            _ if message.is_report() => true,
            Body::Heartbeat { context, .. } | Body::HeartbeatAck { context } => {
                context.is_empty() || settings.lease_reads()
            }
            _ => false,
        }
    }

    fn command(
        world: &mut World<Raft>,
        name: &str,
        args: &mut Args<'_>,
    ) -> Result<bool, Box<dyn Error>> {
        match name {
            "corrupt" => corrupt::corrupt(world, args)?,
            "table" => table::table(world, args)?,
            _ => return Ok(false),
        }
        Ok(true)
    }
}
