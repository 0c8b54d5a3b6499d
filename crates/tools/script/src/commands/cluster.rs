//! `cluster 3 [key=value…]`: creates the members, all followers without a leader.

use crate::args::{self, Args, BadArgument};
use crate::member::Member;
use crate::protocol::{CommandResult, Protocol};
use crate::world::World;
use consensus::{Input, NodeId, SmallMap};
use core::time::Duration;

/// Maximum cluster size: enough for every scenario, and small enough to display.
pub(crate) const MEMBERS_MAX: u64 = 9;

/// Creates and starts the members.
pub(super) fn cluster<P: Protocol>(world: &mut World<P>, args: &mut Args<'_>) -> CommandResult {
    let given = args.required("a member count")?;
    let count = given.parse().ok().filter(|count| (1..=MEMBERS_MAX).contains(count));
    let count = count.ok_or_else(|| BadArgument::boxed(given, "a member count from 1 to 9"))?;
    let mut settings = P::Settings::default();
    let (mut has_detector, mut sends_probes) = (false, false);
    let mut timers: SmallMap<NodeId, Duration> = SmallMap::new();
    while let Some((key, value)) = args.any_key() {
        if let Ok(id) = args::node(key) {
            timers.insert(id, args::duration(value)?);
        } else if key == "detector" {
            sends_probes = value == "probes";
            has_detector = sends_probes || args::switch(value)?;
        } else if !P::set(&mut settings, key, value)? {
            return Err(BadArgument::boxed(key, "a known setting"));
        }
    }
    let recorder = world.recorder.take();
    *world = World { has_detector, sends_probes, recorder, ..World::new() };
    world.configuration = P::configuration(&settings, count);
    for id in (1..=count).map(NodeId) {
        // Stagger the default timers by id, so that they fire together only if the script sets them that way.
        let timeout = P::election_timeout(&settings);
        let timer = timers.remove(&id).unwrap_or(timeout + timeout * id.0 as u32 / 10);
        world.members.insert(id, Member::new(id, settings.clone(), has_detector, timer));
    }
    if let Some((id, _)) = timers.first_key_value() {
        return Err(BadArgument::boxed(&id.to_string(), "a member id"));
    }
    world.settings = settings;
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
    let (now, configuration) = (world.now, world.configuration.clone());
    world.member_mut(id)?.start(now, &configuration);
    Ok(())
}

/// Delivers `Connected` to member `id` for each live, reachable peer.
pub(super) fn connect<P: Protocol>(world: &mut World<P>, id: NodeId) -> CommandResult {
    for peer in world.ids() {
        if peer != id && world.member(peer)?.core.is_some() && world.network.can_reach(peer, id) {
            let incarnation = world.member(peer)?.incarnation;
            world.step(id, Input::Connected { peer, link: P::LINK, incarnation })?;
        }
    }
    Ok(())
}
