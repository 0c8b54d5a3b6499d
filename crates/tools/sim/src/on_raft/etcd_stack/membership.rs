//! Runs [`MembershipCheck`] and [`AutoPromotion`] as the etcd server does, and checks their
//! decisions.

use super::checked_keyspace::{KeyspaceRequest, peer_urls};
use super::server::EtcdEvent;
use super::{EtcdStack, EtcdWorld};
use crate::feature::Feature;
use crate::members::Members;
use crate::on_raft::{Raft, operator};
use crate::world::{id, member_index};
use checker::{Invariant, MemberChange};
use consensus::{Configuration, Instant, NodeId, SmallMap, StateMachine};
use etcd_member::{AutoPromotion, LearnerLimit, LearnerProgress, MembershipCheck, PromotionAction};
use keyspace::{Command, Member};
use std::collections::VecDeque;
use std::time::Duration;

/// Minimum age of the connection to a healthy peer, according to etcd.
const HEALTHY_AGE: Duration = Duration::from_secs(5);
/// Maximum number of consecutive samples in which a learner has the whole log and is not promoted.
const IN_SYNC_SAMPLES_MAX: u32 = 2;

/// The membership state of one process.
#[derive(Default)]
pub(super) struct SimMembership {
    promotion: Option<AutoPromotion>,
    /// For each peer: the generation of its link, and the first sample that found it connected.
    links: SmallMap<usize, (u64, Instant)>,
    /// Local time and commit index of the samples within an election timeout of the last one.
    commits: VecDeque<(Instant, u64)>,
    in_sync_samples: u32,
}

pub(super) fn schedule_membership_sample(world: &mut EtcdWorld, member: usize) {
    if world.plan.joins_max > 0 && world.plan.uses(Feature::MembershipChecks) {
        let incarnation = world.members[member].incarnation;
        world.clients.schedule(
            &mut world.time,
            AutoPromotion::SAMPLE_INTERVAL,
            EtcdEvent::SampleMembership { member, incarnation },
        );
    }
}

/// See [`crate::on_raft::Stack::admit_change`]. After the faults, the operator forces its pending
/// changes.
pub(super) fn admit_change(
    world: &mut EtcdWorld,
    member: usize,
    change: MemberChange,
    request: &mut KeyspaceRequest,
) -> bool {
    if !world.faults.is_active()
        || !world.plan.uses(Feature::MembershipChecks)
        || matches!(change, MemberChange::RegisterInitial(_))
    {
        return true;
    }
    // A follower forwards a promotion.
    let member = world
        .checker
        .leader()
        .filter(|_| matches!(change, MemberChange::Promote(_)))
        .unwrap_or(member);
    let Some(members) = applied_members(&world.members, member) else { return false };
    let check = MembershipCheck {
        strict: world.clients.rng.one_in(1, 2),
        ..strict_check(world, member, &members)
    };
    let decision = match change {
        MemberChange::Add(id) => {
            check.add(id.0, peer_urls(id), world.clients.rng.one_in(1, 4), learner_limit(1))
        }
        MemberChange::Remove(id) => check.remove(id.0),
        MemberChange::Promote(id) => {
            let is_automatic =
                members.iter().any(|member| member.id == id.0 && member.becomes_voter);
            if is_automatic && world.clients.rng.one_in(3, 4) {
                return false;
            }
            check.promote(
                id.0,
                learners(&mut world.members, member)
                    .iter()
                    .any(|learner| learner.id == id && learner.is_in_sync()),
            )
        }
        MemberChange::RegisterInitial(_) => unreachable!("handled above"),
    };
    match decision {
        // The operator adds no member that votes at once, because that could cost the quorum.
        Ok(keyspace::MemberChange::Add(_)) | Err(_) => false,
        Ok(change) => {
            request.command = Command::Member(change);
            true
        }
    }
}

pub(super) fn on_membership_sample(world: &mut EtcdWorld, member: usize) {
    schedule_membership_sample(world, member);
    let Some(members) = applied_members(&world.members, member) else { return };
    let check = strict_check(world, member, &members);
    if world.faults.is_active() && members.iter().any(|listed| listed.id == id(member).0) {
        world.clients.keyspace_checker.borrow_mut().count("membership checks");
        if let Err(detail) = check_decisions(&check) {
            world.violate(Invariant::ChangesKeepQuorum, format!("m{} {detail}", member + 1));
        }
    }
    if let Some(learner) = sample_promotion(world, member, &check)
        && check.promote(learner.0, true).is_ok()
    {
        world.clients.keyspace_checker.borrow_mut().count("automatic promotions");
        operator::propose_automatic_change(world, member, MemberChange::Promote(learner));
    }
}

/// Returns the learner to promote, if any.
fn sample_promotion(
    world: &mut EtcdWorld,
    member: usize,
    check: &MembershipCheck<'_>,
) -> Option<NodeId> {
    let now = world.members[member].clock.read(world.time.now());
    let timeout = world.plan.config.election_timeout;
    let learners = learners(&mut world.members, member);
    let state = &mut world.clients.servers[member].membership;
    let required = state.commits.front().map_or(0, |&(_, commit)| commit);
    state.commits.retain(|&(at, _)| now.since(at) <= timeout);
    state.commits.push_back((now, world.checker.borrow().members[member].commit));
    let in_sync_samples = std::mem::take(&mut state.in_sync_samples);
    let promotion = state.promotion.get_or_insert_with(|| AutoPromotion::new(timeout));
    let pending = promotion
        .on_sample(now, check.members, &learners, |id| check.connected.contains_key(&id))?;
    let learner = NodeId(pending.member.id);
    if pending.action == PromotionAction::Promote {
        let synced = world.checker.borrow().members[member_index(learner)].synced;
        if synced < required && !world.faults.corrupted_members.contains(&member_index(learner)) {
            let detail = format!(
                "m{} is promoted at index {synced}, but {required} was committed a timeout ago",
                learner.0
            );
            world.violate(Invariant::PromotionAwaitsCatchUp, detail);
        }
        return Some(learner);
    }
    let has_whole_log =
        learners.iter().any(|progress| progress.id == learner && progress.matched == progress.last);
    if has_whole_log && check.connected.contains_key(&learner) && !pending.member.name.is_empty() {
        state.in_sync_samples = in_sync_samples + 1;
        if state.in_sync_samples > IN_SYNC_SAMPLES_MAX {
            world.violate(
                Invariant::PromotionAwaitsCatchUp,
                format!("m{} has the whole log, but is not promoted", learner.0),
            );
        }
    }
    None
}

/// `None` until the member has applied the registration of all initial members.
fn applied_members(members: &Members<Raft<EtcdStack>>, member: usize) -> Option<Vec<Member>> {
    let machine = members[member].process.as_ref()?.replica.machine();
    machine.configuration().map(|_| machine.inner.members().cloned().collect())
}

fn strict_check<'a>(
    world: &mut EtcdWorld,
    member: usize,
    members: &'a [Member],
) -> MembershipCheck<'a> {
    let server = &mut world.clients.servers[member];
    let mut connected = SmallMap::new();
    for peer in 0..world.members.len() {
        let link = world.links.end(peer, member).link;
        if link.is_up() {
            let known = server
                .membership
                .links
                .get(&peer)
                .filter(|(generation, _)| *generation == link.generation());
            let since = known.map_or(world.time.now(), |&(_, since)| since);
            server.membership.links.insert(peer, (link.generation(), since));
            connected.insert(id(peer), world.time.now().since(since));
        }
    }
    MembershipCheck { local_id: id(member), members, connected, strict: true }
}

fn learners(members: &mut Members<Raft<EtcdStack>>, member: usize) -> Vec<LearnerProgress> {
    let raft = members.process(member).protocol.consensus().core();
    let learners = raft.progress().filter(|(id, _)| raft.configuration().learners.contains(id));
    learners
        .map(|(id, progress)| LearnerProgress {
            id,
            matched: progress.matched(),
            last: raft.last().index,
        })
        .collect()
}

/// Judges the decision on every possible change of the voters by the resulting configuration. This
/// includes the dangerous changes that the operator never requests.
fn check_decisions(check: &MembershipCheck<'_>) -> Result<(), String> {
    let voters =
        || check.members.iter().filter(|member| !member.is_learner).map(|member| NodeId(member.id));
    let age = |id: NodeId| {
        if id == check.local_id { Some(Duration::MAX) } else { check.connected.get(&id).copied() }
    };
    let is_healthy = |id: NodeId| age(id) >= Some(HEALTHY_AGE);
    let is_flawless = check.members.iter().all(|member| {
        is_healthy(NodeId(member.id)) && !member.name.is_empty() && !member.is_learner
    });
    let judge = |is_accepted: bool, after: Configuration| {
        let has_quorum = !after.voters.is_empty() && after.is_quorum(is_healthy);
        if is_accepted && !has_quorum || !is_accepted && is_flawless && voters().count() >= 3 {
            let verdict = if is_accepted { "accepts" } else { "rejects" };
            return Err(format!(
                "{verdict} a change to voters {:?} with connections {:?}",
                after.voters, check.connected
            ));
        }
        Ok(())
    };
    // Removing a disconnected voter never makes matters worse.
    for removed in voters().filter(|&voter| age(voter).is_some()) {
        judge(
            check.remove(removed.0).is_ok(),
            Configuration::of(voters().filter(|&voter| voter != removed)),
        )?;
    }
    let added = NodeId(u64::MAX);
    judge(
        check.add(added.0, Vec::new(), false, learner_limit(0)).is_ok(),
        Configuration::of(voters().chain([added])),
    )
}

fn learner_limit(learners_max: usize) -> LearnerLimit {
    LearnerLimit::new(learners_max, None, false, false)
}
