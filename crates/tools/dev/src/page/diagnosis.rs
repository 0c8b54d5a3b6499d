//! Collects the members' facts and request rates while a browser is connected.

use super::super::cluster_view::{ClusterView, Member};
use super::super::flavor::ClusterKind;
use health::{ClusterFacts, Contact, Product, RequestPoint, Verdict};
use runtime::status_client::StatusClient;
use std::collections::BTreeMap;
use std::time::Duration;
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
                if is_viewed() {
                    requests = client.requests(&url, POLL_TIMEOUT).await;
                    facts = client.facts(&url, POLL_TIMEOUT).await;
                }
                sender.send_modify(|report| {
                    report.facts = facts;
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

    /// Judges each member by its own report, because cut links hide members from each other. `None`
    /// before the first report.
    pub(super) fn verdict(&self, cluster: &ClusterView) -> Option<Verdict> {
        let has_facts = self.0.iter().any(|report| report.borrow().facts.is_some());
        if !has_facts && cluster.members.iter().any(Member::responsive) {
            return None;
        }
        let members = cluster.members.iter().zip(&self.0).filter(|(member, _)| !member.removed);
        let members = members.map(|(member, own_report)| {
            let entry = |report: &watch::Receiver<Report>| {
                report
                    .borrow()
                    .facts
                    .as_ref()?
                    .members
                    .iter()
                    .find(|entry| entry.id == member.id)
                    .cloned()
            };
            let reported = entry(own_report).or_else(|| self.0.iter().find_map(entry));
            with_process_state(
                reported.unwrap_or(health::Member { is_voter: true, ..Default::default() }),
                member,
            )
        });
        let product =
            if cluster.flavor == ClusterKind::Etcd { Product::Etcd } else { Product::ZooKeeper };
        Some(health::judge(&ClusterFacts::new(product, members.collect())))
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
    if let (Some(facts), Some(report)) = (&mut entry.facts, &member.report) {
        facts.leader = report.leader.clone();
        facts.term = report.term;
        // Only ZooKeeper reports a zxid.
        facts.applied = Some(
            u64::from_str_radix(report.zxid.trim_start_matches("0x"), 16).unwrap_or(report.applied),
        );
    }
    entry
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
                watch::channel(Report { facts: None, requests }).1
            });
        let diagnosis = Diagnosis(reports.into());
        assert_eq!(diagnosis.requests(8_000), []);
        assert_eq!(
            diagnosis.requests(9_000),
            [RequestPoint { wall_ms: 8_000, per_second: 45, latency_us: Some(200) }]
        );
    }
}
