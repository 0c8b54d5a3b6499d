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
use crate::certificates::CertificateFolder;
use cli::processes::{becomes_free, holder};
use etcd_migrate::data_dir::{FolderContents, contents};
use serde::{Deserialize, Serialize};
use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

/// Distance between the client ports of consecutive members.
const STRIDE: u16 = 100;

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
    pub(super) joins: bool,
    pub(super) client_port: u16,
    pub(super) data: PathBuf,
    pub(super) config: PathBuf,
    pub(super) log: PathBuf,
    /// Set if TLS is enabled.
    pub(super) tls: Option<CertificateFolder>,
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
    pub(super) fn reached_at(&self) -> Vec<SocketAddr> {
        let ports = self.ports();
        let ports = match self.flavor {
            ClusterKind::Etcd => &ports[1..2],
            ClusterKind::Zookeeper => &ports[1..3],
        };
        ports.iter().map(|&port| SocketAddr::from((Ipv4Addr::LOCALHOST, port))).collect()
    }

    /// Base URL of the status endpoint.
    pub(super) fn status(&self) -> String {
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
        let (added, removed) = (Vec::new(), Vec::new());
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
    fn with_changes_of(self, found: Option<ClusterLayout>) -> ClusterLayout {
        match found {
            Some(ClusterLayout { added, removed, .. }) => ClusterLayout { added, removed, ..self },
            None => self,
        }
    }

    /// The command-line options that select this layout.
    fn options(&self) -> String {
        let observers = if self.observers > 0 { format!(" --observers {}", self.observers) } else { String::new() };
        let flavor = match self.flavor {
            ClusterKind::Zookeeper => "--zookeeper ",
            ClusterKind::Etcd if self.tls => "--tls ",
            ClusterKind::Etcd => "",
        };
        format!("{flavor}--members {}{observers} --base-port {}", self.members, self.base_port)
    }
}

pub(super) fn folder(options: &args::DevArgs) -> PathBuf {
    options.dir.clone().unwrap_or_else(|| PathBuf::from(ClusterKind::of(options).folder()))
}

/// Plans the members for `options`. Fails if their ports are out of range.
pub(super) fn plan(options: &args::DevArgs) -> Result<Vec<MemberPlan>, String> {
    let found = if options.fresh { None } else { found_shape(&folder(options)) };
    let ClusterLayout { flavor, members, observers, base_port, tls, added, removed } =
        ClusterLayout::of(options).with_changes_of(found);
    let span = u32::from(members + observers - 1) * u32::from(STRIDE) + u32::from(flavor.highest_offset());
    if base_port == 0 || u32::from(base_port) + span > u32::from(u16::MAX) {
        return Err(format!(
            "--base-port {base_port} is out of range for {} members; expected 1 to {}",
            members + observers,
            u32::from(u16::MAX) - span
        ));
    }
    let dir = folder(options);
    let member = |i: u16| {
        let name = format!("m{}", i + 1);
        MemberPlan {
            flavor,
            number: i + 1,
            observer: (members..members + observers).contains(&i),
            joins: added.contains(&(i + 1)),
            client_port: base_port + i * STRIDE,
            data: dir.join(&name),
            config: dir.join(format!("{name}.{}", flavor.extension())),
            log: dir.join(format!("{name}.log")),
            tls: tls.then(|| CertificateFolder::of(&dir)),
            name,
        }
    };
    let numbers = (0..members + observers).chain(added.iter().map(|number| number - 1));
    Ok(numbers.filter(|i| !removed.contains(&(i + 1))).map(member).collect())
}

/// Plans a member numbered after all of `members`. Returns `None` if its ports are out of range.
pub(super) fn next(members: &[MemberPlan]) -> Option<MemberPlan> {
    let last = members.iter().max_by_key(|member| member.number)?;
    let (number, dir) = (last.number + 1, last.data.parent()?);
    let name = format!("m{number}");
    let client_port = last.client_port.checked_add(STRIDE)?;
    client_port.checked_add(last.flavor.highest_offset())?;
    Some(MemberPlan {
        flavor: last.flavor,
        number,
        observer: false,
        joins: true,
        client_port,
        data: dir.join(&name),
        config: dir.join(format!("{name}.{}", last.flavor.extension())),
        log: dir.join(format!("{name}.log")),
        tls: last.tls.clone(),
        name,
    })
}

/// Writes the configuration of an added member and records it in the layout. `members` includes `new`.
pub(super) fn write_added(new: &MemberPlan, members: &[MemberPlan]) -> Result<(), String> {
    write(&new.config, &new.flavor.configuration(new, members))?;
    note(new, |shape| shape.added.push(new.number))
}

/// Records a removal, so that the next `quorate dev` does not start the member.
pub(super) fn note_removed(member: &MemberPlan) -> Result<(), String> {
    note(member, |shape| shape.removed.push(member.number))
}

fn note(member: &MemberPlan, change: impl FnOnce(&mut ClusterLayout)) -> Result<(), String> {
    let dir = member.data.parent().unwrap_or(Path::new("."));
    let Some(mut shape) = found_shape(dir) else { return Ok(()) };
    change(&mut shape);
    write(&dir.join("cluster.json"), &serde_json::to_string(&shape).expect("serialize layout"))
}

/// Checks the ports and the cluster directory, then writes the configuration files.
pub(super) fn prepare(options: &args::DevArgs, members: &[MemberPlan]) -> Result<(), String> {
    for port in members.iter().flat_map(MemberPlan::ports) {
        if !becomes_free(port) {
            return Err(format!("port {port} is in use by {}; stop it, or choose other ports with --base-port", holder(port)));
        }
    }
    let dir = &folder(options);
    let shape = ClusterLayout::of(options).with_changes_of(if options.fresh { None } else { found_shape(dir) });
    for data in member_folders(dir) {
        match contents(&data) {
            FolderContents::Others(name) if options.fresh => {
                return Err(refuse(&data, &format!("files not created by Quorate ({name})")));
            }
            FolderContents::Nothing | FolderContents::Others(_) | FolderContents::Ours => {}
            // Quorate uses ZooKeeper's file format, so the files suit this cluster no matter which server wrote them.
            FolderContents::Foreign(_) if shape.flavor == ClusterKind::Zookeeper && data.join("version-2").is_dir() => {}
            FolderContents::Foreign(_) if read_shape(dir)?.is_some_and(|found| found.flavor != shape.flavor) => {}
            FolderContents::Foreign(what) => return Err(refuse(&data, &what)),
            FolderContents::Unreadable(why) => return Err(format!("cannot read {}: {why}", data.display())),
        }
    }
    let found = read_shape(dir)?;
    if options.fresh {
        for data in member_folders(dir) {
            fs::remove_dir_all(&data).map_err(|error| format!("--fresh cannot delete {}: {error}", data.display()))?;
        }
    } else if let Some(found) = found.filter(|found| *found != shape) {
        return Err(format!(
            "{} contains a cluster of {}{} with --base-port {}; start it with {}, choose another --dir, or delete it with \
             --fresh",
            dir.display(),
            found.members + found.observers,
            match (found.tls, shape.tls) {
                (true, false) => " (TLS enabled)",
                (false, true) => " (TLS disabled)",
                _ => "",
            },
            found.base_port,
            found.options()
        ));
    }
    write(&dir.join("cluster.json"), &serde_json::to_string(&shape).expect("serialize layout"))?;
    if shape.tls {
        CertificateFolder::of(dir).prepare()?;
    }
    for member in members {
        shape.flavor.prepare(member)?;
        write(&member.config, &shape.flavor.configuration(member, members))?;
    }
    Ok(())
}

/// Returns the layout stored in `dir`, ignoring errors.
fn found_shape(dir: &Path) -> Option<ClusterLayout> {
    serde_json::from_str(&fs::read_to_string(dir.join("cluster.json")).ok()?).ok()
}

/// Reads the layout stored in `dir`. Returns `None` if `dir` is empty or missing, and fails if it contains unrelated files.
fn read_shape(dir: &Path) -> Result<Option<ClusterLayout>, String> {
    if let Ok(text) = fs::read_to_string(dir.join("cluster.json")) {
        return serde_json::from_str(&text)
            .map(Some)
            .map_err(|error| format!("{} is corrupt ({error}); choose another --dir", dir.join("cluster.json").display()));
    }
    match contents(dir) {
        FolderContents::Nothing => {
            fs::create_dir_all(dir).map_err(|error| format!("cannot create {}: {error}", dir.display()))?;
            Ok(None)
        }
        FolderContents::Ours => Err(refuse(dir, "a single member's data, not a `quorate dev` cluster")),
        FolderContents::Others(name) => Err(refuse(dir, &format!("files not created by Quorate ({name})"))),
        FolderContents::Foreign(what) => Err(refuse(dir, &what)),
        FolderContents::Unreadable(why) => Err(format!("cannot read {}: {why}", dir.display())),
    }
}

fn refuse(folder: &Path, what: &str) -> String {
    format!("{} contains {what}; choose another directory with --dir", folder.display())
}

/// Lists the existing member directories, including those left by an earlier, larger cluster.
fn member_folders(dir: &Path) -> Vec<PathBuf> {
    let is_member = |name: &str| name.strip_prefix('m').is_some_and(|n| !n.is_empty() && n.chars().all(|c| c.is_ascii_digit()));
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    let mut folders: Vec<PathBuf> =
        entries.filter(|entry| is_member(&entry.file_name().to_string_lossy())).map(|entry| entry.path()).collect();
    folders.sort();
    folders
}

pub(super) fn write(path: &Path, text: &str) -> Result<(), String> {
    fs::write(path, text).map_err(|error| format!("cannot write {}: {error}", path.display()))
}

#[cfg(test)]
mod tests;
