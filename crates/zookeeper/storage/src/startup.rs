//! Recovers the history at startup, and decides how damage is repaired.
//!
//! ```text
//!   a valid snapshot and the log after it reach the end of the history     start, and set the damaged files aside
//!   otherwise, if there are other voters and acceptedEpoch is intact       start without a history, and wait for a leader's
//!   otherwise                                                              fail
//! ```

use crate::damage::damage;
use crate::directory::{self, ACCEPT_LOSS, INITIALIZE, VERSION_DIR};
use crate::epochs::{Epochs, RepairMarker, StoredEpochs};
use crate::error::{LogError, OpenError, Warning};
use crate::log::{
    Log, RecoveredContents, file_zxids, has_log_files, has_only_java_files, upper_bound,
};
use crate::membership::{read_servers, servers_damage};
use crate::options::Options;
use crate::snapshot::{PublishedSnapshot, SnapshotSearch, Snapshots};
use crate::summary::{Evidence, Head, LOG_SUMMARY};
use bytes::Bytes;
use consensus::Position;
use std::time::Duration;
use storage::repair::{self, Component, Damage, State};
use storage::{Disk, DiskError};

/// The circumstances of a start that may repair damage.
#[derive(Clone, Copy, Debug)]
pub struct RepairPolicy {
    /// Whether another server can lead.
    pub has_peers: bool,
    /// The time since the Unix epoch, for the repair history.
    pub now: Duration,
}

pub(crate) struct RecoveredStore {
    pub(crate) log: Log,
    pub(crate) newest: Option<PublishedSnapshot>,
    pub(crate) contents: RecoveredContents,
    pub(crate) trusted: bool,
    pub(crate) repair_bound: Option<Position>,
}

/// Locked directories, and their metadata before recovery.
pub(crate) struct Startup<'a> {
    data: &'a Disk,
    log_disk: &'a Disk,
    options: Options,
    snapshots: &'a Snapshots,
    epochs: StoredEpochs,
    evidence: Evidence,
    accepts_loss: bool,
}

impl<'a> Startup<'a> {
    pub(crate) fn read(
        data: &'a Disk,
        log_disk: &'a Disk,
        options: Options,
        snapshots: &'a Snapshots,
    ) -> Result<Startup<'a>, DiskError> {
        let epochs = StoredEpochs::read(data)?;
        let accepts_loss = directory::read_small(data, ACCEPT_LOSS, 0)?.is_some();
        // Operators replace a server by removing the files that they know from Java.
        let is_emptied =
            epochs.accepted.or(epochs.current).is_none() && snapshots.positions()?.is_empty();
        let evidence = if accepts_loss || is_emptied {
            Evidence::default()
        } else {
            Evidence::read(log_disk)?
        };
        Ok(Startup { data, log_disk, options, snapshots, epochs, evidence, accepts_loss })
    }

    pub(crate) fn recover(
        mut self,
        policy: Option<RepairPolicy>,
        empty: impl FnOnce() -> Vec<Bytes>,
    ) -> Result<RecoveredStore, OpenError> {
        let has_peers = policy.is_some_and(|policy| policy.has_peers);
        let verified = match self.evidence.head {
            Some(head) if has_peers => self.epochs.verify(self.data, self.log_disk, head),
            _ => Ok(()),
        };
        let recovered = verified.and_then(|()| {
            // Another implementation has followed a later leader, which may have truncated the log.
            self.evidence.head.take_if(|head| self.epochs.current > Some(head.next_current));
            self.recover_locally(empty)
        });
        match (recovered, policy) {
            (Ok((store, skipped)), Some(policy)) => {
                self.discard_damaged(store, skipped, policy.now)
            }
            (Err(error), Some(policy)) if has_peers => self.await_leader(error, policy.now),
            (recovered, _) => recovered.map(|(store, _)| store),
        }
    }

    /// Also returns the damage that did not prevent the recovery.
    fn recover_locally(
        &self,
        empty: impl FnOnce() -> Vec<Bytes>,
    ) -> Result<(RecoveredStore, Vec<Damage>), OpenError> {
        let Startup { data, log_disk: disk, options, snapshots, .. } = *self;
        let mut evidence = self.required_evidence()?;
        let SnapshotSearch { mut newest, mut invalid } = snapshots.search()?;
        let mut skipped: Vec<Damage> =
            invalid.iter().filter_map(|(_, error)| error.damage()).collect();
        let starts_empty = invalid.last().is_some_and(|(position, _)| *position == Position::ZERO)
            && evidence.links.values().any(|&preceding| preceding == Position::ZERO);
        // `snapshot.0` is empty, so its corruption loses nothing.
        invalid.retain(|(position, _)| *position > Position::ZERO);
        let mut trusted = true;
        let mut trust_warning = options.trust_empty_snapshot.then_some(Warning::TrustEmptyUnused);
        if newest.is_none() && !starts_empty {
            if let Some((_, error)) = invalid.into_iter().next() {
                return Err(error.into());
            }
            invalid = Vec::new();
            if !has_log_files(disk)? {
                trusted = options.autocreate
                    || options.standalone
                    || directory::read_small(data, INITIALIZE, 0)?.is_some();
            } else if !options.trust_empty_snapshot {
                return Err(OpenError::NoSnapshot { dir: data.describe(VERSION_DIR) });
            } else if read_servers(data)?.is_some()
                && directory::read_small(data, INITIALIZE, 0)?.is_none()
            {
                // An earlier start wrote a snapshot, so the setting is left over, and the log may
                // have been purged since.
                return Err(OpenError::SnapshotsLost {
                    dir: data.describe(VERSION_DIR),
                    marker: data.describe(INITIALIZE),
                });
            } else {
                trust_warning = Some(Warning::MissingSnapshotTrusted);
            }
        }
        let snapshot = newest.as_ref().map_or(Position::ZERO, PublishedSnapshot::position);
        // Java writes no summary. Beside a log of ours, a missing one may have been lost.
        let may_have_lost_summary =
            || evidence.head.is_none() && snapshot > Position::ZERO && !has_only_java_files(disk);
        if !options.standalone && (evidence.has_lost_links || may_have_lost_summary()) {
            evidence.assume_gaps(&file_zxids(disk)?, snapshot);
        }
        let (mut log, mut contents) =
            match Log::open(data, disk, options, snapshots.clone(), snapshot, &evidence) {
                // The unreadable snapshot may have covered the gap, so report it as the cause.
                Err(OpenError::Log(LogError::Missing { .. } | LogError::Truncated { .. }))
                    if !invalid.is_empty() =>
                {
                    return Err(invalid.swap_remove(0).1.into());
                }
                opened => opened?,
            };
        log.corrupt_snapshots = invalid.iter().map(|(position, _)| *position).collect();
        let last = contents.last;
        let hard_state = log.hard_state();
        // An invalid snapshot beyond the log is fatal, unless the server never entered its epoch
        // and thus never acknowledged it.
        if let Some(newer) = invalid
            .iter()
            .position(|(position, _)| *position > last && position.epoch <= hard_state.current)
        {
            return Err(invalid.swap_remove(newer).1.into());
        }
        if invalid.iter().any(|(position, _)| *position > last) {
            snapshots.remove_newer(last)?;
        }
        if newest.is_none() && trusted {
            // With this snapshot, the next start no longer needs `snapshot.trust.empty`.
            newest = Some(write_initial_snapshot(snapshots, empty())?);
        }
        log.confirm_recovery(evidence.links)?;
        for warning in &contents.warnings {
            if let Warning::LogSkipped(error) = warning {
                skipped.extend(error.damage());
            }
        }
        let snapshot_warning = |(position, error)| {
            if position > last {
                Warning::SnapshotRemoved(error)
            } else {
                Warning::SnapshotSkipped(error)
            }
        };
        contents.warnings.splice(..0, invalid.into_iter().map(snapshot_warning));
        contents.warnings.extend(
            trust_warning.into_iter().chain(self.accepts_loss.then_some(Warning::LossAccepted)),
        );
        Ok((RecoveredStore { log, newest, contents, trusted, repair_bound: None }, skipped))
    }

    /// A repair is canceled if the files reach its bound again, for example after a transient read
    /// error.
    fn required_evidence(&self) -> Result<Evidence, OpenError> {
        match self.epochs.marker {
            Some(marker) if marker.is_replacing => Err(StoredEpochs::unfinished_repair(self.data)),
            Some(marker) if !self.accepts_loss => {
                let head = Some(Head { last: marker.bound, ..Head::default() });
                Ok(Evidence { head, is_live_copy: false, ..self.evidence.clone() })
            }
            _ => Ok(self.evidence.clone()),
        }
    }

    fn discard_damaged(
        &self,
        mut store: RecoveredStore,
        mut damaged: Vec<Damage>,
        now: Duration,
    ) -> Result<RecoveredStore, OpenError> {
        // Recovery does not read old files, in which the previous process may have found damage.
        let mut reported = repair::reported(self.data);
        reported.retain(|reported| damaged.iter().all(|found| found.file != reported.file));
        damaged.extend(reported);
        // Every start rewrites these.
        damaged.extend(servers_damage(self.data)?);
        damaged.extend(self.evidence.is_corrupt.then(|| damage(LOG_SUMMARY, "checksum mismatch")));
        for damage in &damaged {
            // A crash of Java leaves a partial snapshot, which is no sign of a failing disk.
            if self.evidence.head.is_some() || damage.component != Component::Snapshot {
                repair::begin(self.data, damage, now)?;
            }
            if let Some(newest) = &store.newest {
                // Recovery has just verified all the data that is still needed.
                store.log.discard_damaged(damage, newest)?;
            }
        }
        store.log.record_intact()?;
        Ok(store)
    }

    /// Begins or resumes a repair from a leader. Returns `error` if it is not repairable.
    fn await_leader(&self, error: OpenError, now: Duration) -> Result<RecoveredStore, OpenError> {
        let (Some(found), Some(accepted)) = (error.damage(), self.epochs.accepted) else {
            return Err(error);
        };
        let Some(marker) = self.marker(&error, accepted)? else { return Err(error) };
        let unfinished =
            repair::history(self.data).into_iter().rfind(|record| record.state == State::Repairing);
        let damage = match unfinished {
            Some(record) if self.epochs.marker.is_some() => record.damage,
            _ => found,
        };
        // Mark the directory even if the history forbids the repair.
        let epochs = Epochs::begin_repair(self.data, accepted, self.epochs.pending, marker)?;
        repair::begin(self.data, &damage, now)?;
        let log = Log::awaiting_leader(
            self.log_disk,
            self.options,
            self.snapshots.clone(),
            epochs,
            damage,
        );
        let warnings = vec![Warning::Repairing { bound: marker.bound }];
        let contents = RecoveredContents {
            last: Position::ZERO,
            before: Position::ZERO,
            tail: Vec::new(),
            reconfigs: Vec::new(),
            warnings,
        };
        Ok(RecoveredStore {
            log,
            newest: None,
            contents,
            trusted: false,
            repair_bound: Some(marker.bound),
        })
    }

    fn marker(&self, error: &OpenError, accepted: u64) -> Result<Option<RepairMarker>, DiskError> {
        let end_of = |epoch| Position::new(epoch, u32::MAX.into());
        let (current, bound) = match (error, self.evidence.head, self.epochs.current) {
            _ if self.epochs.marker.is_some() => return Ok(self.epochs.marker),
            // The operator wants this data or an error. Without the summary, the bound could also
            // be too low.
            _ if self.accepts_loss => return Ok(None),
            // The file may have held a marker, so the other files prove nothing.
            (OpenError::LostEpoch { .. }, Some(head), _) => (head.current, end_of(accepted)),
            // Another version of ZooKeeper leaves such files without any damage.
            (OpenError::NoSnapshot { .. } | OpenError::Log(LogError::Version { .. }), None, _) => {
                return Ok(None);
            }
            (_, head, Some(current)) if current <= accepted => {
                let limit = end_of(self.epochs.pending.unwrap_or(0).clamp(current, accepted));
                let snapshot = self
                    .snapshots
                    .positions()?
                    .into_iter()
                    .rfind(|&snapshot| snapshot <= limit)
                    .unwrap_or_default();
                (
                    current,
                    upper_bound(self.log_disk, head)?
                        .map_or(limit, |last| last.clamp(snapshot, limit)),
                )
            }
            _ => return Ok(None),
        };
        Ok(Some(RepairMarker { current, bound, is_replacing: false }))
    }
}

fn write_initial_snapshot(
    snapshots: &Snapshots,
    chunks: Vec<Bytes>,
) -> Result<PublishedSnapshot, DiskError> {
    let mut writer = snapshots.take(Position::ZERO)?;
    for chunk in chunks {
        writer.write(&chunk)?;
    }
    writer.finish()?.publish()
}
