//! The flags of an etcd member.

use std::path::Path;

/// A member's listen and advertise URLs.
pub struct Addresses {
    pub listen_client: String,
    pub listen_peer: String,
    pub client: String,
    pub peer: String,
}

impl Addresses {
    /// The default ports on all addresses of a host.
    pub fn of_host(name: &str) -> Addresses {
        let url = |host: &str, port: u16| format!("http://{host}:{port}");
        let listen_client = url("0.0.0.0", 2379);
        let listen_peer = url("0.0.0.0", 2380);
        Addresses { listen_client, listen_peer, client: url(name, 2379), peer: url(name, 2380) }
    }

    /// Advertises the listen URLs.
    pub fn plain(client: String, peer: String) -> Addresses {
        Addresses { listen_client: client.clone(), listen_peer: peer.clone(), client, peer }
    }

    /// One member on loopback for each pair of a client port and a peer port.
    pub fn loopback(ports: &[u16]) -> Vec<Addresses> {
        let url = |port: u16| format!("http://127.0.0.1:{port}");
        ports.chunks(2).map(|ports| Addresses::plain(url(ports[0]), url(ports[1]))).collect()
    }

    /// The flags of the member `name`, whose data directory is `name` in `dir`.
    pub fn flags(&self, dir: &Path, name: &str) -> Vec<String> {
        vec![
            format!("--name={name}"),
            format!("--data-dir={}", dir.join(name).display()),
            format!("--listen-client-urls={}", self.listen_client),
            format!("--advertise-client-urls={}", self.client),
            format!("--listen-peer-urls={}", self.listen_peer),
            format!("--initial-advertise-peer-urls={}", self.peer),
        ]
    }
}

/// The flags of `members[index]` in a new cluster, whose members are named `m1`, `m2`, …
pub fn bootstrap_flags(dir: &Path, members: &[Addresses], index: usize) -> Vec<String> {
    let peers: Vec<String> =
        members.iter().zip(1..).map(|(urls, number)| format!("m{number}={}", urls.peer)).collect();
    let mut flags = members[index].flags(dir, &format!("m{}", index + 1));
    flags.push(format!("--initial-cluster={}", peers.join(",")));
    flags
}
