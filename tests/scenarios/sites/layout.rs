//! Places the hosts of [`network::run`] at sites, and delays the packets between sites.
//!
//! Hosts reach other sites through the test's own address. Its kernel does not forward, so only the
//! relay's delayed copies arrive. The test's clients reach every host without delay.

use crate::support::network;
use bench::relay::{self, Impairment};
use cli::processes::namespaces::execute;
use std::fs;
use std::net::Ipv4Addr;
use std::time::Duration;

const NEARBY_ROUND_TRIP: Duration = Duration::from_millis(2);
pub const DISTANT_ROUND_TRIP: Duration = Duration::from_millis(80);
/// A gateway that no host has, so packets to it are lost without an error.
const DEAD_GATEWAY: &str = "192.0.2.253";

#[derive(Clone, Copy)]
pub struct Layout {
    pub members_per_site: usize,
}

impl Layout {
    /// The last member. In ZooKeeper, its id wins an election among equal logs.
    pub fn tie_breaker(self) -> usize {
        2 * self.members_per_site
    }

    pub fn site_of(self, member: usize) -> usize {
        member / self.members_per_site
    }

    /// The members of site 0 or 1.
    pub fn members(self, site: usize) -> Vec<usize> {
        (site * self.members_per_site..(site + 1) * self.members_per_site).collect()
    }

    pub fn connect(self, hosts: &[String]) {
        prepare(hosts);
        delay(hosts, &self.links(false), NEARBY_ROUND_TRIP);
        delay(hosts, &self.links(true), DISTANT_ROUND_TRIP);
    }

    /// Drops all packets between sites 0 and 1, or delivers them again.
    pub fn set_partitioned(self, hosts: &[String], is_partitioned: bool) {
        route(
            hosts,
            &self.links(false),
            &if is_partitioned { DEAD_GATEWAY.to_owned() } else { network::client_ip() },
        );
    }

    /// The senders and receivers at different sites: either those that include the tie-breaker, or
    /// the others.
    fn links(self, is_distant: bool) -> Vec<(usize, usize)> {
        let last = self.tie_breaker();
        let pairs = (0..=last).flat_map(|from| (0..=last).map(move |to| (from, to)));
        pairs
            .filter(|&(from, to)| {
                self.site_of(from) != self.site_of(to) && (from.max(to) == last) == is_distant
            })
            .collect()
    }
}

/// Places each host at a site of its own.
pub fn separate(hosts: &[String], round_trip: Duration) {
    let pairs = (0..hosts.len()).flat_map(|from| (0..hosts.len()).map(move |to| (from, to)));
    prepare(hosts);
    delay(hosts, &pairs.filter(|(from, to)| from != to).collect::<Vec<_>>(), round_trip);
}

fn prepare(hosts: &[String]) {
    fs::write("/proc/sys/net/ipv4/ip_forward", "0")
        .expect("disable forwarding in the test's namespace");
    for host in hosts {
        // The relay needs packets of their size on a wire.
        ip(host, "link set eth0 gso_max_segs 1");
        ip(host, &format!("neighbor add {DEAD_GATEWAY} lladdr 02:00:00:00:00:fd dev eth0"));
    }
}

fn delay(hosts: &[String], links: &[(usize, usize)], round_trip: Duration) {
    route(hosts, links, &network::client_ip());
    let addresses = links.iter().map(|&(from, to)| (address(from), address(to))).collect();
    relay::start(addresses, Impairment { delay_min: round_trip / 2, ..Impairment::default() })
        .expect("start the relay");
}

fn route(hosts: &[String], links: &[(usize, usize)], gateway: &str) {
    links.iter().for_each(|&(from, to)| {
        ip(&hosts[from], &format!("route replace {} via {gateway}", address(to)))
    });
}

fn address(member: usize) -> Ipv4Addr {
    network::ip(member as u8 + 1).parse().expect("the relay needs IPv4")
}

fn ip(host: &str, command: &str) {
    execute(network::command(host, "ip").args(command.split(' ')), "")
        .unwrap_or_else(|error| panic!("ip {command}: {error:#}"));
}
