//! The memberships that this server uses: the current one, and previous ones that still count toward quorums (see the `zab`
//! crate). They are stored in the data directory, separated by blank lines.

use crate::error::StartError;
use bytes::Bytes;
use consensus::{Configuration, NodeId, SmallMap};
use std::path::Path;
use storage::Disk;
use tracing::{info, warn};
use zookeeper_storage::{keep_servers, read_servers, servers_file};
use zookeeper_wire::config::{Ensemble, Server};

/// Precedes each previous membership in a notification.
const EARLIER: &str = "\n#earlier";
/// Follows the current membership in a notification to identify the sender as Quorate (see `peer_infos`).
const QUORATE: &str = "\n#quorate";
/// Maximum number of memberships accepted from peers. A healthy ensemble has only a few.
const HEARD_MAX: usize = 16;

/// The current membership and the previous ones, newest first.
#[derive(Debug)]
pub(crate) struct ServerLists {
    disk: Disk,
    present: Ensemble,
    earlier: Vec<Ensemble>,
    /// Differing memberships reported by peers. A server without history adopts them.
    heard: Vec<Ensemble>,
    /// The current membership that each peer last reported.
    theirs: SmallMap<NodeId, Ensemble>,
}

impl ServerLists {
    /// Loads the stored memberships and prepends `current`. A server without history is not bound by previous memberships.
    ///
    /// With reconfig enabled, the log determines which ones apply (see `reconfig`).
    pub(crate) fn open(disk: Disk, present: Ensemble, has_history: bool, by_log: bool) -> Result<ServerLists, StartError> {
        let kept = read(&disk)?;
        let configuration = present.configuration();
        let mut earlier: Vec<Ensemble> = Vec::new();
        // A standalone server has diverged from any previous ensemble.
        let owes = has_history && !present.servers.is_empty();
        if let Some(later) = kept.first().filter(|later| by_log && owes && later.version > present.version) {
            // Under the old membership, servers could elect a leader that lacks transactions committed under the new one.
            return Err(StartError::Data(format!(
                "{} has a newer membership (version {:x}) than this server was started with: restart the server",
                servers_file(&disk),
                later.version
            )));
        }
        let is_open = |list: &Ensemble| !by_log || list.version == present.version;
        for list in kept.iter().filter(|list| owes && is_open(list)) {
            let counts = list.configuration();
            let known = |one: &Configuration| (&one.voters, &one.hierarchy) == (&counts.voters, &counts.hierarchy);
            if !known(&configuration) && !earlier.iter().any(|earlier| known(&earlier.configuration())) {
                earlier.push(list.clone());
            }
        }
        if by_log && !earlier.is_empty() {
            return Err(StartError::Data(format!(
                "the membership was changed, and some servers may still use the previous one ({}): run with \
                 reconfigEnabled=false until the server logs \"membership change complete\"",
                names(&earlier[0].configuration())
            )));
        }
        // The file may have the only copy of a pending membership.
        earlier.extend(kept.into_iter().skip(1).filter(|list| by_log && list.version > present.version));
        let lists = ServerLists { disk, present, earlier, heard: Vec::new(), theirs: SmallMap::new() };
        keep_servers(&lists.disk, lists.text().as_bytes())?;
        for earlier in lists.earlier.iter().filter(|_| !by_log) {
            warn!(
                earlier = names(&earlier.configuration()),
                present = names(&configuration),
                "membership changed: the previous membership also counts toward quorums until a majority of it has adopted \
                 the new one. If those servers are permanently lost, remove {} and restart",
                servers_file(&lists.disk)
            );
        }
        Ok(lists)
    }

    /// A single membership without a backing file.
    #[cfg(test)]
    pub(crate) fn only(present: &Ensemble) -> ServerLists {
        ServerLists {
            disk: Disk::real(Path::new("")),
            present: present.clone(),
            earlier: Vec::new(),
            heard: Vec::new(),
            theirs: SmallMap::new(),
        }
    }

    /// Stores the active and pending memberships from the log, so that a later start without `reconfigEnabled` knows them.
    pub(crate) fn follow_log(&mut self, present: Ensemble, pending: Vec<Ensemble>) -> Result<(), StartError> {
        self.present = present;
        self.earlier = pending;
        keep_servers(&self.disk, self.text().as_bytes())?;
        self.heard.clear();
        self.theirs.clear();
        Ok(())
    }

    /// All known servers. Addresses come from the current membership, then from the newest previous one, then from those reported
    /// by peers, because any of these servers may be the leader.
    pub(crate) fn servers(&self) -> impl Iterator<Item = (NodeId, Server)> {
        let mut merged = Ensemble::default();
        for (&id, server) in self.known().flat_map(|list| &list.servers) {
            merged.servers.entry(id).or_insert_with(|| server.clone());
        }
        self.resolve_wildcards(merged).servers.into_iter()
    }

    /// Replaces the wildcard hosts in `membership` with hosts from the known memberships. A server learns its own host from its
    /// peers.
    pub(crate) fn resolve_wildcards(&self, mut list: Ensemble) -> Ensemble {
        list.resolve_wildcards(self.known());
        list
    }

    fn known(&self) -> impl Iterator<Item = &Ensemble> {
        std::iter::once(&self.present).chain(&self.earlier).chain(&self.heard)
    }

    /// The hosts that may authenticate as peers: those in this server's memberships, and in the current memberships of those
    /// members. A leader that has not been restarted yet needs the new servers in its followers' membership for a quorum.
    pub(crate) fn hosts(&self) -> impl Iterator<Item = &str> {
        let own = || std::iter::once(&self.present).chain(&self.earlier);
        // Skip older versions: a peer that lagged behind a reconfig does not report again after catching up.
        let theirs = self
            .theirs
            .iter()
            .filter(move |(id, list)| list.version >= self.present.version && own().any(|own| own.servers.contains_key(id)));
        let servers = own().chain(theirs.map(|(_, list)| list)).flat_map(|list| list.servers.values());
        servers.flat_map(|server| &server.addresses).map(|address| address.host.as_str())
    }

    /// The quorum configurations of the previous memberships.
    pub(crate) fn earlier(&self) -> Vec<Configuration> {
        self.earlier.iter().map(Ensemble::configuration).collect()
    }

    /// Records memberships reported by a peer. Returns whether any was new.
    pub(crate) fn hear(&mut self, lists: &[Ensemble]) -> bool {
        let before = self.heard.len();
        for list in lists {
            if self.heard.len() < HEARD_MAX && *list != self.present && !self.heard.contains(list) {
                self.heard.push(list.clone());
            }
        }
        self.heard.len() > before
    }

    /// Records the current membership of `peer`. Returns whether it changed.
    pub(crate) fn hear_present(&mut self, peer: NodeId, list: &Ensemble) -> bool {
        self.theirs.insert(peer, list.clone()).as_ref() != Some(list)
    }

    /// Sets the previous memberships to those in `active`, and persists them. Returns whether anything changed.
    pub(crate) fn keep(&mut self, counting: &[Configuration]) -> Result<bool, StartError> {
        let counts = |list: &Ensemble, one: &Configuration| list.configuration() == *one;
        if self.earlier.len() == counting.len() && self.earlier.iter().zip(counting).all(|(list, one)| counts(list, one)) {
            return Ok(false);
        }
        let before = self.earlier.clone();
        self.earlier.retain(|list| counting.iter().any(|one| counts(list, one)));
        for one in counting {
            if !self.earlier.iter().any(|list| counts(list, one)) {
                self.earlier.extend(self.heard.iter().find(|list| counts(list, one)).cloned());
            }
        }
        // The full text of an active configuration may be unknown. Do not rewrite the file on every iteration in that case.
        if self.earlier == before {
            return Ok(false);
        }
        if self.earlier.len() < before.len() {
            info!("membership change complete: a majority of the previous membership has adopted the new one");
        }
        keep_servers(&self.disk, self.text().as_bytes())?;
        Ok(true)
    }

    /// Encodes the current membership for notifications. Previous ones follow as comments, which Java ignores.
    pub(crate) fn said(&self) -> Bytes {
        let mut text = self.present.to_string() + QUORATE;
        for earlier in &self.earlier {
            text.push_str(EARLIER);
            for line in earlier.to_string().lines() {
                text.push_str("\n#");
                text.push_str(line);
            }
        }
        text.into()
    }

    /// The inverse of `encode`. Returns an empty list if the text is invalid.
    pub(crate) fn read_said(text: &[u8]) -> Vec<Ensemble> {
        let text = std::str::from_utf8(text).unwrap_or_default();
        let lists = text.split(EARLIER).enumerate().map(|(index, list)| {
            let list = if index == 0 { list.to_owned() } else { list.replace("\n#", "\n") };
            list.parse::<Ensemble>().ok().filter(|list| !list.servers.is_empty())
        });
        lists.take(HEARD_MAX).collect::<Option<_>>().unwrap_or_default()
    }

    /// Whether the text came from a Quorate server rather than a Java one.
    pub(crate) fn is_said_by_quorate(text: &[u8]) -> bool {
        std::str::from_utf8(text).is_ok_and(|text| text.contains(QUORATE))
    }

    fn text(&self) -> String {
        let texts: Vec<String> = std::iter::once(&self.present).chain(&self.earlier).map(Ensemble::to_string).collect();
        texts.join("\n\n") + "\n"
    }
}

/// The memberships in a data directory, the active one first. Writes nothing and takes no lock.
pub(crate) fn stored_memberships(data_dir: &Path) -> Result<Vec<Ensemble>, StartError> {
    read(&Disk::real(data_dir))
}

fn read(disk: &Disk) -> Result<Vec<Ensemble>, StartError> {
    parse(&read_servers(disk)?.unwrap_or_default()).map_err(|why| {
        let file = servers_file(disk);
        StartError::Data(format!(
            "failed to parse the stored membership in {file}: {why}. If no server.N line was changed recently, remove the \
             file"
        ))
    })
}

fn parse(text: &[u8]) -> Result<Vec<Ensemble>, String> {
    let text = std::str::from_utf8(text).map_err(|error| error.to_string())?;
    let lists = text.split("\n\n").filter(|list| !list.trim().is_empty());
    let lists = lists.map(|list| list.parse::<Ensemble>().map_err(|bad| bad.to_string()));
    lists.filter(|list| list.as_ref().map_or(true, |list| !list.servers.is_empty())).collect()
}

fn names(configuration: &Configuration) -> String {
    configuration.voters.iter().map(|id| id.0.to_string()).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ensemble(ids: &[u64]) -> Ensemble {
        ids.iter().map(|id| format!("server.{id}=127.0.0.1:{}:{}\n", 2000 + id, 3000 + id)).collect::<String>().parse().unwrap()
    }

    #[test]
    fn a_list_is_remembered_until_it_counts_no_more() {
        let folder = tempfile::tempdir().unwrap();
        let disk = Disk::real(folder.path());
        std::fs::create_dir(folder.path().join("version-2")).unwrap();
        let open = |ids: &[u64]| ServerLists::open(disk.clone(), ensemble(ids), true, false).unwrap();
        assert!(open(&[1, 2, 3]).earlier().is_empty());
        assert!(open(&[1, 2, 3]).earlier().is_empty());
        let mut lists = open(&[1, 2, 4]);
        assert_eq!(lists.earlier(), [ensemble(&[1, 2, 3]).configuration()]);
        assert_eq!(lists.servers().map(|(id, _)| id.0).collect::<Vec<_>>(), [1, 2, 3, 4]);
        assert!(!lists.keep(&lists.earlier()).unwrap());
        assert_eq!(open(&[1, 2, 4]).earlier().len(), 1, "previous membership survives a restart");
        lists.hear(&[ensemble(&[2, 5])]);
        assert!(lists.keep(&[ensemble(&[2, 5]).configuration()]).unwrap(), "previous membership is replaced");
        assert_eq!(open(&[1, 2, 4]).earlier(), [ensemble(&[2, 5]).configuration()]);
        assert!(lists.keep(&[]).unwrap());
        assert!(open(&[1, 2, 4]).earlier().is_empty());
        assert!(ServerLists::open(disk.clone(), ensemble(&[5, 6, 7]), false, false).unwrap().earlier().is_empty());
    }

    #[test]
    fn an_old_zoo_cfg_does_not_bring_an_old_list_back() {
        let folder = tempfile::tempdir().unwrap();
        let disk = Disk::real(folder.path());
        std::fs::create_dir(folder.path().join("version-2")).unwrap();
        let open = |list: Ensemble, has_history| ServerLists::open(disk.clone(), list, has_history, true);
        let newer = Ensemble { version: 0x1_0000_0003, ..ensemble(&[1, 2, 3, 4, 5]) };
        open(newer.clone(), true).unwrap();
        let refused = open(ensemble(&[1, 2, 3]), true).unwrap_err().to_string();
        assert!(refused.contains("version 100000003"), "{refused}");
        assert!(open(newer, true).is_ok() && open(ensemble(&[1, 2, 3]), false).is_ok(), "a server without history accepts an older membership");
    }

    #[test]
    fn what_is_said_to_others_is_understood_and_looks_to_java_like_the_present_list() {
        let mut lists = ServerLists::only(&ensemble(&[1, 2, 4]));
        assert_eq!(ServerLists::read_said(&lists.said()), [ensemble(&[1, 2, 4])]);
        lists.earlier = vec![ensemble(&[1, 2, 3]), ensemble(&[1, 2])];
        let said = lists.said();
        assert_eq!(ServerLists::read_said(&said), [ensemble(&[1, 2, 4]), ensemble(&[1, 2, 3]), ensemble(&[1, 2])]);
        assert_eq!(std::str::from_utf8(&said).unwrap().parse(), Ok(ensemble(&[1, 2, 4])));
        assert!(ServerLists::read_said(b"version=0").is_empty() && ServerLists::read_said(b"\xff").is_empty());
    }

    #[test]
    fn a_damaged_list_is_named() {
        let folder = tempfile::tempdir().unwrap();
        std::fs::create_dir(folder.path().join("version-2")).unwrap();
        std::fs::write(folder.path().join("version-2/quorate.servers"), "server.1=nonsense").unwrap();
        let said = ServerLists::open(Disk::real(folder.path()), ensemble(&[1, 2]), true, false).unwrap_err().to_string();
        assert!(said.contains("version-2/quorate.servers") && said.contains("nonsense"), "{said}");
    }
}
