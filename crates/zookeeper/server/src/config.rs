//! Server configuration.

use crate::audit::AuditSettings;
use crate::net::encryption::{AdminTls, ClientTls, PeerTls};
use crate::peer_auth::PeerAuth;
use archive::BackupSettings;
use consensus::{Configuration, NodeId, Position};
use kerberos::{Acceptor, NameRules};
use replica::LeaderPriority;
use runtime::memory_limit::MemoryLimit;
use runtime::scrub::ScrubSettings;
use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use zookeeper_member::LoginSettings;
use zookeeper_wire::config::{Ensemble, HostPort, Server};

/// The file in dataDir in which a server remembers its archive.
pub(crate) const BACKUP_STATE_FILE: &str = "quorate.backup";

/// The validated settings of one server. Each field's doc names its zoo.cfg key.
#[derive(Clone, Debug)]
pub struct Config {
    /// The server id, from `myid` in the data directory. Irrelevant in standalone mode.
    pub id: u64,
    /// `dataDir`: snapshots, epochs and `myid`.
    pub data_dir: PathBuf,
    /// `dataLogDir`: transaction logs. Defaults to `dataDir`.
    pub data_log_dir: PathBuf,
    /// `server.N`, `group.G` and `weight.N`: all members, including this server. Empty in
    /// standalone mode.
    pub ensemble: Ensemble,
    /// The addresses to listen on, in place of this server's line in `ensemble`. They may be
    /// wildcards, and the server may not be a member.
    pub local_server: Option<Server>,
    /// The only `server.N` line of a standalone server. It identifies the server to its backup.
    pub standalone_server: Option<Server>,
    /// `reconfigEnabled`: clients may change the membership. With `None`, changing it requires a
    /// restart.
    pub reconfig: Option<ReconfigSettings>,
    /// `quorumListenOnAllIPs`: listen for peers on all local addresses instead of only the one in
    /// `server.N`.
    pub quorum_listen_on_all_ips: bool,
    /// `observerMasterPort`: the port on which followers serve observers. With `None`, observers
    /// connect to the leader.
    pub observer_master_port: Option<u16>,
    /// `observer.reconnectDelayMs`: maximum random delay before an observer connects.
    pub observer_reconnect_delay: Duration,
    /// `observer.election.DelayMs`: maximum random delay before an observer looks for a new leader.
    pub observer_election_delay: Duration,
    /// `clientPort` and `clientPortAddress`, or the client part of `server.N`. `None` disables the
    /// port.
    pub client_address: Option<SocketAddr>,
    /// `secureClientPort` and `secureClientPortAddress`: the TLS client address.
    pub secure_client_address: Option<SocketAddr>,
    /// If the host of a client, admin or metrics port is a name, its other local addresses. The key
    /// is the port's first address.
    pub further_addresses: BTreeMap<SocketAddr, Vec<SocketAddr>>,
    /// Client TLS settings. Set whenever a client port accepts TLS.
    pub client_tls: Option<ClientTls>,
    /// Peer TLS settings. `None` disables TLS between servers.
    pub peer_tls: Option<PeerTls>,
    /// `clientPortListenBacklog`.
    pub client_backlog: u32,
    /// `tickTime`: the base unit of timeouts.
    pub tick: Duration,
    /// `initLimit`: timeout, in ticks, for a learner to connect and synchronize.
    pub init_limit: u32,
    /// `syncLimit`: maximum time, in ticks, that a learner may lag or a leader may be unresponsive.
    pub sync_limit: u32,
    /// Whether to replace an unreachable or hung leader before `sync_limit` expires.
    pub failure_detector: bool,
    /// `quorate.electionHoldMs`: the time for which clients stay connected without a leader.
    pub election_hold: Duration,
    /// Whether long sessions are held for longer, because that key is not set.
    pub extends_election_hold: bool,
    /// Leadership moves to the healthy voter with the highest priority.
    pub leader_priority: LeaderPriority,
    /// The schedule of the background scrub.
    pub scrub: ScrubSettings,
    /// The continuous backup, if it is enabled.
    pub backup: Option<BackupSettings>,
    /// Set if `quorate pod` manages the membership.
    pub management: Option<runtime::management::Management>,
    /// The lineage of the data, under `quorate pod`.
    pub lineage: Option<identity::Lineage>,
    /// The name of this server's pod. By default, it is the one that Kubernetes has assigned, if
    /// any.
    pub pod: Option<identity::PodName>,
    /// `minSessionTimeout`; two ticks unless set.
    pub min_session_timeout: Duration,
    /// `maxSessionTimeout`; twenty ticks unless set.
    pub max_session_timeout: Duration,
    /// `maxClientCnxns`: maximum connections per IP address. 0 means unlimited.
    pub max_client_connections: u32,
    /// `maxCnxns`: maximum total connections. With 0, only the file descriptor limit applies.
    pub max_connections: u32,
    /// `threads`: maximum threads for clients and the tree. Above 1, another is reserved for Zab.
    pub threads: NonZeroUsize,
    /// `globalOutstandingLimit`: maximum number of client requests in flight.
    pub outstanding_max: usize,
    /// `leaderServes`: whether a leader serves clients.
    pub leader_serves: bool,
    /// `readonlymode.enabled`: whether a server without a quorum serves read-only clients.
    pub read_only_mode: bool,
    /// `4lw.commands.whitelist`; `*` enables all commands.
    pub four_letter_words: Vec<String>,
    /// `admin.serverAddress` and `admin.serverPort`. `None` disables the admin server
    /// (`admin.enableServer=false`).
    pub admin_address: Option<SocketAddr>,
    /// `admin.forceHttps` and `admin.portUnification`. With `None`, the admin server accepts only
    /// plaintext.
    pub admin_tls: Option<AdminTls>,
    /// Whether the metrics port, which has no TLS, also serves the status page.
    pub status_page_on_metrics_port: bool,
    /// `admin.commandURL`.
    pub admin_path: String,
    /// `admin.snapshot.enabled`: operators may download snapshots over HTTP.
    pub admin_snapshot: bool,
    /// `admin.restore.enabled`: operators may replace the ensemble's data over HTTP.
    pub admin_restore: bool,
    /// The functions that the client port offers only to a superuser.
    pub superuser_only: SuperuserOnly,
    /// The commands that a restricted ACL of `/` grants.
    pub root_grants: RootGrants,
    /// Lowers the overload budgets.
    pub memory_limit: MemoryLimit,
    /// `quorate.admin.restore.maxBytes`: maximum size of an uploaded snapshot.
    pub admin_restore_bytes_max: u64,
    /// `admin.rateLimiterIntervalInMS`: minimum interval between two snapshots, and between two
    /// restores.
    pub admin_interval: Duration,
    /// `metricsProvider.httpHost` and `metricsProvider.httpPort`. `None` disables the Prometheus
    /// endpoint.
    pub metrics_address: Option<SocketAddr>,
    /// `audit.enable`. `None` disables the audit log.
    pub audit: Option<AuditSettings>,
    /// `quorate.slowRequestThresholdMs`: minimum duration of a logged request. `None` disables the
    /// slow request log.
    pub slow_request_threshold: Option<Duration>,
    /// `quorate.clientPortFacts`: whether the client port serves the facts for `quorate zk status`.
    pub client_port_facts: bool,
    /// `enforceQuota`: whether writes that exceed a hard quota are rejected.
    pub enforce_quota: bool,
    /// `extendedTypesEnabled`: whether TTL nodes are allowed.
    pub extended_types: bool,
    /// `emulate353TTLNodes`: whether the TTL nodes that ZooKeeper 3.5.3 wrote are recognized too.
    pub emulate_353_ttl: bool,
    /// `localSessionsEnabled`: a new session exists only on the server that the client connected
    /// to.
    pub local_sessions: bool,
    /// `localSessionsUpgradingEnabled`: a local session may create ephemeral nodes, which upgrades
    /// it to a global session.
    pub upgrade_local_sessions: bool,
    /// `DigestAuthenticationProvider.enabled`: whether clients and ACLs may use the `digest`
    /// scheme.
    pub digest_scheme: bool,
    /// `DigestAuthenticationProvider.superDigest`: the superuser's credentials, as `user:hash`.
    pub super_digest: Option<String>,
    /// `-Dfile.encoding`: the charset in which the ensemble's Java servers hash passwords and
    /// paths.
    pub charset: znodes::Charset,
    /// Client SASL settings, and whether authentication is required.
    pub logins: LoginSettings,
    /// Client Kerberos settings. With `None`, SASL uses passwords if it is enabled.
    pub client_kerberos: Option<ClientKerberosSettings>,
    /// Peer authentication settings. `None` disables it (`quorum.auth.enableSasl=false`).
    pub peer_logins: Option<Arc<PeerAuth>>,
    /// Whether ACLs may use the `sasl` scheme, as enabled by `authProvider.N`.
    pub sasl_in_acls: bool,
    /// Whether ACLs may use the `x509` scheme, which matches the certificate subject.
    pub x509_in_acls: bool,
    /// `X509AuthenticationProvider.superUser`: a client whose certificate has this subject has all
    /// permissions.
    pub x509_super: Option<String>,
    /// `letAnySaslUserDoX`: an ACL entry for this name applies to every SASL-authenticated user.
    pub sasl_wildcard_user: Option<String>,
    /// `skipACL`: disables ACL checks.
    pub skip_acl: bool,
    /// `znode.container.checkIntervalMs`: interval between scans for empty containers and expired
    /// TTL nodes.
    pub container_check_interval: Duration,
    /// `znode.container.maxPerMinute`: maximum number of container and TTL nodes deleted per
    /// minute.
    pub containers_per_minute: u32,
    /// `znode.container.maxNeverUsedIntervalMs`: age at which a container that never had a child is
    /// deleted. Zero means never.
    pub container_never_used: Duration,
    /// `multiRead.maxOps` and `multiRead.maxResponseBytes`.
    pub multi_read: znodes::MultiReadLimits,
    /// `jute.maxbuffer`: maximum size of a request or any of its fields, in bytes.
    pub jute_max: usize,
    /// `jute.maxbuffer.extrasize`: additional bytes allowed for a transaction.
    pub jute_extra: usize,
    /// `digest.enabled`: whether this server, as leader, attaches the tree digest to each
    /// transaction.
    pub digest: bool,
    /// `closeSessionTxn.enabled`: whether a close-session transaction lists the ephemeral nodes.
    /// Must match on all servers.
    pub close_session_txn: bool,
    /// `snapCount`: approximate number of transactions that triggers a snapshot.
    pub snap_count: u64,
    /// `snapSizeLimitInKb`: approximate transaction volume, in bytes, that triggers a snapshot.
    pub snap_bytes: u64,
    /// `preAllocSize`: preallocation increment for transaction log files, in bytes.
    pub prealloc_bytes: u64,
    /// `db.autocreate`: initialize an empty data directory automatically. Otherwise it must contain
    /// an `initialize` file.
    pub autocreate: bool,
    /// `snapshot.trust.empty`: treat a transaction log without any snapshot as the complete
    /// history.
    pub trust_empty_snapshot: bool,
    /// `autopurge.purgeInterval`. `None` disables purging.
    pub purge_interval: Option<Duration>,
    /// `autopurge.snapRetainCount`.
    pub snapshots_kept: usize,
    /// `electionPortBindRetry`: number of attempts to bind the peer ports, one second apart. 0
    /// means unlimited.
    pub bind_attempts: u32,
    /// `cnxTimeout`: timeout for connecting to a peer's election port.
    pub election_connect_timeout: Duration,
    /// `fastleader.minNotificationInterval`: initial wait for votes before notifications are
    /// resent. Doubles on each retry.
    pub notification_interval_min: Duration,
    /// `fastleader.maxNotificationInterval`: upper bound of the notification backoff.
    pub notification_interval_max: Duration,
    /// The settings in zoo.cfg at startup, without secrets, for the admin command of this name.
    pub initial_configuration: Option<String>,
    /// Replaces the real disk in tests.
    pub test_disk: Option<fn(&std::path::Path) -> storage::Disk>,
}

/// The functions of Java's admin server that the client port reserves for a superuser, unless they
/// are explicitly enabled: a restore always, and the others if the admin server is disabled. The
/// ACL of `/` cannot grant them: while it is open, any client can replace it.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct SuperuserOnly {
    pub snapshot: bool,
    pub restore: bool,
    /// The addresses and users of other clients.
    pub client_names: bool,
}

/// The commands for which all permissions on a restricted `/` are enough, whatever the other ACLs
/// say. That is Java's rule. It applies only to a command that is explicitly enabled, because any
/// client can make itself the owner of an open root.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct RootGrants {
    pub snapshot: bool,
    pub restore: bool,
}

impl Config {
    /// ZooKeeper's defaults for a standalone server.
    pub fn new(data_dir: impl Into<PathBuf>) -> Config {
        let data_dir = data_dir.into();
        let tick = Duration::from_secs(3);
        Config {
            id: 1,
            data_log_dir: data_dir.clone(),
            data_dir,
            ensemble: Ensemble::default(),
            local_server: None,
            standalone_server: None,
            reconfig: None,
            quorum_listen_on_all_ips: false,
            observer_master_port: None,
            observer_reconnect_delay: Duration::ZERO,
            observer_election_delay: Duration::from_millis(200),
            client_address: None,
            secure_client_address: None,
            further_addresses: BTreeMap::new(),
            client_tls: None,
            peer_tls: None,
            client_backlog: 1024,
            tick,
            init_limit: 10,
            failure_detector: true,
            election_hold: Duration::from_secs(1),
            extends_election_hold: true,
            leader_priority: LeaderPriority::default(),
            scrub: ScrubSettings::default(),
            backup: None,
            management: None,
            lineage: None,
            pod: None,
            sync_limit: 5,
            min_session_timeout: 2 * tick,
            max_session_timeout: 20 * tick,
            max_client_connections: 60,
            max_connections: 0,
            threads: runtime::threads::default_count(),
            outstanding_max: 1000,
            leader_serves: true,
            read_only_mode: false,
            four_letter_words: vec!["srvr".to_owned()],
            admin_address: None,
            admin_tls: None,
            status_page_on_metrics_port: true,
            admin_path: "/commands".to_owned(),
            admin_snapshot: true,
            admin_restore: true,
            superuser_only: SuperuserOnly { restore: true, ..SuperuserOnly::default() },
            root_grants: RootGrants::default(),
            memory_limit: MemoryLimit::detect(),
            admin_restore_bytes_max: 2 << 30,
            admin_interval: Duration::from_secs(300),
            metrics_address: None,
            audit: None,
            slow_request_threshold: Some(Duration::from_millis(100)),
            client_port_facts: true,
            enforce_quota: false,
            extended_types: false,
            emulate_353_ttl: false,
            local_sessions: false,
            upgrade_local_sessions: false,
            digest_scheme: true,
            super_digest: None,
            charset: znodes::Charset::Utf8,
            logins: LoginSettings::default(),
            client_kerberos: None,
            peer_logins: None,
            sasl_in_acls: false,
            x509_in_acls: false,
            x509_super: None,
            sasl_wildcard_user: None,
            skip_acl: false,
            container_check_interval: Duration::from_secs(60),
            containers_per_minute: 10_000,
            container_never_used: Duration::from_secs(300),
            multi_read: znodes::MultiReadLimits::default(),
            jute_max: 0xf_ffff,
            jute_extra: 0xf_ffff,
            digest: true,
            close_session_txn: true,
            snap_count: 100_000,
            snap_bytes: 4 << 30,
            prealloc_bytes: 64 << 20,
            autocreate: true,
            trust_empty_snapshot: false,
            purge_interval: None,
            snapshots_kept: 3,
            bind_attempts: 3,
            election_connect_timeout: Duration::from_secs(5),
            notification_interval_min: Duration::from_millis(200),
            notification_interval_max: Duration::from_secs(60),
            initial_configuration: None,
            test_disk: None,
        }
    }

    /// A standalone server that accepts clients on a free loopback port, which
    /// [`Server::client_addresses`](crate::Server::client_addresses) returns.
    pub fn standalone(data_dir: impl Into<PathBuf>) -> Config {
        Config { client_address: Some((Ipv4Addr::LOCALHOST, 0).into()), ..Config::new(data_dir) }
    }

    /// Records the addresses of one port, and returns the first.
    pub(crate) fn add_listen_addresses(
        &mut self,
        addresses: Vec<SocketAddr>,
    ) -> Option<SocketAddr> {
        let (&first, further) = addresses.split_first()?;
        self.further_addresses.insert(first, further.to_vec());
        Some(first)
    }

    /// All addresses of the port whose first address is `first`.
    pub(crate) fn listen_addresses(&self, first: Option<SocketAddr>) -> Vec<SocketAddr> {
        let further = first.and_then(|first| self.further_addresses.get(&first));
        first.into_iter().chain(further.into_iter().flatten().copied()).collect()
    }

    /// The `server.N` entry with this server's listen addresses.
    pub fn own_server(&self) -> Option<&Server> {
        self.local_server.as_ref().or_else(|| self.ensemble.servers.get(&self.me()))
    }

    /// Whether this server runs without an ensemble.
    pub fn is_standalone(&self) -> bool {
        self.ensemble.servers.is_empty()
    }

    /// Whether the membership comes from a reconfig. The addresses in it are then no local setting
    /// that an operator can correct.
    pub(crate) fn is_reconfigured(&self) -> bool {
        self.reconfig.is_some() && Position::from_zxid(self.ensemble.version).index > 0
    }

    /// Whether the server starts with a secure client port and no plaintext one. No membership then
    /// opens the latter.
    pub(crate) fn is_tls_only(&self) -> bool {
        // After a reconfig, the plaintext address in the server's line may be unresolved.
        let is_listed = self.own_server().is_some_and(|server| server.client.is_some());
        self.secure_client_address.is_some() && self.client_address.is_none() && !is_listed
    }

    /// Whether this server stops responding to clients whose sessions no quorum confirms.
    pub(crate) fn has_session_leases(&self) -> bool {
        !self.is_standalone() && (self.failure_detector || !self.election_hold.is_zero())
    }

    /// This server's id.
    pub(crate) fn me(&self) -> NodeId {
        NodeId(self.id)
    }

    /// The voters, observers and vote weights. A standalone server is the only voter.
    pub(crate) fn configuration(&self) -> Configuration {
        if self.is_standalone() {
            Configuration::of([self.me()])
        } else {
            self.ensemble.configuration()
        }
    }

    /// The maximum length of a string or buffer accepted from any source. It is also the maximum
    /// length of a new transaction.
    pub(crate) fn length_max(&self) -> usize {
        zookeeper_wire::jute::length_limit(self.jute_max, self.jute_extra)
    }

    /// Timeout for a learner to connect and synchronize.
    pub(crate) fn init_timeout(&self) -> Duration {
        self.tick * self.init_limit
    }

    /// Timeout for an unresponsive leader or learner.
    pub(crate) fn sync_timeout(&self) -> Duration {
        self.tick * self.sync_limit
    }
}

/// One of a server's two client ports.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ClientPort {
    Plaintext,
    Secure,
}

impl ClientPort {
    pub(crate) const ALL: [ClientPort; 2] = [ClientPort::Plaintext, ClientPort::Secure];

    /// The name in the log and in the verdict.
    pub(crate) fn name(self) -> &'static str {
        match self {
            ClientPort::Plaintext => "client",
            ClientPort::Secure => "secure client",
        }
    }

    /// The port's address in a `server.N` line.
    pub(crate) fn listed(self, server: &Server) -> Option<&HostPort> {
        match self {
            ClientPort::Plaintext => server.client.as_ref(),
            ClientPort::Secure => server.secure_client.as_ref(),
        }
    }

    /// The port's address at startup.
    pub(crate) fn configured(self, config: &Config) -> Option<SocketAddr> {
        match self {
            ClientPort::Plaintext => config.client_address,
            ClientPort::Secure => config.secure_client_address,
        }
    }
}

/// Kerberos settings for client logins, and the rules that map principals to user names.
#[derive(Clone, Debug)]
pub struct ClientKerberosSettings {
    /// From the `Server` section of jaas.conf.
    pub acceptor: Acceptor,
    /// `security.auth_to_local`.
    pub rules: NameRules,
    /// `kerberos.removeHostFromPrincipal`.
    pub removes_host: bool,
    /// `kerberos.removeRealmFromPrincipal`.
    pub removes_realm: bool,
}

/// Settings for dynamic reconfiguration.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ReconfigSettings {
    /// zoo.cfg, which is rewritten when the membership changes. With `None`, only the data
    /// directory stores the membership.
    pub file: Option<PathBuf>,
    /// The membership version in zoo.cfg or its dynamic configuration file.
    pub file_version: u64,
    /// Possibly uncommitted memberships from `zoo.cfg.dynamic.next` and the data directory, in
    /// version order.
    pub pending: Vec<Ensemble>,
    /// Minimum number of voters in a new membership. Two with `standaloneEnabled`, because a
    /// standalone server cannot be joined.
    pub voters_min: usize,
    /// `multiAddress.enabled`: whether a reconfig may give a server several addresses.
    pub multi_address: bool,
}
