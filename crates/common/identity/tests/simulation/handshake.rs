//! Connections, with the checks of both servers' `peer` modules.

use super::world::{COPY, Node, Product, Release, SIZE, World, id};
use consensus::Instant;
use identity::{Claim, Identity, Incumbent};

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
            && (self.product == Product::ZooKeeper
                || id(to) == id(member) && self.admits_process(to, from));
        self.trace.push(format!(
            "node {from} reaches node {to} as member {member}; accepted: {is_accepted}"
        ));

        if is_accepted {
            self.events.extend(
                (self.nodes[from].release != self.nodes[to].release)
                    .then_some("accepted other release"),
            );
            self.link(from, member, to);
            self.link(to, from % SIZE, from);
        } else if is_peer {
            self.check(!self.must_accept(from, to), "true peers reject each other");
        } else if from / SIZE != to / SIZE {
            self.events.insert(if from / SIZE == COPY && to / SIZE == 0 {
                "rejected copy"
            } else {
                "rejected neighbor"
            });
        }
    }

    /// The claim that `node` makes to `member`, as it arrives.
    pub fn claim(&self, node: usize, member: usize) -> Option<Claim> {
        let claim = Claim {
            recipient_host: Some(self.host(self.name(node, member))),
            ..Claim::new(self.identity(node))
        };
        match (self.product, self.nodes[node].release) {
            (Product::ZooKeeper, Release::Current) => transmit(&Claim {
                recipient: Some(id(member)),
                dir_id: self.nodes[node].volume.dir_id,
                ..claim
            }),
            (Product::Etcd, Release::Current | Release::Earlier) => Some(claim),
            _ => None,
        }
    }

    /// Whether `node` takes `sender`, with this claim, for `member`.
    pub fn accepts(&self, node: usize, member: usize, claim: Option<Claim>, sender: usize) -> bool {
        let cluster = |node: usize| self.nodes[node].volume.history.cluster;
        match (self.product, self.nodes[node].release, claim) {
            (Product::Etcd, Release::Original, _) | (Product::Etcd, _, None) => {
                cluster(node) == cluster(sender)
            }
            (Product::ZooKeeper, Release::Original | Release::Earlier, _) => true,
            (_, _, Some(claim)) => self
                .identity(node)
                .verify(&claim, id(member), &[&self.host(self.name(node, member))])
                .is_ok(),
            (_, _, None) => {
                let hosts: Vec<String> =
                    (0..SIZE).map(|member| self.host(self.name(sender, member))).collect();
                self.identity(node).verify_membership(hosts.iter().map(String::as_str)).is_ok()
            }
        }
    }

    /// etcd's check for a second process of the member.
    fn admits_process(&self, node: usize, caller: usize) -> bool {
        if self.nodes[node].release != Release::Current {
            return true;
        }

        let process = |node: usize| {
            self.nodes[node]
                .process
                .filter(|_| self.nodes[node].release != Release::Original)
                .unwrap_or(0)
        };
        let mut incumbent = Incumbent::default();
        if let Some(linked) = self.nodes[node].links[caller % SIZE] {
            incumbent.on_connected(Instant::ZERO, process(linked));
        }
        let is_pod = self.nodes[node]
            .pod
            .as_ref()
            .is_some_and(|own| own.has_member(&[&self.host(self.name(node, caller))]));
        let says_no_pod =
            self.nodes[caller].release == Release::Current && self.nodes[caller].pod.is_none();
        incumbent.admit(Instant::ZERO, process(caller), is_pod && says_no_pod).is_ok()
    }

    /// Whether either end can know that the connection is wrong. The network drops the other wrong
    /// connections, so this function states the limits of the mechanism.
    fn has_evidence(&self, from: usize, to: usize, member: usize) -> bool {
        let [caller, callee] = [from, to].map(|node| &self.nodes[node]);
        let both = |holds: fn(&Node) -> bool| holds(caller) && holds(callee);
        let are_current = both(|node| node.release == Release::Current);
        // A pod whose membership names its own Service knows where its peers run.
        let is_at_home = |node: usize| {
            self.nodes[node].pod.is_some() && self.nodes[node].volume.membership == node / SIZE
        };
        if are_current
            && (id(to) != id(member)
                || both(|node| node.pod.is_some()) && (is_at_home(from) || is_at_home(to)))
        {
            return true;
        }

        let [one, other] = [caller, callee].map(|node| &node.volume.history);
        let is_other_membership = caller.volume.membership != callee.volume.membership;
        match self.product {
            // A copy has the founders of its original.
            Product::ZooKeeper if are_current => {
                from / SIZE % COPY != to / SIZE % COPY && one.is_founded() && other.is_founded()
            }
            Product::ZooKeeper => {
                is_other_membership
                    && [from, to].into_iter().any(|node| {
                        is_at_home(node)
                            && self.nodes[node].release == Release::Current
                            && self.nodes[node].volume.history.lineage.is_some()
                    })
            }
            Product::Etcd if !both(|node| node.release != Release::Original) => {
                one.cluster != other.cluster
            }
            Product::Etcd => {
                let know_same_member =
                    one.dir_ids.iter().any(|(member, _)| other.dir_ids.get(member).is_some());
                let has_rival = callee.release == Release::Current
                    && callee.links[from % SIZE].is_some_and(|linked| linked != from);
                let is_outside_pod = are_current && is_at_home(to) && caller.pod.is_none();
                one.cluster != other.cluster
                    || is_other_membership && know_same_member
                    || has_rival
                    || is_outside_pod
            }
        }
    }

    /// Whatever the caller's own DNS record says.
    fn must_accept(&self, from: usize, to: usize) -> bool {
        let have_volumes = self.nodes[from].detached.is_none() && self.nodes[to].detached.is_none();
        self.name(from, from) == from && have_volumes
    }

    fn identity(&self, node: usize) -> Identity {
        let Node { volume, pod, release, .. } = &self.nodes[node];
        Identity {
            member: id(node),
            history: volume.history.clone(),
            pod: pod.clone().filter(|_| *release == Release::Current),
        }
    }
}

pub fn transmit(claim: &Claim) -> Option<Claim> {
    Claim::decode(claim.encode().as_bytes())
}
