//! The server lists that this server uses: the one it was started with, and its earlier ones for as long as they count (see `zab`'s
//! `lists`). They are stored beside the data, separated by empty lines.

use crate::error::StartError;
use bytes::Bytes;
use consensus::{Configuration, NodeId, SmallMap};
use std::path::Path;
use storage::Disk;
use tracing::{info, warn};
use zookeeper_storage::{keep_servers, read_servers, servers_file};
use zookeeper_wire::config::{Ensemble, Server};

/// Before each earlier list that goes with a notification.
const EARLIER: &str = "\n#earlier";
/// Behind the present list that goes with a notification: see `peer_infos`.
const QUORATE: &str = "\n#quorate";
/// There are few lists at a time. More than this come from nobody sane.
const HEARD_MAX: usize = 16;

/// The present list and the earlier ones, the latest first.
#[derive(Debug)]
pub(crate) struct ServerLists {
    disk: Disk,
    present: Ensemble,
    earlier: Vec<Ensemble>,
    /// What others go by, where it differs: a server without any history takes it over.
    heard: Vec<Ensemble>,
    /// The present list of each other server, by its latest word.
    theirs: SmallMap<NodeId, Ensemble>,
}

impl ServerLists {
    /// What was kept, and now the present list in front of it. Who has no history owes nothing to earlier lists.
    ///
    /// If the log changes the list, it says which ones count: see `reconfig`.
    pub(crate) fn open(disk: Disk, present: Ensemble, has_history: bool, by_log: bool) -> Result<ServerLists, StartError> {
        let kept = read(&disk)?;
        let configuration = present.configuration();
        let mut earlier: Vec<Ensemble> = Vec::new();
        // A server that stood alone has gone its own way since.
        let owes = has_history && !present.servers.is_empty();
        if let Some(later) = kept.first().filter(|later| by_log && owes && later.version > present.version) {
            // By the old list, servers could elect a leader that lacks what the new ones have committed.
            return Err(StartError::Data(format!(
                "{} has a later membership (version {:x}) than the one that this server was started with: start it again",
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
                "the list of servers was changed, and servers may still go by the earlier one ({}): start with reconfigEnabled=false until \
                 the log says that only the present list counts",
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
                "the list of servers has changed: until a majority of the earlier one has the present one, its votes count, too. If those \
                 servers are gone for good, remove {} and start again",
                servers_file(&lists.disk)
            );
        }
        Ok(lists)
    }

    /// Nothing but the present list, and no file.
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

    /// The log has changed the list, or may. A later start without `reconfigEnabled` finds here what counted.
    pub(crate) fn follow_log(&mut self, present: Ensemble, pending: Vec<Ensemble>) -> Result<(), StartError> {
        self.present = present;
        self.earlier = pending;
        keep_servers(&self.disk, self.text().as_bytes())?;
        self.heard.clear();
        self.theirs.clear();
        Ok(())
    }

    /// Where servers are found: by the present list, or else by the latest earlier one that has them, or else by what others go by: one of
    /// those may lead (see `zab`'s `lists`).
    pub(crate) fn servers(&self) -> impl Iterator<Item = (NodeId, Server)> {
        let mut merged = Ensemble::default();
        for (&id, server) in self.known().flat_map(|list| &list.servers) {
            merged.servers.entry(id).or_insert_with(|| server.clone());
        }
        self.resolve_wildcards(merged).servers.into_iter()
    }

    /// Replaces the wildcard hosts in `list` with hosts from the known lists. A server learns its own host from its peers' lists.
    pub(crate) fn resolve_wildcards(&self, mut list: Ensemble) -> Ensemble {
        list.resolve_wildcards(self.known());
        list
    }

    fn known(&self) -> impl Iterator<Item = &Ensemble> {
        std::iter::once(&self.present).chain(&self.earlier).chain(&self.heard)
    }

    /// The hosts whose servers may log in: those of this server's lists, and of the lists that the servers on them have now. A leader that
    /// was not restarted yet needs the new servers of its followers' list for a quorum (see `zab`'s `lists`).
    pub(crate) fn hosts(&self) -> impl Iterator<Item = &str> {
        let own = || std::iter::once(&self.present).chain(&self.earlier);
        // Who lags behind a change through the log does not say so again when it has caught up.
        let theirs = self
            .theirs
            .iter()
            .filter(move |(id, list)| list.version >= self.present.version && own().any(|own| own.servers.contains_key(id)));
        let servers = own().chain(theirs.map(|(_, list)| list)).flat_map(|list| list.servers.values());
        servers.flat_map(|server| &server.addresses).map(|address| address.host.as_str())
    }

    /// How votes are counted by the earlier lists.
    pub(crate) fn earlier(&self) -> Vec<Configuration> {
        self.earlier.iter().map(Ensemble::configuration).collect()
    }

    /// Another server goes by these. True if one of them is new.
    pub(crate) fn hear(&mut self, lists: &[Ensemble]) -> bool {
        let before = self.heard.len();
        for list in lists {
            if self.heard.len() < HEARD_MAX && *list != self.present && !self.heard.contains(list) {
                self.heard.push(list.clone());
            }
        }
        self.heard.len() > before
    }

    /// This is the present list of `peer`. True if it had another one.
    pub(crate) fn hear_present(&mut self, peer: NodeId, list: &Ensemble) -> bool {
        self.theirs.insert(peer, list.clone()).as_ref() != Some(list)
    }

    /// Keeps the earlier lists that count, and no others. True if that changed anything.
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
        // One that counts may never have been heard in full: that is no reason to write again at every turn.
        if self.earlier == before {
            return Ok(false);
        }
        if self.earlier.len() < before.len() {
            info!("a majority of the earlier servers has the present list: only that counts from now on");
        }
        keep_servers(&self.disk, self.text().as_bytes())?;
        Ok(true)
    }

    /// The present list as it goes with each notification, and the earlier ones behind it: as comments, which Java passes over.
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

    /// What another server said in this way; nothing if it says nothing sensible.
    pub(crate) fn read_said(text: &[u8]) -> Vec<Ensemble> {
        let text = std::str::from_utf8(text).unwrap_or_default();
        let lists = text.split(EARLIER).enumerate().map(|(index, list)| {
            let list = if index == 0 { list.to_owned() } else { list.replace("\n#", "\n") };
            list.parse::<Ensemble>().ok().filter(|list| !list.servers.is_empty())
        });
        lists.take(HEARD_MAX).collect::<Option<_>>().unwrap_or_default()
    }

    /// Whether it is no Java server that said this.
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
            "{file} says by which servers this one went before, and cannot be understood: {why}. If no server.N line was changed \
             lately, remove it"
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
        assert_eq!(open(&[1, 2, 4]).earlier().len(), 1, "a restart does not forget it");
        lists.hear(&[ensemble(&[2, 5])]);
        assert!(lists.keep(&[ensemble(&[2, 5]).configuration()]).unwrap(), "another one took its place");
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
        assert!(open(newer, true).is_ok() && open(ensemble(&[1, 2, 3]), false).is_ok(), "who has no history owes nothing");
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
