//! The model of Kubernetes and of the operator: pods, volumes, DNS, the size's ConfigMap, Helm's hook, and the faults.

use super::cluster::{Data, History};
use super::process::Process;
use consensus::Rng;
use reconciler::{Joining, Lineage, Marks, PodNames, Poll, Probe, Sizes, Wait, check_recovery, check_scale_down};

pub const PODS: u8 = 5;
/// Maximum number of steps without faults until all pods are ready.
const CONVERGENCE_STEPS_MAX: usize = 60_000;

pub struct World {
    seed: u64,
    pub rng: Rng,
    pub joining: Joining,
    pub names: PodNames,
    pub sizes: Sizes,
    pub slots: Vec<Slot>,
    pub histories: Vec<History>,
    pub lineages: Vec<Lineage>,
    /// The incomplete poll of the hook.
    hook: Vec<Probe>,
    pub events: Vec<&'static str>,
    pub trace: Vec<String>,
}

/// A pod and its volume, which outlives it.
#[derive(Debug)]
pub struct Slot {
    pub data: Option<Data>,
    pub marks: Marks,
    pub process: Option<Process>,
    /// The pod's copy of the ConfigMaps.
    pub sizes: Sizes,
    pub dns: Dns,
    is_paused: bool,
    is_partitioned: bool,
}

#[derive(Clone, Copy, Debug)]
pub enum Dns {
    Current,
    Missing,
    /// The record leads to this other pod.
    Stale(u8),
}

impl World {
    pub fn new(seed: u64, joining: Joining) -> World {
        let mut rng = Rng::new(seed);
        let size = [1, 3, 3, 5][rng.below(4) as usize];
        let sizes = Sizes { desired: size, replicas: size };
        let slot = |_| Slot {
            data: None,
            marks: Marks::default(),
            process: None,
            sizes,
            dns: Dns::Current,
            is_paused: false,
            is_partitioned: false,
        };
        World {
            seed,
            rng,
            joining,
            names: PodNames::parse("pod-0", "service").unwrap().0,
            sizes,
            slots: (0..PODS).map(slot).collect(),
            histories: Vec::new(),
            lineages: Vec::new(),
            hook: Vec::new(),
            events: Vec::new(),
            trace: Vec::new(),
        }
    }

    pub fn run_with_faults(&mut self, steps: usize) {
        let interval = [15, 60, 250][self.rng.below(3) as usize];
        for _ in 0..steps {
            if self.rng.one_in(1, interval) {
                self.inject_fault();
            }
            self.step();
        }
    }

    /// Ends all faults. The operator does only what a pod's message says.
    pub fn converge(&mut self) {
        self.trace.push("all faults end".into());
        (0..PODS).for_each(|ordinal| self.heal(ordinal));
        for step in 0..CONVERGENCE_STEPS_MAX {
            self.step();
            if step % 500 == 499 {
                if self.is_settled() {
                    return;
                }
                self.follow_advice();
            }
        }
        self.check(false, "the pods do not converge");
    }

    pub fn is_connected(&self, one: u8, other: u8) -> bool {
        let [one, other] = [one, other].map(|ordinal| &self.slots[usize::from(ordinal)]);
        one.is_partitioned == other.is_partitioned
    }

    pub fn check(&self, holds: bool, violation: &str) {
        if !holds {
            let trace = self.trace[self.trace.len().saturating_sub(40)..].join("\n");
            let slots: Vec<_> =
                self.slots.iter().map(|slot| (&slot.data, slot.process.as_ref().map(|process| process.pod.wait()))).collect();
            panic!("seed {}: {violation}\n{trace}\n{:?}\n{:?}\n{slots:?}", self.seed, self.sizes, self.histories.last());
        }
    }

    fn step(&mut self) {
        let ordinal = self.rng.below(self.sizes.replicas.into()) as u8;
        let slot = &mut self.slots[usize::from(ordinal)];
        match self.rng.below(100) {
            0 => slot.sizes = self.sizes,
            1..8 => self.run_hook(),
            8..20 => self.run_server(ordinal),
            _ if slot.is_paused => {}
            _ => self.run_process(ordinal),
        }
    }

    fn inject_fault(&mut self) {
        let [ordinal, other] = [(); 2].map(|()| self.rng.below(PODS.into()) as u8);
        let slot = &mut self.slots[usize::from(ordinal)];
        let fault = match self.rng.below(24) {
            0..3 => {
                slot.process = None;
                "crash"
            }
            3 => {
                self.replace_volume(ordinal);
                "lose the volume"
            }
            4..7 => {
                slot.is_partitioned = true;
                "partition"
            }
            7 | 8 => {
                slot.is_paused = true;
                "pause"
            }
            9 => {
                slot.dns = Dns::Missing;
                "missing DNS record"
            }
            10 => {
                slot.dns = Dns::Stale(other);
                "stale DNS record"
            }
            11 => {
                self.sizes.desired = other + 1;
                self.hook.clear();
                "scale"
            }
            12 => {
                self.recover(ordinal);
                "try to recover"
            }
            _ => {
                self.heal(ordinal);
                "heal"
            }
        };
        self.trace.push(format!("pod {ordinal}: {fault} ({other})"));
    }

    fn heal(&mut self, ordinal: u8) {
        let slot = &mut self.slots[usize::from(ordinal)];
        (slot.dns, slot.is_paused, slot.is_partitioned) = (Dns::Current, false, false);
    }

    /// A new pod mounts the current ConfigMaps.
    fn replace_volume(&mut self, ordinal: u8) {
        let slot = &mut self.slots[usize::from(ordinal)];
        (slot.data, slot.process, slot.sizes) = (None, None, self.sizes);
    }

    /// One step of `quorate pod wait`. When it passes, Helm updates the StatefulSet.
    fn run_hook(&mut self) {
        let Sizes { desired, replicas } = self.sizes;
        if desired == replicas {
            return;
        }
        if self.hook.len() < usize::from(PODS) {
            let probe = self.probe(None, self.hook.len() as u8);
            return self.hook.push(probe);
        }
        let poll = Poll::new(&self.names, std::mem::take(&mut self.hook));
        if check_scale_down(&self.names, self.sizes, &poll).is_err() {
            return;
        }
        self.trace.push(format!("the StatefulSet has {desired} replicas"));
        self.sizes.replicas = desired;
        for ordinal in usize::from(desired.min(replicas))..usize::from(desired.max(replicas)) {
            let data = self.slots[ordinal].data.as_ref().filter(|data| desired < replicas && self.can_have_quorum(data.history));
            self.check(data.is_none_or(|data| !self.is_voter(data)), "the pod of a voter was deleted");
            (self.slots[ordinal].process, self.slots[ordinal].sizes) = (None, self.sizes);
        }
        self.events.push(if desired < replicas { "scale down" } else { "scale up" });
    }

    /// `quorate pod recover --yes`.
    fn recover(&mut self, ordinal: u8) {
        if self.slots[usize::from(ordinal)].process.is_none() {
            return;
        }
        let poll = Poll::new(&self.names, (0..PODS).map(|other| self.probe(Some(ordinal), other)));
        let Ok(parent) = check_recovery(&self.names, ordinal, self.slots[usize::from(ordinal)].sizes, [&poll, &poll]) else {
            return;
        };
        let is_needed = !(0..self.histories.len()).any(|history| self.can_have_quorum(history));
        self.check(is_needed, "a recovery split a cluster that can have a quorum");
        self.events.push("recover");
        self.trace.push(format!("pod {ordinal}: recovered"));
        let slot = &mut self.slots[usize::from(ordinal)];
        let (id, serial) = (slot.data.as_ref().unwrap().id, self.rng.draw());
        (slot.process, slot.marks) = (None, Marks::default());
        self.found(ordinal, serial, id, Lineage { id: serial, parent: Some(parent.id) });
    }

    fn follow_advice(&mut self) {
        for ordinal in 0..self.sizes.replicas {
            match self.slots[usize::from(ordinal)].process.as_ref().and_then(|process| process.pod.wait()) {
                Some(Wait::MajorityLost { survivor }) => self.recover(survivor),
                Some(Wait::ForeignData) => self.replace_volume(ordinal),
                Some(Wait::DeletedPod { ordinal }) => self.sizes.desired = ordinal + 1,
                Some(Wait::NoMemberLeft) => (0..PODS).for_each(|ordinal| self.replace_volume(ordinal)),
                _ => continue,
            }
            return;
        }
    }

    fn is_settled(&self) -> bool {
        let is_ready = |slot: &Slot| slot.process.as_ref().is_some_and(|process| process.pod.wait().is_none());
        let has_size =
            |history| self.leader(history).is_some() && self.histories[history].seats.len() == usize::from(self.sizes.desired);
        self.sizes.replicas == self.sizes.desired
            && self.slots.iter().take(self.sizes.desired.into()).all(is_ready)
            && (0..self.histories.len()).any(has_size)
    }
}
