//! Wildcard hosts in server lines.
//!
//! A container often cannot bind the address that its peers use, so its own line has `0.0.0.0`.
//! This listen address is meaningless on other servers, but still reaches them as part of the
//! membership.

use super::{Ensemble, QuorumAndElectionAddress, Server};

impl Ensemble {
    /// Replaces each wildcard host with the host that the first of `known` has for that server.
    /// Wildcards without a known host remain.
    pub fn resolve_wildcards<'a>(&mut self, known: impl IntoIterator<Item = &'a Ensemble>) {
        for (id, known) in known.into_iter().flat_map(|list| &list.servers) {
            if let Some(server) = self
                .servers
                .get_mut(id)
                .filter(|server| server.is_wildcard() && !known.is_wildcard())
            {
                server.copy_hosts(known);
            }
        }
    }
}

impl Server {
    /// Whether the line has no host that a peer on another machine can connect to.
    pub fn is_wildcard(&self) -> bool {
        self.addresses.iter().all(|address| address.quorum().is_wildcard())
    }

    /// The addresses to listen on if a membership has this line for the local server, which was
    /// configured with `local`.
    ///
    /// A membership neither introduces nor removes a wildcard, and does not remove the last client
    /// address. It gives no plaintext port to a server that accepts only TLS: Java before 3.10
    /// requires that address in every added line.
    #[must_use]
    pub fn for_listening(&self, local: &Server, is_tls_only: bool) -> Server {
        let mut server = self.clone();
        if is_tls_only {
            server.client = None;
        }
        if server.client_addresses().next().is_none() {
            server.client.clone_from(&local.client);
            server.secure_client.clone_from(&local.secure_client);
        }
        if self.is_wildcard() || local.is_wildcard() {
            server.copy_hosts(local);
        }
        server
    }

    /// Uses the hosts of `other` with this server's ports.
    fn copy_hosts(&mut self, other: &Server) {
        let ports =
            |address: &QuorumAndElectionAddress| (address.quorum_port, address.election_port);
        for own in std::mem::take(&mut self.addresses) {
            let has_same_ports =
                other.addresses.iter().any(|address| ports(address) == ports(&own));
            let hosts = other
                .addresses
                .iter()
                .filter(|address| !has_same_ports || ports(address) == ports(&own));
            self.addresses.extend(
                hosts.map(|address| QuorumAndElectionAddress { host: address.host.clone(), ..own }),
            );
        }
        self.addresses.sort();
        self.addresses.dedup();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wildcard_resolves_to_first_known_host() {
        let parse = |text: &str| text.replace(' ', "\n").parse::<Ensemble>().unwrap();
        let mut list = parse(
            "server.1=0.0.0.0:5:6:observer;7 server.2=[::]:1:2 server.3=c:1:2 server.4=0.0.0.0:1:2",
        );
        let known = [
            "server.1=a:1:2 server.2=0.0.0.0:1:2 server.3=x:1:2",
            "server.1=x:1:2 server.2=b:1:2|d:1:2",
        ];
        list.resolve_wildcards(&known.map(parse));
        assert_eq!(
            list,
            parse(
                "server.1=a:5:6:observer;7 server.2=b:1:2|d:1:2 server.3=c:1:2 server.4=0.0.0.0:1:2"
            )
        );
    }

    #[test]
    fn listen_address_keeps_wildcard_and_client_port() {
        for lines in [
            ["a:5:6|b:5:6", "0.0.0.0:1:2;3", "0.0.0.0:5:6;3"],
            ["0.0.0.0:1:2;4", "a:1:2;3", "a:1:2;4"],
            ["b:1:2", "a:1:2", "b:1:2"],
            ["a:1:2", "a:1:2;3;4", "a:1:2;3;4"],
            ["a:1:2;;4", "a:1:2;3", "a:1:2;;4"],
            ["a:1:2;3", "a:1:2;3;4", "a:1:2;3"],
        ] {
            let [listed, local, expected] = lines.map(|line| Server::parse(line).unwrap());
            assert_eq!(listed.for_listening(&local, false), expected);
        }
    }

    #[test]
    fn tls_only_server_gets_no_plaintext_address() {
        for lines in [
            ["a:1:2;3", "a:1:2", "a:1:2"],
            ["a:1:2;3", "a:1:2;;4", "a:1:2;;4"],
            ["a:1:2;3;5", "a:1:2;;4", "a:1:2;;5"],
        ] {
            let [listed, local, expected] = lines.map(|line| Server::parse(line).unwrap());
            assert_eq!(listed.for_listening(&local, true), expected);
        }
    }
}
