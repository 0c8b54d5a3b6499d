//! Connections, with the checks of both servers' `peer` modules.

use super::world::{COPY, Node, Product, Release, SIZE, World, id};
use consensus::AddressProbeResult;
use identity::{Caller, Claim, Identity, Probe};

impl World {
    pub fn dial(&mut self, from: usize, member: usize) {
        let Some(Some(to)) = self.resolve(self.name(from, member)) else { return };
        if self.nodes[from].process.is_none() || member == from % SIZE || to == from {
            return;
        }
        let is_peer = to == from / SIZE * SIZE + member;
        if !is_peer && !self.has_evidence(from, to, member) {
            return;
        }

        let is_accepted = self.accepts(to, from, self.claim(from, member), from)
            && self.accepts(from, member, self.claim(to, from), to)
            && (self.product == Product::ZooKeeper || id(to) == id(member) && self.admits_process(to, from));
        self.trace.push(format!("node {from} reaches node {to} as member {member}; accepted: {is_accepted}"));

        if is_accepted {
            self.events.extend((self.nodes[from].release != self.nodes[to].release).then_some("accepted other release"));
            self.link(from, member, to);
            self.link(to, from % SIZE, from);
        } else if is_peer {
            self.check(!self.must_accept(from, to), "true peers reject each other");
        } else if from / SIZE != to / SIZE {
            self.events.insert(if from / SIZE == COPY && to / SIZE == 0 { "rejected copy" } else { "rejected neighbor" });
        }
    }

    /// The claim that `node` makes to `member`, as it arrives.
    pub fn claim(&self, node: usize, member: usize) -> Option<Claim> {
        let claim = Claim { recipient_host: Some(self.host(self.name(node, member))), ..Claim::new(self.identity(node)) };
        match (self.product, self.nodes[node].release) {
            (Product::ZooKeeper, Release::Current) => {
                transmit(&Claim { recipient: Some(id(member)), dir_id: self.nodes[node].volume.dir_id, ..claim })
            }
            (Product::Etcd, Release::Current | Release::Earlier) => Some(claim),
            _ => None,
        }
    }

    /// Whether `node` takes `sender`, with this claim, for `member`.
    pub fn accepts(&self, node: usize, member: usize, claim: Option<Claim>, sender: usize) -> bool {
        let cluster = |node: usize| self.nodes[node].volume.history.cluster;
        match (self.product, self.nodes[node].release, claim) {
            (Product::Etcd, Release::Original, _) | (Product::Etcd, _, None) => cluster(node) == cluster(sender),
            (Product::ZooKeeper, Release::Original | Release::Earlier, _) => true,
            (_, _, Some(claim)) => self.identity(node).verify(&claim, id(member), &[&self.host(self.name(node, member))]).is_ok(),
            (_, _, None) => {
                let hosts: Vec<String> = (0..SIZE).map(|member| self.host(self.name(sender, member))).collect();
                self.identity(node).verify_membership(hosts.iter().map(String::as_str)).is_ok()
            }
        }
    }

    /// etcd's probe of the caller's advertised address.
    fn admits_process(&self, node: usize, caller: usize) -> bool {
        let [own, theirs] = [node, caller].map(|node| &self.nodes[node]);
        if own.release != Release::Current || theirs.release == Release::Original {
            return true;
        }

        let name = self.name(node, caller);
        let probe = match self.resolve(name) {
            None => Probe::Unresolved,
            Some(None) => Probe::Sent(AddressProbeResult::NO_LISTENER),
            Some(Some(other)) if id(other) != id(caller) => Probe::Sent(AddressProbeResult::Unknown),
            Some(Some(other)) => Probe::Sent(AddressProbeResult::Process(self.nodes[other].process.unwrap())),
        };
        let is_in_pod =
            own.pod.as_ref().zip(theirs.pod.as_ref()).is_some_and(|(own, theirs)| own.resolves(&self.host(name), theirs));
        let caller = Caller {
            process: theirs.process.unwrap(),
            is_in_pod: (theirs.release == Release::Current).then_some(is_in_pod),
            has_unique_name: theirs.pod.is_some(),
            has_rival: own.links[caller % SIZE].is_some_and(|linked| linked != caller),
        };
        caller.is_member(probe, own.links.iter().all(Option::is_none))
    }

    /// Whether either end can know that the connection is wrong. The network drops the other wrong connections, so this function
    /// states the limits of the mechanism.
    fn has_evidence(&self, from: usize, to: usize, member: usize) -> bool {
        let [caller, callee] = [from, to].map(|node| &self.nodes[node]);
        let both = |holds: fn(&Node) -> bool| holds(caller) && holds(callee);
        let are_current = both(|node| node.release == Release::Current);
        // A pod whose membership names its own Service knows where its peers run.
        let is_at_home = |node: usize| self.nodes[node].pod.is_some() && self.nodes[node].volume.membership == node / SIZE;
        if are_current && (id(to) != id(member) || both(|node| node.pod.is_some()) && (is_at_home(from) || is_at_home(to))) {
            return true;
        }

        let [one, other] = [caller, callee].map(|node| &node.volume.history);
        let is_other_membership = caller.volume.membership != callee.volume.membership;
        match self.product {
            Product::ZooKeeper if are_current => is_other_membership && one.is_founded() && other.is_founded(),
            Product::ZooKeeper => {
                is_other_membership
                    && [from, to].into_iter().any(|node| {
                        is_at_home(node)
                            && self.nodes[node].release == Release::Current
                            && self.nodes[node].volume.history.lineage.is_some()
                    })
            }
            Product::Etcd if !both(|node| node.release != Release::Original) => one.cluster != other.cluster,
            Product::Etcd => {
                let know_same_member = one.dir_ids.iter().any(|(member, _)| other.dir_ids.get(member).is_some());
                let is_elsewhere = self.resolve(self.name(to, from)).map_or(are_current, |found| found != Some(from));
                let is_probed = callee.release == Release::Current && self.name(to, from) != from;
                one.cluster != other.cluster || is_other_membership && know_same_member || is_probed && is_elsewhere
            }
        }
    }

    /// An etcd member may have to wait for its DNS record, except in a pod whose name is not published yet.
    fn must_accept(&self, from: usize, to: usize) -> bool {
        let is_found = self.resolve(from).map_or(self.nodes[from].pod.is_some(), |found| found == Some(from));
        let have_volumes = self.nodes[from].detached.is_none() && self.nodes[to].detached.is_none();
        self.name(from, from) == from && have_volumes && (is_found || self.product == Product::ZooKeeper)
    }

    fn identity(&self, node: usize) -> Identity {
        let Node { volume, pod, release, .. } = &self.nodes[node];
        Identity { member: id(node), history: volume.history.clone(), pod: pod.clone().filter(|_| *release == Release::Current) }
    }
}

pub fn transmit(claim: &Claim) -> Option<Claim> {
    Claim::decode(claim.encode().as_bytes())
}
