//! `cluster 3 [key=value…]`: creates the members, all followers without a leader.

use crate::args::{self, Args, BadArgument};
use crate::member::{Member, StartContext};
use crate::protocol::{CommandResult, Protocol};
use crate::replicated::request;
use crate::reports::Reports;
use crate::world::{UnavailableMember, World};
use checker::Checker;
use consensus::{Input, NodeId, SmallMap};
use core::time::Duration;

/// Maximum cluster size: enough for every scenario, and small enough to display.
pub(crate) const MEMBERS_MAX: u64 = 9;

/// Creates and starts the members.
pub(super) fn cluster<P: Protocol>(world: &mut World<P>, args: &mut Args<'_>) -> CommandResult {
    create_members(world, args)?;
    start_members(world)
}

/// Replaces the world with one whose members have not started yet.
pub(crate) fn create_members<P: Protocol>(
    world: &mut World<P>,
    args: &mut Args<'_>,
) -> CommandResult {
    let given = args.required("a member count")?;
    let count = given.parse().ok().filter(|count| (1..=MEMBERS_MAX).contains(count));
    let count = count.ok_or_else(|| BadArgument::boxed(given, "a member count from 1 to 9"))?;
    let mut settings = P::Settings::default();
    let mut has_detector = false;
    let mut sends_probes = false;
    let mut has_replicas = false;
    let mut seed = None;
    let mut originals = Vec::new();
    let mut timers: SmallMap<NodeId, Duration> = SmallMap::new();
    while let Some((key, value)) = args.any_key() {
        if let Ok(id) = args::node(key) {
            timers.insert(id, args::duration(value)?);
        } else if key == "detector" {
            sends_probes = value == "probes";
            has_detector = sends_probes || args::switch(value)?;
        } else if key == "replica" {
            has_replicas = args::switch(value)?;
        } else if key == "seed" {
            seed = Some(args::number(value)?);
        } else if key == "originals" {
            originals = value.split_whitespace().map(args::node).collect::<Result<_, _>>()?;
        } else if !P::set(&mut settings, key, value)? {
            return Err(BadArgument::boxed(key, "a known setting"));
        }
    }
    if !has_replicas && !originals.is_empty() {
        return Err(BadArgument::boxed("originals", "a cluster with replica=on"));
    }

    let recorder = world.recorder.take();
    let is_muted = world.transcript.is_muted;
    let configuration = P::configuration(&settings, count);
    let reports = Reports::new(has_replicas.then(|| {
        let record = P::checker_record(&settings, &configuration);
        Checker::new(
            count as usize,
            MEMBERS_MAX as usize,
            configuration.clone(),
            record,
            request::op_of,
        )
    }));
    *world = World {
        has_detector,
        sends_probes,
        seed,
        configuration,
        reports,
        recorder,
        ..World::new()
    };
    world.transcript.is_muted = is_muted;

    for id in (1..=count).map(NodeId) {
        // Stagger the default timers by id, so that they fire together only if the script sets them
        // that way.
        let timeout = P::election_timeout(&settings);
        let timer = timers.remove(&id).unwrap_or(timeout + timeout * id.0 as u32 / 10);
        world.members.insert(id, Member::new(id, settings.clone(), has_detector, timer));
    }
    if let Some((id, _)) = timers.first_key_value() {
        return Err(BadArgument::boxed(&id.to_string(), "a member id"));
    }
    for id in originals {
        let member = world.member_mut(id)?;
        member.is_original = true;
        member.has_detector = false;
        member.listens_only_as_leader = P::ORIGINAL_LISTENS_ONLY_AS_LEADER;
    }

    world.settings = settings;
    Ok(())
}

/// Starts and connects all members.
pub(crate) fn start_members<P: Protocol>(world: &mut World<P>) -> CommandResult {
    for id in world.ids() {
        start(world, id)?;
    }
    for id in world.ids() {
        connect(world, id)?;
    }
    Ok(())
}

/// Starts member `id` from its disk.
pub(super) fn start<P: Protocol>(world: &mut World<P>, id: NodeId) -> CommandResult {
    let World { now, seed, sends_probes, .. } = *world;
    let context = StartContext {
        now,
        configuration: &world.configuration,
        seed,
        sends_probes,
        checker: world.reports.checker(),
    };
    world.members.get_mut(&id).ok_or(UnavailableMember::Unknown(id))?.start(&context);
    Ok(())
}

/// Delivers `Connected` to member `id` for each live, reachable peer.
pub(super) fn connect<P: Protocol>(world: &mut World<P>, id: NodeId) -> CommandResult {
    for peer in world.ids() {
        if peer != id && world.member(peer)?.process.is_some() && world.network.can_reach(peer, id)
        {
            let incarnation = world.member(peer)?.incarnation;
            world.step(id, Input::Connected { peer, link: P::LINK, incarnation })?;
        }
    }
    Ok(())
}

/// Delivers `Connected` for member `id` to each running peer that it can reach.
pub(super) fn announce<P: Protocol>(world: &mut World<P>, id: NodeId) -> CommandResult {
    let incarnation = world.member(id)?.incarnation;
    for peer in world.ids() {
        if peer != id && world.member(peer)?.is_running() && world.network.can_reach(id, peer) {
            world.step(peer, Input::Connected { peer: id, link: P::LINK, incarnation })?;
        }
    }
    Ok(())
}
