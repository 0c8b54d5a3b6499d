//! The version line that every command prints.

/// The etcd release that Quorate is compatible with.
pub const ETCD: &str = "3.6.18";
/// The ZooKeeper release that Quorate is compatible with.
pub const ZOOKEEPER: &str = "3.10.0";

/// Quorate's version, followed by the compatible etcd and ZooKeeper versions.
pub fn version() -> String {
    format!("{} (compatible with etcd {ETCD} and ZooKeeper {ZOOKEEPER})", env!("CARGO_PKG_VERSION"))
}
