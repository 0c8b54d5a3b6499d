//! Diagnoses leader changes that began with closed or refused connections.
//!
//! A dead process, a firewall that sends resets and a restarting proxy all look the same to the
//! peers. Only the leader's own journal tells them apart.

use super::super::format_time;
use super::super::interruption::PROBE_DURATION;
use super::LeadershipLossCause;
use super::evidence::{LeadershipEndEvidence, is_deposed};
use journal::{Event, ProbeResult};

impl LeadershipEndEvidence<'_> {
    pub(super) fn connections_failed(&self) -> Option<LeadershipLossCause> {
        let leader = self.leader_name();
        if self.leader_survived() {
            return self.was_rejected();
        }
        // A host that went down resets the old connections when it is back, and a leader that lost
        // its quorum closes the others.
        if self.recent_links().any(|link| !link.is_closed() && link.lost_packets(self.journals)) {
            return None;
        }
        let closed_at =
            self.recent_links().find(|link| link.is_closed()).map(|link| link.noticed_at);
        if closed_at.is_none() && !self.probe_was_refused() {
            return None;
        }
        if !self.journals.has(leader) {
            return Some(self.closed_without_journal());
        }
        if let Some(restart) = self
            .restarted_at()
            .filter(|&restart| closed_at.is_some_and(|closed_at| restart < closed_at))
        {
            let description = format!(
                "the host of {leader} probably lost power or rebooted: the process restarted at {} \
                 before its old connections had closed",
                format_time(restart)
            );
            let advice = format!("check the uptime and the kernel log of {leader}");
            return Some(LeadershipLossCause {
                outage_start: None,
                ..self.cause(description, Some(advice))
            });
        }
        let quorum_note = match &self.restarted_peers()[..] {
            [] => String::new(),
            peers => format!(". There was no quorum until {} restarted", peers.join(", ")),
        };
        // The process was already dead when the first follower noticed.
        let outage_start = self.outage_start.into_iter().chain(closed_at).min();
        Some(LeadershipLossCause { outage_start, ..self.unclean_exit(&quorum_note) })
    }

    fn was_rejected(&self) -> Option<LeadershipLossCause> {
        let leader = self.leader_name();
        // A ZooKeeper leader closes connections itself when it drops a learner or steps down.
        let closed_by_leader_at = self.leader_entries.iter().find_map(|entry| match entry.event {
            _ if is_deposed(entry) => None,
            Event::SteppedDown { .. } | Event::LearnerDropped { .. } => Some(entry.at),
            _ => None,
        });
        let first = self
            .recent_links()
            .filter(|link| link.by_follower.is_some())
            .min_by_key(|link| link.noticed_at)?;
        let closed_at = first.by_follower.filter(|observation| observation.is_closed)?.at;
        (closed_at == first.noticed_at && closed_by_leader_at.is_none_or(|at| closed_at < at)).then(|| {
            let description = format!(
                "connections to {leader} were reset or refused while its process kept running, as \
                 by a firewall or a restarting proxy"
            );
            self.cause(description, Some(format!("check the firewalls and proxies between {leader} and its peers")))
        })
    }

    fn probe_was_refused(&self) -> bool {
        self.recent_links().any(|link| {
            link.probes(self.journals).find(|probe| !probe.by_leader).is_some_and(|probe| {
                // Earlier etcd releases recorded a connection that a proxy closed as `Connected`,
                // but before the timeout.
                let ended_early =
                    !self.ended.is_zookeeper && probe.at < link.noticed_at + PROBE_DURATION / 2;
                probe.result == ProbeResult::Refused
                    || (probe.result == ProbeResult::Connected && ended_early)
            })
        })
    }

    fn closed_without_journal(&self) -> LeadershipLossCause {
        let leader = self.leader_name();
        let or_stepped_down = if self.ended.is_zookeeper { "it stepped down, " } else { "" };
        let description = format!(
            "connections to {leader} were closed or refused. The journals cannot tell whether its \
             process exited, {or_stepped_down}or a firewall or proxy rejected them"
        );
        self.cause(description, Some(format!("check the log of {leader}")))
    }
}
