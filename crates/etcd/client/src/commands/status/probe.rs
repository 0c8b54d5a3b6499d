//! Queries one client port, and converts the reports of Go etcd to facts.

use crate::commands::Context;
use crate::connection::endpoint::{Endpoint, http_connector};
use crate::connection::{Client, Session};
use crate::output::EndpointRow;
use etcd_wire::error::KnownError;
use etcd_wire::pb::etcdserverpb::{ResponseHeader, StatusResponse};
use health::{Alarm, Contact, LinkFacts, Member, MemberFacts};
use runtime::integrity::StorageStatus;
use runtime::status_client::StatusClient;
use serde_json::{Value, from_value};
use std::time::{Duration, Instant};

/// The responses of one endpoint.
pub(super) struct Probe {
    pub(super) endpoint: Endpoint,
    pub(super) started: Instant,
    pub(super) session: Option<Session>,
    pub(super) status: anyhow::Result<StatusResponse>,
    /// `/quorate/status`, or null. Unlike the Status RPC it needs no token, which only a voter with
    /// a quorum can issue.
    report: Value,
    /// `/metrics` of a Go member, or empty.
    metrics: String,
}

impl Probe {
    pub(super) async fn run(
        ctx: &Context,
        client: &Client,
        endpoint: &Endpoint,
        timeout: Duration,
    ) -> Probe {
        let started = Instant::now();
        let (result, report) = tokio::join!(
            client.probe(endpoint, timeout),
            endpoint.get_json("/quorate/status", timeout)
        );
        let report = report.unwrap_or_default();
        let (session, status) = match result {
            Ok((session, status)) => (Some(session), Ok(status)),
            Err(error) if report["not_ready"].is_string() => {
                (None, public_status(&report).ok_or(error))
            }
            Err(error) => (None, Err(error)),
        };
        let mut metrics = String::new();
        if status.is_ok()
            && report.is_null()
            && let Ok(tls) = http_connector(&ctx.connection.tls)
        {
            metrics =
                StatusClient::new(tls).metrics(&endpoint.url, timeout).await.unwrap_or_default();
        }
        Probe { endpoint: endpoint.clone(), started, session, status, report, metrics }
    }

    /// Whether a member responded, and did not reject the credentials.
    pub(super) fn is_usable(&self) -> bool {
        let Err(error) = &self.status else { return true };
        let reason = format!("{error:#}");
        let rejections =
            [KnownError::UserEmpty, KnownError::AuthFailed, KnownError::InvalidAuthToken];
        public_status(&self.report).is_some()
            && !rejections.iter().any(|error| reason.contains(error.text()))
    }

    pub(super) fn row(&self) -> EndpointRow {
        let storage = from_value::<StorageStatus>(self.report["storage"].clone());
        EndpointRow {
            endpoint: self.endpoint.url.clone(),
            status: self.status.as_ref().ok().cloned(),
            storage: storage.map(|storage| storage.summary()).unwrap_or_default(),
        }
    }

    /// The member behind the endpoint, with its links to `members`.
    pub(super) fn member(&self, members: &[Member]) -> Option<Member> {
        let status = self.status.as_ref().ok().cloned().or_else(|| public_status(&self.report))?;
        let id = format!("{:x}", status.header.as_ref()?.member_id);
        let facts = from_value::<MemberFacts>(self.report["facts"].clone()).ok();
        let version = match self.report["version"].as_str() {
            Some(version) => format!("Quorate {version}"),
            None => format!("etcd {}", status.version),
        };
        let facts = facts.unwrap_or_else(|| {
            let peers = members.iter().filter(|peer| peer.id != id);
            MemberFacts {
                links: peers.filter_map(|peer| self.link(&id, &peer.id)).collect(),
                ..self.basic_facts(&status)
            }
        });
        let version = Some(version);
        let facts = Some(facts);
        Some(Member {
            id,
            is_voter: !status.is_learner,
            contact: Contact::Responded,
            version,
            facts,
            ..Member::default()
        })
    }

    fn basic_facts(&self, status: &StatusResponse) -> MemberFacts {
        let bytes = |count: i64| (1..i64::MAX).contains(&count).then_some(count.unsigned_abs());
        MemberFacts {
            leader: (status.leader != 0).then(|| format!("{:x}", status.leader)),
            term: status.raft_term,
            applied: Some(status.raft_applied_index),
            alarms: status.errors.iter().filter_map(|error| alarm(error)).collect(),
            size_bytes: bytes(status.db_size),
            // The Status RPC has the quota since etcd 3.6.
            quota_bytes: bytes(status.db_size_quota)
                .or_else(|| bytes(self.metric("etcd_server_quota_backend_bytes")? as i64)),
            ..MemberFacts::default()
        }
    }

    fn link(&self, id: &str, peer: &str) -> Option<LinkFacts> {
        // Only Go etcd has the first metric. It omits the second for a peer that never connected.
        self.metric("go_goroutines")?;
        let active =
            self.metric(&format!(r#"etcd_network_active_peers{{Local="{id}",Remote="{peer}"}}"#));
        // A frozen peer still counts as active, so the metric can only prove that a link is down.
        if active.is_some_and(|count| count > 0.0) {
            return None;
        }
        Some(LinkFacts { peer: peer.to_owned(), is_up: false, ..LinkFacts::default() })
    }

    fn metric(&self, series: &str) -> Option<f64> {
        self.metrics
            .lines()
            .find_map(|line| line.strip_prefix(series)?.strip_prefix(' ')?.parse().ok())
    }
}

/// The fields of the Status RPC that `/quorate/status` also has.
fn public_status(report: &Value) -> Option<StatusResponse> {
    let id = |field: &str| u64::from_str_radix(report[field].as_str()?, 16).ok();
    let raft_term = report["term"].as_u64()?;
    Some(StatusResponse {
        header: Some(ResponseHeader {
            member_id: id("id")?,
            raft_term,
            ..ResponseHeader::default()
        }),
        leader: id("leader").unwrap_or(0),
        raft_term,
        raft_index: report["commit"].as_u64()?,
        raft_applied_index: report["applied"].as_u64()?,
        errors: report["not_ready"].as_str().map(str::to_owned).into_iter().collect(),
        is_learner: report["role"] == "learner",
        ..StatusResponse::default()
    })
}

/// Parses etcd's `memberID:1 alarm:NOSPACE`. The Alarm RPC would need a quorum, and would append to
/// the log.
fn alarm(error: &str) -> Option<Alarm> {
    let field = |name: &str| error.split_whitespace().find_map(|word| word.strip_prefix(name));
    let member: u64 = field("memberID:").map_or(Ok(0), str::parse).ok()?;
    Some(Alarm { alarm: field("alarm:")?.to_owned(), member: format!("{member:x}") })
}
