//! The `QUORATE_ZK_*` variables, which supply the options that the command line omits, like
//! `ETCDCTL_*` for etcd.

/// Returns the value of `QUORATE_ZK_{name}`, unless it is empty.
pub(crate) fn get(name: &str) -> Option<String> {
    std::env::var(format!("QUORATE_ZK_{name}")).ok().filter(|value| !value.is_empty())
}
