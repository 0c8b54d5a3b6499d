//! A cluster on loopback, with or without a backup, and the load on it.

use crate::bench::count_failures;
use crate::bench::server::Product;
use crate::shell::read;
use anyhow::{Context, Result, bail};
use launcher::etcd::{Addresses, bootstrap_flags};
use launcher::zookeeper::{base_config, four_letter_word};
use launcher::{MemberProcess, free_ports};
use serde_json::Value;
use std::fs;
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

/// Timeout for a member to start, and for the archive to catch up.
const TIMEOUT: Duration = Duration::from_secs(300);
const POLL_INTERVAL: Duration = Duration::from_millis(200);
const ETCD_QUOTA_BYTES: u64 = 64 << 30;

/// The program and the directory of a product's clusters.
pub(super) struct Site<'a> {
    pub(super) program: &'a Path,
    pub(super) product: Product,
    pub(super) dir: PathBuf,
}

/// The members are killed on drop.
pub(super) struct Cluster<'a> {
    site: &'a Site<'a>,
    members: Vec<Ports>,
    processes: Vec<MemberProcess>,
}

struct Ports {
    client: u16,
    peer: u16,
    election: u16,
}

impl Site<'_> {
    pub(super) fn archive(&self) -> PathBuf {
        self.dir.join("archive")
    }

    pub(super) fn member_dir(&self, member: usize) -> PathBuf {
        self.dir.join(format!("m{}", member + 1))
    }
}

impl<'a> Cluster<'a> {
    /// Creates the site's directory, and starts no member.
    pub(super) fn create(site: &'a Site<'a>, size: usize) -> Result<Cluster<'a>> {
        fs::create_dir(&site.dir)?;
        let ports = free_ports(3 * size)?;
        let members =
            ports.chunks(3).map(|it| Ports { client: it[0], peer: it[1], election: it[2] });
        Ok(Cluster { site, members: members.collect(), processes: Vec::new() })
    }

    /// Starts new processes for all members, and waits until they serve.
    pub(super) fn restart(&mut self, has_backup: bool) -> Result<()> {
        self.processes.clear();
        for member in 0..self.members.len() {
            let Site { program, product, dir } = self.site;
            let settings = match product {
                Product::Etcd => self.etcd_flags(member, has_backup),
                Product::ZooKeeper => self.zookeeper_config(member, has_backup),
            };
            let mut quorate = Command::new(program);
            self.processes.push(product.spawn(&mut quorate, dir, member + 1, &settings)?);
        }
        wait("the members to serve", || self.version().is_ok())
    }

    /// Creates keys that [`Self::overwrite`] leaves alone.
    pub(super) fn insert(&self, count: u64, value_bytes: u64) -> Result<()> {
        let workload = match self.site.product {
            Product::Etcd => format!("put --clients 20 --key-size 32 --keys {count}"),
            Product::ZooKeeper => "create --connections 2 --window 10".to_owned(),
        };
        self.bench(&workload, count, value_bytes).map(drop)
    }

    /// Returns the writes per second.
    pub(super) fn overwrite(&self, count: u64, value_bytes: u64) -> Result<f64> {
        let workload = if self.site.product == Product::Etcd {
            "put --clients 100"
        } else {
            "set --connections 100 --window 10"
        };
        self.bench(workload, count, value_bytes)
    }

    /// The highest revision or zxid. Fails unless all members serve.
    pub(super) fn version(&self) -> Result<u64> {
        self.members
            .iter()
            .try_fold(0, |highest: u64, member| Ok(highest.max(self.version_at(member.client)?)))
    }

    /// Waits until the archive's first range reaches `version`. After a gap, it never does.
    pub(super) fn wait_for_archive(&self, version: u64) -> Result<()> {
        let archived = || {
            let output = read(
                Command::new(self.site.program)
                    .args(["backup", "list", "--json"])
                    .arg(self.site.archive()),
            )
            .ok()?;
            let list: Value = serde_json::from_str(&output).ok()?;
            let end = &list["ranges"][0]["to"];
            end["revision"].as_u64().or_else(|| parse_zxid(end["zxid"].as_str()?))
        };
        wait("the archive to have all writes without a gap", || archived() >= Some(version))
    }

    fn etcd_flags(&self, member: usize, has_backup: bool) -> Vec<String> {
        let ports: Vec<u16> = self.members.iter().flat_map(|it| [it.client, it.peer]).collect();
        let mut flags = bootstrap_flags(&self.site.dir, &Addresses::loopback(&ports), member);
        flags.push(format!("--quota-backend-bytes={ETCD_QUOTA_BYTES}"));
        flags.extend(has_backup.then(|| format!("--backup-url={}", self.site.archive().display())));
        flags
    }

    fn zookeeper_config(&self, member: usize, has_backup: bool) -> Vec<String> {
        let port = self.members[member].client;
        let mut lines = vec![
            base_config(&self.site.member_dir(member), Some(Ipv4Addr::LOCALHOST), port),
            "tickTime=2000\ninitLimit=10\nsyncLimit=5".to_owned(),
        ];
        if self.members.len() == 1 {
            // A single server only fills the archive, and snapshots of its large tree would fill
            // the disk.
            lines.push("snapCount=1000000000".to_owned());
        } else {
            let servers = self.members.iter().zip(1..);
            lines.extend(servers.map(|(server, id)| {
                format!("server.{id}=127.0.0.1:{}:{}", server.peer, server.election)
            }));
        }
        lines.extend(
            has_backup.then(|| format!("quorate.backup.url={}", self.site.archive().display())),
        );
        lines
    }

    fn bench(&self, workload: &str, count: u64, value_bytes: u64) -> Result<f64> {
        let endpoints: Vec<String> =
            self.members.iter().map(|member| format!("127.0.0.1:{}", member.client)).collect();
        let options = format!(
            "--total {count} --value-size {value_bytes} --random-values --endpoints {}",
            endpoints.join(",")
        );
        let report = self.query(&format!(
            "bench {} {workload} {options} --keep --json",
            self.site.product.name()
        ))?;

        match report["requests_per_second"].as_f64() {
            Some(rate) if count_failures(&report) == 0 => Ok(rate),
            _ => bail!("the workload `{workload}` failed: {report}"),
        }
    }

    fn version_at(&self, port: u16) -> Result<u64> {
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        let version = if self.site.product == Product::Etcd {
            // The command would wait for a member that does not listen yet.
            TcpStream::connect(address)?;
            self.query(&format!("get none -w json --endpoints {address}"))?["header"]["revision"]
                .as_u64()
        } else {
            four_letter_word(address, "srvr", TIMEOUT)?
                .lines()
                .find_map(|line| parse_zxid(line.strip_prefix("Zxid: ")?))
        };
        version.with_context(|| format!("{address} does not serve"))
    }

    fn query(&self, arguments: &str) -> Result<Value> {
        let output = read(Command::new(self.site.program).args(arguments.split(' ')))?;
        Ok(serde_json::from_str(&output)?)
    }
}

fn parse_zxid(text: &str) -> Option<u64> {
    u64::from_str_radix(text.strip_prefix("0x")?, 16).ok()
}

fn wait(what: &str, condition: impl Fn() -> bool) -> Result<()> {
    let start = Instant::now();
    while !condition() {
        if start.elapsed() > TIMEOUT {
            bail!("timed out waiting for {what}");
        }
        thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}
