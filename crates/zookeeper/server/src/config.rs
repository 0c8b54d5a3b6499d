//! The settings that a server is started with.

use crate::net::encryption::{ClientTls, PeerTls};
use crate::peer_auth::PeerLogins;
use consensus::{Configuration, NodeId};
use kerberos::{Acceptor, NameRules};
use std::net::{Ipv4Addr, SocketAddr};
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use zookeeper_member::LoginSettings;
use zookeeper_wire::config::{Ensemble, Server};

/// One server's settings, already validated. They are those of a zoo.cfg, whose keys are named with each.
#[derive(Clone, Debug)]
pub struct Config {
    /// Which server of the ensemble this one is: the number in the file `myid` of the data folder. Of no meaning without an ensemble.
    pub id: u64,
    /// `dataDir`: snapshots, epochs and `myid`.
    pub data_dir: PathBuf,
    /// `dataLogDir`: transaction logs. The same folder if the file names no other.
    pub data_log_dir: PathBuf,
    /// `server.N`, `group.G` and `weight.N`: everybody, this server among them. Without servers: it stands alone.
    pub ensemble: Ensemble,
    /// The addresses to listen on, in place of this server's line in `ensemble`. They may be wildcards, and the server may not be a member.
    pub local_server: Option<Server>,
    /// `reconfigEnabled`: clients may change that list. `None`: it stays until this server is started with another one.
    pub reconfig: Option<ReconfigSettings>,
    /// `quorumListenOnAllIPs`: listen for other servers on every address of this machine and not only on the one in `server.N`.
    pub quorum_listen_on_all_ips: bool,
    /// `observerMasterPort`: where followers serve observers, and where observers look for them. `None`: observers go to the leader.
    pub observer_master_port: Option<u16>,
    /// `observer.reconnectDelayMs`: an observer waits for a random time below this before it connects …
    pub observer_reconnect_delay: Duration,
    /// `observer.election.DelayMs`: … and below this before it looks for a leader again.
    pub observer_election_delay: Duration,
    /// `clientPort` and `clientPortAddress`, or the client's part of `server.N`. `None`: no clients.
    pub client_address: Option<SocketAddr>,
    /// `secureClientPort` and `secureClientPortAddress`: where clients connect with TLS.
    pub secure_client_address: Option<SocketAddr>,
    /// How they do. There for as long as there is a port for them.
    pub client_tls: Option<ClientTls>,
    /// How servers connect with TLS. `None`: they do not.
    pub peer_tls: Option<PeerTls>,
    /// `clientPortListenBacklog`.
    pub client_backlog: u32,
    /// `tickTime`: the unit of all limits.
    pub tick: Duration,
    /// `initLimit`: so many ticks a learner may take to connect and synchronize.
    pub init_limit: u32,
    /// `syncLimit`: so many ticks a learner may lag behind, or a leader be silent.
    pub sync_limit: u32,
    /// `minSessionTimeout`; two ticks unless set.
    pub min_session_timeout: Duration,
    /// `maxSessionTimeout`; twenty ticks unless set.
    pub max_session_timeout: Duration,
    /// `maxClientCnxns`: connections of one address; 0: any number.
    pub max_client_connections: u32,
    /// `maxCnxns`: connections in all; 0: as many as this process may open files.
    pub max_connections: u32,
    /// `threads`: how many threads serve clients. With more than one, the protocol has its own as well.
    pub threads: NonZeroUsize,
    /// `globalOutstandingLimit`: so many requests of clients may wait for an answer.
    pub outstanding_max: usize,
    /// `leaderServes`: whether a leader serves clients.
    pub leader_serves: bool,
    /// `readonlymode.enabled`: whether a server that finds no quorum serves clients that put up with reading only.
    pub read_only_mode: bool,
    /// `4lw.commands.whitelist`; `*` is every word that there is.
    pub words: Vec<String>,
    /// Where the admin server listens (`admin.serverAddress`, `admin.serverPort`). `None`: nowhere (`admin.enableServer=false`).
    pub admin_address: Option<SocketAddr>,
    /// `admin.commandURL`.
    pub admin_path: String,
    /// `admin.snapshot.enabled`: operators may take snapshots away over HTTP.
    pub admin_snapshot: bool,
    /// `admin.restore.enabled`: operators may replace the ensemble's data over HTTP.
    pub admin_restore: bool,
    /// `quorate.admin.restore.maxBytes`: a longer upload is refused.
    pub admin_restore_bytes_max: u64,
    /// `admin.rateLimiterIntervalInMS`: each of the two at most once in this time.
    pub admin_interval: Duration,
    /// Where metrics are served in Prometheus' form (`metricsProvider.httpHost`, `metricsProvider.httpPort`). `None`: nowhere.
    pub metrics_address: Option<SocketAddr>,
    /// `enforceQuota`: whether hard limits refuse writes.
    pub enforce_quota: bool,
    /// `extendedTypesEnabled`: whether nodes may have a time to live.
    pub extended_types: bool,
    /// `localSessionsEnabled`: a new session is known only to the server that its client came to.
    pub local_sessions: bool,
    /// `localSessionsUpgradingEnabled`: such a session may create ephemeral nodes, and is then known to the whole ensemble.
    pub upgrade_local_sessions: bool,
    /// `DigestAuthenticationProvider.superDigest`: who may do everything, as `user:hash`.
    pub super_digest: Option<String>,
    /// How clients log in by SASL, and whether they have to show who they are.
    pub logins: LoginSettings,
    /// How they do with Kerberos. `None`: with passwords, if at all.
    pub client_kerberos: Option<ClientKerberosSettings>,
    /// How this server and others log in to each other. `None`: they do not (`quorum.auth.enableSasl=false`).
    pub peer_logins: Option<Arc<PeerLogins>>,
    /// `authProvider.N` names the provider for `sasl`: access lists may name who has logged in.
    pub sasl_in_lists: bool,
    /// Access lists may name a client by the subject of its certificate.
    pub x509_in_lists: bool,
    /// `X509AuthenticationProvider.superUser`: a client whose certificate has this subject has all permissions.
    pub x509_super: Option<String>,
    /// `letAnySaslUserDoX`: what access lists allow this one, everybody may do who has logged in.
    pub sasl_anyone: Option<String>,
    /// `skipACL`: whether access lists are not looked at.
    pub skip_acl: bool,
    /// `znode.container.checkIntervalMs`: how often empty containers and nodes whose time is over are looked for …
    pub container_check_interval: Duration,
    /// `znode.container.maxPerMinute`: … of which so many are deleted at most.
    pub containers_per_minute: u32,
    /// `znode.container.maxNeverUsedIntervalMs`: a container that never had a child goes after this long. Zero: never.
    pub container_never_used: Duration,
    /// `jute.maxbuffer`: the most bytes of one request, and of what it holds.
    pub jute_max: usize,
    /// `jute.maxbuffer.extrasize`: by so much a transaction may be longer.
    pub jute_extra: usize,
    /// `digest.enabled`: whether this server, when it leads, says with each transaction what the tree comes to.
    pub digest: bool,
    /// `closeSessionTxn.enabled`: whether the end of a session names its ephemeral nodes. All servers have to say the same.
    pub close_session_txn: bool,
    /// `snapCount`: a snapshot is taken after about so many transactions …
    pub snap_count: u64,
    /// `snapSizeLimitInKb`: … or after about so many bytes of them.
    pub snap_bytes: u64,
    /// `preAllocSize`: the log's files grow by so many bytes.
    pub prealloc_bytes: u64,
    /// `db.autocreate`: an empty folder may be a new server's. Otherwise a file `initialize` in it has to say so.
    pub autocreate: bool,
    /// `snapshot.trust.empty`: a log without any snapshot is taken for a server's whole history.
    pub trust_empty_snapshot: bool,
    /// `autopurge.purgeInterval`; `None`: old files stay for ever.
    pub purge_interval: Option<Duration>,
    /// `autopurge.snapRetainCount`.
    pub snapshots_kept: usize,
    /// `electionPortBindRetry`: so often it is tried to take the ports for other servers, once a second; 0: for ever.
    pub port_attempts: u32,
    /// `cnxTimeout`: how long a connection to another server's election port may take.
    pub election_connect_timeout: Duration,
    /// `fastleader.minNotificationInterval`: the first wait for votes before they are asked for again; doubled each time …
    pub notification_interval_min: Duration,
    /// `fastleader.maxNotificationInterval`: … up to this.
    pub notification_interval_max: Duration,
    /// The file that was read, for those who ask this server for its configuration; `None` if there was none.
    pub file: Option<PathBuf>,
    /// Replaces the real disk in tests.
    pub test_disk: Option<fn(&std::path::Path) -> storage::Disk>,
}

impl Config {
    /// ZooKeeper's defaults for a server that stands alone.
    pub fn new(data_dir: impl Into<PathBuf>) -> Config {
        let data_dir = data_dir.into();
        let tick = Duration::from_secs(3);
        Config {
            id: 1,
            data_log_dir: data_dir.clone(),
            data_dir,
            ensemble: Ensemble::default(),
            local_server: None,
            reconfig: None,
            quorum_listen_on_all_ips: false,
            observer_master_port: None,
            observer_reconnect_delay: Duration::ZERO,
            observer_election_delay: Duration::from_millis(200),
            client_address: None,
            secure_client_address: None,
            client_tls: None,
            peer_tls: None,
            client_backlog: 1024,
            tick,
            init_limit: 10,
            sync_limit: 5,
            min_session_timeout: 2 * tick,
            max_session_timeout: 20 * tick,
            max_client_connections: 60,
            max_connections: 0,
            threads: runtime::threads::usual_count(),
            outstanding_max: 1000,
            leader_serves: true,
            read_only_mode: false,
            words: vec!["srvr".to_owned()],
            admin_address: None,
            admin_path: "/commands".to_owned(),
            admin_snapshot: true,
            admin_restore: true,
            admin_restore_bytes_max: 2 << 30,
            admin_interval: Duration::from_secs(300),
            metrics_address: None,
            enforce_quota: false,
            extended_types: false,
            local_sessions: false,
            upgrade_local_sessions: false,
            super_digest: None,
            logins: LoginSettings::default(),
            client_kerberos: None,
            peer_logins: None,
            sasl_in_lists: false,
            x509_in_lists: false,
            x509_super: None,
            sasl_anyone: None,
            skip_acl: false,
            container_check_interval: Duration::from_secs(60),
            containers_per_minute: 10_000,
            container_never_used: Duration::ZERO,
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
            port_attempts: 3,
            election_connect_timeout: Duration::from_secs(5),
            notification_interval_min: Duration::from_millis(200),
            notification_interval_max: Duration::from_secs(60),
            file: None,
            test_disk: None,
        }
    }

    /// A standalone server that accepts clients on a free loopback port, which
    /// [`Server::client_addresses`](crate::Server::client_addresses) returns.
    pub fn standalone(data_dir: impl Into<PathBuf>) -> Config {
        Config { client_address: Some((Ipv4Addr::LOCALHOST, 0).into()), ..Config::new(data_dir) }
    }

    /// The line with the addresses that this server listens on.
    pub fn own_server(&self) -> Option<&Server> {
        self.local_server.as_ref().or_else(|| self.ensemble.servers.get(&self.me()))
    }

    /// Whether this server stands alone.
    pub fn is_standalone(&self) -> bool {
        self.ensemble.servers.is_empty()
    }

    /// This server's id.
    pub(crate) fn me(&self) -> NodeId {
        NodeId(self.id)
    }

    /// Who votes, who does not, and what votes weigh. Who stands alone agrees with himself.
    pub(crate) fn configuration(&self) -> Configuration {
        if self.is_standalone() { Configuration::of([self.me()]) } else { self.ensemble.configuration() }
    }

    /// The maximum length of a string or buffer accepted from any source. It is also the maximum length of a new transaction.
    pub(crate) fn length_max(&self) -> usize {
        zookeeper_wire::jute::length_limit(self.jute_max, self.jute_extra)
    }

    /// How long a learner may take to connect and synchronize.
    pub(crate) fn init_timeout(&self) -> Duration {
        self.tick * self.init_limit
    }

    /// How long a leader or a learner may be silent.
    pub(crate) fn sync_timeout(&self) -> Duration {
        self.tick * self.sync_limit
    }
}

/// Kerberos settings for client logins, and the rules that map principals to user names.
#[derive(Clone, Debug)]
pub struct ClientKerberosSettings {
    /// The section `Server` of jaas.conf.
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
    /// zoo.cfg, which this server rewrites when the list changes. `None`: only the data directory stores the list.
    pub file: Option<PathBuf>,
    /// The version of the list that zoo.cfg has or names.
    pub file_version: u64,
    /// A list that may not be committed, from `zoo.cfg.dynamic.next` or the data directory.
    pub pending: Option<Ensemble>,
    /// A new list has to have so many voters: with `standaloneEnabled` two, since a server alone has no other to join it.
    pub voters_min: usize,
}
