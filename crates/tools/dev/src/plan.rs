//! The plan of a dev cluster, and the checks that it can be started here.
//!
//! ```text
//!   quorate-dev/
//!     cluster.json        how many members, and the first port: a cluster's shape cannot change under its data
//!     m1/  m2/  m3/       the members' data
//!     m1.yml …            the members' configuration; `quorate etcd --config-file` starts one by hand
//!     m1.log …            the members' logs
//!     tls/                with --tls: their certificates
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

/// Ports from one member's client port to the next member's.
const STRIDE: u16 = 100;

/// The plan for one member.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct MemberPlan {
    pub(super) flavor: ClusterKind,
    pub(super) name: String,
    /// From 1.
    pub(super) number: u16,
    /// It receives everything and is never counted.
    pub(super) observer: bool,
    /// It came to a cluster that ran already.
    pub(super) joins: bool,
    pub(super) client_port: u16,
    pub(super) data: PathBuf,
    pub(super) config: PathBuf,
    pub(super) log: PathBuf,
    /// If it speaks TLS.
    pub(super) tls: Option<CertificateFolder>,
}

impl MemberPlan {
    /// Where clients reach it, in the form that they want.
    pub(super) fn client(&self) -> String {
        self.flavor.address(self.client_port, self.tls.is_some())
    }

    /// Where other members reach it.
    pub(super) fn peer(&self) -> String {
        self.flavor.address(self.ports()[1], self.tls.is_some())
    }

    /// Where other members connect to it, all of it.
    pub(super) fn reached_at(&self) -> Vec<SocketAddr> {
        let ports = self.ports();
        let ports = match self.flavor {
            ClusterKind::Etcd => &ports[1..2],
            ClusterKind::Zookeeper => &ports[1..3],
        };
        ports.iter().map(|&port| SocketAddr::from((Ipv4Addr::LOCALHOST, port))).collect()
    }

    /// Where it says how it is.
    pub(super) fn status(&self) -> String {
        let scheme = if self.tls.is_some() { "https" } else { "http" };
        format!("{scheme}://127.0.0.1:{}", self.client_port + self.flavor.status_port_offset())
    }

    /// All ports that it listens on, the clients' first, then the peers'.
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
    /// The numbers of members that came later, and of those that were removed.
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

    /// The same options, with the members that came and went since.
    fn with_changes_of(self, found: Option<ClusterLayout>) -> ClusterLayout {
        match found {
            Some(ClusterLayout { added, removed, .. }) => ClusterLayout { added, removed, ..self },
            None => self,
        }
    }

    /// The options that ask for it.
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

/// Where the cluster keeps its data.
pub(super) fn folder(options: &args::DevArgs) -> PathBuf {
    options.dir.clone().unwrap_or_else(|| PathBuf::from(ClusterKind::of(options).folder()))
}

/// The members that were asked for. A sentence says what is wrong with the request.
pub(super) fn plan(options: &args::DevArgs) -> Result<Vec<MemberPlan>, String> {
    let found = if options.fresh { None } else { found_shape(&folder(options)) };
    let ClusterLayout { flavor, members, observers, base_port, tls, added, removed } =
        ClusterLayout::of(options).with_changes_of(found);
    let span = u32::from(members + observers - 1) * u32::from(STRIDE) + u32::from(flavor.highest_offset());
    if base_port == 0 || u32::from(base_port) + span > u32::from(u16::MAX) {
        return Err(format!(
            "--base-port {base_port} leaves no room for {} members; expected 1 to {}",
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

/// The member that comes next, after those that there are or were. `None` if its ports would not fit.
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

/// Writes what a member needs that was added to a running cluster of `members`, itself among them.
pub(super) fn write_added(new: &MemberPlan, members: &[MemberPlan]) -> Result<(), String> {
    write(&new.config, &new.flavor.configuration(new, members))?;
    note(new, |shape| shape.added.push(new.number))
}

/// The next `quorate dev` starts without it.
pub(super) fn note_removed(member: &MemberPlan) -> Result<(), String> {
    note(member, |shape| shape.removed.push(member.number))
}

fn note(member: &MemberPlan, change: impl FnOnce(&mut ClusterLayout)) -> Result<(), String> {
    let dir = member.data.parent().unwrap_or(Path::new("."));
    let Some(mut shape) = found_shape(dir) else { return Ok(()) };
    change(&mut shape);
    write(&dir.join("cluster.json"), &serde_json::to_string(&shape).expect("it is data"))
}

/// Makes the folder ready, or says in one sentence why the cluster cannot be started on it.
pub(super) fn prepare(options: &args::DevArgs, members: &[MemberPlan]) -> Result<(), String> {
    for port in members.iter().flat_map(MemberPlan::ports) {
        if !becomes_free(port) {
            return Err(format!("port {port} is taken by {}; stop it, or choose other ports with --base-port", holder(port)));
        }
    }
    let dir = &folder(options);
    let shape = ClusterLayout::of(options).with_changes_of(if options.fresh { None } else { found_shape(dir) });
    for data in member_folders(dir) {
        match contents(&data) {
            FolderContents::Others(name) if options.fresh => {
                return Err(refuse(&data, &format!("something that Quorate did not write ({name})")));
            }
            FolderContents::Nothing | FolderContents::Others(_) | FolderContents::Ours => {}
            // Quorate uses ZooKeeper's file format, so the files suit this cluster no matter which server wrote them.
            FolderContents::Foreign(_) if shape.flavor == ClusterKind::Zookeeper && data.join("version-2").is_dir() => {}
            FolderContents::Foreign(_) if read_shape(dir)?.is_some_and(|found| found.flavor != shape.flavor) => {}
            FolderContents::Foreign(what) => return Err(refuse(&data, &what)),
            FolderContents::Unreadable(why) => return Err(format!("{} cannot be read: {why}", data.display())),
        }
    }
    let found = read_shape(dir)?;
    if options.fresh {
        for data in member_folders(dir) {
            fs::remove_dir_all(&data).map_err(|error| format!("--fresh cannot delete {}: {error}", data.display()))?;
        }
    } else if let Some(found) = found.filter(|found| *found != shape) {
        return Err(format!(
            "{} holds a cluster of {}{} with --base-port {}; start that with {}, choose another --dir, or delete it with --fresh",
            dir.display(),
            found.members + found.observers,
            match (found.tls, shape.tls) {
                (true, false) => ", which speaks TLS,",
                (false, true) => ", which does not speak TLS,",
                _ => "",
            },
            found.base_port,
            found.options()
        ));
    }
    write(&dir.join("cluster.json"), &serde_json::to_string(&shape).expect("it is data"))?;
    if shape.tls {
        CertificateFolder::of(dir).prepare()?;
    }
    for member in members {
        shape.flavor.prepare(member)?;
        write(&member.config, &shape.flavor.configuration(member, members))?;
    }
    Ok(())
}

/// The shape of the cluster in `dir`, if it can be read.
fn found_shape(dir: &Path) -> Option<ClusterLayout> {
    serde_json::from_str(&fs::read_to_string(dir.join("cluster.json")).ok()?).ok()
}

/// The shape of the cluster in `dir`, `None` if there is none yet. Whatever else is in there is refused by name.
fn read_shape(dir: &Path) -> Result<Option<ClusterLayout>, String> {
    if let Ok(text) = fs::read_to_string(dir.join("cluster.json")) {
        return serde_json::from_str(&text)
            .map(Some)
            .map_err(|error| format!("{} is damaged ({error}); choose another --dir", dir.join("cluster.json").display()));
    }
    match contents(dir) {
        FolderContents::Nothing => {
            fs::create_dir_all(dir).map_err(|error| format!("cannot create {}: {error}", dir.display()))?;
            Ok(None)
        }
        FolderContents::Ours => Err(refuse(dir, "one member's data, not a cluster of `quorate dev`")),
        FolderContents::Others(name) => Err(refuse(dir, &format!("something that Quorate did not write ({name})"))),
        FolderContents::Foreign(what) => Err(refuse(dir, &what)),
        FolderContents::Unreadable(why) => Err(format!("{} cannot be read: {why}", dir.display())),
    }
}

fn refuse(folder: &Path, what: &str) -> String {
    format!("{} holds {what}; choose another folder with --dir", folder.display())
}

/// The members' folders that are there, also those of an earlier, larger cluster.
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
