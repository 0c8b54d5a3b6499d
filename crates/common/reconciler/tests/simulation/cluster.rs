//! The model of the consensus protocol: a committed membership, which changes only with a quorum,
//! and servers that learn of it late.

use super::world::{PODS, Stuck, World};
use reconciler::{Change, Joining, Lineage, Member, ServerState};

/// One bootstrap, recovery or fork, and everything that was committed after it.
#[derive(Debug)]
pub struct History {
    pub seats: Vec<Seat>,
    pub version: u64,
    pub leader: Option<u8>,
    pub lineage: Lineage,
    /// The ids of the lineages that recoveries have abandoned for this one, latest last.
    pub abandoned: Vec<u64>,
    /// The version from which a quorum of restored volumes continued.
    pub forked_at: Option<u64>,
}

#[derive(Clone, Debug)]
pub struct Seat {
    pub id: u64,
    pub ordinal: u8,
    pub is_voter: bool,
    /// The data that this member has run on.
    pub data: Option<u64>,
}

/// The data on a volume.
#[derive(Clone, Debug)]
pub struct Data {
    /// Unique for each time that an empty volume got data.
    pub serial: u64,
    pub lineage: Lineage,
    pub history: usize,
    pub id: u64,
    pub known_seats: Vec<Seat>,
    pub known_version: u64,
    /// Restored from a snapshot of an earlier membership, and not caught up since.
    pub is_rolled_back: bool,
}

/// A running server's belief, which may be out of date.
#[derive(Clone, Copy, Debug, Default)]
pub struct Server {
    pub is_serving: bool,
    pub is_leader: bool,
}

impl World {
    /// Lets one server notice the state of its cluster.
    pub fn run_server(&mut self, ordinal: u8) {
        self.fork(ordinal);
        let Some(data) = self.running(ordinal).cloned() else { return };
        let history = data.history;
        if self.leader(history).is_none() {
            self.histories[history].leader = self.can_lead(history, ordinal).then_some(ordinal);
        }
        let leaders =
            (0..self.histories.len()).filter(|&history| self.leader(history).is_some()).count();
        self.check_unless_restored(leaders <= 1, "two clusters have a leader");
        let leader = self.leader(history).filter(|&leader| self.is_connected(leader, ordinal));
        let mut seats = self.histories[history].seats.clone();
        let seat = seats.iter().position(|seat| seat.id == data.id);
        if let Some((seat, leader)) = seat
            .filter(|&seat| !seats[seat].is_voter && self.slot(ordinal).stuck.is_none())
            .zip(leader)
        {
            seats[seat].is_voter = true;
            self.commit(history, leader, &seats);
        }
        let version = self.histories[history].version;
        let is_amnesiac = seat.is_some_and(|seat| seats[seat].data != Some(data.serial));
        self.check_unless_restored(
            !is_amnesiac,
            "a server runs in the place of a member that lost its data",
        );
        let slot = &mut self.slots[usize::from(ordinal)];
        if leader.is_some() && seat.is_none() && self.joining == Joining::AsLearner {
            // etcd's peers report the removal, and the pod sets its data aside.
            slot.data = None;
            slot.process = None;
            return;
        }
        if leader.is_some() {
            slot.data = Some(Data {
                known_seats: seats,
                known_version: version,
                is_rolled_back: false,
                ..data
            });
        }
        slot.process.as_mut().unwrap().server =
            Some(Server { is_serving: leader.is_some(), is_leader: leader == Some(ordinal) });
    }

    pub fn observe(&mut self, ordinal: u8, confirm: bool) -> Option<ServerState> {
        let history = self.running(ordinal)?.history;
        let leads = self.leader(history) == Some(ordinal);
        if leads {
            self.run_server(ordinal);
        }
        let data = self.running(ordinal)?;
        let server = self.slots[usize::from(ordinal)].process.as_ref()?.server?;
        let describe = |seat: &Seat| Member {
            id: seat.id,
            host: self.names.host(seat.ordinal),
            is_voter: seat.is_voter,
            is_active: self.is_present(history, seat, ordinal),
        };
        Some(ServerState {
            id: data.id,
            members: data.known_seats.iter().map(describe).collect(),
            pending: Vec::new(),
            cluster: 0,
            version: data.known_version,
            position: (data.known_version, voters(&data.known_seats).count() as u64),
            is_serving: server.is_serving,
            is_leader: server.is_leader,
            is_confirmed: confirm && leads,
        })
    }

    /// Applies a change with the checks of the servers. etcd forwards it to a later leader, and
    /// ZooKeeper does not.
    pub fn change(&mut self, ordinal: u8, size: u8, change: &Change, version: u64) {
        let Data { history, id: own_id, .. } = *self.running(ordinal).unwrap();
        let Some(leader) =
            self.leader(history).filter(|&leader| self.is_connected(leader, ordinal))
        else {
            return;
        };
        let is_etcd = self.joining == Joining::AsLearner;
        if !is_etcd && (leader != ordinal || version != self.histories[history].version) {
            return;
        }
        let mut seats = self.histories[history].seats.clone();
        let removed = match *change {
            Change::Add { id, ref host } => {
                let ordinal = self.names.ordinal(host).unwrap();
                let data = self
                    .running(ordinal)
                    .filter(|data| data.history == history && self.is_connected(leader, ordinal));
                let data = data.filter(|_| self.slot(ordinal).stuck.is_none());
                if seats.iter().any(|seat| seat.ordinal == ordinal || !seat.is_voter)
                    || !is_etcd && data.is_none()
                {
                    return;
                }
                seats.push(Seat {
                    id,
                    ordinal,
                    is_voter: !is_etcd,
                    data: data.filter(|_| !is_etcd).map(|data| data.serial),
                });
                None
            }
            Change::Remove { id } => Some(id),
            Change::Leave { successor } => {
                self.events.push("leave");
                if is_etcd {
                    self.histories[history].leader =
                        seats.iter().find(|seat| seat.id == successor).map(|seat| seat.ordinal);
                    return;
                }
                Some(own_id)
            }
        };
        if let Some(seat) =
            seats.iter().position(|seat| Some(seat.id) == removed).map(|index| seats.remove(index))
        {
            let is_intact = seat.data.is_some()
                && seat.data
                    == self.slots[usize::from(seat.ordinal)].data.as_ref().map(|data| data.serial);
            self.check_removal(ordinal, &seat, is_intact, size);
        }
        self.commit(history, leader, &seats);
    }

    /// The quorum that commits a change has logged it.
    fn commit(&mut self, history: usize, leader: u8, seats: &[Seat]) {
        let present = self.histories[history]
            .seats
            .iter()
            .filter(|seat| self.is_present(history, seat, leader));
        let present: Vec<u8> = present.map(|seat| seat.ordinal).collect();
        // A promotion keeps the version.
        let version = self.histories[history].version
            + u64::from(seats.len() != self.histories[history].seats.len());
        if self.rng.one_in(1, 3) {
            self.take_snapshots();
        }

        self.histories[history].seats = seats.to_vec();
        self.histories[history].version = version;
        for ordinal in present {
            let data = self.slots[usize::from(ordinal)].data.as_mut().unwrap();
            data.known_seats = seats.to_vec();
            data.known_version = version;
            data.is_rolled_back = false;
        }
    }

    pub fn leader(&self, history: usize) -> Option<u8> {
        self.histories[history].leader.filter(|&leader| self.can_lead(history, leader))
    }

    /// Whether a majority of the voters still has its data.
    pub fn can_have_quorum(&self, history: usize) -> bool {
        let voters = || voters(&self.histories[history].seats);
        let has_data = |seat: &&Seat| {
            self.slots[usize::from(seat.ordinal)]
                .data
                .as_ref()
                .is_some_and(|data| seat.data == Some(data.serial))
        };
        2 * voters().filter(has_data).count() > voters().count()
    }

    pub fn is_voter(&self, data: &Data) -> bool {
        self.histories[data.history]
            .seats
            .iter()
            .any(|seat| seat.is_voter && seat.data == Some(data.serial))
    }

    fn can_lead(&self, history: usize, ordinal: u8) -> bool {
        let voters = || voters(&self.histories[history].seats);
        let present = || voters().filter(|seat| self.is_present(history, seat, ordinal));
        self.running(ordinal).is_some_and(|data| !data.is_rolled_back)
            && present().any(|seat| seat.ordinal == ordinal)
            && 2 * present().count() > voters().count()
    }

    fn is_present(&self, history: usize, seat: &Seat, from: u8) -> bool {
        let data = self
            .running(seat.ordinal)
            .filter(|_| seat.is_voter || self.slot(seat.ordinal).stuck != Some(Stuck::Connecting));
        data.is_some_and(|data| (data.history, data.id) == (history, seat.id))
            && self.is_connected(from, seat.ordinal)
    }

    pub fn running(&self, ordinal: u8) -> Option<&Data> {
        let slot = self.slots.get(usize::from(ordinal)).filter(|_| ordinal < PODS)?;
        slot.process.as_ref()?.server.and(slot.data.as_ref())
    }
}

pub fn voters(seats: &[Seat]) -> impl Iterator<Item = &Seat> {
    seats.iter().filter(|seat| seat.is_voter)
}
