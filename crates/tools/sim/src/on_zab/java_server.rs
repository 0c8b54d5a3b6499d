//! A server that treats its clients as Java does: it has no failure detector, no session leases and
//! no election hold, so it serves until its leader has been silent for syncLimit. It echoes the
//! pings that it does not know.
//!
//! Checks that a later leader does not expire a session while this server's client trusts it. Java
//! has the same guarantee only if the server lost its leader no later than the quorum did, and no
//! voter has restarted since, so the check has these conditions too.

use super::checked_tree::ZooKeeperStack;
use super::{Zab, session_kinds};
use crate::members::Members;
use crate::plan::Plan;
use crate::world::{World, member_index};
use checker::{Invariant, SharedChecker, ZabRules};
use consensus::{Consensus, Instant, SmallMap};
use std::time::Duration;
use zookeeper_member::ConnectionId;

/// The observations for the check. All times are simulated times.
#[derive(Default)]
pub(super) struct JavaServerRecord {
    /// The epoch in which the Java server serves, and since when.
    serving: Option<(u64, Instant)>,
    /// When a quorum last served in that epoch.
    quorum_at: Instant,
    /// The total number of process starts, and the time of the last one.
    starts: (u64, Instant),
    /// The Java server's last output to each session.
    outputs: SmallMap<i64, SessionOutput>,
    /// The latest epoch in which each session was expired. A leader that is cut off expires it too,
    /// but cannot commit that.
    expired: SmallMap<i64, u64>,
}

#[derive(Clone, Copy)]
struct SessionOutput {
    epoch: u64,
    /// When the server last received from its leader.
    last_contact: Instant,
    trusted_until: Instant,
}

/// Records the Java server's output to a client, which then trusts its locks for two thirds of the
/// session timeout.
pub(super) fn check_java_output(
    world: &mut World<Zab<ZooKeeperStack>>,
    member: usize,
    id: ConnectionId,
) {
    let node = &world.members[member];
    let record = &world.links.java_server;
    let (Some(process), Some((epoch, since))) = (&node.process, record.serving) else { return };
    let Some(&(client, _)) = world.clients.ports[member].clients.get(&id) else { return };
    let session =
        world.clients.session_clients[client].open_session((member, node.incarnation, id));
    let (Some((session, timeout)), Some(contact)) =
        (session, process.protocol.consensus().core().last_leader_contact())
    else {
        return;
    };
    let last_contact = world.time.now() - node.clock.read(world.time.now()).since(contact);
    // By then, every serving voter has received the announcement of this server.
    let is_announced = last_contact >= since + sync_timeout(&world.plan);
    if !is_announced
        || last_contact > record.quorum_at
        || !session_kinds::is_global_session(&world.clients.tree_history, session)
    {
        return;
    }
    world.clients.count_check("replies of a Java server");
    world.links.java_server.outputs.insert(
        session,
        SessionOutput { epoch, last_contact, trusted_until: world.time.now() + timeout * 2 / 3 },
    );
    world.links.java_server.check_one_holder(&world.checker, world.time.now(), session);
}

fn sync_timeout(plan: &Plan<Zab<ZooKeeperStack>>) -> Duration {
    plan.config.zab.tick * plan.config.zab.sync_limit
}

impl JavaServerRecord {
    /// Called after each step of a protocol.
    pub(super) fn observe(
        &mut self,
        members: &Members<Zab<ZooKeeperStack>>,
        plan: &Plan<Zab<ZooKeeperStack>>,
        now: Instant,
    ) {
        let Some(java) = plan.config.java_server else { return };
        let starts = members.iter().map(|member| member.incarnation).sum();
        if self.starts.0 != starts {
            self.starts = (starts, now);
        }
        let core_of = |member: usize| {
            Some(members.get(member)?.process.as_ref()?.protocol.consensus().core())
        };
        let Some(core) = core_of(java).filter(|core| core.last_leader_contact().is_some()) else {
            self.serving = None;
            return;
        };
        let epoch = core.epoch();
        self.serving = self.serving.filter(|serving| serving.0 == epoch).or(Some((epoch, now)));
        if core.configuration().is_quorum(|id| {
            core_of(member_index(id)).is_some_and(|core| core.serving() && core.epoch() == epoch)
        }) {
            self.quorum_at = now;
        }
    }

    /// Records the sessions that the leader `member` has just expired.
    pub(super) fn check_java_sessions(
        &mut self,
        members: &mut Members<Zab<ZooKeeperStack>>,
        checker: &SharedChecker<ZabRules>,
        now: Instant,
        member: usize,
        expired: &[i64],
    ) {
        for &session in expired {
            let epoch = members.process(member).replica.status().epoch;
            let latest = self.expired.get_or_insert_with(session, || epoch);
            *latest = epoch.max(*latest);
            self.check_one_holder(checker, now, session);
        }
    }

    fn check_one_holder(&self, checker: &SharedChecker<ZabRules>, now: Instant, session: i64) {
        let (Some(&output), Some(&epoch)) =
            (self.outputs.get(&session), self.expired.get(&session))
        else {
            return;
        };
        if epoch > output.epoch && now < output.trusted_until && self.starts.1 < output.last_contact
        {
            let detail = format!(
                "session {session:x} expired in epoch {epoch}, but the Java server's reply in \
                 epoch {} is trusted for another {:?}",
                output.epoch,
                output.trusted_until.since(now)
            );
            checker.violate(Invariant::OneLockHolder, detail);
        }
    }
}
