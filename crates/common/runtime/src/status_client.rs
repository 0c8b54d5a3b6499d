//! A client for `/quorate/status` and `/quorate/journal` of either product.

use crate::page::LinkState;
use http_body_util::{BodyExt, Empty};
use hyper::body::Bytes;
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use journal::StatusEvent;
use serde::Deserialize;
use std::time::Duration;
use tls::{Connector, HttpConnector};

/// How long a member may take to accept a connection.
const PATIENCE: Duration = Duration::from_secs(1);

/// A member's status report.
#[derive(Clone, PartialEq, Eq, Debug, Default, Deserialize)]
pub struct MemberReport {
    /// What it is called. etcd only.
    #[serde(default)]
    pub name: String,
    /// Its id, in hex.
    pub id: String,
    /// Its process.
    #[serde(default)]
    pub pid: u32,
    /// leader, follower, candidate, pre-candidate; ZooKeeper: leader, follower, observer, looking.
    pub role: String,
    /// The term; ZooKeeper's epoch.
    pub term: u64,
    /// The leader's id, in hex, if it knows of one.
    pub leader: Option<String>,
    /// Where it serves clients. ZooKeeper only.
    #[serde(default)]
    pub client: String,
    /// The last entry of its log. etcd only.
    #[serde(default)]
    pub log: u64,
    /// The last entry known to be committed. etcd only.
    #[serde(default)]
    pub commit: u64,
    /// The last entry applied. etcd only.
    #[serde(default)]
    pub applied: u64,
    /// The round of its last election. ZooKeeper only.
    #[serde(default)]
    pub round: i64,
    /// The last transaction applied, as "0x100000003". ZooKeeper only.
    #[serde(default)]
    pub zxid: String,
    /// The last transaction of its log. ZooKeeper only.
    #[serde(default)]
    pub logged: String,
    /// The last one known to be committed. ZooKeeper only.
    #[serde(default)]
    pub committed: String,
    /// What stands between it and the others.
    #[serde(default)]
    pub links: Vec<LinkReport>,
    /// The latest decisions, oldest first.
    #[serde(default)]
    pub decisions: Vec<StatusEvent>,
}

/// A member's report on its link to another member.
#[derive(Clone, PartialEq, Eq, Debug, Deserialize)]
pub struct LinkReport {
    /// The other's id.
    pub id: String,
    /// What is known of it.
    pub state: LinkState,
    /// Grows whenever something was heard over it.
    pub heard: u64,
}

/// Fetches members' status over persistent connections.
#[derive(Clone)]
pub struct StatusClient {
    client: Client<HttpConnector, Empty<Bytes>>,
}

impl StatusClient {
    pub fn new(tls: Connector) -> StatusClient {
        StatusClient { client: Client::builder(TokioExecutor::new()).build(HttpConnector::new(tls, PATIENCE)) }
    }

    /// What the member at this client URL says, if it does so soon.
    pub async fn ask(&self, client_url: &str, patience: Duration) -> Option<MemberReport> {
        serde_json::from_slice(&self.get(client_url, "/quorate/status", patience).await?).ok()
    }

    /// What it has written into its journal. Members of earlier versions do not say it.
    pub async fn journal(&self, client_url: &str, patience: Duration) -> Option<String> {
        String::from_utf8(self.get(client_url, "/quorate/journal", patience).await?.to_vec()).ok()
    }

    async fn get(&self, client_url: &str, path: &str, patience: Duration) -> Option<Bytes> {
        let uri = format!("{client_url}{path}").parse().ok()?;
        let asked = async {
            let answer = self.client.get(uri).await.ok().filter(|answer| answer.status().is_success())?;
            Some(answer.into_body().collect().await.ok()?.to_bytes())
        };
        tokio::time::timeout(patience, asked).await.ok().flatten()
    }
}
