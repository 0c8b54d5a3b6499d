//! A local etcd cluster or ZooKeeper ensemble in a temporary directory. Its processes exit with
//! this one.

mod etcd;
mod program;
mod zookeeper;

pub(crate) use program::ServerProgram;

use crate::cloud_disk::CloudDisk;
use crate::layout::ClusterLayout;
use anyhow::{Context, Result};
use cli::processes::member_command;
use etcd_client::Endpoint;
use launcher::MemberProcess;
use rustix::process::Signal;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;
use zookeeper_client::ZkTlsArgs;

/// The running members of a benchmark cluster.
pub(crate) struct LocalCluster {
    members: Vec<Member>,
    pub(crate) endpoints: Endpoints,
    program: ServerProgram,
    layout: ClusterLayout,
}

/// The addresses to benchmark, with their TLS settings.
pub(crate) enum Endpoints {
    Etcd(Vec<Endpoint>),
    ZooKeeper(Vec<String>, ZkTlsArgs),
}

struct Member {
    data_dir: PathBuf,
    /// The client URL (etcd) or the plaintext client address (ZooKeeper).
    client: String,
    arguments: Vec<String>,
    process: MemberProcess,
    cloud_disk: Option<CloudDisk>,
}

impl LocalCluster {
    /// Starts the members, and waits until they are healthy.
    pub(crate) async fn start(
        program: ServerProgram,
        layout: ClusterLayout,
    ) -> Result<LocalCluster> {
        let (members, endpoints) = if program.is_etcd {
            etcd::configure(&layout, &program.settings)?
        } else {
            zookeeper::configure(&layout, &program.settings)?
        };
        let mut cluster = LocalCluster { members, endpoints, program, layout };
        for index in 0..cluster.members.len() {
            cluster.spawn(index)?;
        }
        cluster.wait_healthy().await?;
        Ok(cluster)
    }

    pub(crate) fn etcd_endpoints(&self) -> Vec<Endpoint> {
        let Endpoints::Etcd(endpoints) = &self.endpoints else { panic!("not an etcd cluster") };
        endpoints.clone()
    }

    /// The members' client URLs (etcd) or plaintext addresses (ZooKeeper).
    pub(crate) fn client_addresses(&self) -> Vec<String> {
        self.members.iter().map(|member| member.client.clone()).collect()
    }

    pub(crate) fn data_dir(&self, index: usize) -> &Path {
        &self.members[index].data_dir
    }

    /// Starts a member's process.
    pub(crate) fn spawn(&mut self, index: usize) -> Result<()> {
        let ServerProgram { path, arguments, .. } = &self.program;
        let mut command = match &self.layout.members[index].namespace {
            Some(namespace) => {
                let namespace = format!("--net={}", namespace.display());
                let mut nsenter = member_command(Path::new("nsenter"), [&*namespace, "--"]);
                nsenter.arg(path).args(arguments);
                nsenter
            }
            None => member_command(path, arguments),
        };

        let member = &mut self.members[index];
        member.process.spawn(command.args(&member.arguments))?;
        if self.layout.cloud_disk
            && let Some(pid) = member.process.pid()
        {
            member.cloud_disk = Some(CloudDisk::attach(pid, &self.layout.dir)?);
        }
        Ok(())
    }

    /// Deletes the data of an etcd member that has exited, so that its next start joins the cluster
    /// as a new member.
    pub(crate) fn prepare_to_join(&mut self, index: usize) -> Result<()> {
        self.members[index].arguments.push("--initial-cluster-state=existing".to_owned());
        let dir = self.data_dir(index);
        fs::remove_dir_all(dir).with_context(|| format!("cannot delete {}", dir.display()))
    }

    /// Sends a signal to a member's process.
    pub(crate) fn signal(&self, index: usize, signal: Signal) {
        self.members[index].process.signal(signal);
    }

    /// Waits for a killed member to exit.
    pub(crate) async fn reap(&mut self, index: usize) {
        while !self.members[index].process.has_exited() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }

    /// Waits until all members are healthy, and returns the leader's index.
    pub(crate) async fn wait_healthy(&self) -> Result<usize> {
        let dir = &self.layout.dir;
        match &self.endpoints {
            Endpoints::Etcd(endpoints) => etcd::wait_healthy(endpoints, dir).await,
            Endpoints::ZooKeeper(..) => zookeeper::wait_healthy(&self.members, dir).await,
        }
    }

    /// Kills the members and deletes their data.
    pub(crate) async fn shutdown(mut self) {
        for index in 0..self.members.len() {
            self.signal(index, Signal::KILL);
            self.reap(index).await;
        }
        let _ = fs::remove_dir_all(&self.layout.dir);
    }
}

impl Member {
    fn new(dir: &Path, name: &str, client: String, arguments: Vec<String>) -> Member {
        let process = MemberProcess::new(dir, name);
        Member { data_dir: dir.join(name), client, arguments, process, cloud_disk: None }
    }
}
