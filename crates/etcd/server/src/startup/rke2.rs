//! The files that RKE2 expects in a data directory that it manages.
//!
//! - At every start, RKE2 reads its certificates from the `/bootstrap` keys in a copy of
//!   `member/snap/db`, with Go etcd's library. The member therefore relocates its data file, and
//!   maintains an excerpt with these keys under that name.
//! - RKE2 sets the directory aside and joins again if it contains a file named `tombstone`.

use crate::config::Config;
use crate::error::FatalError;
use crate::shared::handle::{Operation, ReplicaHandle};
use crate::shared::status::SharedStatus;
use etcd_migrate::excerpt;
use etcd_storage::layout::Layout;
use keyspace::{KeyValue, KeyspaceResponse, Query, RangeRequest};
use std::path::PathBuf;
use std::time::Duration;
use std::{fs, io};
use storage::{DiskError, DiskOperation};
use tokio::task::spawn_blocking;
use tracing::{info, warn};

/// Interval between checks of the keys. Go etcd's file lags by the same time.
const REFRESH_INTERVAL: Duration = Duration::from_millis(100);

/// A data directory that RKE2 manages.
pub(crate) struct Rke2Dir {
    path: PathBuf,
}

impl Rke2Dir {
    /// Recognizes the directory by RKE2's files `config` and `name`, and moves the data file
    /// accordingly. The directory must be locked and contain a member.
    pub(crate) fn prepare(config: &Config) -> Result<Option<Rke2Dir>, DiskError> {
        let is_managed = is_managed(config);
        let dir = Rke2Dir { path: config.data_dir.clone() };
        Layout::current(&dir.path)
            .set_relocated(is_managed)
            .map_err(|source| dir.error(DiskOperation::Rename, source))?;
        Ok(is_managed.then_some(dir))
    }

    /// Keeps the excerpt current. Returns only if the disk fails.
    pub(crate) async fn maintain_excerpt(
        &self,
        handle: &ReplicaHandle,
        status: &SharedStatus,
    ) -> FatalError {
        info!(
            "RKE2 manages this data directory: the data file is member/snap/quorate.db, and \
             member/snap/db has only the /bootstrap keys"
        );
        // A data file that is being rebuilt lacks the keys.
        status.replayed().await;
        let mut written = None;
        loop {
            if let Some(keys) =
                bootstrap_keys(handle).await.filter(|keys| written.as_ref() != Some(keys))
            {
                let layout = Layout::current(&self.path);
                written = Some(keys.clone());
                match spawn_blocking(move || layout.write_excerpt(&excerpt::encode(&keys)?)).await {
                    Ok(Ok(())) => {}
                    Ok(Err(source)) => return self.error(DiskOperation::Write, source).into(),
                    Err(_) => return FatalError::Panicked,
                }
            }
            tokio::time::sleep(REFRESH_INTERVAL).await;
        }
    }

    fn error(&self, operation: DiskOperation, source: io::Error) -> DiskError {
        DiskError {
            operation,
            path: self.path.join("member/snap/db").display().to_string(),
            source,
        }
    }
}

/// Tells RKE2, if it manages the directory, that the cluster has continued without this member.
pub(crate) fn write_tombstone(config: &Config) {
    if is_managed(config)
        && let Err(error) = fs::write(config.data_dir.join("tombstone"), "")
    {
        warn!(%error, "cannot write RKE2's tombstone file; move {} aside before this node joins again", config.data_dir.display());
    }
}

fn is_managed(config: &Config) -> bool {
    // Without `member/wal`, RKE2 does not open the database.
    config.wal_dir.is_none()
        && ["config", "name"].iter().all(|name| config.data_dir.join(name).is_file())
}

/// Reads the keys locally. `None` if the replica is overloaded or stopping.
async fn bootstrap_keys(handle: &ReplicaHandle) -> Option<Vec<KeyValue>> {
    let prefix = RangeRequest {
        key: "/bootstrap".into(),
        range_end: "/bootstraq".into(),
        ..RangeRequest::default()
    };
    match handle.request(Operation::LocalRead(Query::Range(prefix))).await {
        Ok(Ok(KeyspaceResponse::Range(range))) => Some(range.kvs),
        _ => None,
    }
}
