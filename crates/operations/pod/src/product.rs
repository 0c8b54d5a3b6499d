//! The operations that differ between etcd and ZooKeeper.

use crate::run::{restart_after, set_aside};
use crate::volume::PodDir;
use anyhow::{Context, Error, Result};
use archive::{BackupSettings, Restored};
use etcd_migrate::restore::{RestoreOptions, RestoreTarget};
use etcd_server::ManagedSettings;
use etcd_server::command::pod::{self as etcd, Rejoin};
use etcd_storage::layout::{Contents, MEMBER};
use reconciler::{Joining, PodNames, Start};
use runtime::management::Management;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;
use zookeeper_server::command::pod as zookeeper;

/// bcrypt's limit.
const PASSWORD_BYTES_MAX: usize = 72;

pub(crate) trait Product {
    const JOINING: Joining;
    const ARCHIVE: archive::Product;
    /// The entry of the data directory that holds all data.
    const DATA: &str;

    fn data_dir(&self) -> &Path;
    /// The election timeout or the tick, which the operator raises for distant peers.
    fn timer(&self) -> Duration;
    fn has_peer_tls(&self) -> bool;
    fn backup(&self) -> Option<&BackupSettings>;
    fn has_data(&self) -> Result<bool>;
    /// Makes the stopped member the only one. Safe to repeat.
    fn recover(&self) -> Result<()>;
    fn configure(&mut self, start: &Start) -> Result<()>;
    /// Creates the data directory of a new cluster's only member, which reuses no revision or zxid
    /// of the archive.
    fn restore(&self, snapshot: &Restored<PathBuf>, data_dir: &Path) -> Result<()>;
    fn serve(self, management: Management, dir: &PodDir) -> ExitCode;

    fn data(&self) -> PathBuf {
        self.data_dir().join(Self::DATA)
    }
}

pub(crate) struct Etcd {
    config: etcd_server::Config,
    root_password: Option<String>,
}

impl Etcd {
    pub(crate) fn load(
        flags: &[String],
        names: &PodNames,
        ordinal: u8,
        password_file: Option<&Path>,
    ) -> Result<Etcd, ExitCode> {
        let root_password =
            password_file.map(read_password).transpose().map_err(|error| crate::fail(&error))?;
        Ok(Etcd {
            config: etcd::load(flags, &names.pod(ordinal), &names.host(ordinal))?,
            root_password,
        })
    }
}

fn read_password(path: &Path) -> Result<String> {
    let bytes = cli::text::read(path)
        .with_context(|| format!("cannot read the root password from {}", path.display()))?;
    let password =
        String::from_utf8(bytes).map(|text| text.trim_end_matches(['\r', '\n']).to_owned());
    password.ok().filter(|password| (1..=PASSWORD_BYTES_MAX).contains(&password.len())).with_context(|| {
        format!("invalid root password in {}: expected 1 to {PASSWORD_BYTES_MAX} bytes of UTF-8 text", path.display())
    })
}

impl Product for Etcd {
    const JOINING: Joining = Joining::AsLearner;
    const ARCHIVE: archive::Product = archive::Product::Etcd;
    const DATA: &str = MEMBER;

    fn data_dir(&self) -> &Path {
        &self.config.data_dir
    }

    fn timer(&self) -> Duration {
        self.config.election_timeout
    }

    fn has_peer_tls(&self) -> bool {
        self.config.initial_advertise_peer_urls.iter().any(|url| url.is_secure())
    }

    fn backup(&self) -> Option<&BackupSettings> {
        self.config.backup.as_ref()
    }

    fn has_data(&self) -> Result<bool> {
        // An interrupted import of Go etcd's data can leave the directory without either form.
        let data_dir = std::path::absolute(self.data_dir())?;
        etcd_migrate::import::resume(&data_dir).map_err(Error::msg)?;
        let contents = etcd_migrate::data_dir::inspect_data_dir(&data_dir)?;
        Ok(contents != Contents::Empty)
    }

    fn recover(&self) -> Result<()> {
        etcd_migrate::recover::recover_last_member(self.data_dir(), None)
            .map(drop)
            .map_err(Error::msg)
    }

    fn configure(&mut self, start: &Start) -> Result<()> {
        Ok(etcd::configure(&mut self.config, start)?)
    }

    fn restore(&self, snapshot: &Restored<PathBuf>, data_dir: &Path) -> Result<()> {
        let member = RestoreTarget {
            name: self.config.name.clone(),
            data_dir: data_dir.to_owned(),
            wal_dir: None,
            initial_cluster: self.config.initial_cluster.clone(),
            initial_cluster_token: self.config.initial_cluster_token.clone(),
            initial_advertise_peer_urls: self.config.initial_advertise_peer_urls.clone(),
        };
        let copies = vec![snapshot.machine.clone()];
        let options = RestoreOptions {
            copies,
            skip_hash_check: false,
            without_logs: false,
            member,
            bump_revision: None,
        };
        etcd_migrate::restore::restore(&options).map(drop).map_err(Error::msg)
    }

    fn serve(mut self, management: Management, dir: &PodDir) -> ExitCode {
        let data = self.data();
        let lineage = match dir.lineage() {
            Ok(lineage) => lineage,
            Err(error) => return crate::fail(&error),
        };
        self.config.managed =
            Some(ManagedSettings { management, root_password: self.root_password, lineage });
        etcd::serve(self.config, |reason| match reason {
            Rejoin::Removed => restart_after(set_aside(dir, &data)),
            Rejoin::NeverStarted => restart_after(dir.discard(&data)),
        })
    }
}

pub(crate) struct ZooKeeper {
    config: zookeeper_server::Config,
    names: PodNames,
}

impl ZooKeeper {
    pub(crate) fn load(
        path: &Path,
        names: &PodNames,
        ordinal: u8,
        size: u8,
    ) -> Result<ZooKeeper, ExitCode> {
        Ok(ZooKeeper { config: zookeeper::load(path, names, ordinal, size)?, names: names.clone() })
    }
}

impl Product for ZooKeeper {
    const JOINING: Joining = Joining::AsFollower;
    const ARCHIVE: archive::Product = archive::Product::ZooKeeper;
    const DATA: &str = zookeeper::DATA;

    fn data_dir(&self) -> &Path {
        &self.config.data_dir
    }

    fn timer(&self) -> Duration {
        self.config.tick
    }

    fn has_peer_tls(&self) -> bool {
        self.config.peer_tls.is_some()
    }

    fn backup(&self) -> Option<&BackupSettings> {
        self.config.backup.as_ref()
    }

    fn has_data(&self) -> Result<bool> {
        Ok(zookeeper::has_data(self.data_dir())?)
    }

    fn recover(&self) -> Result<()> {
        Ok(zookeeper::recover(&self.config)?)
    }

    fn configure(&mut self, start: &Start) -> Result<()> {
        zookeeper::configure(&mut self.config, &self.names, start);
        Ok(())
    }

    fn restore(&self, snapshot: &Restored<PathBuf>, data_dir: &Path) -> Result<()> {
        zookeeper_client::create_data_dir(&snapshot.machine, data_dir)?;
        Ok(zookeeper::store_initial_membership(&self.config, data_dir)?)
    }

    fn serve(mut self, management: Management, dir: &PodDir) -> ExitCode {
        match dir.lineage() {
            Ok(lineage) => self.config.lineage = Some(lineage),
            Err(error) => return crate::fail(&error),
        }
        self.config.management = Some(management);
        zookeeper::serve(self.config)
    }
}
