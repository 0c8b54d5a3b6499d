//! Recognizes the certificates of a cluster's members by their names alone, so that neither DNS nor
//! NAT can lock a member out.

use super::certificate::Certificate;
use super::material::{LoadedTlsFiles, Part, TlsPaths};
use super::policy::Policy;
use super::session::Session;
use super::settings::Settings;
use std::sync::{Arc, Mutex, PoisonError};

/// The hosts of the members. A certificate for one of them passes host name verification at any
/// address. Clones share the list.
#[derive(Clone, Debug, Default)]
pub struct KnownPeers(Arc<Mutex<Vec<String>>>);

impl PartialEq for KnownPeers {
    fn eq(&self, other: &KnownPeers) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for KnownPeers {}

impl KnownPeers {
    /// Replaces the host names and IP addresses.
    pub fn set_hosts(&self, hosts: Vec<String>) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = hosts;
    }

    /// Whether `peer` is valid for a member's host, or has the identity of the local certificate,
    /// which members often share.
    pub(crate) fn contains(&self, policy: Policy, peer: &Certificate, session: &Session) -> bool {
        let hosts = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        hosts.iter().any(|host| policy.matches_host(peer, host))
            || session.local_certificate().is_some_and(|local| has_same_names(&local, peer))
    }
}

/// Unlike a comparison of the whole certificates, this also holds while a shared certificate is
/// being renewed.
fn has_same_names(first: &Certificate, second: &Certificate) -> bool {
    let first = first.fields();
    let second = second.fields();
    let (Ok(first_names), Ok(second_names)) =
        (first.subject_alternative_name(), second.subject_alternative_name())
    else {
        return false;
    };
    first.subject().as_raw() == second.subject().as_raw()
        && first_names.map(|names| names.value) == second_names.map(|names| names.value)
}

/// Describes the hosts of the certificate in `settings` if it is valid for none of `hosts`.
/// Unreadable files are not reported.
pub fn mismatched_hosts(settings: &Settings, hosts: &[&str]) -> Option<String> {
    let files =
        LoadedTlsFiles::read(settings, &TlsPaths::for_server(settings), Part::KeyPair).ok()?;
    let certificate = files.identity().ok()??.chain.swap_remove(0);
    let is_match = hosts.iter().any(|host| settings.policy.matches_host(&certificate, host));
    (!is_match).then(|| settings.policy.describe_hosts(&certificate))
}
