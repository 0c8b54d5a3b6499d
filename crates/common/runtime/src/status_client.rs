//! A client for the public routes under `/quorate/` of either product.

use crate::http_client::{self, GetError};
use crate::page::LinkState;
use health::{ClusterFacts, RequestPoint};
use http_body_util::Empty;
use hyper::body::Bytes;
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use journal::StatusEvent;
use serde::Deserialize;
use std::time::Duration;
use tls::{Connector, HttpConnector};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// A member's status report.
#[derive(Clone, PartialEq, Eq, Debug, Default, Deserialize)]
pub struct MemberReport {
    /// Member name. etcd only.
    #[serde(default)]
    pub name: String,
    /// Member id, in hex.
    pub id: String,
    /// Process id.
    #[serde(default)]
    pub pid: u32,
    /// leader, follower, candidate, pre-candidate; ZooKeeper: leader, follower, observer, looking.
    pub role: String,
    /// The Raft term or Zab epoch.
    pub term: u64,
    /// The leader's id in hex, if known.
    pub leader: Option<String>,
    /// Client address. ZooKeeper only.
    #[serde(default)]
    pub client: String,
    /// Last log index. etcd only.
    #[serde(default)]
    pub log: u64,
    /// Commit index. etcd only.
    #[serde(default)]
    pub commit: u64,
    /// Applied index. etcd only.
    #[serde(default)]
    pub applied: u64,
    /// Latest election round. ZooKeeper only.
    #[serde(default)]
    pub round: i64,
    /// Last applied zxid, such as "0x100000003". ZooKeeper only.
    #[serde(default)]
    pub zxid: String,
    /// Last logged zxid. ZooKeeper only.
    #[serde(default)]
    pub logged: String,
    /// Last zxid known to be committed. ZooKeeper only.
    #[serde(default)]
    pub committed: String,
    /// Links to peers.
    #[serde(default)]
    pub links: Vec<LinkReport>,
    /// The latest decisions, oldest first.
    #[serde(default)]
    pub decisions: Vec<StatusEvent>,
}

/// A member's report on its link to another member.
#[derive(Clone, PartialEq, Eq, Debug, Deserialize)]
pub struct LinkReport {
    /// The peer's id.
    pub id: String,
    /// Last known state.
    pub state: LinkState,
    /// Activity counter. Increases whenever a message is received.
    pub heard: u64,
}

/// Why a member's status cannot be fetched.
#[derive(Debug, thiserror::Error)]
pub enum StatusError {
    #[error("timed out")]
    Timeout,
    #[error(transparent)]
    Request(#[from] GetError),
    #[error("the response is not a member's status")]
    InvalidResponse,
}

/// Fetches members' status over persistent connections.
#[derive(Clone)]
pub struct StatusClient {
    client: Client<HttpConnector, Empty<Bytes>>,
}

impl StatusClient {
    pub fn new(tls: Connector) -> StatusClient {
        StatusClient {
            client: Client::builder(TokioExecutor::new())
                .build(HttpConnector::new(tls, CONNECT_TIMEOUT)),
        }
    }

    /// Fetches a member's status. Returns `None` on error or timeout.
    pub async fn status(&self, client_url: &str, timeout: Duration) -> Option<MemberReport> {
        self.try_status(client_url, timeout).await.ok()
    }

    /// Like [`Self::status`], with the reason for a failure.
    pub async fn try_status(
        &self,
        client_url: &str,
        timeout: Duration,
    ) -> Result<MemberReport, StatusError> {
        let body = self.try_get(client_url, "/quorate/status", timeout).await?;
        serde_json::from_slice(&body).map_err(|_| StatusError::InvalidResponse)
    }

    /// Fetches a member's facts about its cluster.
    pub async fn facts(&self, client_url: &str, timeout: Duration) -> Option<ClusterFacts> {
        serde_json::from_slice(&self.get(client_url, "/quorate/facts", timeout).await?).ok()
    }

    /// Fetches the request rates and latencies that a member's status page plots.
    pub async fn requests(&self, client_url: &str, timeout: Duration) -> Option<Vec<RequestPoint>> {
        #[derive(Deserialize)]
        struct View {
            requests: Vec<RequestPoint>,
        }
        let event = self.get(client_url, "/quorate/events", timeout).await?;
        let json = std::str::from_utf8(&event)
            .ok()?
            .lines()
            .find_map(|line| line.strip_prefix("data: "))?;
        Some(serde_json::from_str::<View>(json).ok()?.requests)
    }

    /// Fetches a member's journal.
    pub async fn journal(&self, client_url: &str, timeout: Duration) -> Option<String> {
        String::from_utf8(self.get(client_url, "/quorate/journal", timeout).await?.to_vec()).ok()
    }

    /// Fetches a member's Prometheus metrics.
    pub async fn metrics(&self, client_url: &str, timeout: Duration) -> Option<String> {
        String::from_utf8(self.get(client_url, "/metrics", timeout).await?.to_vec()).ok()
    }

    async fn get(&self, client_url: &str, path: &str, timeout: Duration) -> Option<Bytes> {
        self.try_get(client_url, path, timeout).await.ok()
    }

    async fn try_get(
        &self,
        client_url: &str,
        path: &str,
        timeout: Duration,
    ) -> Result<Bytes, StatusError> {
        let url = format!("{client_url}{path}");
        let request = http_client::get(&self.client, &url, usize::MAX);
        let result =
            tokio::time::timeout(timeout, request).await.map_err(|_| StatusError::Timeout)?;
        Ok(result?)
    }
}
