//! Samples this server's state for [`replica::Availability`], and disconnects the clients when it
//! withdraws.

use super::Clients;
use health::{ClusterFacts, Contact, Member, MemberFacts};
use replica::{Availability, Impairment, PeerAbility, SpaceLevel};
use runtime::withdrawal::log_change;
use std::rc::Rc;
use std::time::Duration;
use tokio::time::timeout;
use zookeeper_member::{Connections, disk_impairment};

/// Interval between samples while the server does not serve, and the maximum age of the peers'
/// facts.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(250);
/// Age of a pending sync from which its server is not relied on.
const SUSPECT_SYNC_AGE: Duration = Duration::from_secs(1);

/// Runs for the server's lifetime.
pub(super) async fn monitor(clients: Rc<Clients>) {
    let core = &clients.core;
    let mut availability = Availability::new(Duration::ZERO);
    let is_hold_stalled = || clients.connections().is_hold_stalled(sync_age(&clients));
    loop {
        let mut peers = PeerAbility::default();
        if impairment(&clients).is_some() || is_hold_stalled() {
            peers = peer_ability(
                &core.health.ensemble.get(SAMPLE_INTERVAL).await.cluster,
                &core.config().id.to_string(),
            );
        }

        // The server may have recovered while it waited for its peers.
        let withdrawal = availability.decide(core.clock().now(), impairment(&clients), peers);
        log_change(clients.withdrawal.send_replace(withdrawal), withdrawal);
        if withdrawal.is_some() || peers.has_quorum() && is_hold_stalled() {
            clients.with_view(Connections::withdraw);
        }

        let interval = if core.serving() { Duration::MAX } else { SAMPLE_INTERVAL };
        let _ = timeout(interval, clients.serving_changed.notified()).await;
    }
}

fn impairment(clients: &Clients) -> Option<Impairment> {
    let storage = clients.core.shared.integrity().status();
    let space =
        SpaceLevel::ALL.into_iter().rfind(|&level| storage.has_reached(level)).unwrap_or_default();
    disk_impairment(clients.core.serving(), space)
}

fn sync_age(clients: &Clients) -> Duration {
    Duration::from_micros(clients.core.shared.recorders.sync.facts().pending_us)
}

/// Java reports no facts, but exits if its disk is full.
fn peer_ability(cluster: &ClusterFacts, me: &str) -> PeerAbility {
    let is_impaired = |facts: &MemberFacts| {
        let is_stalled = facts
            .sync
            .is_some_and(|sync| Duration::from_micros(sync.pending_us) >= SUSPECT_SYNC_AGE);
        is_stalled || facts.is_disk_full && facts.leader.is_none()
    };
    let is_able = |member: &&Member| {
        !matches!(member.contact, Contact::Failed | Contact::TimedOut)
            && !member.facts.as_ref().is_some_and(is_impaired)
    };

    let voters =
        cluster.members.iter().filter(|member| member.is_voter && member.weight != Some(0));
    let able_other_voters = voters.clone().filter(|member| member.id != me).filter(is_able).count();
    PeerAbility { voters: voters.count(), able_other_voters, ..PeerAbility::default() }
}
