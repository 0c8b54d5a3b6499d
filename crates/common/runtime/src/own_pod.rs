//! Finds the name of the Kubernetes pod that this process runs in.

use identity::PodName;

/// The variables in which our chart, most manifests and Bitnami's chart provide `metadata.name`.
const NAME_VARIABLES: [&str; 3] = ["QUORATE_POD_NAME", "POD_NAME", "MY_POD_NAME"];

/// Returns `None` outside Kubernetes, and in a pod that has another pod's host name: a copy of a
/// manifest keeps `spec.hostname`.
pub fn find() -> Option<PodName> {
    let name = PodName::from_hosts_file(&std::fs::read_to_string("/etc/hosts").ok()?)?;
    match NAME_VARIABLES.iter().find_map(|variable| std::env::var(variable).ok()) {
        Some(object_name) if object_name != name.hostname() => None,
        _ => Some(name),
    }
}
