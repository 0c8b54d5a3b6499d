//! Promotes a member that was added as a voter once it has caught up, and reports an overdue promotion.

use super::membership::MembershipChangeHandle;
use crate::decision_log::DecisionLogger;
use consensus::{Instant, NodeId};
use etcd_member::CatchUp;
use journal::Event;
use keyspace::Member;
use runtime::clock::Clock;
use std::time::Duration;
use tokio::time::sleep;
use tracing::{info, warn};

/// Interval between samples of the new member's progress.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(200);
/// Interval between promotion requests to a Go leader.
const REQUEST_INTERVAL: Duration = Duration::from_secs(1);

/// Runs on every member until it stops.
pub(crate) async fn run_auto_promotion(membership: MembershipChangeHandle, journal: DecisionLogger) {
    let (clock, shared) = (Clock::new(), &membership.transport.shared);
    let mut pending: Option<(u64, CatchUp)> = None;
    loop {
        sleep(SAMPLE_INTERVAL).await;
        // An overloaded replica rejects this read, too.
        let Some(response) = membership.handle.members().await else { continue };
        let mut overdue = None;
        if let Some(member) = response.members.iter().find(|member| member.becomes_voter) {
            pending.take_if(|(id, _)| *id != member.id);
            let (_, catch_up) = pending.get_or_insert_with(|| (member.id, CatchUp::new(clock.now(), shared.election_timeout)));
            overdue = catch_up.is_overdue(clock.now()).then(|| describe_overdue(member));
            try_promote(&membership, member, catch_up, clock.now()).await;
        }
        shared.metrics.promotion_overdue(overdue.is_some());
        if membership.shared_status.overdue_promotion() != overdue {
            membership.shared_status.set_overdue_promotion(overdue.clone());
            if let (Some(warning), Some((id, _))) = (overdue, &pending) {
                journal.warn(Event::PromotionOverdue { peer: NodeId(*id).to_string() }, warning);
            }
        }
    }
}

async fn try_promote(membership: &MembershipChangeHandle, member: &Member, catch_up: &mut CatchUp, now: Instant) {
    if member.name.is_empty() {
        // The member has not published its attributes yet.
        return;
    }
    let (id, transport) = (NodeId(member.id), &membership.transport);
    let progress = membership.shared_status.learners().into_iter().find(|learner| learner.id == id);
    let Some(progress) = progress.filter(|_| transport.connected().contains_key(&id)) else {
        catch_up.interrupt();
        // A Go leader does not know that the member is to become a voter.
        let leader = membership.shared_status.status().leader;
        if let Some(leader) = transport.link_reports().into_iter().find(|peer| peer.is_go && leader == Some(peer.id)) {
            let _ = membership.forward_promote(leader.id, member.id).await;
            sleep(REQUEST_INTERVAL).await;
        }
        return;
    };
    if catch_up.on_progress(now, progress.matched, progress.last) {
        match membership.promote_local(member.id, |_| true).await {
            Ok(_) => info!(member = member.name, "promoted a caught-up learner to voter"),
            Err(reason) => warn!(member = member.name, ?reason, "failed to promote a caught-up learner"),
        }
        catch_up.interrupt();
    }
}

fn describe_overdue(member: &Member) -> String {
    let advice = if member.name.is_empty() {
        "Start it, check that it can reach the leader, or remove it"
    } else {
        "Check its process, network and disk, promote it with `member promote`, or remove it"
    };
    format!(
        "promotion overdue: member {:x} was added as a voter, but has not caught up and does not vote yet. {advice}",
        member.id
    )
}
