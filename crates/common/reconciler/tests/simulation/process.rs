//! The rounds of `quorate pod`, one step at a time.

use super::cluster::{Data, History, Seat, Server};
use super::invariants::Knowledge;
use super::world::{Dns, PODS, Stuck, World};
use reconciler::{Action, Joining, Lineage, Pod, Poll, Probe, Sizes, Start, Volume};

#[derive(Debug)]
pub struct Process {
    pub pod: Pod,
    pub server: Option<Server>,
    pub knowledge: Knowledge,
    round: Round,
}

#[derive(Debug)]
enum Round {
    Idle,
    Polling { sizes: Sizes, probes: Option<Vec<Probe>> },
    Acting(Action),
}

impl World {
    pub fn run_process(&mut self, ordinal: u8) {
        let ticket = self.rng.next_u64() | 1 << 63;
        let slot = &mut self.slots[usize::from(ordinal)];
        let Some(process) = &mut slot.process else {
            let volume = slot
                .data
                .as_ref()
                .map_or(Volume::Empty { ticket }, |data| Volume::Data(data.lineage));
            let pod =
                Pod::new(self.names.clone(), ordinal, self.joining, slot.sizes, volume, slot.marks);
            slot.process = Some(Process {
                pod,
                server: None,
                knowledge: Knowledge::new(self.now),
                round: Round::Idle,
            });
            return;
        };
        let round = match std::mem::replace(&mut process.round, Round::Idle) {
            Round::Idle => Round::Polling {
                sizes: slot.sizes,
                probes: process.pod.needs_poll().then(Vec::new),
            },
            Round::Polling { sizes, probes: Some(mut probes) }
                if probes.len() < usize::from(PODS) =>
            {
                let probe = self.probe(Some(ordinal), probes.len() as u8);
                self.record_probe(ordinal, probes.len() as u8, &probe);
                probes.push(probe);
                if self.rng.one_in(1, 8) {
                    self.observe_during_poll(ordinal);
                }
                Round::Polling { sizes, probes: Some(probes) }
            }
            Round::Polling { sizes, probes } => {
                let server = self.observe(ordinal, probes.is_some());
                let poll = Poll::new(&self.names, probes.unwrap_or_default());
                let slot = &mut self.slots[usize::from(ordinal)];
                let Some(process) = &mut slot.process else { return };
                let action = process.pod.step(self.now, sizes, poll, server.clone());
                slot.marks = process.pod.marks();
                self.check_round(ordinal, server.as_ref(), action.as_ref());
                action.map_or(Round::Idle, Round::Acting)
            }
            Round::Acting(action) => {
                self.act(ordinal, action);
                Round::Idle
            }
        };
        self.slots[usize::from(ordinal)]
            .process
            .iter_mut()
            .zip([round])
            .for_each(|(process, round)| process.round = round);
    }

    /// `from` is `None` for a Job.
    pub fn probe(&self, from: Option<u8>, ordinal: u8) -> Probe {
        let slot = &self.slots[usize::from(ordinal)];
        let target = match slot.dns {
            _ if from == Some(ordinal) => ordinal,
            Dns::Current if ordinal < self.sizes.replicas => ordinal,
            Dns::Current | Dns::Missing => return Probe::Absent,
            Dns::Stale(other) => other,
        };
        match &self.slots[usize::from(target)].process {
            Some(process) if self.is_connected(from.unwrap_or(0), target) => {
                Probe::Responded(process.pod.report())
            }
            _ => Probe::Unreachable(String::new()),
        }
    }

    fn observe_during_poll(&mut self, ordinal: u8) {
        let server = self.observe(ordinal, false);
        if let Some(process) = &mut self.slots[usize::from(ordinal)].process {
            process.pod.observe(self.now, server.clone());
            self.check_gate(ordinal, server.as_ref());
        }
    }

    fn act(&mut self, ordinal: u8, action: Action) {
        let index = usize::from(ordinal);
        self.trace.push(format!("pod {ordinal}: {action:?}"));
        match action {
            Action::Start(start) => self.start(ordinal, start),
            Action::Change { change, version } => {
                let size = self.slots[index].process.as_ref().unwrap().pod.report().size;
                self.change(ordinal, size, &change, version);
            }
            Action::Restart => self.slots[index].process = None,
            Action::SetDataAside => {
                let history = self.slots[index].data.take().unwrap().history;
                self.check(
                    self.is_superseded(history),
                    "data that no recovery has replaced was set aside",
                );
                self.slots[index].process = None;
            }
        }
    }

    fn start(&mut self, ordinal: u8, start: Start) {
        let index = usize::from(ordinal);
        let serial = self.rng.next_u64();
        let is_etcd = self.joining == Joining::AsLearner;
        match start {
            Start::Resume => {}
            Start::Bootstrap(lineage) => {
                let pods = self.slots.iter().take(usize::from(self.sizes.replicas));
                let has_voter =
                    pods.filter_map(|slot| slot.data.as_ref()).any(|data| self.is_voter(data));
                self.check_unless_restored(
                    !has_voter,
                    "a cluster was bootstrapped while a voter has data",
                );
                self.events.push(if self.histories.is_empty() {
                    "bootstrap"
                } else {
                    "second bootstrap"
                });
                self.found(
                    ordinal,
                    serial,
                    if is_etcd { serial } else { u64::from(ordinal) + 1 },
                    lineage,
                );
            }
            Start::Join { .. } if self.slots[index].stuck == Some(Stuck::Starting) => {
                return self.slots[index].process = None;
            }
            Start::Join { lineage, hosts } => {
                self.events.push("join");
                let leader = self.names.ordinal(&hosts[0]).unwrap();
                let history =
                    self.slots[index].process.as_ref().unwrap().knowledge.history_of(leader);
                let seat =
                    self.histories[history].seats.iter_mut().find(|seat| seat.ordinal == ordinal);
                let id = match seat {
                    // etcd finds its ID by its peer URL.
                    Some(seat) if is_etcd => {
                        seat.data.get_or_insert(serial);
                        seat.id
                    }
                    None if is_etcd => return self.slots[index].process = None,
                    _ => u64::from(ordinal) + 1,
                };
                self.slots[index].data = Some(Data {
                    serial,
                    lineage,
                    history,
                    id,
                    known_seats: Vec::new(),
                    known_version: 0,
                    is_rolled_back: false,
                });
            }
        }
        self.slots[index].process.as_mut().unwrap().server = Some(Server::default());
    }

    /// Starts a history whose only member is this pod.
    pub fn found(&mut self, ordinal: u8, serial: u64, id: u64, lineage: Lineage) {
        let seats = vec![Seat { id, ordinal, is_voter: true, data: Some(serial) }];
        let history = self.histories.len();
        let abandoned = self
            .slot(ordinal)
            .data
            .iter()
            .flat_map(|data| {
                self.histories[data.history].abandoned.iter().copied().chain([data.lineage.id])
            })
            .collect();
        self.histories.push(History {
            seats: seats.clone(),
            version: 1,
            leader: None,
            lineage,
            abandoned,
            forked_at: None,
        });
        self.slots[usize::from(ordinal)].data = Some(Data {
            serial,
            lineage,
            history,
            id,
            known_seats: seats,
            known_version: 1,
            is_rolled_back: false,
        });
    }
}
