//! The DNS name of a StatefulSet's pod. It is not stored on the volume, so a process on a copy of
//! the volume has another name or none.

use alloc::string::String;
use core::fmt;

/// The first line of the hosts file that the kubelet writes for a pod with its own network.
const KUBELET_HEADER: &str = "# Kubernetes-managed hosts file.";

/// Maximum length of a DNS name.
const NAME_BYTES_MAX: usize = 253;

/// `POD.SERVICE.NAMESPACE.svc.DOMAIN`, or a prefix of it with at least two labels.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PodName(String);

impl PodName {
    pub fn parse(name: &str) -> Option<PodName> {
        (is_dns_name(name) && labels(name).count() > 1).then(|| PodName(name.to_ascii_lowercase()))
    }

    /// Finds the pod's name in its `/etc/hosts`. Returns `None` outside Kubernetes, where a host
    /// name proves nothing: the clone of a machine has the same one.
    pub fn from_hosts_file(text: &str) -> Option<PodName> {
        // The user's host aliases follow another comment.
        let entries = text.strip_prefix(KUBELET_HEADER)?.split('#').next()?;
        entries
            .split_whitespace()
            .find(|name| labels(name).nth(3) == Some("svc"))
            .and_then(PodName::parse)
    }

    /// The pod's `spec.hostname`.
    pub fn hostname(&self) -> &str {
        labels(&self.0).next().unwrap_or_default()
    }

    /// Whether all of a member's `hosts` name pods of this pod's Service. If so, a process that
    /// claims to be that member and has no pod name runs on a copy of its data.
    pub fn has_member(&self, hosts: &[&str]) -> bool {
        !hosts.is_empty() && hosts.iter().all(|host| self.is_neighbor(host))
    }

    /// Whether the pod `other` cannot be at `host`: the host is in this pod's Service, and `other`
    /// is not. A host outside the Service may be an alias of any pod.
    pub(crate) fn excludes(&self, host: &str, other: &PodName) -> bool {
        self.is_neighbor(host) && !self.is_neighbor(&other.0)
    }

    /// Whether `host` names a pod of this pod's Service.
    pub(crate) fn is_neighbor(&self, host: &str) -> bool {
        labels(host).count() > 1 && labels_agree(host, &self.0, 1)
    }
}

impl fmt::Display for PodName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

pub(crate) fn is_dns_name(name: &str) -> bool {
    name.len() <= NAME_BYTES_MAX
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-.".contains(&byte))
}

/// Whether two DNS names have equal labels, from index `first` to the end of the shorter name.
fn labels_agree(one: &str, other: &str, first: usize) -> bool {
    labels(one).zip(labels(other)).skip(first).all(|(one, other)| one.eq_ignore_ascii_case(other))
}

fn labels(name: &str) -> impl Iterator<Item = &str> {
    name.trim_end_matches('.').split('.')
}
