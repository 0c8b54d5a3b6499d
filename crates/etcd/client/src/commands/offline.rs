//! `etcdutl defrag`, `migrate`, `hashkv` and `snapshot status`.

use crate::connection::API_VERSION;
use crate::error::{Error, Result};
use crate::output::Printer;
use cli::units::size;
use etcd_migrate::database::{Database, DatabaseError};
use etcd_wire::version::Version;
use std::path::Path;
use std::time::{Duration, Instant};

const LOCK_POLL_INTERVAL: Duration = Duration::from_millis(50);

pub(crate) fn defragment(data_dir: &Path, timeout: Duration) -> Result {
    let directory = data_dir.display();
    let failed =
        |error| Error::failed(format!("Failed to defragment etcd data[{directory}] ({error})"));
    let database = wait_for_lock(timeout, || Database::of_member(data_dir)).map_err(failed)?;
    if database.is_quorate() {
        eprintln!(
            "{directory} was not changed: a Quorate member reclaims free space while it runs"
        );
    } else {
        let (before, after) = database.defragment().map_err(failed)?;
        eprintln!(
            "finished defragmenting directory {directory}: {} before, {} after",
            size(before),
            size(after)
        );
    }
    Ok(())
}

pub(crate) fn migrate(data_dir: &Path, target: &str, force: bool, timeout: Duration) -> Result {
    let version = match Version::parse(&format!("{target}.0")) {
        Some(version) if target.matches('.').count() == 1 => version,
        _ => {
            return Err(Error::usage(format!(
                r#"wrong target version format, expected "X.Y", got {target:?}"#
            )));
        }
    };
    if version.release() < (3, 5) {
        return Err(Error::usage(format!(
            r#"target version {target:?} not supported. Minimal "3.5""#
        )));
    }
    let database =
        wait_for_lock(timeout, || Database::of_member(data_dir)).map_err(Error::failed)?;
    if database.is_quorate() && target == API_VERSION {
        eprintln!(
            "storage version up-to-date: Quorate needs no migration. To run Go etcd on this \
             directory, use `quorate to-etcd`"
        );
    } else if database.set_storage_version(version, force).map_err(Error::failed)? {
        eprintln!("updated storage version to {version}");
    } else {
        eprintln!("storage version up-to-date: {target}");
    }
    Ok(())
}

pub(crate) fn hash(printer: &Printer, path: &Path, revision: i64, timeout: Duration) -> Result {
    printer.file_hash(&open(path, timeout)?.hash(revision).map_err(Error::failed)?)
}

pub(crate) fn status(printer: &Printer, path: &Path, timeout: Duration) -> Result {
    printer.file_status(&open(path, timeout)?.status().map_err(Error::failed)?)
}

fn open(path: &Path, timeout: Duration) -> Result<Database> {
    wait_for_lock(timeout, || Database::open(path)).map_err(Error::failed)
}

/// Retries while a member uses the database. A zero timeout means no limit.
fn wait_for_lock(
    timeout: Duration,
    open: impl Fn() -> Result<Database, DatabaseError>,
) -> Result<Database, DatabaseError> {
    let start = Instant::now();
    let mut result = open();
    if let Err(DatabaseError::InUse(path)) = &result {
        eprintln!("waiting for etcd to close and release its lock on {path:?}");
    }
    while matches!(result, Err(DatabaseError::InUse(_)))
        && (timeout.is_zero() || start.elapsed() < timeout)
    {
        std::thread::sleep(LOCK_POLL_INTERVAL);
        result = open();
    }
    result
}
