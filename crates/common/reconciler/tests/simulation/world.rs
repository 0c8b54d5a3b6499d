//! The model of Kubernetes and of the operator: pods, volumes, DNS, the Service, the size's
//! ConfigMap, Helm's hook, and the faults.

use super::cluster::{Data, History};
use super::process::Process;
use super::snapshots::Snapshots;
use consensus::Rng;
use reconciler::{
    Joining, Marks, PodNames, Poll, Probe, Sizes, Wait, check_recovery, check_scale_down,
};
use std::time::Duration;

pub const PODS: u8 = 5;
/// Maximum number of steps without faults until all pods are ready.
const CONVERGENCE_STEPS_MAX: usize = 60_000;
/// Number of steps after which the operator deletes the restored volumes, if the pods have not
/// converged.
const RESTORE_STEPS_MAX: usize = 6_000;
/// Number of steps between the operator's checks.
const OPERATOR_STEPS: usize = 500;
/// Number of steps in which one member usually grows to three.
const GROWTH_STEPS: usize = 1_000;
const STEP: Duration = Duration::from_millis(50);
const READINESS_INTERVAL: Duration = Duration::from_secs(2);
/// Time from a pod's last successful readiness probe until it gets no more clients: three failures,
/// and the proxies' delay.
const ENDPOINT_LIFETIME: Duration = Duration::from_secs(8);

pub struct World {
    seed: u64,
    pub rng: Rng,
    pub joining: Joining,
    pub names: PodNames,
    pub sizes: Sizes,
    pub slots: Vec<Slot>,
    pub histories: Vec<History>,
    pub now: Duration,
    pub snapshots: Vec<Snapshots>,
    pub has_restored: bool,
    /// Whether no fault has happened since the pods were all ready.
    pub is_calm: bool,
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
    pub stuck: Option<Stuck>,
    /// The time until which the Service sends clients to the pod.
    pub endpoint_until: Duration,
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

/// The stage that a joining pod does not complete.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Stuck {
    Starting,
    Connecting,
    CatchingUp,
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
            stuck: None,
            endpoint_until: Duration::ZERO,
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
            now: Duration::ZERO,
            snapshots: Vec::new(),
            has_restored: false,
            is_calm: false,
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

    /// Ends all faults. The operator does only what a pod's message says, and undoes a restore that
    /// does not settle.
    pub fn converge(&mut self) {
        self.trace.push("all faults end".into());
        (0..PODS).for_each(|ordinal| self.heal(ordinal));
        for step in 0..CONVERGENCE_STEPS_MAX {
            self.step();
            if (step + 1).is_multiple_of(OPERATOR_STEPS) {
                if step > 2 * OPERATOR_STEPS {
                    self.check_single_cluster();
                }
                if step > RESTORE_STEPS_MAX {
                    self.undo_restores();
                }
                if self.is_settled() {
                    return;
                }
                self.follow_advice();
            }
        }
        self.check(false, "the pods do not converge");
    }

    /// Two of five pods lose their volumes, and the first cannot join again.
    pub fn repair_beside_stuck_joiner(&mut self) {
        self.scale(PODS);
        let stuck = self.rng.below(PODS.into()) as u8;
        let other = (stuck + 1 + self.rng.below(u64::from(PODS) - 1) as u8) % PODS;

        self.make_stuck(stuck);
        self.replace_volume(stuck);
        self.run_up_to(500);
        self.replace_volume(other);

        let is_repaired = (0..CONVERGENCE_STEPS_MAX).any(|_| {
            self.step();
            self.slot(other).is_ready()
        });
        self.check(is_repaired, "a stuck joiner blocks the repair of another member");
        self.converge();
    }

    pub fn scale_down_without_faults(&mut self) {
        let size = 1 + self.rng.below(4) as u8;
        self.is_calm = true;
        self.scale(size);
        self.is_calm = false;
    }

    /// Volumes from before a scale-up return to a healthy cluster, and at first their pods may see
    /// no other.
    pub fn grow_and_restore(&mut self) {
        let index = self.snapshots.len();
        let size = usize::from(self.sizes.desired);
        self.take_snapshots();
        self.snapshots[index].truncate(size);
        self.scale(PODS);

        self.restore_snapshots(index);
        self.slots[size..].iter_mut().for_each(|slot| slot.dns = Dns::Missing);
        self.run_up_to(1_500);
        self.converge();
    }

    /// A lost majority returns after a recovery, and elects a leader before it sees the survivor,
    /// which is slow to start.
    pub fn recover_and_return(&mut self) {
        let index = self.snapshots.len();
        self.take_snapshots();
        self.snapshots[index][0].0 = None;
        (1..PODS).for_each(|ordinal| self.replace_volume(ordinal));
        self.run_up_to(1_000);

        self.recover(0);
        self.run_process(0);
        self.slots[0].dns = Dns::Missing;
        self.slots[0].is_paused = true;
        self.restore_snapshots(index);
        self.run_up_to(1_000);

        self.slots[0].dns = Dns::Current;
        self.run_up_to(500);
        self.converge();
    }

    /// A sole member's volume returns after a scale-up, while the other pods still report the state
    /// in which they joined.
    pub fn restore_beside_outdated_reports(&mut self) {
        self.scale(1);
        (1..PODS).for_each(|ordinal| self.replace_volume(ordinal));
        let index = self.snapshots.len();
        self.take_snapshots();

        self.sizes.desired = 3;
        for _ in 0..GROWTH_STEPS {
            self.step();
            self.slots[1..]
                .iter_mut()
                .for_each(|slot| slot.is_paused = slot.is_paused || slot.reports_serving());
        }

        self.restore_snapshots(index);
        self.run_up_to(500);
        self.converge();
    }

    pub fn slot(&self, ordinal: u8) -> &Slot {
        &self.slots[usize::from(ordinal)]
    }

    pub fn is_connected(&self, one: u8, other: u8) -> bool {
        let [one, other] = [one, other].map(|ordinal| &self.slots[usize::from(ordinal)]);
        one.is_partitioned == other.is_partitioned
    }

    pub fn check(&self, holds: bool, violation: &str) {
        if !holds {
            let trace = self.trace[self.trace.len().saturating_sub(40)..].join("\n");
            let slots: Vec<_> = self
                .slots
                .iter()
                .map(|slot| (&slot.data, slot.process.as_ref().map(|process| process.pod.wait())))
                .collect();
            panic!(
                "seed {}: {violation}\n{trace}\n{:?}\n{:?}\n{slots:?}",
                self.seed,
                self.sizes,
                self.histories.last()
            );
        }
    }

    fn run_up_to(&mut self, steps: u64) {
        (0..self.rng.below(steps)).for_each(|_| self.step());
    }

    fn scale(&mut self, size: u8) {
        self.sizes.desired = size;
        self.hook.clear();
        self.converge();
    }

    fn step(&mut self) {
        self.now += STEP;
        if self.now.as_millis().is_multiple_of(READINESS_INTERVAL.as_millis()) {
            self.slots
                .iter_mut()
                .filter(|slot| slot.is_ready())
                .for_each(|slot| slot.endpoint_until = self.now + ENDPOINT_LIFETIME);
        }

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
        let fault = match self.rng.below(28) {
            0..3 => {
                slot.process = None;
                "crash"
            }
            3 => {
                self.take_snapshots();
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
            13 => {
                self.make_stuck(ordinal);
                "stuck"
            }
            // Even seeds keep the invariants that a restore suspends.
            14 if self.seed % 2 == 1 => {
                let index = self.rng.below(self.snapshots.len() as u64 + 1) as usize;
                self.restore_snapshots(index);
                "restore"
            }
            _ => {
                self.heal(ordinal);
                "heal"
            }
        };
        self.trace.push(format!("pod {ordinal}: {fault} ({other})"));
    }

    fn make_stuck(&mut self, ordinal: u8) {
        self.slots[usize::from(ordinal)].stuck = Some(
            [Stuck::Starting, Stuck::Connecting, Stuck::CatchingUp][self.rng.below(3) as usize],
        );
    }

    fn heal(&mut self, ordinal: u8) {
        let slot = &mut self.slots[usize::from(ordinal)];
        slot.dns = Dns::Current;
        slot.is_paused = false;
        slot.is_partitioned = false;
        slot.stuck = None;
    }

    /// A new pod mounts the current ConfigMaps.
    pub fn replace_volume(&mut self, ordinal: u8) {
        let slot = &mut self.slots[usize::from(ordinal)];
        slot.data = None;
        slot.process = None;
        slot.sizes = self.sizes;
        slot.endpoint_until = Duration::ZERO;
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
            let data = self.slots[ordinal]
                .data
                .as_ref()
                .filter(|data| desired < replicas && self.can_have_quorum(data.history));
            self.check_unless_restored(
                data.is_none_or(|data| !self.is_voter(data)),
                "the pod of a voter was deleted",
            );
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
        let Ok(parent) = check_recovery(
            &self.names,
            ordinal,
            self.slots[usize::from(ordinal)].sizes,
            [&poll, &poll],
        ) else {
            return;
        };
        let is_needed = !(0..self.histories.len()).any(|history| self.can_have_quorum(history));
        self.check_unless_restored(is_needed, "a recovery split a cluster that can have a quorum");
        self.events.push(if parent.parent.is_some() { "second recovery" } else { "recover" });
        self.trace.push(format!("pod {ordinal}: recovered"));
        let slot = &mut self.slots[usize::from(ordinal)];
        let id = slot.data.as_ref().unwrap().id;
        let serial = self.rng.next_u64();
        slot.process = None;
        slot.marks = Marks::default();
        self.found(ordinal, serial, id, parent.recovered_as(serial));
    }

    fn follow_advice(&mut self) {
        for ordinal in 0..self.sizes.replicas {
            match self.slots[usize::from(ordinal)]
                .process
                .as_ref()
                .and_then(|process| process.pod.wait())
            {
                Some(Wait::MajorityLost { survivor }) => self.recover(survivor),
                Some(Wait::ForeignData | Wait::Outdated { .. }) => self.replace_volume(ordinal),
                Some(Wait::DeletedPod { ordinal }) => self.sizes.desired = ordinal + 1,
                Some(Wait::NoMemberLeft) => {
                    (0..PODS).for_each(|ordinal| self.replace_volume(ordinal))
                }
                _ => continue,
            }
            return;
        }
    }

    fn is_settled(&self) -> bool {
        let history = |ordinal| self.running(ordinal).map(|data| data.history);
        let has_size = |history| {
            self.leader(history).is_some()
                && self.histories[history].seats.len() == usize::from(self.sizes.desired)
        };
        self.sizes.replicas == self.sizes.desired
            && self.slots.iter().take(self.sizes.desired.into()).all(Slot::is_ready)
            && (0..self.histories.len()).any(has_size)
            && (1..self.sizes.desired).all(|ordinal| history(ordinal) == history(0))
    }
}

impl Slot {
    fn is_ready(&self) -> bool {
        self.process.as_ref().is_some_and(|process| process.pod.wait().is_none())
    }

    fn reports_serving(&self) -> bool {
        self.process
            .as_ref()
            .and_then(|process| process.pod.report().server)
            .is_some_and(|server| server.is_serving)
    }
}
