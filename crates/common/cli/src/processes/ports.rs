//! Finds the process that holds a port in use.

use procfs_core::net::{TcpNetEntries, TcpState};
use procfs_core::{ExplicitSystemInfo, FromReadSI};
use std::fs;
use std::path::Path;

/// Describes the process listening on `port`, such as "etcd (pid 4711)", if it is visible to the
/// current user.
pub fn port_owner(port: u16) -> String {
    match listening_process(port) {
        Some((pid, name)) => format!("{name} (pid {pid})"),
        // The lookup needs /proc.
        None if !cfg!(target_os = "linux") => "another process".to_owned(),
        // The port may also be the source port of an outgoing connection.
        None => "another user's process or an outgoing connection".to_owned(),
    }
}

/// Returns the pid listening on `port`, if it is visible to the current user.
pub fn listener(port: u16) -> Option<u32> {
    listening_process(port).map(|(pid, _)| pid)
}

fn listening_process(port: u16) -> Option<(u32, String)> {
    let inodes: Vec<u64> = ["/proc/net/tcp", "/proc/net/tcp6"]
        .iter()
        .filter_map(|table| fs::read_to_string(table).ok())
        .flat_map(|table| listening_inodes(&table, port))
        .collect();
    inodes.into_iter().find_map(socket_owner)
}

/// Returns the inodes of the sockets listening on `port` in a /proc/net/tcp table.
fn listening_inodes(table: &str, port: u16) -> Vec<u64> {
    // The parser uses only the byte order.
    let system = ExplicitSystemInfo {
        boot_time_secs: 0,
        ticks_per_second: 0,
        page_size: 0,
        is_little_endian: cfg!(target_endian = "little"),
    };
    let Ok(TcpNetEntries(sockets)) = TcpNetEntries::from_read(table.as_bytes(), &system) else {
        return Vec::new();
    };
    let listeners = sockets
        .iter()
        .filter(|socket| socket.state == TcpState::Listen && socket.local_address.port() == port);
    listeners.map(|socket| socket.inode).collect()
}

/// Returns the pid and name of the process that has the socket open.
fn socket_owner(inode: u64) -> Option<(u32, String)> {
    let link_target = format!("socket:[{inode}]");
    for process in fs::read_dir("/proc").ok()?.flatten() {
        let Some(pid) = process.file_name().to_str().and_then(|name| name.parse().ok()) else {
            continue;
        };
        if has_open(&process.path(), &link_target) {
            let name = fs::read_to_string(process.path().join("comm")).unwrap_or_default();
            return Some((pid, name.trim().to_owned()));
        }
    }
    None
}

fn has_open(process: &Path, link_target: &str) -> bool {
    let Ok(files) = fs::read_dir(process.join("fd")) else { return false };
    files.flatten().any(|file| {
        fs::read_link(file.path()).is_ok_and(|target| target.as_os_str() == link_target)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::{Ipv4Addr, TcpListener};

    #[test]
    fn port_owner_is_identified() {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("bind a free port");
        let port = listener.local_addr().expect("listener is bound").port();
        assert!(
            port_owner(port).ends_with(&format!("(pid {})", std::process::id())),
            "{}",
            port_owner(port)
        );
    }

    #[test]
    fn matches_only_listeners_on_the_port() {
        let table = "  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  \
             timeout inode\n0: 0100007F:094B 00000000:0000 0A 00000000:00000000 00:00000000 \
             00000000     0        0 111 1\n1: 0100007F:094B 0100007F:C001 01 00000000:00000000 \
             00:00000000 00000000     0        0 222 1\n2: 0100007F:094C 00000000:0000 0A \
             00000000:00000000 00:00000000 00000000     0        0 333 1\n";
        assert_eq!(listening_inodes(table, 2379), [111]);
    }
}
