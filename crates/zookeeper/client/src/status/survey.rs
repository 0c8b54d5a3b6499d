//! Finds the facts of a whole ensemble, starting from any of its servers.
//!
//! A Quorate server reports on itself and its Quorate peers. The remaining members are queried with
//! `srvr`, if their client address is known.

use super::probe::{Probe, failed_contact, has_report, probe_all, time_limit};
use crate::ConnectionArgs;
use crate::encryption::Transport;
use health::{ClusterFacts, Contact, Member, MemberFacts, MemberState, Product, Verdict, judge};
use resolver::Resolver;
use std::collections::BTreeMap;
use tokio::time::timeout;
use zookeeper_health::EnsembleReport;
use zookeeper_wire::config::{Ensemble, HostPort, Server};

pub(crate) struct Survey {
    pub(crate) cluster: ClusterFacts,
    /// The client addresses by member id, as far as they are known.
    pub(crate) addresses: BTreeMap<String, String>,
    /// The given addresses that belong to no known member, and whether a process listens at each.
    unmatched: Vec<(String, bool)>,
}

impl Survey {
    /// Returns `None` if no server has responded.
    pub(crate) async fn run(given: &[Probe], args: &ConnectionArgs) -> Option<Survey> {
        given.iter().find(|probe| probe.contact == Contact::Responded)?;
        let mut reports = Vec::new();
        for probe in given {
            let report = match &probe.report {
                Some(report) => Some(report.clone()),
                None => probe.identify(args).await,
            };
            reports.extend(report.map(|report| {
                (probe, report.membership.parse::<Ensemble>().unwrap_or_default(), report)
            }));
        }
        let newest = reports
            .iter()
            .rev()
            .max_by_key(|(probe, ensemble, _)| (probe.srvr.is_ok(), ensemble.version));
        let Some((seed, ensemble, base)) = newest else {
            return Some(Survey::without_membership(given));
        };
        let mut survey = Survey {
            cluster: base.cluster.clone(),
            addresses: BTreeMap::new(),
            unmatched: Vec::new(),
        };
        for (probe, other, report) in &reports {
            let is_related = ensemble
                .servers
                .iter()
                .any(|(id, server)| other.servers.get(id).is_some_and(|it| is_same(it, server)));
            if is_related || probe.address == seed.address {
                survey.merge(&report.cluster);
                survey.record(&report.id.to_string(), probe);
            }
        }
        survey.query_others(ensemble, base, seed, given, args).await;
        survey.mark_leaderless();
        let unmatched = given
            .iter()
            .filter(|probe| !survey.addresses.values().any(|address| *address == probe.address));
        survey.unmatched =
            unmatched.map(|probe| (probe.address.clone(), probe.is_listening)).collect();
        Some(survey)
    }

    pub(super) fn verdict(mut self) -> Verdict {
        // An address that fails must not go unreported, but it may be that of a member that is
        // reported already.
        let is_explained = judge(&self.cluster)
            .members
            .iter()
            .any(|it| !matches!(it.state, MemberState::Up | MemberState::Unknown));
        for (address, _) in
            self.unmatched.iter().filter(|(_, is_listening)| !is_listening && !is_explained)
        {
            self.cluster.members.push(Member {
                id: address.clone(),
                contact: Contact::Failed,
                ..Member::default()
            });
        }
        let mut verdict = judge(&self.cluster);
        for (address, _) in self.unmatched.iter().filter(|(_, is_listening)| *is_listening) {
            verdict.unknown.push(format!("whether {address} belongs to this ensemble"));
        }
        if verdict.members.iter().any(|member| member.state == MemberState::Unknown) {
            verdict
                .unknown
                .push("a reachable client address of each server: list all of them".to_owned());
        }
        verdict
    }

    fn without_membership(given: &[Probe]) -> Survey {
        let member = |probe: &Probe| {
            let is_voter = !probe.srvr.as_ref().is_ok_and(|srvr| srvr.mode == "observer");
            Member {
                id: probe.address.clone(),
                is_voter,
                contact: if probe.is_listening { Contact::Unknown } else { Contact::Failed },
                ..Member::default()
            }
        };
        let cluster = ClusterFacts {
            is_partial: true,
            ..ClusterFacts::new(Product::ZooKeeper, given.iter().map(member).collect())
        };
        let mut survey = Survey { cluster, addresses: BTreeMap::new(), unmatched: Vec::new() };
        given.iter().for_each(|probe| survey.record(&probe.address, probe));
        survey.mark_leaderless();
        survey
    }

    /// Queries the members without a report at the addresses that follow from the membership.
    async fn query_others(
        &mut self,
        ensemble: &Ensemble,
        base: &EnsembleReport,
        seed: &Probe,
        given: &[Probe],
        args: &ConnectionArgs,
    ) {
        let uses_tls = matches!(args.security.transport, Transport::Tls(..));
        let mut targets = Vec::new();
        let mut addresses = Vec::new();
        for (id, server) in &ensemble.servers {
            let reported_port = base
                .ports
                .get(&id.0)
                .and_then(|ports| if uses_tls { ports.tls } else { ports.plaintext });
            let listed = if uses_tls { &server.secure_client } else { &server.client };
            let port = reported_port.or(listed.as_ref().map(|client| client.port));
            let key = id.0.to_string();
            let is_seed = id.0 == base.id;
            let derived = client_address(ensemble, server, port, &seed.address);
            let known = self.addresses.get(&key).cloned();
            let Some(address) = (if is_seed { derived.or(known) } else { known.or(derived) })
            else {
                continue;
            };
            if let Some(probe) =
                given.iter().find(|probe| probe.address == address && probe.srvr.is_err())
            {
                // If the member has reported through its peers, the failure concerns only this
                // address.
                if probe.contact == Contact::Responded
                    || probe.contact != Contact::Unknown && !self.has_report(&key)
                {
                    self.record(&key, probe);
                }
            } else if self.has_report(&key)
                && (!is_seed
                    || address == seed.address
                    || self.cluster.members.iter().all(has_report))
            {
                self.addresses.entry(key).or_insert(address);
            } else {
                targets.push((id.0, server, port.is_none()));
                addresses.push(address);
            }
        }
        let probes: Vec<_> = targets.into_iter().zip(probe_all(&addresses, args).await).collect();
        // Behind NAT or a tunnel, even the server that has responded is unreachable at its
        // configured address.
        let is_routable = probes
            .iter()
            .all(|((id, ..), probe)| *id != base.id || probe.contact == Contact::Responded);
        for ((id, server, is_port_assumed), mut probe) in probes {
            if let Some(report) = &mut probe.report {
                if report.id != id {
                    continue;
                }
                // These facts are newer, and would make the members that reported earlier seem to
                // lag.
                let facts =
                    report.cluster.members.iter_mut().filter_map(|member| member.facts.as_mut());
                facts.for_each(|facts| facts.committed_earlier = None);
                self.merge(&report.cluster);
            }
            if probe.contact == Contact::Responded
                || is_routable && (!is_port_assumed || is_down(server, &probe, args).await)
            {
                self.record(&id.to_string(), &probe);
            }
        }
    }

    fn merge(&mut self, other: &ClusterFacts) {
        for member in self.cluster.members.iter_mut().filter(|member| !has_report(member)) {
            if let Some(other) = other.members.iter().find(|other| other.id == member.id)
                && (has_report(other) || member.contact == Contact::Unknown)
            {
                member.contact = other.contact;
                member.facts = other.facts.clone();
                member.version = other.version.clone().or(member.version.take());
            }
        }
    }

    fn record(&mut self, id: &str, probe: &Probe) {
        if let Some(member) = self.cluster.members.iter_mut().find(|member| member.id == id) {
            probe.describe(member);
            self.addresses.entry(id.to_owned()).or_insert_with(|| probe.address.clone());
        }
    }

    fn has_report(&self, id: &str) -> bool {
        self.cluster.members.iter().any(|member| member.id == id && has_report(member))
    }

    /// A server that is not serving has no leader, unless it may be the leader itself, with
    /// `leaderServes=no`.
    fn mark_leaderless(&mut self) {
        let members = &mut self.cluster.members;
        let leader =
            members.iter().filter_map(|member| member.facts.as_ref()?.leader.clone()).max();
        for member in members
            .iter_mut()
            .filter(|member| member.contact == Contact::Responded && member.facts.is_none())
        {
            if !leader.as_ref().is_some_and(|leader| leader.is_empty() || *leader == member.id) {
                member.facts = Some(MemberFacts::default());
            }
        }
    }
}

/// Whether two entries can describe the same server. A server's own entry may have a wildcard host.
fn is_same(one: &Server, other: &Server) -> bool {
    one.addresses == other.addresses
        || one
            .addresses
            .iter()
            .chain(&other.addresses)
            .any(|address| address.quorum().is_wildcard())
}

/// Without a known `port`, a server that has its host to itself is assumed to use the same port as
/// the `seed` address.
fn client_address(
    ensemble: &Ensemble,
    server: &Server,
    port: Option<u16>,
    seed: &str,
) -> Option<String> {
    let peer = server.addresses.first()?.quorum();
    let seed = HostPort::parse(seed)?;
    let on_host = ensemble
        .servers
        .values()
        .filter(|other| other.addresses.iter().any(|address| address.host == peer.host));
    let port = port.or((on_host.count() == 1).then_some(seed.port))?;
    let listed =
        server.client_addresses().find(|client| client.port == port).or(server.client.as_ref());
    let listed = listed.cloned().filter(|client| {
        !client.is_wildcard() && (!client.is_machine_local() || peer.is_machine_local())
    });
    let address = HostPort { port, ..listed.unwrap_or(peer) };
    // The loopback addresses of a remote ensemble would lead to other servers.
    (!address.is_wildcard() && (!address.is_machine_local() || seed.is_machine_local()))
        .then(|| address.to_string())
}

/// Confirms a failure at an assumed port. Every running server listens on its election port.
async fn is_down(server: &Server, probe: &Probe, args: &ConnectionArgs) -> bool {
    if probe.contact != Contact::Failed {
        return probe.contact == Contact::TimedOut;
    }
    let Some(address) = server.addresses.first() else { return false };
    let attempt =
        timeout(time_limit(args), Resolver::system().connect(&address.host, address.election_port))
            .await;
    matches!(attempt, Ok(Err(error)) if failed_contact(&error) == Contact::Failed)
}
