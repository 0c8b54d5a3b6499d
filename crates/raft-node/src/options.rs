//! The settings of a member.

use crate::NodeError;
use identity::FirstStart;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

/// Upper bound of [`Options::command_bytes_max`]. Every member accepts commands of this size from
/// its peers.
pub(crate) const COMMAND_BYTES_LIMIT: usize = 16 << 20;
const TIMEOUT_MAX: Duration = Duration::from_secs(3600);

/// The settings of a member. Start with [`Options::new`], and assign the fields that differ.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Options {
    /// This member's id, not 0. An id belongs to one data directory, and can never be used again.
    pub id: u64,
    /// The data directory. It is created if necessary.
    pub dir: PathBuf,
    /// The `host:port` address of each member, including this one. The initial members of a cluster
    /// must all have the same list. After the first start, the membership comes from the data
    /// directory, and only this member's entry is compared with it.
    /// [`change_address`](crate::change_address) updates the directory. A list of this member alone
    /// also needs [`Options::join`], unless the cluster has no other member.
    pub peers: BTreeMap<u64, String>,
    /// Whether the first start joins a running cluster, after
    /// [`Node::add_learner`](crate::Node::add_learner). `peers` then needs at least one running
    /// member. Default: bootstrap a new cluster.
    ///
    /// A member that has bootstrapped alone must be restarted with this option before it can add
    /// members.
    pub join: bool,
    /// Whether to bootstrap although the address of another initial member is silent. **If that
    /// member is only paused or partitioned and has data, this starts a second, empty cluster.**
    /// Default: wait for that member.
    pub force_bootstrap: bool,
    /// The address to listen on. Default: this member's address in `peers`.
    pub listen: Option<SocketAddr>,
    /// Interval between the leader's heartbeats. Default: 100 ms.
    pub heartbeat_interval: Duration,
    /// Minimum silence before a running leader is replaced; a dead one is replaced sooner. At least
    /// five heartbeat intervals, and the same on every member. Default: 1 s.
    pub election_timeout: Duration,
    /// Timeout for the cluster's response to a call, and for joining. Keep it above three election
    /// timeouts, or calls may fail during an election. It is extended while this member's state
    /// machine works through a backlog. Default: 7 s.
    pub request_timeout: Duration,
    /// Number of log entries between snapshots. Default: 100,000.
    pub snapshot_entries: u64,
    /// Size of the log entries that triggers a snapshot before `snapshot_entries`. Default: 256
    /// MiB.
    pub snapshot_bytes: u64,
    /// Maximum size of a command, up to 16 MiB. Default: 1 MiB.
    pub command_bytes_max: usize,
    /// Mutual TLS, on all members or none. Default: no encryption and no authentication.
    #[cfg(feature = "tls")]
    pub tls: Option<Tls>,
}

/// The PEM files for mutual TLS. Each handshake reads them again, so they can be replaced while the
/// member runs.
#[cfg(feature = "tls")]
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Tls {
    /// This member's certificate chain. It must be valid for the host in its address, as a server
    /// and as a client.
    pub certificate: PathBuf,
    /// The private key.
    pub key: PathBuf,
    /// The CA certificates. Every holder of a certificate from these CAs is trusted.
    pub ca: PathBuf,
}

#[cfg(feature = "tls")]
impl Tls {
    /// Names the three files.
    pub fn new(
        certificate: impl Into<PathBuf>,
        key: impl Into<PathBuf>,
        ca: impl Into<PathBuf>,
    ) -> Tls {
        Tls { certificate: certificate.into(), key: key.into(), ca: ca.into() }
    }
}

impl Options {
    /// Returns the default settings for member `id`.
    pub fn new(
        id: u64,
        dir: impl Into<PathBuf>,
        peers: impl IntoIterator<Item = (u64, String)>,
    ) -> Options {
        Options {
            id,
            dir: dir.into(),
            peers: peers.into_iter().collect(),
            join: false,
            force_bootstrap: false,
            listen: None,
            heartbeat_interval: Duration::from_millis(100),
            election_timeout: Duration::from_secs(1),
            request_timeout: Duration::from_secs(7),
            snapshot_entries: 100_000,
            snapshot_bytes: 256 << 20,
            command_bytes_max: 1 << 20,
            #[cfg(feature = "tls")]
            tls: None,
        }
    }

    pub(crate) fn validate(&self) -> Result<(), NodeError> {
        let mut addresses = BTreeSet::new();
        for (&id, address) in &self.peers {
            validate_member(id, address)
                .map_err(|error| NodeError::InvalidOptions(error.to_string()))?;
            if !addresses.insert(address) {
                return Err(NodeError::InvalidOptions(format!(
                    "peers has the address {address} twice; give each member its own"
                )));
            }
        }

        let Options {
            id,
            heartbeat_interval,
            election_timeout,
            request_timeout,
            command_bytes_max,
            ..
        } = *self;
        let problem = if !self.peers.contains_key(&id) {
            format!("peers has no address for this member; add {id}=HOST:PORT")
        } else if self.dir.as_os_str().is_empty() {
            "dir is empty: expected the path of the data directory".to_owned()
        } else if heartbeat_interval < Duration::from_millis(1) {
            format!("heartbeat_interval is {heartbeat_interval:?}: expected at least 1 ms")
        } else if !(heartbeat_interval.saturating_mul(5)..=TIMEOUT_MAX).contains(&election_timeout)
        {
            format!(
                "election_timeout is {election_timeout:?}: expected five heartbeat intervals to \
                 one hour"
            )
        } else if request_timeout.is_zero() || request_timeout > TIMEOUT_MAX {
            format!(
                "request_timeout is {request_timeout:?}: expected more than zero, and at most one \
                 hour"
            )
        } else if self.snapshot_entries == 0 || self.snapshot_bytes == 0 {
            "snapshot_entries or snapshot_bytes is 0: expected at least 1".to_owned()
        } else if command_bytes_max > COMMAND_BYTES_LIMIT {
            format!(
                "command_bytes_max is {command_bytes_max}: expected at most {COMMAND_BYTES_LIMIT}"
            )
        } else {
            return Ok(());
        };
        Err(NodeError::InvalidOptions(problem))
    }

    pub(crate) fn first_start(&self) -> FirstStart {
        if self.join {
            FirstStart::Join
        } else {
            FirstStart::Bootstrap { founders: self.peers.len() }
        }
    }

    /// Number of entries before a snapshot that are retained for slow followers.
    pub(crate) fn entries_kept(&self) -> u64 {
        replica::Options::default().entries_kept.min(self.snapshot_entries / 2)
    }

    /// Timeout for a membership change or a transfer, which take several round trips and possibly
    /// an election.
    pub(crate) fn admin_timeout(&self) -> Duration {
        self.request_timeout.max(self.election_timeout * 3)
    }

    pub(crate) fn other_peers(&self) -> impl Iterator<Item = (u64, &str)> {
        self.peers
            .iter()
            .filter(|&(&id, _)| id != self.id)
            .map(|(&id, address)| (id, address.as_str()))
    }

    /// This member's address. The options must be valid.
    pub(crate) fn address(&self) -> &str {
        &self.peers[&self.id]
    }
}

/// Parses a list for [`Options::peers`], such as `1=10.0.0.1:7000,2=b.example.com:7000`.
pub fn parse_peers(list: &str) -> Result<BTreeMap<u64, String>, NodeError> {
    let mut peers = BTreeMap::new();
    for peer in list.split(',') {
        let parsed = peer
            .trim()
            .split_once('=')
            .and_then(|(id, address)| Some((id.parse::<u64>().ok()?, address)));
        let Some((id, address)) = parsed else {
            return Err(NodeError::InvalidOptions(format!(
                "peer {peer:?}: expected ID=HOST:PORT, such as 1=10.0.0.1:7000"
            )));
        };
        if peers.insert(id, address.to_owned()).is_some() {
            return Err(NodeError::InvalidOptions(format!(
                "peers has the id {id} twice; give each member its own"
            )));
        }
    }
    Ok(peers)
}

/// An id or an address that no member can have.
#[derive(Debug, thiserror::Error)]
pub(crate) enum InvalidMember {
    #[error("member id 0: expected at least 1")]
    ZeroId,
    #[error(
        "address {address:?} of member {id}: expected the HOST:PORT at which its peers reach it"
    )]
    Address { id: u64, address: String },
}

pub(crate) fn validate_member(id: u64, address: &str) -> Result<(), InvalidMember> {
    let is_name = |host: &str| {
        (1..=254).contains(&host.len())
            && host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_".contains(&byte))
    };
    let is_valid = match address.parse::<SocketAddr>() {
        Ok(address) => address.port() != 0 && !address.ip().is_unspecified(),
        Err(_) => address
            .split_once(':')
            .is_some_and(|(host, port)| is_name(host) && matches!(port.parse::<u16>(), Ok(1..))),
    };

    if id == 0 {
        Err(InvalidMember::ZeroId)
    } else if !is_valid {
        Err(InvalidMember::Address { id, address: address.to_owned() })
    } else {
        Ok(())
    }
}
