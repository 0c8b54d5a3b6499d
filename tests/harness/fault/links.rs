//! Faults of links: in the proxy, or in the kernel with iproute2 and nftables. Many kernels lack
//! netem.

use super::Repair;
use crate::harness::Cluster;
use crate::harness::proxy::{CLIENTS, Flow};
use crate::support::network;
use cli::processes::namespaces::execute;
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

/// The links of a member that a fault affects.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Cut {
    /// The member reaches its clients, but no peer.
    Partition,
    /// The member reaches nobody.
    Isolation,
    /// The member receives nothing from its peers.
    InboundLoss,
    /// The peers receive nothing from the member.
    OutboundLoss,
    /// The member and the next one do not reach each other.
    OneLink,
}

impl Cut {
    /// The senders and receivers, in a cluster of `size` members.
    pub fn links(self, size: usize, member: usize) -> Vec<(usize, usize)> {
        let peers = (0..size).filter(|&peer| peer != member);
        let others: Vec<usize> = match self {
            Cut::OneLink => vec![(member + 1) % size],
            Cut::Isolation => peers.chain([CLIENTS]).collect(),
            _ => peers.collect(),
        };
        let outbound =
            others.iter().filter(|_| self != Cut::InboundLoss).map(|&other| (member, other));
        let inbound =
            others.iter().filter(|_| self != Cut::OutboundLoss).map(|&other| (other, member));
        outbound.chain(inbound).collect()
    }
}

pub fn set_flow(cluster: &Cluster, member: usize, cut: Cut, flow: Flow) -> Repair {
    set_links(cluster, cut.links(cluster.all().len(), member), flow)
}

pub fn delay(cluster: &Cluster, member: usize, delay: Duration) -> Repair {
    set_links(cluster, (0..=CLIENTS).map(|other| (member, other)).collect(), Flow::Slow(delay))
}

fn set_links(cluster: &Cluster, links: Vec<(usize, usize)>, flow: Flow) -> Repair {
    let set = move |cluster: &Cluster, flow| {
        cluster.proxy.as_ref().expect("the fault needs Network::Proxy").set(&links, flow)
    };
    set(cluster, flow);
    Box::new(move |cluster| set(cluster, Flow::Open))
}

pub fn drop_packets(cluster: &Cluster, member: usize, cut: Cut) -> Repair {
    if cut == Cut::Isolation {
        let link = format!("ip link set {}", network::link(member));
        return change(None, &format!("{link} nomaster"), &format!("{link} master bridge0"));
    }
    filter(
        "forward",
        cut.links(cluster.all().len(), member).into_iter().map(|(from, to)| between(from, to)),
    )
}

pub fn lose_packets(member: usize, receivers: &[usize], percent: u8) -> Repair {
    filter(
        "forward",
        receivers
            .iter()
            .map(|&to| format!("{} numgen random mod 100 < {percent}", between(member, to))),
    )
}

/// The bridge's hook is `forward` for the packets of members, and `output` for those of clients.
pub fn drop_ports(hook: &str, member: usize, ports: &str) -> Repair {
    filter(hook, [format!("oifname {} tcp dport {{ {ports} }}", network::link(member))])
}

/// Unlike a link that has only left the bridge, this one also hides its packets from a relay.
pub fn unplug(member: usize) -> Repair {
    let link = format!("ip link set {}", network::link(member));
    change(None, &format!("{link} down"), &format!("{link} up"))
}

pub fn limit_sending(host: &str, limit: &str) -> Repair {
    limit_rate(Some(host), "eth0", limit)
}

pub fn limit_receiving(member: usize, limit: &str) -> Repair {
    limit_rate(None, &network::link(member), limit)
}

fn limit_rate(host: Option<&str>, device: &str, limit: &str) -> Repair {
    change(
        host,
        &format!("tc qdisc add dev {device} root tbf {limit} latency 100ms"),
        &format!("tc qdisc delete dev {device} root"),
    )
}

/// Spares address resolution, whose failure would give the sender an error.
fn between(from: usize, to: usize) -> String {
    format!("iifname {} oifname {} meta l4proto tcp", network::link(from), network::link(to))
}

fn filter(hook: &str, matches: impl IntoIterator<Item = String>) -> Repair {
    static NEXT_TABLE: AtomicU32 = AtomicU32::new(0);
    let table = format!("table bridge fault{}", NEXT_TABLE.fetch_add(1, Ordering::Relaxed));
    let rules: String = matches.into_iter().map(|packets| format!("{packets} drop; ")).collect();
    let chain = format!("chain packets {{ type filter hook {hook} priority 0; {rules}}}");
    change(None, &format!("nft '{table} {{ {chain}; }}'"), &format!("nft delete {table}"))
}

/// Runs `apply` on a host or at the bridge. `undo` runs when the result is called or dropped.
fn change(host: Option<&str>, apply: &str, undo: &str) -> Repair {
    assert!(network::is_isolated(), "the fault needs Network::Hosts");
    let shell = |script: &str| {
        let mut shell =
            host.map_or_else(|| Command::new("sh"), |host| network::command(host, "sh"));
        shell.args(["-c", script]);
        shell
    };
    execute(&mut shell(apply), "").unwrap_or_else(|error| panic!("{apply}: {error:#}"));
    let undo = Undo(shell(undo));
    Box::new(move |_| drop(undo))
}

struct Undo(Command);

impl Drop for Undo {
    fn drop(&mut self) {
        let result = execute(&mut self.0, "");
        assert!(result.is_ok() || std::thread::panicking(), "{:?}: {result:?}", self.0);
    }
}
