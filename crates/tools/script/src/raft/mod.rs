//! The script [`Protocol`] implementation for Raft.

mod settings;
mod table;
mod words;

use crate::args::Args;
use crate::members::ClusterMembership;
use crate::protocol::{Protocol, RecoveredState};
use crate::world::World;
use bytes::Bytes;
use consensus::{Consensus as _, Instant, Output};
use core::time::Duration;
use raft::{Body, Joint, Message, Recovered};
use settings::Settings;
use std::error::Error;
use words::ContextNames;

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
    type Beside = ();
    type Kept = ();

    const EPOCH: &'static str = "term";

    fn set(settings: &mut Settings, key: &str, value: &str) -> Result<bool, Box<dyn Error>> {
        settings.set(key, value)
    }

    fn patience(settings: &Settings) -> Duration {
        settings.election_timeout()
    }

    fn start(settings: &Settings, found: RecoveredState<'_, ()>) -> raft::Raft {
        let log = found.disk;
        let mut terms: Vec<(u64, u64)> = Vec::new();
        for entry in &log.entries {
            if terms.last().is_none_or(|&(_, term)| term != entry.position.epoch) {
                terms.push((entry.position.index, entry.position.epoch));
            }
        }
        let recovered = Recovered {
            promise: log.promise,
            base: log.base,
            terms,
            last: log.last().index,
            applied: found.applied,
            configuration: found.members.configuration(),
        };
        let mut core = raft::Raft::new(settings.of(found.id, found.timer), recovered, found.id.0, found.now);
        Raft::resume(&mut core, found.members);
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
        words::name(&message.body)
    }

    fn tell(names: &mut ContextNames, message: &Message) -> String {
        words::tell(names, message)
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
            "table" => table::table(world, args)?,
            _ => return Ok(false),
        }
        Ok(true)
    }
}
