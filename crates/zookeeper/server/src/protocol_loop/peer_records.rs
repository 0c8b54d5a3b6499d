//! The I/O of the rule for [a server that has forgotten](consensus::PeerRecords):
//! `version-2/quorate.peers`, the reports to peers, and the operator's acceptance of a loss.

use super::ZooKeeperProtocolIo;
use crate::admin_log::Actor;
use crate::messages::MessageFromProtocol;
use consensus::{Consensus as _, DirId, Input, NodeId, PeerRecords, Position};
use runtime::clock::wall;
use std::io::{self, ErrorKind};
use std::thread::JoinHandle;
use storage::{Disk, LazyFile};
use zab::{EpochHistory, PeerReport, State};
use zookeeper_storage::ACCEPT_LOSS;

/// Has the records and the epochs, separated by a space.
const RECORDS_FILE: &str = "version-2/quorate.peers";

/// The records of a member of an ensemble, as they were last stored.
pub(crate) struct StoredRecords {
    disk: Disk,
    file: LazyFile,
    dir_id: DirId,
    records: PeerRecords,
    epochs: EpochHistory,
    /// Whether the start found the operator's marker.
    accepts_loss: bool,
    /// The flag in this server's latest report.
    may_lack_commits: bool,
}

impl StoredRecords {
    /// Reads the records if they are `retained`, and otherwise removes them. Also returns the
    /// thread that writes them.
    pub(crate) fn open(
        disk: Disk,
        dir_id: DirId,
        retained: bool,
        accepts_loss: bool,
    ) -> io::Result<(Self, JoinHandle<()>)> {
        if !retained
            && let Err(error) = disk.remove(RECORDS_FILE)
            && error.kind() != ErrorKind::NotFound
        {
            return Err(error);
        }

        let text = LazyFile::read(&disk, RECORDS_FILE).unwrap_or_default();
        let (records, epochs) = text.split_once(' ').unwrap_or((&text, ""));
        let records = PeerRecords::parse(records).unwrap_or_default();
        let epochs = EpochHistory::parse(epochs).unwrap_or_default();
        let (file, thread) = LazyFile::start(disk.clone(), RECORDS_FILE, ())?;
        Ok((
            StoredRecords {
                disk,
                file,
                dir_id,
                records,
                epochs,
                accepts_loss,
                may_lack_commits: false,
            },
            thread,
        ))
    }

    /// The position up to which `member` is known to have served.
    pub(crate) fn position_of(&self, member: NodeId) -> Option<Position> {
        self.records.get(member).map(|record| record.position)
    }

    /// Lets a copy of a diverged server's data serve, because an operator has restored it.
    pub(crate) fn end_divergence(&mut self) {
        self.epochs = std::mem::take(&mut self.epochs).without_divergence();
        self.store();
    }

    fn store(&self) {
        self.file.set(format!("{} {}", self.records, self.epochs));
    }
}

impl ZooKeeperProtocolIo {
    /// Passes the records to a protocol that has taken no step yet.
    pub(super) fn enable_records(&mut self) {
        let (Some(stored), zab) = (&mut self.records, self.protocol.consensus_mut()) else {
            return;
        };
        zab.enable_peer_records(stored.dir_id, stored.records.clone());
        zab.restore_epochs(stored.epochs.clone());
        if std::mem::take(&mut stored.accepts_loss) {
            zab.accept_loss();
        }
        self.update_branch(true);
        self.store_records();
    }

    /// Passes this server's progress to its claims. Its record describes its log only if it serves,
    /// or `has_started` just now.
    pub(super) fn update_branch(&self, has_started: bool) {
        let zab = self.protocol.consensus();
        let record = if has_started || zab.serving() {
            zab.peer_records().and_then(|records| records.get(zab.id()))
        } else {
            None
        };
        let served = record.map(|record| record.position.min(self.history_end()));
        self.identities.borrow_mut().on_progress(served, zab.last());
    }

    /// The last transaction, or the start of a later current epoch.
    pub(super) fn history_end(&self) -> Position {
        let zab = self.protocol.consensus();
        zab.last().max(Position::new(zab.current_epoch(), 0))
    }

    /// Stores changed records, and updates the report that goes with the notifications.
    pub(super) fn store_records(&mut self) {
        let Some((stored, report)) = self.records.as_mut().zip(self.protocol.consensus().report())
        else {
            return;
        };
        if stored.records != report.records || stored.epochs != report.epochs {
            stored.records.clone_from(&report.records);
            stored.epochs.clone_from(&report.epochs);
            stored.store();
        }

        // This server may be the next leader itself.
        let was_known = std::mem::replace(&mut stored.may_lack_commits, report.may_lack_commits);
        if report.may_lack_commits
            && !was_known
            && self.protocol.consensus().state() == State::Looking
        {
            self.continue_as_restored();
        }
        self.election.set_report(report);
    }

    /// Consumes the operator's marker, if this server waits for one.
    pub(super) fn poll_accepted_loss(&mut self) {
        let zab = self.protocol.consensus();
        let is_waiting =
            zab.state() == State::Looking && (zab.has_forgotten() || zab.has_diverged());
        if !is_waiting {
            return;
        }
        let Some(stored) = &self.records else { return };
        if stored.disk.remove(ACCEPT_LOSS).is_err() {
            return;
        }

        // If a crash undoes the removal, the next start accepts the same loss.
        let _ = stored.disk.sync_dir("");
        Actor::default()
            .log(&format!("accept the loss of data, as {ACCEPT_LOSS} requests"), "started");
        if self.protocol.consensus().has_forgotten() {
            self.continue_as_restored();
        }
        self.protocol.consensus_mut().accept_loss();
        self.handle(Input::Timeout);
    }

    pub(super) fn on_report(&mut self, report: Option<PeerReport>) {
        if report.as_ref().is_some_and(|report| report.may_lack_commits)
            && self.protocol.consensus().state() == State::Looking
        {
            self.continue_as_restored();
        }
        self.protocol.consensus_mut().receive_report(report);
    }

    /// Clients may have seen the lost transactions. So if this server wins the election, it skips
    /// their epochs and expires all sessions (DESIGN: restore).
    fn continue_as_restored(&mut self) {
        let peers = &self.status.peer_infos;
        let is_outdated =
            |&id: &NodeId| peers.is_quorate(id).is_some() && !peers.accepts_clock_epochs(id);
        if !self.status.peers(self.config.me()).iter().any(is_outdated) {
            let zab = self.protocol.consensus_mut();
            zab.set_epoch_floor(znodes::epoch_floor(zab.accepted_epoch(), wall()));
        }
        self.replica_outbox.push(MessageFromProtocol::LossAccepted);
    }
}
