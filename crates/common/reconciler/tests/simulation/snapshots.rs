//! Volumes that return from the past. A quorum of them *forks* its history: it elects a leader
//! under its earlier membership. The servers of the two sides then ignore each other, which leaves
//! the detection to the pods.

use super::cluster::{Data, History, voters};
use super::world::{PODS, World};
use reconciler::Marks;

/// All volumes at one instant.
pub type Snapshots = Vec<(Option<Data>, Marks)>;

impl World {
    pub fn take_snapshots(&mut self) {
        self.snapshots
            .push(self.slots.iter().map(|slot| (slot.data.clone(), slot.marks)).collect());
    }

    /// Returns some of the volumes to one instant.
    pub fn restore_snapshots(&mut self, index: usize) {
        for (ordinal, (data, marks)) in
            (0..).zip(self.snapshots.get(index).cloned().unwrap_or_default())
        {
            let Some(mut data) = data.filter(|_| self.rng.one_in(2, 3)) else { continue };
            let History { seats, version, .. } = &self.histories[data.history];
            data.is_rolled_back = data.known_version != *version
                || voters(&data.known_seats).count() != voters(seats).count();
            self.trace.push(format!(
                "pod {ordinal}: restored to history {}, version {}",
                data.history, data.known_version
            ));

            self.replace_volume(ordinal);
            let slot = &mut self.slots[usize::from(ordinal)];
            slot.data = Some(data);
            slot.marks = marks;
            self.has_restored = true;
        }
    }

    /// Lets a rolled-back server win an election among others like it.
    pub fn fork(&mut self, ordinal: u8) {
        let Some(own) = self.running(ordinal).filter(|data| data.is_rolled_back).cloned() else {
            return;
        };
        let votes = voters(&own.known_seats).filter(|seat| {
            let data = self
                .running(seat.ordinal)
                .filter(|data| data.is_rolled_back && self.is_connected(ordinal, seat.ordinal));
            data.is_some_and(|data| {
                (data.history, data.id) == (own.history, seat.id)
                    && data.known_version <= own.known_version
            })
        });
        let votes: Vec<u8> = votes.map(|seat| seat.ordinal).collect();
        if !votes.contains(&ordinal) || 2 * votes.len() <= voters(&own.known_seats).count() {
            return;
        }

        self.events.push("fork");
        self.trace.push(format!(
            "pods {votes:?}: forked history {} as {}",
            own.history,
            self.histories.len()
        ));
        for voter in votes {
            let data = self.slots[usize::from(voter)].data.as_mut().unwrap();
            *data = Data {
                serial: data.serial,
                id: data.id,
                history: self.histories.len(),
                is_rolled_back: false,
                ..own.clone()
            };
        }
        self.histories.push(History {
            seats: own.known_seats,
            version: own.known_version,
            leader: Some(ordinal),
            lineage: own.lineage,
            abandoned: self.histories[own.history].abandoned.clone(),
            forked_at: Some(own.known_version),
        });
    }

    /// Keeps one history, if possible one with a leader, and deletes the volumes that are rolled
    /// back or belong to another.
    pub fn undo_restores(&mut self) {
        let histories = (0..PODS).filter_map(|ordinal| Some(self.running(ordinal)?.history));
        let kept = histories.max_by_key(|&history| (self.leader(history).is_some(), history));
        // Without a leader, the data that had the latest membership may be gone.
        let is_stale = |world: &World, data: &Data| {
            data.is_rolled_back
                || Some(data.history) != kept
                || world.leader(data.history).is_none()
                    && data.known_version < world.histories[data.history].version
        };

        for ordinal in 0..PODS {
            if self.has_restored
                && self.slot(ordinal).data.as_ref().is_some_and(|data| is_stale(self, data))
            {
                self.events.push("undo restore");
                self.replace_volume(ordinal);
            }
        }
    }
}
