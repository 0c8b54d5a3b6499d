//! Collects the members' facts and request rates while a browser is connected.

use super::super::cluster_view::{ClusterView, Member, serving_leader};
use super::super::flavor::ClusterKind;
use super::super::links::LinkController;
use health::{ClusterFacts, Contact, Product, RequestPoint, Verdict};
use runtime::status_client::StatusClient;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use tokio::sync::watch;

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Timeout for a poll. The member may first wait for a paused peer.
const POLL_TIMEOUT: Duration = Duration::from_secs(3);
/// Time until all members have reported a given second.
const REPORT_DELAY_MS: u64 = 1_000;
const RETENTION_SECONDS: u64 = 60;

/// The latest reports, in the order of the members.
#[derive(Default)]
pub(super) struct Diagnosis(Vec<watch::Receiver<Report>>);

#[derive(Default)]
struct Report {
    facts: Option<ClusterFacts>,
    /// When `facts` were requested.
    requested_at: Option<Instant>,
    /// By Unix second. They outlive the member's process.
    requests: BTreeMap<u64, RequestPoint>,
}

impl Diagnosis {
    /// Starts to poll the next member.
    pub(super) fn add(
        &mut self,
        client: StatusClient,
        url: String,
        is_viewed: impl Fn() -> bool + Send + 'static,
    ) {
        let (sender, receiver) = watch::channel(Report::default());
        self.0.push(receiver);
        tokio::spawn(async move {
            while !sender.is_closed() {
                let mut facts = None;
                let mut requests = None;
                let requested_at = Instant::now();
                if is_viewed() {
                    requests = client.requests(&url, POLL_TIMEOUT).await;
                    facts = client.facts(&url, POLL_TIMEOUT).await;
                }
                sender.send_modify(|report| {
                    report.facts = facts;
                    report.requested_at = Some(requested_at);
                    report.requests.extend(
                        requests.into_iter().flatten().map(|point| (point.wall_ms / 1000, point)),
                    );
                    let latest = report.requests.keys().next_back().copied().unwrap_or(0);
                    report.requests.retain(|second, _| second + RETENTION_SECONDS >= latest);
                });
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        });
    }

    /// Judges the members that the cluster lists, whichever client has added or removed them.
    /// `None` before the first report.
    pub(super) fn verdict(&self, cluster: &ClusterView, links: &LinkController) -> Option<Verdict> {
        let has_facts = self.0.iter().any(|report| report.borrow().facts.is_some());
        if !has_facts && cluster.members.iter().any(Member::responsive) {
            return None;
        }

        let membership = self.membership(cluster);
        let is_listed = |member: &Member| {
            membership.as_ref().is_none_or(|(requested_at, listed)| {
                *requested_at < member.added_at
                    || member.id.is_empty()
                    || listed.iter().any(|entry| entry.id == member.id)
            })
        };
        let supervised = cluster.members.iter().enumerate();
        let mut members: Vec<_> = supervised
            .filter(|(_, member)| !member.removed && is_listed(member))
            .map(|(index, member)| with_process_state(self.entry(index, &member.id), member))
            .collect();
        let listed = membership.into_iter().flat_map(|(_, listed)| listed);
        members.extend(listed.filter(|entry| cluster.is_external(&entry.id)));
        for entry in &mut members {
            mark_broken_links(entry, cluster, links);
        }

        let product =
            if cluster.flavor == ClusterKind::Etcd { Product::Etcd } else { Product::ZooKeeper };
        Some(health::judge(&ClusterFacts::new(product, members)))
    }

    /// The members according to the most advanced member, and the time of the request for them.
    fn membership(&self, cluster: &ClusterView) -> Option<(Instant, Vec<health::Member>)> {
        let reports = cluster.members.iter().zip(&self.0).filter_map(|(member, report)| {
            let status = member.current_report().filter(|_| !member.removed)?;
            let is_complete = !report.borrow().facts.as_ref()?.is_partial;
            is_complete.then_some(((status.term, status.role == "leader", status.applied), report))
        });
        let report = reports.max_by_key(|(progress, _)| *progress)?.1.borrow();
        Some((report.requested_at?, report.facts.as_ref()?.members.clone()))
    }

    /// Prefers a member's own report, because cut links hide members from each other.
    fn entry(&self, index: usize, id: &str) -> health::Member {
        let mut reports = self.0.get(index).into_iter().chain(&self.0);
        let entry = reports.find_map(|report| {
            report.borrow().facts.as_ref()?.members.iter().find(|entry| entry.id == id).cloned()
        });
        entry.unwrap_or(health::Member { is_voter: true, ..Default::default() })
    }

    /// The requests to all members.
    pub(super) fn requests(&self, now_ms: u64) -> Vec<RequestPoint> {
        let end = now_ms.saturating_sub(REPORT_DELAY_MS) / 1000;
        let total = |second: u64| {
            let points: Vec<_> = self
                .0
                .iter()
                .filter_map(|report| report.borrow().requests.get(&second).copied())
                .collect();
            let timed = points
                .iter()
                .filter_map(|point| Some((point.per_second.max(1), point.latency_us?)));
            let (count, micros) = timed.fold((0, 0_u64), |(count, sum), (weight, mean)| {
                (count + weight, sum + weight * mean)
            });
            let per_second = points.iter().map(|point| point.per_second).sum();
            (!points.is_empty()).then(|| RequestPoint {
                wall_ms: (second + 1) * 1000,
                per_second,
                latency_us: micros.checked_div(count),
            })
        };
        (end.saturating_sub(RETENTION_SECONDS)..end).filter_map(total).collect()
    }
}

/// Adds the supervisor's observations, which are more recent than the facts.
fn with_process_state(mut entry: health::Member, member: &Member) -> health::Member {
    entry.id = member.id.clone();
    entry.name = member.name.clone();
    entry.contact = match member.report {
        _ if member.responsive() => Contact::Responded,
        Some(_) => Contact::TimedOut,
        None => Contact::Failed,
    };
    if !member.responsive() {
        entry.facts = None;
    }
    if let Some(report) = member.current_report() {
        let facts = entry.facts.get_or_insert_default();
        facts.leader = serving_leader(report).map(str::to_owned);
        facts.term = report.term;
        // Only ZooKeeper reports a zxid.
        facts.applied = Some(
            u64::from_str_radix(report.zxid.trim_start_matches("0x"), 16).unwrap_or(report.applied),
        );
    }
    entry
}

/// The members take seconds to notice a silent peer, and until then vouch for it.
fn mark_broken_links(entry: &mut health::Member, cluster: &ClusterView, links: &LinkController) {
    let index_of = |id: &str| cluster.members.iter().position(|member| member.id == id);
    let own = index_of(&entry.id);
    for link in entry.facts.iter_mut().flat_map(|facts| &mut facts.links) {
        let Some(peer) = index_of(&link.peer) else { continue };
        let is_cut = own.is_some_and(|own| links.is_cut(own, peer));
        link.is_up &= cluster.members[peer].responsive() && !is_cut;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_are_added_and_latencies_weighted() {
        let reports =
            [(30, Some(100)), (10, Some(500)), (5, None)].map(|(per_second, latency_us)| {
                let requests =
                    BTreeMap::from([(7, RequestPoint { wall_ms: 7_300, per_second, latency_us })]);
                watch::channel(Report { requests, ..Report::default() }).1
            });
        let diagnosis = Diagnosis(reports.into());
        assert_eq!(diagnosis.requests(8_000), []);
        assert_eq!(
            diagnosis.requests(9_000),
            [RequestPoint { wall_ms: 8_000, per_second: 45, latency_us: Some(200) }]
        );
    }
}
