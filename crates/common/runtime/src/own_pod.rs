//! Finds the name of the Kubernetes pod that this process runs in.

use identity::PodName;

/// The variables in which our chart, most manifests and Bitnami's chart provide `metadata.name`.
const NAME_VARIABLES: [&str; 3] = ["QUORATE_POD_NAME", "POD_NAME", "MY_POD_NAME"];

#[derive(Clone, Debug)]
pub struct OwnPod {
    pub name: PodName,
    /// Whether the name is known to be the pod's `metadata.name`. A copy of the pod's manifest keeps `spec.hostname`.
    pub is_unique: bool,
}

impl OwnPod {
    /// Returns `None` outside Kubernetes, and in a pod that has another pod's host name.
    pub fn find() -> Option<OwnPod> {
        let name = PodName::from_hosts_file(&std::fs::read_to_string("/etc/hosts").ok()?)?;
        match NAME_VARIABLES.iter().find_map(|variable| std::env::var(variable).ok()) {
            Some(object_name) if object_name != name.hostname() => None,
            object_name => Some(OwnPod { name, is_unique: object_name.is_some() }),
        }
    }
}
