//! Dev cluster layout and preflight checks.
//!
//! ```text
//!   quorate-dev/
//!     cluster.json        member count and base port, which must match the existing data
//!     m1/  m2/  m3/       data directories
//!     m1.yml …            configuration files, usable with `quorate etcd --config-file`
//!     m1.log …            log files
//!     tls/                certificates, with --tls
//! ```

use super::flavor::ClusterKind;
use crate::args;
use crate::certificates::CertificateDir;
use anyhow::{Context, Result, anyhow, bail};
use cli::processes::port_owner;
use etcd_migrate::data_dir::{DirContents, contents};
use launcher::wait_until_free;
use serde::{Deserialize, Serialize};
use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

/// Distance between the client ports of consecutive members.
const PORT_STRIDE: u16 = 100;

/// A member's name, ports and paths.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct MemberPlan {
    pub(super) flavor: ClusterKind,
    pub(super) name: String,
    /// 1-based.
    pub(super) number: u16,
    /// Observers replicate all data but do not count toward a quorum.
    pub(super) observer: bool,
    /// Whether the member was added to an existing cluster.
    pub(super) joins_existing: bool,
    pub(super) client_port: u16,
    pub(super) data_dir: PathBuf,
    pub(super) config: PathBuf,
    pub(super) log: PathBuf,
    /// Set if TLS is enabled.
    pub(super) tls: Option<CertificateDir>,
}

impl MemberPlan {
    /// The client endpoint.
    pub(super) fn client(&self) -> String {
        self.flavor.address(self.client_port, self.tls.is_some())
    }

    /// The peer endpoint.
    pub(super) fn peer(&self) -> String {
        self.flavor.address(self.ports()[1], self.tls.is_some())
    }

    /// All addresses that accept peer connections.
    pub(super) fn peer_addresses(&self) -> Vec<SocketAddr> {
        let ports = self.ports();
        let ports = match self.flavor {
            ClusterKind::Etcd => &ports[1..2],
            ClusterKind::Zookeeper => &ports[1..3],
        };
        ports.iter().map(|&port| SocketAddr::from((Ipv4Addr::LOCALHOST, port))).collect()
    }

    /// Base URL of the status endpoint.
    pub(super) fn status_url(&self) -> String {
        let scheme = if self.tls.is_some() { "https" } else { "http" };
        format!("{scheme}://127.0.0.1:{}", self.client_port + self.flavor.status_port_offset())
    }

    /// All listening ports, starting with the client port and then the peer ports.
    pub(super) fn ports(&self) -> Vec<u16> {
        self.flavor.peer_port_offsets().iter().fold(vec![self.client_port], |mut ports, offset| {
            ports.push(self.client_port + offset);
            ports
        })
    }
}

/// A cluster's layout, stored beside its data.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct ClusterLayout {
    #[serde(default)]
    flavor: ClusterKind,
    members: u16,
    #[serde(default)]
    observers: u16,
    base_port: u16,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    tls: bool,
    /// Numbers of the members that were added and removed after bootstrap.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    added: Vec<u16>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    removed: Vec<u16>,
}

impl ClusterLayout {
    fn of(options: &args::DevArgs) -> ClusterLayout {
        let flavor = ClusterKind::of(options);
        let base_port = options.base_port.unwrap_or(flavor.base_port());
        let added = Vec::new();
        let removed = Vec::new();
        ClusterLayout {
            flavor,
            members: options.members,
            observers: options.observers,
            base_port,
            tls: options.tls,
            added,
            removed,
        }
    }

    /// Copies the membership changes from a stored layout.
    fn with_changes_of(self, stored: Option<ClusterLayout>) -> ClusterLayout {
        match stored {
            Some(ClusterLayout { added, removed, .. }) => ClusterLayout { added, removed, ..self },
            None => self,
        }
    }

    /// The command-line options that select this layout.
    fn options(&self) -> String {
        let observers = if self.observers > 0 {
            format!(" --observers {}", self.observers)
        } else {
            String::new()
        };
        let flavor = match self.flavor {
            ClusterKind::Zookeeper => "--zookeeper ",
            ClusterKind::Etcd if self.tls => "--tls ",
            ClusterKind::Etcd => "",
        };
        format!("{flavor}--members {}{observers} --base-port {}", self.members, self.base_port)
    }
}

pub(super) fn cluster_dir(options: &args::DevArgs) -> PathBuf {
    options.dir.clone().unwrap_or_else(|| PathBuf::from(ClusterKind::of(options).default_dir()))
}

/// Plans the members for `options`. Fails if their ports are out of range.
pub(super) fn plan(options: &args::DevArgs) -> Result<Vec<MemberPlan>> {
    let stored = if options.fresh { None } else { try_read_layout(&cluster_dir(options)) };
    let ClusterLayout { flavor, members, observers, base_port, tls, added, removed } =
        ClusterLayout::of(options).with_changes_of(stored);
    let span = u32::from(members + observers - 1) * u32::from(PORT_STRIDE)
        + u32::from(flavor.highest_offset());
    if base_port == 0 || u32::from(base_port) + span > u32::from(u16::MAX) {
        bail!(
            "--base-port {base_port} is out of range for {} members; expected 1 to {}",
            members + observers,
            u32::from(u16::MAX) - span
        );
    }
    let dir = cluster_dir(options);
    let member = |i: u16| {
        let name = format!("m{}", i + 1);
        MemberPlan {
            flavor,
            number: i + 1,
            observer: (members..members + observers).contains(&i),
            joins_existing: added.contains(&(i + 1)),
            client_port: base_port + i * PORT_STRIDE,
            data_dir: dir.join(&name),
            config: dir.join(format!("{name}.{}", flavor.extension())),
            log: dir.join(format!("{name}.log")),
            tls: tls.then(|| CertificateDir::of(&dir)),
            name,
        }
    };
    let numbers = (0..members + observers).chain(added.iter().map(|number| number - 1));
    Ok(numbers.filter(|i| !removed.contains(&(i + 1))).map(member).collect())
}

/// Plans a member numbered after all of `members`, and after those that an earlier run has removed.
/// Returns `None` if its ports are out of range.
pub(super) fn next(members: &[MemberPlan]) -> Option<MemberPlan> {
    let last = members.iter().max_by_key(|member| member.number)?;
    let dir = last.data_dir.parent()?;
    let removed = try_read_layout(dir).into_iter().flat_map(|layout| layout.removed);
    let number = removed.fold(last.number, u16::max).checked_add(1)?;
    let name = format!("m{number}");
    let client_port =
        last.client_port.checked_add(PORT_STRIDE.checked_mul(number - last.number)?)?;
    client_port.checked_add(last.flavor.highest_offset())?;
    Some(MemberPlan {
        flavor: last.flavor,
        number,
        observer: false,
        joins_existing: true,
        client_port,
        data_dir: dir.join(&name),
        config: dir.join(format!("{name}.{}", last.flavor.extension())),
        log: dir.join(format!("{name}.log")),
        tls: last.tls.clone(),
        name,
    })
}

/// Writes the configuration of an added member and records it in the layout. `members` includes
/// `new`.
pub(super) fn write_added(new: &MemberPlan, members: &[MemberPlan]) -> Result<()> {
    write(&new.config, &new.flavor.configuration(new, members))?;
    update_layout(new, |layout| layout.added.push(new.number))
}

/// Records a removal, so that the next `quorate dev` does not start the member.
pub(super) fn record_removed(member: &MemberPlan) -> Result<()> {
    update_layout(member, |layout| layout.removed.push(member.number))
}

fn update_layout(member: &MemberPlan, change: impl FnOnce(&mut ClusterLayout)) -> Result<()> {
    let dir = member.data_dir.parent().unwrap_or(Path::new("."));
    let Some(mut layout) = try_read_layout(dir) else { return Ok(()) };
    change(&mut layout);
    write(&dir.join("cluster.json"), &serde_json::to_string(&layout).expect("serialize layout"))
}

/// Checks the ports and the cluster directory, then writes the configuration files.
pub(super) fn prepare(options: &args::DevArgs, members: &[MemberPlan]) -> Result<()> {
    for port in members.iter().flat_map(MemberPlan::ports) {
        if !wait_until_free(port) {
            bail!(
                "port {port} is in use by {}; stop it, or choose other ports with --base-port",
                port_owner(port)
            );
        }
    }
    let dir = &cluster_dir(options);
    let layout = ClusterLayout::of(options).with_changes_of(if options.fresh {
        None
    } else {
        try_read_layout(dir)
    });
    for data_dir in member_dirs(dir) {
        match contents(&data_dir) {
            DirContents::Unrelated(name) if options.fresh => {
                return Err(unusable_dir_error(
                    &data_dir,
                    &format!("files not created by Quorate ({name})"),
                ));
            }
            DirContents::Empty | DirContents::Unrelated(_) | DirContents::Quorate => {}
            // Quorate uses ZooKeeper's file format, so the files suit this cluster no matter which
            // server wrote them.
            DirContents::Foreign(_)
                if layout.flavor == ClusterKind::Zookeeper
                    && data_dir.join("version-2").is_dir() => {}
            DirContents::Foreign(_)
                if read_layout(dir)?.is_some_and(|stored| stored.flavor != layout.flavor) => {}
            DirContents::Foreign(description) => {
                return Err(unusable_dir_error(&data_dir, &description));
            }
            DirContents::Unreadable(reason) => {
                bail!("cannot read {}: {reason}", data_dir.display())
            }
        }
    }
    let stored = read_layout(dir)?;
    if options.fresh {
        for data_dir in member_dirs(dir) {
            fs::remove_dir_all(&data_dir)
                .with_context(|| format!("--fresh cannot delete {}", data_dir.display()))?;
        }
    } else if let Some(stored) = stored.filter(|stored| *stored != layout) {
        bail!(
            "{} contains a cluster of {}{} with --base-port {}; start it with {}, choose another \
             --dir, or delete it with --fresh",
            dir.display(),
            stored.members + stored.observers,
            match (stored.tls, layout.tls) {
                (true, false) => " (TLS enabled)",
                (false, true) => " (TLS disabled)",
                _ => "",
            },
            stored.base_port,
            stored.options()
        );
    }
    write(&dir.join("cluster.json"), &serde_json::to_string(&layout).expect("serialize layout"))?;
    if layout.tls {
        CertificateDir::of(dir).prepare()?;
    }
    for member in members {
        let config = layout.flavor.configuration(member, members);
        match layout.flavor {
            ClusterKind::Etcd => write(&member.config, &config)?,
            ClusterKind::Zookeeper => {
                launcher::zookeeper::write_files(&member.data_dir, member.number.into(), &config)?;
            }
        }
    }
    Ok(())
}

/// Returns the layout stored in `dir`, ignoring errors.
fn try_read_layout(dir: &Path) -> Option<ClusterLayout> {
    serde_json::from_str(&fs::read_to_string(dir.join("cluster.json")).ok()?).ok()
}

/// Reads the layout stored in `dir`. Returns `None` if `dir` is empty or missing, and fails if it
/// contains unrelated files.
fn read_layout(dir: &Path) -> Result<Option<ClusterLayout>> {
    if let Ok(text) = fs::read_to_string(dir.join("cluster.json")) {
        return serde_json::from_str(&text).map(Some).map_err(|error| {
            anyhow!(
                "{} is corrupt ({error}); choose another --dir",
                dir.join("cluster.json").display()
            )
        });
    }
    match contents(dir) {
        DirContents::Empty => {
            fs::create_dir_all(dir).with_context(|| format!("cannot create {}", dir.display()))?;
            Ok(None)
        }
        DirContents::Quorate => {
            Err(unusable_dir_error(dir, "a single member's data, not a `quorate dev` cluster"))
        }
        DirContents::Unrelated(name) => {
            Err(unusable_dir_error(dir, &format!("files not created by Quorate ({name})")))
        }
        DirContents::Foreign(description) => Err(unusable_dir_error(dir, &description)),
        DirContents::Unreadable(reason) => Err(anyhow!("cannot read {}: {reason}", dir.display())),
    }
}

fn unusable_dir_error(dir: &Path, description: &str) -> anyhow::Error {
    anyhow!("{} contains {description}; choose another directory with --dir", dir.display())
}

/// Lists the existing member directories, including those left by an earlier, larger cluster.
fn member_dirs(dir: &Path) -> Vec<PathBuf> {
    let is_member = |name: &str| {
        name.strip_prefix('m')
            .is_some_and(|n| !n.is_empty() && n.chars().all(|c| c.is_ascii_digit()))
    };
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    let mut dirs: Vec<PathBuf> = entries
        .filter(|entry| is_member(&entry.file_name().to_string_lossy()))
        .map(|entry| entry.path())
        .collect();
    dirs.sort();
    dirs
}

pub(super) fn write(path: &Path, text: &str) -> Result<()> {
    fs::write(path, text).with_context(|| format!("cannot write {}", path.display()))
}

#[cfg(test)]
mod tests;
