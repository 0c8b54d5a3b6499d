//! The configuration of a member.

use crate::auth::TokenKind;
use etcd_wire::bootstrap::MemberSpec;
use etcd_wire::url::{Address, Url};
use std::net::SocketAddr;
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::time::Duration;
use tls::Settings;

/// With so many bytes of answers on their way, no more large ones are made; with twice as many, none.
/// The answer to an applied write goes on regardless: it is too late to refuse it.
pub(crate) const UNSENT_BYTES_MAX: usize = 512 << 20;

/// One member's settings, already validated. Names and defaults are those of etcd's flags.
#[derive(Clone, Debug)]
pub struct Config {
    /// This member's name: which of `initial_cluster` it is.
    pub name: String,
    /// Where everything durable of this member lives.
    pub data_dir: PathBuf,
    /// Where its log lives, if apart from that.
    pub wal_dir: Option<PathBuf>,
    /// Where it listens for other members.
    pub listen_peer_urls: Vec<Url>,
    /// Where it listens for clients, gRPC and HTTP.
    pub listen_client_urls: Vec<Url>,
    /// Where it listens for clients that speak plain HTTP. With any, `listen_client_urls` is for gRPC only.
    pub listen_client_http_urls: Vec<Url>,
    /// Where it answers `/metrics` and `/health` and nothing else, beside the client URLs.
    pub listen_metrics_urls: Vec<Url>,
    /// Where other members find it. Hashed into its id.
    pub initial_advertise_peer_urls: Vec<Url>,
    /// Where clients find it.
    pub advertise_client_urls: Vec<Url>,
    /// Every member of a new cluster, this one among them: its name and its peer URLs.
    pub initial_cluster: Vec<MemberSpec>,
    /// Hashed into the ids, so that two clusters on the same machines do not meet.
    pub initial_cluster_token: String,
    /// Whether the cluster is to be founded or joined.
    pub initial_cluster_state: ClusterState,
    /// Found the cluster although a member that is back has data and no quorum.
    pub found_anew: bool,
    /// Go on without the other members, if this one has data.
    pub force_new_cluster: bool,
    /// Refuse changes of the members that would lose the quorum.
    pub strict_reconfig_check: bool,
    /// How often a leader says that it leads.
    pub heartbeat_interval: Duration,
    /// A follower that heard nothing for one to two times this stands for election.
    pub election_timeout: Duration,
    /// Ask before standing for election.
    pub pre_vote: bool,
    /// Stand for election at once when the leader's process is seen to be gone.
    pub early_election: bool,
    /// The log is cut after this many applied entries, if not earlier.
    pub snapshot_count: u64,
    /// How many entries stay in the log when it is cut, for members that lag.
    pub snapshot_catchup_entries: u64,
    /// The largest request that a client may write.
    pub max_request_bytes: usize,
    /// The most operations in one level of a transaction.
    pub max_txn_ops: usize,
    /// Origins whose web pages may call; `*`, or nothing: all.
    pub cors: Vec<String>,
    /// Host names under which plain HTTP may call; `*`, or nothing: all.
    pub host_whitelist: Vec<String>,
    /// Serve gRPC as JSON over HTTP, too.
    pub json_gateway: bool,
    /// The most requests that one client connection may have open.
    pub max_concurrent_streams: u32,
    /// How long an idle client connection is left before it is asked for a sign of life.
    pub grpc_keepalive_interval: Duration,
    /// How long that sign may take.
    pub grpc_keepalive_timeout: Duration,
    /// How many bytes of history a member holds before it refuses to store more; `None`: no bound.
    pub quota_backend_bytes: Option<u64>,
    /// How much history the leader keeps when it compacts by itself; `None`: it does not.
    pub auto_compaction: Option<Retention>,
    /// Do not start if the history here is another than the other members'.
    pub initial_corrupt_check: bool,
    /// How often a leader compares the whole history with the other members'; `None`: as often as it costs next to nothing.
    pub corrupt_check_time: Option<Duration>,
    /// How often a leader compares the checksums of compactions with the other members'.
    pub compact_hash_check_time: Duration,
    /// Count for each RPC how long it took.
    pub extensive_metrics: bool,
    /// How members know again who has logged in.
    pub auth_token: TokenKind,
    /// A token that says nothing by itself is forgotten when it was not used for so long.
    pub auth_token_ttl: Duration,
    /// The work of making and comparing a password's hash is doubled so many times: 4 to 31.
    pub bcrypt_cost: u32,
    /// How often idle watches get a progress notification, if they asked for it.
    pub watch_progress_notify_interval: Duration,
    /// With so many bytes of answers that clients have not taken yet, no more large ones are made; with twice as many, none.
    pub unsent_bytes_max: usize,
    /// `--threads`: how many threads serve clients. With more than one, the state machine has its own as well.
    pub threads: NonZeroUsize,
    /// How clients' ports speak TLS, and with whom.
    pub client_tls: Settings,
    /// The same for connections between members, both incoming and outgoing.
    pub peer_tls: Settings,
    /// Without a certificate for clients, make one that is good for so long.
    pub client_auto_tls: Option<Duration>,
    /// Without a certificate for members, make one that is good for so long.
    pub peer_auto_tls: Option<Duration>,
    /// How long the member must be below its quota before it clears the NOSPACE alarm automatically.
    pub alarm_patience: Duration,
    /// Replaces the real disk in tests.
    pub test_disk: Option<fn(&std::path::Path) -> storage::Disk>,
}

/// Whether a cluster is founded or joined.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ClusterState {
    /// All members start together.
    New,
    /// The cluster runs already.
    Existing,
}

impl Config {
    /// etcd's defaults for a cluster of one.
    pub fn new(name: &str, data_dir: impl Into<PathBuf>) -> Config {
        let client = vec![local(2379)];
        let peer = vec![local(2380)];
        Config {
            name: name.to_owned(),
            data_dir: data_dir.into(),
            wal_dir: None,
            listen_peer_urls: peer.clone(),
            listen_client_urls: client.clone(),
            listen_client_http_urls: Vec::new(),
            listen_metrics_urls: Vec::new(),
            initial_advertise_peer_urls: peer.clone(),
            advertise_client_urls: client,
            initial_cluster: vec![MemberSpec { name: name.to_owned(), peer_urls: peer }],
            initial_cluster_token: "etcd-cluster".to_owned(),
            initial_cluster_state: ClusterState::New,
            found_anew: false,
            force_new_cluster: false,
            strict_reconfig_check: true,
            heartbeat_interval: Duration::from_millis(100),
            election_timeout: Duration::from_millis(1000),
            pre_vote: true,
            early_election: true,
            snapshot_count: 100_000,
            snapshot_catchup_entries: 5_000,
            max_request_bytes: 1_572_864,
            max_txn_ops: 128,
            cors: Vec::new(),
            host_whitelist: Vec::new(),
            json_gateway: true,
            max_concurrent_streams: u32::MAX,
            grpc_keepalive_interval: Duration::from_secs(2 * 60 * 60),
            grpc_keepalive_timeout: Duration::from_secs(20),
            quota_backend_bytes: None,
            auto_compaction: None,
            initial_corrupt_check: false,
            corrupt_check_time: None,
            compact_hash_check_time: Duration::from_secs(60),
            extensive_metrics: false,
            auth_token: TokenKind::Simple,
            auth_token_ttl: Duration::from_secs(300),
            bcrypt_cost: 10,
            watch_progress_notify_interval: Duration::from_secs(10 * 60),
            unsent_bytes_max: UNSENT_BYTES_MAX,
            threads: runtime::threads::usual_count(),
            alarm_patience: Duration::from_secs(60),
            client_tls: Settings::default(),
            peer_tls: Settings::default(),
            client_auto_tls: None,
            peer_auto_tls: None,
            test_disk: None,
        }
    }

    /// A single-member cluster on loopback, for tests. The system chooses free ports at each start; see
    /// [`Server::client_addresses`](crate::Server::client_addresses). Other members cannot join, because the peer port is not fixed.
    pub fn standalone(data_dir: impl Into<PathBuf>) -> Config {
        let name = "default";
        let any_port = vec![Url::parse("http://127.0.0.1:0").expect("a well-formed URL")];
        Config {
            listen_peer_urls: any_port.clone(),
            listen_client_urls: any_port.clone(),
            initial_advertise_peer_urls: any_port.clone(),
            advertise_client_urls: any_port.clone(),
            initial_cluster: vec![MemberSpec { name: name.to_owned(), peer_urls: any_port }],
            ..Config::new(name, data_dir)
        }
    }

    /// Replaces port 0 in the advertised client URLs with the port that is bound on the same IP address.
    pub(crate) fn with_bound_ports(&self, bound: &[SocketAddr]) -> Config {
        let resolve = |url: &Url| {
            let Address::Tcp { host, port: 0 } = url.address() else { return None };
            let address = bound.iter().find(|address| host.parse() == Ok(address.ip()))?;
            Url::parse(&format!("{}://{address}", url.scheme())).ok()
        };
        let urls = self.advertise_client_urls.iter().map(|url| resolve(url).unwrap_or_else(|| url.clone()));
        Config { advertise_client_urls: urls.collect(), ..self.clone() }
    }

    /// How long a client's request may take: 5 s for the work itself and two elections.
    pub fn request_timeout(&self) -> Duration {
        Duration::from_secs(5) + 2 * self.election_timeout
    }

    /// How long dialling another member may take.
    pub fn dial_timeout(&self) -> Duration {
        Duration::from_secs(1) + self.election_timeout
    }
}

fn local(port: u16) -> Url {
    Url::parse(&format!("http://localhost:{port}")).expect("a well-formed URL")
}

/// How much history is kept.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Retention {
    /// So many revisions.
    Revisions(u64),
    /// All of so much time.
    Period(Duration),
}
