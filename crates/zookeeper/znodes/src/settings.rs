//! The tree's settings.

use crate::Id;
use alloc::string::String;
use alloc::vec::Vec;
use consensus::NodeId;
use core::time::Duration;

/// The settings of this server's tree. Most of them should be the same on all members of an
/// ensemble.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Settings {
    /// This server's id.
    pub me: NodeId,
    /// Whether this server runs without an ensemble, so that sessions cannot move.
    pub standalone: bool,
    /// tickTime: sessions expire in buckets of this length.
    pub tick: Duration,
    /// minSessionTimeout.
    pub session_timeout_min: Duration,
    /// maxSessionTimeout.
    pub session_timeout_max: Duration,
    /// enforceQuota: reject writes that exceed a hard limit. Otherwise usage is only tracked.
    pub enforce_quota: bool,
    /// skipACL: disables all ACL checks.
    pub skip_acl: bool,
    /// DigestAuthenticationProvider.superDigest, `user:base64(hash(user:password))`: a client with
    /// this password has all permissions.
    pub super_digest: Option<String>,
    /// Authentication schemes enabled in addition to `world`, `ip` and `auth`.
    pub schemes: AuthSchemes,
    /// extendedTypesEnabled: allows TTL nodes.
    pub extended_types: bool,
    /// emulate353TTLNodes: also recognizes the TTL nodes that ZooKeeper 3.5.3 wrote. Requires
    /// `extended_types`.
    pub emulate_353_ttl: bool,
    /// localSessionsEnabled: sessions are tracked only by their own server, but can still write.
    pub local_sessions: bool,
    /// localSessionsUpgradingEnabled: a local session becomes global when it creates an ephemeral
    /// node.
    pub upgrade_local_sessions: bool,
    /// digest.enabled: transactions carry the digest of the tree, and it is verified.
    pub digest: bool,
    /// The default charset of the ensemble's Java servers. The tree digest uses it until a
    /// transaction or snapshot shows another.
    pub charset: Charset,
    /// Maximum transaction size that all servers, including Java ones, can read: `jute.maxbuffer`
    /// plus its extra size, applied to a PROPOSAL's data and to a log record. Larger requests are
    /// rejected.
    pub txn_bytes_max: usize,
    /// closeSessionTxn.enabled: the logged transaction that closes a session lists its ephemeral
    /// nodes, which limits their size.
    pub close_session_txn: bool,
    /// znode.container.checkIntervalMs: interval at which the leader scans for empty containers and
    /// expired TTL nodes.
    pub container_check_interval: Duration,
    /// znode.container.maxPerMinute: maximum number of such nodes deleted per minute. Must be
    /// nonzero.
    pub containers_per_minute: u32,
    /// znode.container.maxNeverUsedIntervalMs: age at which a container that never had a child is
    /// deleted. Zero disables this.
    pub container_never_used: Duration,
    /// multiRead.maxOps and multiRead.maxResponseBytes.
    pub multi_read: MultiReadLimits,
    /// Seed for path hashing. It must be secret, so that clients cannot craft collisions.
    pub hash_seed: u64,
}

/// Limits for multiRead, with which a small request can repeat a large node. A request above them
/// gets BADARGUMENTS.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MultiReadLimits {
    /// Maximum number of operations.
    pub ops: usize,
    /// Maximum total size of the data and of the children's names.
    pub response_bytes: usize,
}

impl Default for MultiReadLimits {
    fn default() -> MultiReadLimits {
        MultiReadLimits { ops: 1000, response_bytes: 64 << 20 }
    }
}

/// The default charset of a JVM. Java uses it for the paths in the tree digest, and to decode
/// `digest` credentials.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Charset {
    /// The default since Java 18.
    Utf8,
    /// The charset of older versions in the POSIX locale.
    Ascii,
}

/// The enabled authentication schemes (Java: `ProviderRegistry`). ACLs cannot use any other.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AuthSchemes {
    /// `digest`: enabled unless DigestAuthenticationProvider.enabled is false.
    pub digest: bool,
    /// `sasl`: ids must match exactly.
    pub sasl: bool,
    /// letAnySaslUserDoX: an ACL id that matches every SASL-authenticated client.
    pub sasl_anyone: Option<String>,
    /// `x509`: for clients that connect over TLS.
    pub x509: bool,
    /// X509AuthenticationProvider.superUser: this subject matches every `x509` entry.
    pub x509_super: Option<String>,
}

impl Default for Settings {
    fn default() -> Settings {
        let tick = Duration::from_secs(3);
        Settings {
            me: NodeId(0),
            standalone: false,
            tick,
            session_timeout_min: tick * 2,
            session_timeout_max: tick * 20,
            enforce_quota: false,
            skip_acl: false,
            super_digest: None,
            schemes: AuthSchemes {
                digest: true,
                sasl: false,
                sasl_anyone: None,
                x509: false,
                x509_super: None,
            },
            extended_types: false,
            emulate_353_ttl: false,
            local_sessions: false,
            upgrade_local_sessions: false,
            digest: true,
            charset: Charset::Utf8,
            txn_bytes_max: 2 * 0xf_ffff,
            close_session_txn: true,
            container_check_interval: Duration::from_secs(60),
            containers_per_minute: 10_000,
            container_never_used: Duration::ZERO,
            multi_read: MultiReadLimits::default(),
            hash_seed: 0,
        }
    }
}

impl Settings {
    /// Clamps a requested session timeout, in milliseconds, to the configured range (Java:
    /// `ZooKeeperServer.processConnectRequest`).
    pub fn session_timeout(&self, requested: i32) -> i32 {
        let millis = |duration: Duration| i32::try_from(duration.as_millis()).unwrap_or(i32::MAX);
        requested.max(millis(self.session_timeout_min)).min(millis(self.session_timeout_max))
    }

    /// Returns the identities of a client with a valid certificate for `subject` (Java:
    /// `X509AuthenticationProvider`).
    pub fn x509_ids(&self, subject: String) -> Vec<Id> {
        let mut ids = Vec::new();
        if self.schemes.x509_super.as_ref() == Some(&subject) {
            ids.push(Id { scheme: "super".into(), id: subject.clone() });
        }
        ids.push(Id { scheme: "x509".into(), id: subject });
        ids
    }

    /// Returns the identities of a client authenticated as `digest`
    /// (`user:base64(hash(user:password))`). Java:
    /// `DigestAuthenticationProvider.handleAuthentication`.
    pub fn digest_ids(&self, digest: String) -> Vec<Id> {
        let mut ids = Vec::new();
        if self.super_digest.as_ref() == Some(&digest) {
            ids.push(Id { scheme: "super".into(), id: String::new() });
        }
        ids.push(Id { scheme: "digest".into(), id: digest });
        ids
    }
}
