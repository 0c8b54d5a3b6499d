//! Opens the data directory at startup, after migrating an earlier format or importing Go etcd's
//! data.

use super::recovery_flags;
use crate::config::{ClusterState, Config};
use crate::error::StartError;
use etcd_migrate::data_dir::{clear_staging, inspect_data_dir, restrict_permissions};
use etcd_migrate::import::{self, V2Keys};
use etcd_storage::layout::{Contents, Layout, MEMBER, migrate};
use etcd_storage::{
    ConfiguredWalDir, MemberDirs, OpenOutcome, RepairContext, migration_bytes, open_and_repair,
    repair_metadata, with_wal_repair,
};
use keyspace::GoRelease;
use runtime::busy::log_if_slow;
use runtime::clock::{random_u64, wall};
use runtime::space::SpaceMonitor;
use storage::scrub::Mirror;
use storage::{Disk, LogOptions, Reserve, format_size};
use tracing::{info, warn};

/// The small files that the scrub rewrites from memory.
const METADATA: &[&str] = &[
    "quorate",
    "quorate.copy",
    "births",
    "births.copy",
    "membership",
    "quorate-log",
    "quorate-log.copy",
];

/// Locks and reads the data directory, in the current format. An import needs the release of the Go
/// members.
pub(crate) fn open(
    config: &Config,
    go_release: Option<GoRelease>,
) -> Result<(OpenOutcome, Disk, Vec<Mirror>, SpaceMonitor), StartError> {
    // The path must be absolute: it is recorded in the WAL directory, and may be read from any
    // working directory.
    let data_dir =
        std::path::absolute(&config.data_dir).unwrap_or_else(|_| config.data_dir.clone());
    import::resume(&data_dir)?;

    let new_disk = config.test_disk.unwrap_or(Disk::real);
    let layout = Layout::current(&data_dir);
    let contents = inspect_data_dir(&data_dir)?;
    if matches!(contents, Contents::Legacy | Contents::Current) {
        check_migration_space(&Layout::of(&data_dir))?;
    }
    match contents {
        Contents::GoEtcd => {
            log_if_slow(format!("importing the etcd data in {}", data_dir.display()), || {
                let _progress = cli::progress::Progress::start("importing the etcd data");
                let v2_keys = if config.discard_v2_keys { V2Keys::Discard } else { V2Keys::Reject };
                import::import_data_dir(
                    &config.data_dir,
                    config.wal_dir.as_deref(),
                    v2_keys,
                    go_release,
                )
            })?
        }
        Contents::Legacy | Contents::Migrating => {
            recovery_flags::record_legacy(config, &Disk::real(&data_dir))?;
            migrate(&data_dir)?;
            info!("moved the member's data to {}", data_dir.join(MEMBER).display());
        }
        Contents::Empty | Contents::Current => {}
    }

    let space = SpaceMonitor::new(layout.root(), config.wal_dir.as_deref());
    let wal_dir = |directory| ConfiguredWalDir {
        disk: space.protect_log(new_disk(directory)),
        generate_id: random_u64,
    };
    let member_dirs = || MemberDirs {
        data: space.protect_data(layout.disk(new_disk)),
        log: config.wal_dir.as_deref().map(wal_dir),
    };
    repair_metadata(&member_dirs(), wall().0)?;
    if config.test_disk.is_some() {
        warn!("using a test disk: unsynced data is discarded when this process exits");
    }

    let reading = format!(
        "reading the log in {}",
        config.wal_dir.as_ref().unwrap_or(&config.data_dir).display()
    );
    let mut directories = member_dirs();
    let mut mirrors = Vec::new();

    // A mirror keeps a copy of the metadata files in memory, from which the scrub rewrites a
    // corrupt one.
    for disk in
        [&mut directories.data].into_iter().chain(directories.log.as_mut().map(|log| &mut log.disk))
    {
        let mirror = Mirror::new(disk.clone(), METADATA);
        *disk = mirror.disk();
        mirrors.push(mirror);
    }

    let disk = directories.data.clone();
    let has_configured_peers =
        config.initial_cluster.len() > 1 || config.initial_cluster_state == ClusterState::Existing;
    let repair = RepairContext { now: wall().0, has_configured_peers };
    let open = |directories| {
        open_and_repair(directories, LogOptions::default(), config.data_file_options(), repair)
    };
    let opened = log_if_slow(reading, || with_wal_repair(&directories, wall().0, open))?;

    // Any output of an unfinished conversion is now stale.
    clear_staging(&data_dir)?;
    // Restrict permissions only now that the directories are known to belong to a member.
    for loose in restrict_permissions(&data_dir, config.wal_dir.as_deref()) {
        warn!("{loose}");
    }

    for link in
        ["log", "data"].map(|name| layout.path(name)).iter().filter(|path| path.is_symlink())
    {
        warn!(
            "{} is a symbolic link: a backup of the member directory is complete only if it \
             follows links",
            link.display()
        );
    }
    Ok((opened, disk, mirrors, space))
}

/// Announces the migration of a data file of format 3, and fails if the copy does not fit.
fn check_migration_space(layout: &Layout) -> Result<(), StartError> {
    let Some(needed_bytes) = migration_bytes(&layout.disk(Disk::read_only)) else { return Ok(()) };
    let file = layout.data_file();
    let needed = format_size(needed_bytes);

    // A full disk would also use up the reserve, which the member then lacks.
    let free_bytes = Reserve::open(&file).measure().map(|space| space.available_bytes);
    if let Some(free_bytes) = free_bytes.filter(|free_bytes| *free_bytes < needed_bytes) {
        let free = format_size(free_bytes);
        return Err(StartError::MigrationSpace { file: file.display().to_string(), needed, free });
    }
    info!("migrating {} to format 4, which needs up to {needed} of free space", file.display());
    Ok(())
}
