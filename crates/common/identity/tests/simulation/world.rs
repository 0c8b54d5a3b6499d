//! The machines, the network and the faults. Node `n` is member `n % SIZE` of site `n / SIZE`.

use consensus::{DirId, DirIds, NodeId, Rng};
use identity::{History, Lineage, PodName};
use std::collections::BTreeSet;
use std::ops::Range;

pub const SIZE: usize = 3;
/// The site that runs on copies of site 0's volumes. Site 1 is an independent cluster with the same
/// member ids.
pub const COPY: usize = 2;
const NODES: usize = 3 * SIZE;

#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Product {
    Etcd,
    ZooKeeper,
}

#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Release {
    /// Go or Java.
    Original,
    /// Sends only etcd's directory ids and process number.
    Earlier,
    Current,
}

pub struct World {
    seed: u64,
    pub rng: Rng,
    pub product: Product,
    pub nodes: Vec<Node>,
    /// The address in each node's DNS record.
    dns: Vec<Option<usize>>,
    /// The site that acknowledged each write.
    pub writes: Vec<usize>,
    pub events: BTreeSet<&'static str>,
    pub trace: Vec<String>,
}

pub struct Node {
    pub release: Release,
    pub pod: Option<PodName>,
    pub process: Option<u64>,
    /// The node that is connected as each member.
    pub links: [Option<usize>; SIZE],
    pub volume: Volume,
    /// The real volume of an etcd member that runs on an empty one.
    pub detached: Option<Volume>,
    snapshot: Volume,
    address: usize,
}

#[derive(Clone, Default)]
pub struct Volume {
    pub history: History,
    pub dir_id: Option<DirId>,
    /// The site whose hosts the membership names.
    pub membership: usize,
    pub log: Vec<usize>,
    /// The server does not vote until it has a leader's data. The reconciler's simulation covers
    /// old volumes that do.
    pub is_catching_up: bool,
}

impl World {
    pub fn new(seed: u64, product: Product) -> World {
        let mut world = World {
            seed,
            rng: Rng::new(seed),
            product,
            nodes: Vec::new(),
            dns: (0..NODES).map(Some).collect(),
            writes: Vec::new(),
            events: BTreeSet::new(),
            trace: Vec::new(),
        };
        (0..=COPY).for_each(|site| world.add_site(site));
        world
    }

    pub fn run_with_faults(&mut self, steps: usize) {
        for step in 0..steps {
            if step == steps / 4 {
                self.start_copy();
            }
            let node = self.pick(if step < steps / 4 { COPY * SIZE } else { NODES });
            let member = self.pick(SIZE);
            match self.pick(10) {
                0..2 => self.inject_fault(node),
                2..4 => self.lead(node, true),
                _ => self.dial(node, member),
            }
        }
    }

    /// Stops the copy and corrects DNS. Without a restart, every member must then replicate a new
    /// write.
    pub fn converge(&mut self) {
        nodes_of(COPY).for_each(|node| self.stop(node));
        let nodes = 0..COPY * SIZE;
        nodes.clone().for_each(|node| self.heal(node));
        nodes.clone().for_each(|node| (0..SIZE).for_each(|member| self.dial(node, member)));
        let first_new = self.writes.len();
        nodes.clone().for_each(|node| self.lead(node, false));

        for node in nodes {
            let Volume { log, history, .. } = &self.nodes[node].volume;
            self.check(log.last() >= Some(&first_new), "a member does not recover");
            let can_found = self.product == Product::ZooKeeper
                && self.all_of_site(node, |peer| peer.release == Release::Current);
            self.check(!can_found || history.is_founded(), "an ensemble has no founders");
        }
    }

    /// The running node at the address in `name`'s record. The outer `None` means that there is no
    /// record.
    pub fn resolve(&self, name: usize) -> Option<Option<usize>> {
        self.dns[name].map(|address| {
            self.nodes.iter().position(|node| node.address == address && node.process.is_some())
        })
    }

    /// The node that `node`'s membership names as `member`.
    pub fn name(&self, node: usize, member: usize) -> usize {
        self.nodes[node].volume.membership * SIZE + member % SIZE
    }

    pub fn host(&self, name: usize) -> String {
        let domain = if self.nodes[name].pod.is_some() { "svc" } else { "example" };
        format!("pod-{}.members.site-{}.{domain}", name % SIZE, name / SIZE)
    }

    pub fn stop(&mut self, node: usize) {
        self.nodes[node].process = None;
        self.nodes[node].links = [None; SIZE];
        self.nodes
            .iter_mut()
            .flat_map(|other| &mut other.links)
            .filter(|link| **link == Some(node))
            .for_each(|link| *link = None);
    }

    pub fn check(&self, holds: bool, violation: &str) {
        assert!(
            holds,
            "seed {}: {violation}\n{}",
            self.seed,
            self.trace[self.trace.len().saturating_sub(30)..].join("\n")
        );
    }

    pub fn pick(&mut self, count: usize) -> usize {
        self.rng.below(count as u64) as usize
    }

    fn add_site(&mut self, site: usize) {
        let has_pods = self.rng.one_in(2, 3);
        let is_mixed = self.rng.one_in(1, 3);
        let history = match self.product {
            Product::Etcd => History { cluster: Some(self.rng.below(2)), ..History::default() },
            // An adopted release has the lineage zero.
            Product::ZooKeeper => History {
                lineage: has_pods.then(|| Lineage::new(self.rng.below(2) * self.rng.next_u64())),
                ..History::default()
            },
        };

        for node in nodes_of(site) {
            let release = if is_mixed {
                [Release::Original, Release::Earlier, Release::Current][self.pick(3)]
            } else {
                Release::Current
            };
            let pod = PodName::parse(&format!(
                "pod-{}.members.site-{site}.svc.cluster.local",
                node % SIZE
            ))
            .filter(|_| has_pods);
            let volume = self.empty_volume(node, history.clone());
            let process = (site != COPY).then(|| self.rng.next_u64());
            self.nodes.push(Node {
                release,
                pod,
                process,
                links: [None; SIZE],
                snapshot: volume.clone(),
                volume,
                detached: None,
                address: node,
            });
        }
    }

    fn empty_volume(&mut self, node: usize, History { cluster, lineage, .. }: History) -> Volume {
        let dir_id = DirId::new(self.rng.next_u64());
        let dir_ids = dir_id
            .filter(|_| self.product == Product::Etcd)
            .map(|dir_id| DirIds::of(id(node), dir_id))
            .unwrap_or_default();
        Volume {
            history: History { cluster, lineage, dir_ids, ..History::default() },
            dir_id,
            membership: node / SIZE,
            ..Volume::default()
        }
    }

    /// A copy calls the original's hosts. ZooKeeper may have new server lines instead, and keeps
    /// its identity.
    fn start_copy(&mut self) {
        let is_relocated = self.product == Product::ZooKeeper && self.rng.one_in(1, 2);
        for node in nodes_of(COPY) {
            let mut volume = self.nodes[node % SIZE].volume.clone();
            volume.history.lineage.take_if(|_| self.nodes[node].pod.is_none());
            if is_relocated {
                volume.membership = COPY;
            }
            self.nodes[node].volume = volume;
            self.heal(node);
        }
    }

    fn inject_fault(&mut self, node: usize) {
        let fault = match self.pick(14) {
            0 => {
                self.stop(node);
                "crash"
            }
            1 => {
                self.stop(node);
                self.dns[node] = None;
                "evict"
            }
            2 | 3 => {
                let other = self.pick(NODES);
                (self.nodes[node].address, self.nodes[other].address) =
                    (self.nodes[other].address, self.nodes[node].address);
                self.restart(node);
                if self.nodes[other].process.is_some() {
                    self.restart(other);
                }
                "swap addresses"
            }
            4 if self.may_lose_volume(node) => {
                self.wipe(node);
                "wipe"
            }
            5 if self.may_lose_volume(node) => {
                self.nodes[node].volume =
                    Volume { is_catching_up: true, ..self.nodes[node].snapshot.clone() };
                self.restart(node);
                "roll back"
            }
            6 if self.nodes[node].detached.is_none() => {
                self.nodes[node].snapshot = self.nodes[node].volume.clone();
                "snapshot"
            }
            7 => {
                self.nodes[node].release = Release::Current;
                self.restart(node);
                "upgrade"
            }
            _ => {
                self.heal(node);
                "heal"
            }
        };
        self.events.insert(fault);
        self.trace.push(format!("node {node}: {fault}"));
    }

    /// A site loses one volume at a time, and only once all members have stored its identity.
    /// Before that, a ZooKeeper quorum without founders could choose new ones, and reject the
    /// server that has the first.
    fn may_lose_volume(&self, node: usize) -> bool {
        node / SIZE != COPY
            && self.all_of_site(node, |Node { volume, detached, .. }| {
                let History { dir_ids, lineage, .. } = &volume.history;
                let has_identity = volume.history.is_founded()
                    || dir_ids.iter().count() == SIZE
                    || lineage.is_some_and(|lineage| lineage.id != 0);
                has_identity && !volume.is_catching_up && detached.is_none()
            })
    }

    /// ZooKeeper rejoins under its old id. etcd would vote at once, so its peers must reject it
    /// until its volume returns.
    fn wipe(&mut self, node: usize) {
        let empty = self.empty_volume(node, self.nodes[node].volume.history.clone());
        let old = std::mem::replace(&mut self.nodes[node].volume, empty);
        match self.product {
            Product::Etcd => self.nodes[node].detached = Some(old),
            Product::ZooKeeper => self.nodes[node].volume.is_catching_up = true,
        }
        self.restart(node);
    }

    fn heal(&mut self, node: usize) {
        if let Some(volume) = self.nodes[node].detached.take() {
            self.nodes[node].volume = volume;
            self.stop(node);
        }
        self.nodes[node].process.get_or_insert(self.rng.next_u64());
        self.dns[node] = Some(self.nodes[node].address);
    }

    fn restart(&mut self, node: usize) {
        self.stop(node);
        self.nodes[node].process = Some(self.rng.next_u64());
    }

    fn all_of_site(&self, node: usize, holds: impl Fn(&Node) -> bool) -> bool {
        self.nodes[nodes_of(node / SIZE)].iter().all(holds)
    }
}

pub fn id(node: usize) -> NodeId {
    NodeId((node % SIZE) as u64 + 1)
}

fn nodes_of(site: usize) -> Range<usize> {
    site * SIZE..(site + 1) * SIZE
}
