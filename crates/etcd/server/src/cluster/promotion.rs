//! Promotes a member that was added as a voter once it has caught up, and reports an overdue
//! promotion.

use super::membership::MembershipChangeHandle;
use crate::decision_log::DecisionLogger;
use consensus::NodeId;
use etcd_member::{AutoPromotion, PendingPromotion, PromotionAction};
use journal::Event;
use keyspace::Member;
use runtime::clock::Clock;
use std::time::Duration;
use tokio::time::sleep;
use tracing::{info, warn};

/// Interval between promotion requests to a Go leader.
const REQUEST_INTERVAL: Duration = Duration::from_secs(1);

/// Runs on every member until it stops.
pub(crate) async fn run_auto_promotion(
    membership: MembershipChangeHandle,
    journal: DecisionLogger,
) {
    let clock = Clock::new();
    let shared = &membership.transport.shared;
    let mut promotion = AutoPromotion::new(shared.election_timeout);
    loop {
        sleep(AutoPromotion::SAMPLE_INTERVAL).await;
        // An overloaded replica rejects this read, too.
        let Some(response) = membership.handle.members().await else { continue };
        let learners = membership.shared_status.learners();
        let is_connected = |id| membership.transport.connected().contains_key(&id);
        let pending = promotion.on_sample(clock.now(), &response.members, &learners, is_connected);
        if let Some(pending) = pending {
            execute(&membership, pending).await;
        }
        let overdue = pending
            .filter(|pending| pending.is_overdue)
            .map(|pending| describe_overdue(pending.member));
        shared.metrics.promotion_overdue(overdue.is_some());
        if membership.shared_status.overdue_promotion() != overdue {
            membership.shared_status.set_overdue_promotion(overdue.clone());
            if let (Some(warning), Some(pending)) = (overdue, pending) {
                journal.warn(
                    Event::PromotionOverdue { peer: NodeId(pending.member.id).to_string() },
                    warning,
                );
            }
        }
    }
}

async fn execute(
    membership: &MembershipChangeHandle,
    PendingPromotion { member, action, .. }: PendingPromotion<'_>,
) {
    match action {
        PromotionAction::Wait => {}
        PromotionAction::DeferToLeader => {
            let leader = membership.shared_status.status().leader;
            let peers = membership.transport.link_reports();
            if let Some(leader) =
                peers.into_iter().find(|peer| peer.is_go && leader == Some(peer.id))
            {
                let _ = membership.forward_promote(leader.id, member.id, None).await;
                sleep(REQUEST_INTERVAL).await;
            }
        }
        PromotionAction::Promote => match membership.promote_local(member.id, |_| true, None).await
        {
            Ok(_) => info!(member = member.name, "promoted a caught-up learner to voter"),
            Err(reason) => {
                warn!(member = member.name, ?reason, "failed to promote a caught-up learner")
            }
        },
    }
}

fn describe_overdue(member: &Member) -> String {
    let advice = if member.name.is_empty() {
        "Start it, and check that it can reach the leader"
    } else {
        "Check its process, network and disk, or promote it with `member promote`"
    };
    format!(
        "promotion overdue: member {:x} was added as a voter, but has not caught up and does not \
         vote yet. {advice}",
        member.id
    )
}
