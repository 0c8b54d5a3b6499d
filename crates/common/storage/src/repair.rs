//! The repair history of a data directory, and the files that repairs set aside.
//!
//! ```text
//!   running: report ──▶ Reported ──┐
//!                                  ├─ begin ──▶ Repairing ── finish ──▶ Repaired
//!   startup: recovery finds damage ┘
//! ```
//!
//! The history carries a report across the restart, limits the number of repairs, and feeds the
//! status and the metrics. Safety never depends on it: it is on the failing disk too, so corrupt
//! lines are dropped.

mod record;
mod set_aside;

pub use record::{Component, Damage, Record, State};
pub use set_aside::{is_set_aside, remove_set_aside, set_aside, set_aside_copy, set_aside_files};

use crate::{Disk, DiskError, replace_file};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

/// The name of the history file.
pub const FILE: &str = "repairs";
const TEMP_FILE: &str = "repairs.tmp";
/// Maximum number of repairs within [`WINDOW`].
pub const REPAIRS_MAX: usize = 5;
const WINDOW: Duration = Duration::from_secs(24 * 3600);
/// Maximum number of records in the file.
const RECORDS_MAX: usize = 32;
/// Maximum number of bytes read from the file.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// The reason that a repair may not begin.
#[derive(Debug, thiserror::Error)]
pub enum RepairError {
    #[error(transparent)]
    Disk(#[from] DiskError),
    #[error(
        "{damage}. This member already needed {REPAIRS_MAX} repairs in 24 hours, so its disk or \
         memory is probably failing: replace the hardware. To repair it again anyway, delete \
         {history} and restart it"
    )]
    TooMany { damage: Damage, history: String },
}

/// Records damage that a running member found, for the next startup. Returns false if the file was
/// reported already.
pub fn report(disk: &Disk, damage: &Damage, now: Duration) -> Result<bool, DiskError> {
    update(disk, |records| {
        let is_new = !records
            .iter()
            .any(|record| record.state == State::Reported && record.damage.file == damage.file);
        if is_new {
            records.push(Record {
                number: 0,
                unix_seconds: now.as_secs(),
                state: State::Reported,
                damage: damage.clone(),
            });
        }
        Ok(is_new)
    })
}

/// Returns the reported damage whose repair has not begun.
pub fn reported(disk: &Disk) -> Vec<Damage> {
    history(disk)
        .into_iter()
        .filter(|record| record.state == State::Reported)
        .map(|record| record.damage)
        .collect()
}

/// Records the start of a repair, and consumes the reports of its component. Resuming an unfinished
/// repair does not count toward the limit, unless new damage was reported meanwhile.
pub fn begin(disk: &Disk, damage: &Damage, now: Duration) -> Result<(), RepairError> {
    update(disk, |records| {
        let has = |state| records.iter().any(|record| record.is(damage.component, state));
        if has(State::Repairing) && !has(State::Reported) {
            return Ok(());
        }
        records.retain(|record| !record.is(damage.component, State::Reported));
        add(disk, records, damage, State::Repairing, now)
    })
}

/// Records a repair that a running member has completed from memory. It counts toward the limit.
pub fn rewritten(disk: &Disk, damage: &Damage, now: Duration) -> Result<(), RepairError> {
    update(disk, |records| add(disk, records, damage, State::Repaired, now))
}

fn add(
    disk: &Disk,
    records: &mut Vec<Record>,
    damage: &Damage,
    state: State,
    now: Duration,
) -> Result<(), RepairError> {
    check_limit(disk, records, damage, now)?;
    let number = next_number(records);
    records.push(Record { number, unix_seconds: now.as_secs(), state, damage: damage.clone() });
    Ok(())
}

/// Fails if the history in `records` allows no further repair.
pub fn check_limit(
    disk: &Disk,
    records: &[Record],
    damage: &Damage,
    now: Duration,
) -> Result<(), RepairError> {
    if records.iter().filter(|record| record.is_recent_repair(now)).count() >= REPAIRS_MAX {
        return Err(RepairError::TooMany { damage: damage.clone(), history: disk.describe(FILE) });
    }
    Ok(())
}

fn next_number(records: &[Record]) -> u64 {
    records.iter().map(|record| record.number).max().unwrap_or(0).saturating_add(1)
}

/// Records that a component is intact. A report that startup could not reproduce counts as a
/// repair, so that an intermittent fault cannot restart the member forever.
pub fn finish(disk: &Disk, component: Component) -> Result<(), DiskError> {
    update(disk, |records| {
        let report = records.extract_if(.., |record| record.is(component, State::Reported)).last();
        let number = next_number(records);
        records.extend(report.map(|report| Record { number, ..report }));
        for record in records.iter_mut().filter(|record| record.damage.component == component) {
            record.state = State::Repaired;
        }
        Ok(())
    })
}

/// Returns the readable records, oldest first.
pub fn history(disk: &Disk) -> Vec<Record> {
    let bytes = disk.open(FILE).and_then(|file| {
        let mut bytes = vec![0; file.len()?.min(FILE_BYTES_MAX) as usize];
        file.read_at(0, &mut bytes).map(|_| bytes)
    });
    String::from_utf8_lossy(&bytes.unwrap_or_default()).lines().filter_map(Record::decode).collect()
}

fn update<T, E: From<DiskError>>(
    disk: &Disk,
    edit: impl FnOnce(&mut Vec<Record>) -> Result<T, E>,
) -> Result<T, E> {
    // Any of a member's threads may update the file.
    static UPDATE: Mutex<()> = Mutex::new(());
    let _guard = UPDATE.lock().unwrap_or_else(PoisonError::into_inner);
    let before = history(disk);
    let mut records = before.clone();
    let result = edit(&mut records)?;
    if records != before {
        let text: String = records[records.len().saturating_sub(RECORDS_MAX)..]
            .iter()
            .map(Record::encode)
            .collect();
        replace_file(disk, TEMP_FILE, FILE, text.as_bytes())?;
    }
    Ok(result)
}
