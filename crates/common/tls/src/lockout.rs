//! Peers that cannot connect, or that could not connect again.

use super::certificate::Certificate;
use super::subject::distinguished_name;
use openssl::hash::MessageDigest;
use std::collections::{BTreeMap, BTreeSet};

/// Maximum number of peers that one lockout names.
const NAMED_MAX: usize = 20;

/// The peers of one port that have the same problem.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Lockout {
    /// The problem. It identifies no client.
    pub cause: LockoutCause,
    /// Number of hosts whose handshakes fail, or of open connections.
    pub count: u64,
    /// The first peers' addresses, with their subjects if those were verified. Not escaped.
    pub peers: BTreeSet<String>,
}

/// Why peers are locked out.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum LockoutCause {
    /// Handshakes keep failing. The text has the reason and the remedy.
    Handshakes(&'static str),
    /// Connections are open, but the issuer of their certificates is no longer trusted.
    UntrustedCa {
        /// The issuer's name. `None` for a self-signed certificate, where it would name the user.
        name: Option<String>,
        /// Comparable with [`ExpiryMonitor::issuer_ids`](crate::ExpiryMonitor::issuer_ids).
        id: String,
    },
}

impl Lockout {
    pub(crate) fn group(peers: impl Iterator<Item = (LockoutCause, String)>) -> Vec<Lockout> {
        let mut groups: BTreeMap<LockoutCause, (u64, BTreeSet<String>)> = BTreeMap::new();
        for (cause, peer) in peers {
            let (count, named) = groups.entry(cause).or_default();
            *count += 1;
            if named.len() < NAMED_MAX {
                named.insert(peer);
            }
        }
        groups.into_iter().map(|(cause, (count, peers))| Lockout { cause, count, peers }).collect()
    }
}

impl LockoutCause {
    pub(crate) fn untrusted_issuer_of(leaf: &Certificate) -> LockoutCause {
        let name = distinguished_name(leaf.fields().issuer());
        LockoutCause::UntrustedCa {
            name: (!leaf.has_issuer_name_of(leaf)).then_some(name),
            id: issuer_id(leaf),
        }
    }
}

/// Identifies the key that signed a certificate, because a new CA often has the name of the old
/// one. Without a key identifier, identifies the certificate itself.
pub(crate) fn issuer_id(leaf: &Certificate) -> String {
    let bytes = match leaf.x509.authority_key_id() {
        Some(id) => id.as_slice().to_vec(),
        None => leaf.x509.digest(MessageDigest::sha256()).map_or(Vec::new(), |hash| hash.to_vec()),
    };
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
