//! The configuration of a member.

mod discovery;

pub use discovery::{Discovery, DiscoveryCredentials, DiscoveryService};

use crate::auth::TokenKind;
use archive::BackupSettings;
use etcd_storage::DataFileOptions;
use etcd_wire::bootstrap::MemberSpec;
use etcd_wire::url::{Address, Url};
use etcd_wire::version::Version;
use replica::LeaderPriority;
use runtime::memory_limit::MemoryLimit;
use runtime::scrub::ScrubSettings;
use std::net::{IpAddr, SocketAddr};
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::time::Duration;
use tls::Settings;

/// The default of [`Config::unsent_bytes_max`].
pub(crate) const UNSENT_BYTES_MAX: usize = 512 << 20;

/// The settings of a member that runs under `quorate pod`.
#[derive(Clone)]
pub struct ManagedSettings {
    /// The pod's requests.
    pub management: runtime::management::Management,
    /// If set, the member enables authentication with this password for `root` before it reports
    /// that it serves.
    pub root_password: Option<String>,
    /// The lineage of the pod's data, which the backup records.
    pub lineage: identity::Lineage,
}

impl std::fmt::Debug for ManagedSettings {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("ManagedSettings").finish_non_exhaustive()
    }
}

/// One member's settings, already validated. Names and defaults are those of etcd's flags.
#[derive(Clone, Debug)]
pub struct Config {
    /// This member's name in `initial_cluster`.
    pub name: String,
    /// Directory for the member's persistent state.
    pub data_dir: PathBuf,
    /// Dedicated WAL directory, if any.
    pub wal_dir: Option<PathBuf>,
    /// URLs to listen on for peer traffic.
    pub listen_peer_urls: Vec<Url>,
    /// URLs to listen on for gRPC and HTTP client traffic.
    pub listen_client_urls: Vec<Url>,
    /// URLs to listen on for HTTP client traffic. If set, `listen_client_urls` serves only gRPC.
    pub listen_client_http_urls: Vec<Url>,
    /// Additional URLs that serve only `/metrics` and `/health`.
    pub listen_metrics_urls: Vec<Url>,
    /// Set SO_REUSEPORT on all listeners.
    pub reuse_port: bool,
    /// Source address of connections to peers. It applies to the whole process, and only the first
    /// one takes effect.
    pub peer_source_address: Option<IpAddr>,
    /// URLs advertised to peers. Hashed into the member ID.
    pub initial_advertise_peer_urls: Vec<Url>,
    /// Whether `--initial-advertise-peer-urls` was omitted.
    pub has_default_peer_urls: bool,
    /// URLs advertised to clients.
    pub advertise_client_urls: Vec<Url>,
    /// Names and peer URLs of all initial members, including this one.
    pub initial_cluster: Vec<MemberSpec>,
    /// The source of `initial_cluster` at the first start, if the members are not known in advance.
    pub discovery: Option<Discovery>,
    /// Hashed into the IDs, to keep clusters on the same hosts distinct.
    pub initial_cluster_token: String,
    /// Whether to bootstrap or join a cluster.
    pub initial_cluster_state: ClusterState,
    /// Bootstrap a new, empty cluster even if a surviving member without a quorum still has data.
    pub rebootstrap: bool,
    /// Remove all other members at startup, if this member has data.
    pub force_new_cluster: bool,
    /// Import a Go member's data even if it has keys of the v2 API, which are lost.
    pub discard_v2_keys: bool,
    /// Reject membership changes that would cause quorum loss.
    pub strict_reconfig_check: bool,
    /// Maximum number of learners. It must match the setting of any Go members.
    pub max_learners: usize,
    /// Interval between leader heartbeats.
    pub heartbeat_interval: Duration,
    /// A follower campaigns after one to two times this duration without hearing from a leader.
    pub election_timeout: Duration,
    /// Enable Raft's pre-vote phase.
    pub pre_vote: bool,
    /// Campaign immediately on detecting that the leader's process has exited.
    pub early_election: bool,
    /// Whether followers probe a silent leader's host, to replace it before the election timeout.
    /// Requires `early_election`.
    pub failure_detector: bool,
    /// Leadership moves to the healthy voter with the highest priority.
    pub leader_priority: LeaderPriority,
    /// The schedule of the background scrub.
    pub scrub: ScrubSettings,
    /// The continuous backup, if it is enabled.
    pub backup: Option<BackupSettings>,
    /// Set if `quorate pod` manages the membership.
    pub managed: Option<ManagedSettings>,
    /// The version of a new cluster, and the version to which an older cluster may rise without a
    /// further request.
    pub target_cluster_version: Option<Version>,
    /// Interval at which the leader checks whether a downgrade is complete. Zero disables the
    /// check.
    pub downgrade_check_time: Duration,
    /// Whether the leader checkpoints remaining lease TTLs. By default, it does once all members
    /// run Quorate.
    pub lease_checkpoints: Option<bool>,
    /// Maximum number of applied entries between log compactions.
    pub snapshot_count: u64,
    /// Number of entries retained after log compaction for lagging followers.
    pub snapshot_catchup_entries: u64,
    /// Maximum size of a client's write request.
    pub max_request_bytes: usize,
    /// Maximum number of operations per nesting level of a transaction.
    pub max_txn_ops: usize,
    /// The origins of the web pages that may use the client port. `*` allows all.
    pub cors: Vec<String>,
    /// Allowed host names in plaintext HTTP requests. `*` or an empty list allows all.
    pub host_whitelist: Vec<String>,
    /// Enable the gRPC JSON gateway.
    pub json_gateway: bool,
    /// Maximum number of concurrent streams per client connection.
    pub max_concurrent_streams: u32,
    /// Idle time after which a client connection is pinged.
    pub grpc_keepalive_interval: Duration,
    /// Timeout for the response to a keepalive ping.
    pub grpc_keepalive_timeout: Duration,
    /// Size of the key history at which the member rejects further data. `None` means no limit.
    pub quota_backend_bytes: Option<u64>,
    /// History retained by auto-compaction. `None` disables auto-compaction.
    pub auto_compaction: Option<Retention>,
    /// Fail startup if this member's KV hash differs from its peers'.
    pub initial_corrupt_check: bool,
    /// Interval between full corruption checks. `None` selects an interval at which their cost is
    /// negligible.
    pub corrupt_check_time: Option<Duration>,
    /// Interval between compaction hash checks.
    pub compact_hash_check_time: Duration,
    /// Record a latency histogram for each RPC.
    pub extensive_metrics: bool,
    /// Requests that take longer are logged.
    pub warning_request_duration: Duration,
    /// Commands that take longer to apply are logged.
    pub warning_apply_duration: Duration,
    /// The destination of the audit log, if it is enabled.
    pub audit_log: Option<logfile::AuditOutput>,
    /// Type of token issued to authenticated users.
    pub auth_token: TokenKind,
    /// Idle time after which a simple token expires.
    pub auth_token_ttl: Duration,
    /// bcrypt cost for password hashing, from 4 to 31.
    pub bcrypt_cost: u32,
    /// Whether unauthenticated clients may read the member list, the status and the alarms.
    pub anonymous_cluster_info: bool,
    /// The name, stage and effective value of each feature gate. Used only for
    /// `etcd_server_feature_enabled`.
    pub reported_feature_gates: Vec<(&'static str, &'static str, bool)>,
    /// Interval between progress notifications to idle watches that request them.
    pub watch_progress_notify_interval: Duration,
    /// Limit on the total size of unsent responses, which all connections share.
    pub unsent_bytes_max: usize,
    /// Time that a client may take to receive a chunk of a large response before its view is
    /// released. The call then fails if its revision is compacted before the client resumes.
    /// Also the longest time for which watches keep the view of a large revision.
    pub response_stall_timeout: Duration,
    /// Lowers the overload budgets, including `unsent_bytes_max`.
    pub memory_limit: MemoryLimit,
    /// Maximum number of threads for clients and the state machine (`--threads`). Above 1, an
    /// additional thread is reserved for Raft.
    pub threads: NonZeroUsize,
    /// TLS settings for client connections.
    pub client_tls: Settings,
    /// TLS settings for incoming and outgoing peer connections.
    pub peer_tls: Settings,
    /// If `client_tls` has no certificate, generate a self-signed one with this validity period.
    pub client_auto_tls: Option<Duration>,
    /// If `peer_tls` has no certificate, generate a self-signed one with this validity period.
    pub peer_auto_tls: Option<Duration>,
    /// How long the member must be below its quota before it clears the NOSPACE alarm
    /// automatically.
    pub alarm_clear_delay: Duration,
    /// Replaces the real disk in tests.
    pub test_disk: Option<fn(&std::path::Path) -> storage::Disk>,
}

/// Whether to bootstrap or join a cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ClusterState {
    /// Bootstrap a cluster together with the other initial members.
    New,
    /// Join a running cluster.
    Existing,
}

impl Config {
    /// Returns etcd's defaults for a single-member cluster.
    pub fn new(name: &str, data_dir: impl Into<PathBuf>) -> Config {
        let client = vec![localhost_url(2379)];
        let peer = vec![localhost_url(2380)];
        Config {
            name: name.to_owned(),
            data_dir: data_dir.into(),
            wal_dir: None,
            listen_peer_urls: peer.clone(),
            listen_client_urls: client.clone(),
            listen_client_http_urls: Vec::new(),
            listen_metrics_urls: Vec::new(),
            reuse_port: false,
            peer_source_address: None,
            initial_advertise_peer_urls: peer.clone(),
            has_default_peer_urls: false,
            advertise_client_urls: client,
            initial_cluster: vec![MemberSpec { name: name.to_owned(), peer_urls: peer }],
            discovery: None,
            initial_cluster_token: "etcd-cluster".to_owned(),
            initial_cluster_state: ClusterState::New,
            rebootstrap: false,
            force_new_cluster: false,
            discard_v2_keys: false,
            strict_reconfig_check: true,
            max_learners: 1,
            heartbeat_interval: Duration::from_millis(100),
            election_timeout: Duration::from_millis(1000),
            pre_vote: true,
            early_election: true,
            failure_detector: true,
            leader_priority: LeaderPriority::default(),
            scrub: ScrubSettings::default(),
            backup: None,
            managed: None,
            target_cluster_version: None,
            downgrade_check_time: Duration::from_secs(5),
            lease_checkpoints: None,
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
            warning_request_duration: Duration::from_millis(300),
            warning_apply_duration: Duration::from_millis(100),
            audit_log: None,
            auth_token: TokenKind::Simple,
            auth_token_ttl: Duration::from_secs(300),
            bcrypt_cost: 10,
            anonymous_cluster_info: false,
            reported_feature_gates: Vec::new(),
            watch_progress_notify_interval: Duration::from_secs(10 * 60),
            unsent_bytes_max: UNSENT_BYTES_MAX,
            response_stall_timeout: Duration::from_secs(60),
            memory_limit: MemoryLimit::detect(),
            threads: runtime::threads::default_count(),
            alarm_clear_delay: Duration::from_secs(60),
            client_tls: Settings::default(),
            peer_tls: Settings::default(),
            client_auto_tls: None,
            peer_auto_tls: None,
            test_disk: None,
        }
    }

    /// A single-member cluster on loopback, for tests. The system chooses free ports at each start;
    /// see [`Server::client_addresses`](crate::Server::client_addresses). Other members cannot
    /// join, because the peer port is not fixed.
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

    /// Replaces port 0 in the advertised client URLs with the port that is bound on the same IP
    /// address.
    pub(crate) fn with_bound_ports(&self, bound: &[SocketAddr]) -> Config {
        let resolve = |url: &Url| {
            let Address::Tcp { host, port: 0 } = url.address() else { return None };
            let address = bound.iter().find(|address| host.parse() == Ok(address.ip()))?;
            Url::parse(&format!("{}://{address}", url.scheme())).ok()
        };
        let urls = self
            .advertise_client_urls
            .iter()
            .map(|url| resolve(url).unwrap_or_else(|| url.clone()));
        Config { advertise_client_urls: urls.collect(), ..self.clone() }
    }

    /// Timeout for a client request: 5 s for processing, plus two election timeouts.
    pub fn request_timeout(&self) -> Duration {
        Duration::from_secs(5) + 2 * self.election_timeout
    }

    /// Timeout for connecting to a peer.
    pub fn dial_timeout(&self) -> Duration {
        Duration::from_secs(1) + self.election_timeout
    }

    /// Timeout for a peer's member list. It exceeds a connection plus a linearizable read, and Go
    /// etcd's 10 s.
    pub(crate) fn member_list_timeout(&self) -> Duration {
        Duration::from_secs(4) + self.dial_timeout() + self.request_timeout()
    }

    pub(crate) fn data_file_options(&self) -> DataFileOptions {
        let sizes = DataFileOptions::default();
        DataFileOptions { memory_bytes: self.memory_limit.share(16, sizes.memory_bytes), ..sizes }
    }
}

fn localhost_url(port: u16) -> Url {
    Url::parse(&format!("http://localhost:{port}")).expect("a well-formed URL")
}

/// The history that auto-compaction retains.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Retention {
    /// A number of most recent revisions.
    Revisions(u64),
    /// All revisions newer than this age.
    Period(Duration),
}
