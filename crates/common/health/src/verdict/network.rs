//! Names that do not resolve, and links that are lossy, slow or down.
//!
//! The links of a member that is down are only a symptom, and are not reported.

use super::{Judgement, MemberState, group_by, latency, links_to, percent, reports};
use crate::{Kind, LinkFacts, Member, Severity};
use std::time::Duration;

const LOST_PACKETS_MIN: u64 = 4;
const LOST_PERCENT_MIN: u128 = 2;
const RECONNECTS_MIN: u64 = 3;
/// Round-trip time that is acceptable with any election timeout.
const ROUND_TRIP_LIMIT_MIN: Duration = Duration::from_millis(100);

/// The highest acceptable round-trip time. etcd's tuning guide asks for an election timeout of ten
/// round trips.
pub fn round_trip_limit(election_timeout: Duration) -> Duration {
    (election_timeout / 10).max(ROUND_TRIP_LIMIT_MIN)
}

impl Judgement<'_> {
    pub(super) fn check_network(&mut self) {
        self.check_names();

        let loss = |views: &[&LinkFacts]| {
            let sum = |count: fn(&LinkFacts) -> u64| {
                views.iter().map(|link| count(link)).fold(0, u64::saturating_add)
            };
            let both_directions = (sum(|link| link.lost_packets), sum(|link| link.sent_packets));
            let counts = views
                .iter()
                .map(|link| (link.lost_packets, link.sent_packets))
                .chain([both_directions]);
            let worst = counts
                .filter(|(lost, _)| *lost >= LOST_PACKETS_MIN)
                .map(|(lost, sent)| percent(lost, sent))
                .max()?;
            (worst >= LOST_PERCENT_MIN && views.iter().any(|link| link.is_up))
                .then_some(worst.min(100) as u64)
        };
        self.check_links(Kind::LossyLink, loss, |ends, percent| {
            format!("lossy link {ends}: {percent}% packet loss")
        });

        let reconnects = |views: &[&LinkFacts]| {
            views
                .iter()
                .map(|link| link.reconnects)
                .max()
                .filter(|count| *count >= RECONNECTS_MIN && loss(views).is_none())
        };
        self.check_links(Kind::LossyLink, reconnects, |ends, count| {
            format!("lossy link {ends}: {count} recent reconnects")
        });

        let timeout_ms =
            reports(self.cluster).filter_map(|(_, facts)| facts.election_timeout_ms).min();
        let limit = round_trip_limit(Duration::from_millis(timeout_ms.unwrap_or(0)));
        let round_trip = |views: &[&LinkFacts]| {
            let best =
                views.iter().filter(|link| link.is_up).filter_map(|link| link.round_trip_us).min();
            best.filter(|micros| Duration::from_micros(*micros) > limit && loss(views).is_none())
        };
        self.check_links(Kind::SlowLink, round_trip, |ends, micros| {
            format!("slow link {ends}: a round trip takes {}", latency(micros))
        });

        let has_known_cause = |views: &[&LinkFacts]| {
            loss(views).is_some() || views.iter().any(|link| link.tls_failure.is_some())
        };
        let down = |views: &[&LinkFacts]| {
            (views.iter().any(|link| !link.is_up) && !has_known_cause(views)).then_some(0)
        };
        self.check_links(Kind::LinkDown, down, |ends, _| format!("no connection {ends}"));
    }

    /// Also covers a member that is down: it may only look so, or its name may keep it from
    /// returning.
    fn check_names(&mut self) {
        let cluster = self.cluster;
        for peer in &cluster.members {
            let failures = reports(cluster)
                .flat_map(|(from, facts)| facts.unresolved_peers.iter().map(move |it| (it, from)));
            let hosts = failures
                .filter(|(unresolved, _)| unresolved.peer == peer.id)
                .map(|(it, from)| (&it.host, from));
            for (host, reporters) in group_by(hosts) {
                let text = format!(
                    "{} cannot resolve {host}, the host name of {}",
                    self.names(&reporters),
                    self.name(peer)
                );
                self.report(Kind::PeerUnresolved, Severity::Warning, &[peer], text);
            }
        }
    }

    /// Reports the links for which `measure` returns a value, grouped by the member that they have
    /// in common.
    fn check_links(
        &mut self,
        kind: Kind,
        measure: impl Fn(&[&LinkFacts]) -> Option<u64>,
        describe: fn(String, u64) -> String,
    ) {
        let cluster = self.cluster;
        let is_running = |member: &&Member| {
            !matches!(self.state(member), MemberState::Down | MemberState::Stalled)
        };
        let running: Vec<&Member> = cluster.members.iter().filter(is_running).collect();
        let view = |from: usize, to: usize| {
            links_to(cluster, running[to]).find(|(member, _)| member.id == running[from].id)
        };
        let mut faulty: Vec<([usize; 2], u64)> = Vec::new();
        for (one, other) in
            (0..running.len()).flat_map(|other| (0..other).map(move |one| (one, other)))
        {
            let views: Vec<_> = view(one, other)
                .into_iter()
                .chain(view(other, one))
                .map(|(_, link)| link)
                .collect();
            faulty.extend(measure(&views).map(|value| ([one, other], value)));
        }
        // In a tie, suspect the follower: a fault at the leader would also affect its other links.
        while let Some(suspect) = faulty.iter().flat_map(|(ends, _)| *ends).max_by_key(|end| {
            (
                faulty.iter().filter(|(ends, _)| ends.contains(end)).count(),
                self.leader != Some(&running[*end].id),
            )
        }) {
            let links: Vec<_> =
                faulty.extract_if(.., |(ends, _)| ends.contains(&suspect)).collect();
            let peers: Vec<_> = links
                .iter()
                .flat_map(|(ends, _)| *ends)
                .filter(|end| *end != suspect)
                .map(|end| running[end])
                .collect();
            let suspect = running[suspect];
            let worst = links.iter().map(|(_, value)| *value).max().unwrap_or(0);
            let (ends, members) = match peers[..] {
                [peer] => {
                    (format!("between {}", self.names(&[suspect, peer])), vec![suspect, peer])
                }
                _ => (
                    format!("from {} to {}", self.name(suspect), self.names(&peers)),
                    vec![suspect],
                ),
            };
            self.report(kind, Severity::Warning, &members, describe(ends, worst));
        }
    }
}
