//! The script [`Protocol`] implementation for Raft.

mod corrupt;
mod display;
mod settings;
mod table;

use crate::args::Args;
use crate::commands::MEMBERS_MAX;
use crate::members::ClusterMembership;
use crate::protocol::{Protocol, RecoveredState};
use crate::world::World;
use bytes::Bytes;
use consensus::{Consensus as _, Instant, NodeId, Output};
use core::time::Duration;
use display::ContextNames;
use raft::{Body, Joint, Message, Recovered};
use settings::Settings;
use std::error::Error;

/// Selects Raft as the protocol of a script.
pub struct Raft;

/// Returns the joint configuration, if one is active. The leader leaves it automatically.
fn joint(members: &ClusterMembership) -> Option<Joint> {
    (!members.old.is_empty()).then(|| Joint::new(members.old.clone(), members.new.clone()).ended_by(Bytes::from("end")))
}

impl Protocol for Raft {
    type Message = Message;
    type Decision = raft::Decision;
    type Core = raft::Raft;
    type Settings = Settings;
    type Names = ContextNames;
    type Attachment = ();
    type ExtraState = ();

    const EPOCH: &'static str = "term";

    fn set(settings: &mut Settings, key: &str, value: &str) -> Result<bool, Box<dyn Error>> {
        settings.set(key, value)
    }

    fn election_timeout(settings: &Settings) -> Duration {
        settings.election_timeout()
    }

    fn start(settings: &Settings, state: RecoveredState<'_, ()>) -> raft::Raft {
        let log = state.disk;
        let mut terms: Vec<(u64, u64)> = Vec::new();
        for entry in &log.entries {
            if terms.last().is_none_or(|&(_, term)| term != entry.position.epoch) {
                terms.push((entry.position.index, entry.position.epoch));
            }
        }
        let recovered = Recovered {
            promise: log.hard_state,
            base: log.base,
            terms,
            last: log.last().index,
            applied: state.applied,
            configuration: state.members.configuration(),
        };
        let mut core = raft::Raft::new(settings.config_for(state.id, state.timer), recovered, state.id.0, state.now);
        Raft::resume(&mut core, state.members);
        for peer in (1..=MEMBERS_MAX).map(NodeId) {
            core.set_accepts_bound_reads(peer, settings.bound_reads());
        }
        if let Some(bound) = log.lost {
            core.recover_lost_entries(bound);
        }
        core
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

    fn event(decision: &Self::Decision) -> journal::Event {
        decision.into()
    }

    fn name(message: &Message) -> &'static str {
        display::name(&message.body)
    }

    fn describe(names: &mut ContextNames, message: &Message) -> String {
        display::describe(names, message)
    }

    fn is_routine(settings: &Settings, message: &Message) -> bool {
        // A context marks a pending read, except with lease reads, where it may only identify the heartbeat that renews the
        // lease.
        match &message.body {
            Body::Heartbeat { context, .. } | Body::HeartbeatAck { context } => context.is_empty() || settings.lease_reads(),
            _ => false,
        }
    }

    fn command(world: &mut World<Raft>, name: &str, args: &mut Args<'_>) -> Result<bool, Box<dyn Error>> {
        match name {
            "corrupt" => corrupt::corrupt(world, args)?,
            "table" => table::table(world, args)?,
            _ => return Ok(false),
        }
        Ok(true)
    }
}
