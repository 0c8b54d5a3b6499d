//! The DNS name of a StatefulSet's pod. It identifies a new pod while its peers' DNS still has the previous pod's address.

/// The first line of the hosts file that the kubelet writes for a pod with its own network.
const KUBELET_HEADER: &str = "# Kubernetes-managed hosts file.";

/// The variables in which our chart, most manifests and Bitnami's chart provide `metadata.name`.
const NAME_VARIABLES: [&str; 3] = ["QUORATE_POD_NAME", "POD_NAME", "MY_POD_NAME"];

/// `POD.SERVICE.NAMESPACE.svc.DOMAIN`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct PodName(String);

impl PodName {
    /// Returns `None` outside Kubernetes, where a host name proves nothing: the clone of a machine has the same one.
    pub(super) fn of_this_process() -> Option<PodName> {
        let object_name = NAME_VARIABLES.iter().find_map(|variable| std::env::var(variable).ok())?;
        let name = PodName::from_hosts_file(&std::fs::read_to_string("/etc/hosts").ok()?)?;
        // A copy of the pod's manifest keeps `spec.hostname`. Only `metadata.name` is unique.
        (name.0.split('.').next() == Some(&object_name)).then_some(name)
    }

    pub(super) fn as_str(&self) -> &str {
        &self.0
    }

    /// Whether `host`, in full or through this pod's search domains, names the pod `other` of the same service.
    pub(super) fn resolves(&self, host: &str, other: &str) -> bool {
        let host = host.trim_end_matches('.').to_ascii_lowercase();
        let is_named = other.strip_prefix(&host).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'));
        is_named && host.contains('.') && other.split('.').skip(1).eq(self.0.split('.').skip(1))
    }

    fn from_hosts_file(text: &str) -> Option<PodName> {
        // The user's host aliases follow another comment.
        let entries = text.strip_prefix(KUBELET_HEADER)?.split('#').next()?;
        entries.split_whitespace().find(|name| name.split('.').nth(3) == Some("svc")).map(|name| PodName(name.to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const POD: &str = "etcd-1.etcd.prod.svc.cluster.local";

    #[test]
    fn only_the_kubelet_names_a_pod() {
        let parse = |start: &str| PodName::from_hosts_file(&format!("{start}\n127.0.0.1\tlocalhost\n10.0.0.7\t{POD}\tetcd-1\n"));
        assert_eq!(parse(KUBELET_HEADER), Some(PodName(POD.to_owned())));
        assert_eq!(parse(""), None);
        assert_eq!(parse("# Kubernetes-managed hosts file (host network)."), None);
        assert_eq!(parse(&format!("{KUBELET_HEADER}\n10.0.0.8\tdebug\n\n# Entries added by HostAliases.")), None);
    }

    #[test]
    fn host_names_one_pod_of_the_same_service() {
        let own = PodName("etcd-0.etcd.prod.svc.cluster.local".to_owned());
        for host in [POD, &format!("{POD}."), "etcd-1.etcd.prod.svc", "ETCD-1.etcd"] {
            assert!(own.resolves(host, POD), "{host}");
            assert!(!own.resolves(host, "etcd-1.etcd.copy.svc.cluster.local"), "{host}");
        }
        for host in ["etcd-1", "etcd-1.et", "etcd-2.etcd", "10.0.0.7", ""] {
            assert!(!own.resolves(host, POD), "{host}");
        }
    }
}
