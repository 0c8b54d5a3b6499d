//! The memberships that this server uses: the current one, and previous ones that still count
//! toward quorums (see the `zab` crate). They are stored in the data directory, separated by blank
//! lines. With `reconfigEnabled`, pending memberships take the place of the previous ones, and are
//! marked.

use crate::error::StartError;
use bytes::Bytes;
use consensus::{Configuration, NodeId, SmallMap};
use std::path::Path;
use storage::Disk;
use tracing::{info, warn};
use zab::KeptVoters;
use zookeeper_member::stored_membership::{StoredMemberships, is_relocated};
use zookeeper_storage::{read_servers, servers_file, write_servers};
use zookeeper_wire::config::{Ensemble, Server};

/// Precedes each previous membership in a notification.
const PREVIOUS_MARKER: &str = "\n#earlier";
/// Follows the current membership in a notification to identify the sender as Quorate (see
/// `peer_infos`).
const QUORATE_MARKER: &str = "\n#quorate";
/// Follows that marker if the sender accepts an [epoch from the clock](znodes::epoch_floor).
/// Quorate 0.4.0 rejects such a jump.
const CLOCK_EPOCHS_MARKER: &str = "\n#clock-epochs";
/// Precedes each pending membership in the file.
const PENDING_MARKER: &str = "#pending\n";
/// Maximum number of memberships accepted from peers. A healthy ensemble has only a few.
const REPORTED_MAX: usize = 16;
/// Maximum number of servers, of group members and of weights in a peer's membership. zoo.cfg has
/// no more lines, and comparing memberships takes quadratic time.
const REPORTED_SERVERS_MAX: usize = 2_000;

/// The current membership and the previous ones, newest first.
#[derive(Debug)]
pub(crate) struct Memberships {
    disk: Disk,
    current: Ensemble,
    previous: Vec<Ensemble>,
    /// Differing memberships reported by peers. A server without history adopts them.
    reported: Vec<Ensemble>,
    /// The current membership that each peer last reported.
    by_peer: SmallMap<NodeId, Ensemble>,
    reconfig_enabled: bool,
}

impl Memberships {
    /// Loads the stored memberships and prepends `current`. A server without history is bound only
    /// by former standalone servers.
    ///
    /// With reconfig enabled, the log determines which ones apply (see `reconfig`).
    pub(crate) fn open(
        disk: Disk,
        current: Ensemble,
        has_history: bool,
        reconfig_enabled: bool,
    ) -> Result<Memberships, StartError> {
        let file = read(&disk)?;
        let stored = &file.all;
        let configuration = current.configuration();
        let mut previous: Vec<Ensemble> = Vec::new();

        // A standalone server has diverged from any previous ensemble.
        let is_bound = has_history && !current.servers.is_empty();
        let is_later =
            |later: &&Ensemble| later.version > current.version && !file.is_outgrown_by(&current);
        if reconfig_enabled
            && is_bound
            && let Some(later) = stored.first().filter(is_later)
        {
            // Under the old membership, servers could elect a leader that lacks transactions
            // committed under the new one.
            return Err(StartError::Data(format!(
                "{} has a newer membership (version {:x}) than this server was started with: \
                 restart the server",
                servers_file(&disk),
                later.version
            )));
        }

        // Only a server with reconfig enabled can determine which membership is active.
        if !reconfig_enabled
            && is_bound
            && file.has_pending_marks
            && file.pending().any(|pending| pending.version > current.version)
        {
            return Err(StartError::Data(format!(
                "{} shows that a reconfig was in progress when this server stopped: set \
                 reconfigEnabled=true",
                servers_file(&disk)
            )));
        }

        let is_candidate =
            |membership: &Ensemble| !reconfig_enabled || membership.version == current.version;
        // A standalone peer may be down during this start, so it cannot always be detected again.
        let is_former_standalone = |membership: &Ensemble| {
            !reconfig_enabled
                && stored.first() != Some(membership)
                && membership.servers.len() == 1
                && membership.servers.keys().all(|id| configuration.voters.contains(id))
        };

        let binding = stored.iter().filter(|membership| {
            (is_bound && is_candidate(membership)) || is_former_standalone(membership)
        });
        for membership in binding {
            let quorum = membership.configuration();
            if separates_at_once(&quorum, &configuration, reconfig_enabled) {
                warn!(
                    earlier = voter_ids(&quorum),
                    present = voter_ids(&configuration),
                    "zoo.cfg lists no majority of the previous voters, so its servers form a \
                     separate ensemble. Later writes through the omitted servers will not reach \
                     them. If that is not intended, restore the server lines before a quorum of \
                     these servers has restarted"
                );
                continue;
            }

            let same_quorum = |config: &Configuration| {
                (&config.voters, &config.hierarchy) == (&quorum.voters, &quorum.hierarchy)
            };
            if !same_quorum(&configuration)
                && !previous.iter().any(|previous| same_quorum(&previous.configuration()))
            {
                previous.push(membership.clone());
            }
        }

        if reconfig_enabled && !previous.is_empty() {
            return Err(StartError::Data(format!(
                "the membership was changed, and some servers may still use the previous one ({}): \
                 run with reconfigEnabled=false until the server logs \"membership change \
                 complete\". If they are permanently lost, remove {}",
                voter_ids(&previous[0].configuration()),
                servers_file(&disk)
            )));
        }

        // The file may have the only copy of a pending membership.
        previous.extend(
            file.pending()
                .filter(|membership| reconfig_enabled && membership.version > current.version)
                .cloned(),
        );
        let reported = Vec::new();
        let by_peer = SmallMap::new();
        let memberships =
            Memberships { disk, current, previous, reported, by_peer, reconfig_enabled };
        write_servers(&memberships.disk, memberships.text().as_bytes())?;

        if !reconfig_enabled {
            for previous in &memberships.previous {
                warn!(
                    earlier = voter_ids(&previous.configuration()),
                    present = voter_ids(&configuration),
                    "membership changed: the previous membership also counts toward quorums. Keep \
                     removed servers running until the remaining ones serve with the new lines. If \
                     the quorum is lost, start them again; see docs/problems.md#membership_blocked"
                );
            }
        }
        Ok(memberships)
    }

    /// Drops the previous memberships through which a copy at new addresses would find its
    /// original, and ask it to shrink.
    pub(crate) fn separate_from_original(&mut self) -> Result<(), StartError> {
        let configuration = self.current.configuration();
        let is_original = |previous: &Ensemble| {
            KeptVoters::of(&previous.configuration(), &configuration) == KeptVoters::Minority
                && is_relocated(&self.current, previous)
        };
        if !self.reconfig_enabled && self.previous.iter().any(is_original) {
            self.previous.retain(|previous| !is_original(previous));
            write_servers(&self.disk, self.text().as_bytes())?;
        }
        Ok(())
    }

    /// Counts a voter that ran standalone as a previous membership of one. Every quorum then
    /// includes it, until a quorum of the current membership has its data.
    pub(crate) fn require_former_standalone(&mut self, id: NodeId) -> Result<(), StartError> {
        let configuration = self.current.configuration();
        let is_required = self.previous.iter().any(|previous| previous.servers.keys().eq([&id]));
        if !is_required && configuration.voters.len() > 1 && configuration.voters.contains(&id) {
            self.previous.extend(self.sole_voter(&Configuration::of([id])));
            write_servers(&self.disk, self.text().as_bytes())?;
        }
        Ok(())
    }

    /// A single membership without a backing file.
    #[cfg(test)]
    pub(crate) fn only(current: &Ensemble) -> Memberships {
        Memberships {
            disk: Disk::real(Path::new("")),
            current: current.clone(),
            previous: Vec::new(),
            reported: Vec::new(),
            by_peer: SmallMap::new(),
            reconfig_enabled: false,
        }
    }

    /// Stores the active and pending memberships from the log, so that a later start without
    /// `reconfigEnabled` knows them.
    pub(crate) fn update_from_log(
        &mut self,
        current: Ensemble,
        pending: Vec<Ensemble>,
    ) -> Result<(), StartError> {
        self.current = current;
        self.previous = pending;
        write_servers(&self.disk, self.text().as_bytes())?;
        self.reported.clear();
        self.by_peer.clear();
        Ok(())
    }

    /// All known servers. Addresses come from the current membership, then from the newest previous
    /// one, then from those reported by peers, because any of these servers may be the leader.
    pub(crate) fn servers(&self) -> impl Iterator<Item = (NodeId, Server)> {
        let mut merged = Ensemble::default();
        for (&id, server) in self.known().flat_map(|membership| &membership.servers) {
            merged.servers.entry(id).or_insert_with(|| server.clone());
        }
        self.resolve_wildcards(merged).servers.into_iter()
    }

    /// Replaces the wildcard hosts in `membership` with hosts from the known memberships. A server
    /// learns its own host from its peers.
    pub(crate) fn resolve_wildcards(&self, mut membership: Ensemble) -> Ensemble {
        membership.resolve_wildcards(self.known());
        membership
    }

    fn known(&self) -> impl Iterator<Item = &Ensemble> {
        std::iter::once(&self.current).chain(&self.previous).chain(&self.reported)
    }

    /// The hosts that may authenticate as peers: those in this server's memberships, and in the
    /// current memberships of those members. A leader that has not been restarted yet needs the new
    /// servers in its followers' membership for a quorum.
    pub(crate) fn hosts(&self) -> impl Iterator<Item = &str> {
        let local = || std::iter::once(&self.current).chain(&self.previous);
        // Skip older versions: a peer that lagged behind a reconfig does not report again after
        // catching up.
        let by_peer = self.by_peer.iter().filter(move |(id, membership)| {
            membership.version >= self.current.version
                && local().any(|local| local.servers.contains_key(id))
        });
        let servers = local()
            .chain(by_peer.map(|(_, membership)| membership))
            .flat_map(|membership| membership.servers.values());
        servers.flat_map(|server| &server.addresses).map(|address| address.host.as_str())
    }

    /// The quorum configuration of the current membership.
    pub(crate) fn configuration(&self) -> Configuration {
        self.current.configuration()
    }

    /// The quorum configurations of the previous memberships.
    pub(crate) fn previous(&self) -> Vec<Configuration> {
        self.previous.iter().map(Ensemble::configuration).collect()
    }

    /// Records memberships reported by a peer, unless they are all of another ensemble. Returns
    /// whether any was new.
    pub(crate) fn record_reported(&mut self, memberships: &[Ensemble]) -> bool {
        let current = self.current.configuration();
        if memberships.iter().all(|membership| {
            KeptVoters::of(&membership.configuration(), &current) == KeptVoters::None
        }) {
            return false;
        }

        let before = self.reported.len();
        for membership in memberships {
            if self.reported.len() < REPORTED_MAX
                && *membership != self.current
                && !self.reported.contains(membership)
            {
                self.reported.push(membership.clone());
            }
        }
        self.reported.len() > before
    }

    /// Records the current membership of `peer`. Returns whether it changed.
    pub(crate) fn record_peer_current(&mut self, peer: NodeId, membership: &Ensemble) -> bool {
        self.by_peer.insert(peer, membership.clone()).as_ref() != Some(membership)
    }

    /// Sets the previous memberships to those in `active`, and persists them. Returns whether
    /// anything changed.
    pub(crate) fn set_previous(&mut self, active: &[Configuration]) -> Result<bool, StartError> {
        let has_config =
            |membership: &Ensemble, config: &Configuration| membership.configuration() == *config;
        if self.previous.len() == active.len()
            && self
                .previous
                .iter()
                .zip(active)
                .all(|(membership, config)| has_config(membership, config))
        {
            return Ok(false);
        }

        let before = self.previous.clone();
        self.previous
            .retain(|membership| active.iter().any(|config| has_config(membership, config)));
        for config in active {
            if !self.previous.iter().any(|membership| has_config(membership, config)) {
                let reported =
                    self.reported.iter().find(|membership| has_config(membership, config)).cloned();
                self.previous.extend(reported.or_else(|| self.sole_voter(config)));
            }
        }

        // The full text of an active configuration may be unknown. Do not rewrite the file on every
        // iteration in that case.
        if self.previous == before {
            return Ok(false);
        }

        if self.previous.is_empty() {
            info!("membership change complete: only the new membership counts toward quorums");
        }
        write_servers(&self.disk, self.text().as_bytes())?;
        Ok(true)
    }

    /// The membership of the only voter in `configuration`, at its current address.
    fn sole_voter(&self, configuration: &Configuration) -> Option<Ensemble> {
        if configuration.voters.len() != 1 {
            return None;
        }
        let &id = configuration.voters.first()?;
        let server = Server { observer: false, ..self.current.servers.get(&id)?.clone() };
        Some(Ensemble { servers: [(id, server)].into(), ..Ensemble::default() })
    }

    /// Encodes the current membership for notifications. Previous ones follow as comments, which
    /// Java ignores.
    pub(crate) fn encode(&self) -> Bytes {
        let mut text = self.current.to_string() + QUORATE_MARKER + CLOCK_EPOCHS_MARKER;
        for previous in &self.previous {
            text.push_str(PREVIOUS_MARKER);
            for line in previous.to_string().lines() {
                text.push_str("\n#");
                text.push_str(line);
            }
        }
        text.into()
    }

    /// The inverse of `encode`. Returns an empty list if the text is invalid or too large.
    pub(crate) fn decode(text: &[u8]) -> Vec<Ensemble> {
        let is_plausible = |Ensemble { servers, groups, weights, .. }: &Ensemble| {
            let members = groups.values().map(Vec::len).sum();
            !servers.is_empty()
                && servers.len().max(members).max(weights.len()) <= REPORTED_SERVERS_MAX
        };

        let text = std::str::from_utf8(text).unwrap_or_default();
        let memberships = text.split(PREVIOUS_MARKER).enumerate().map(|(index, membership)| {
            let membership =
                if index == 0 { membership.to_owned() } else { membership.replace("\n#", "\n") };
            membership.parse::<Ensemble>().ok().filter(is_plausible)
        });
        memberships.take(REPORTED_MAX).collect::<Option<_>>().unwrap_or_default()
    }

    /// Whether the text came from a Quorate server rather than a Java one.
    pub(crate) fn is_from_quorate(text: &[u8]) -> bool {
        std::str::from_utf8(text).is_ok_and(|text| text.contains(QUORATE_MARKER))
    }

    /// Whether the text came from a server that accepts an epoch from the clock, as Java does.
    pub(crate) fn accepts_clock_epochs(text: &[u8]) -> bool {
        !Memberships::is_from_quorate(text)
            || std::str::from_utf8(text).is_ok_and(|text| text.contains(CLOCK_EPOCHS_MARKER))
    }

    fn text(&self) -> String {
        let texts: Vec<String> =
            std::iter::once(&self.current).chain(&self.previous).map(Ensemble::to_string).collect();
        let marker = if self.reconfig_enabled { PENDING_MARKER } else { "" };
        texts.join(&format!("\n\n{marker}")) + "\n"
    }
}

/// Whether a member that starts with `current` continues without the voters of its stored
/// membership.
pub(crate) fn splits_off(
    disk: &Disk,
    current: &Configuration,
    reconfig_enabled: bool,
) -> Result<bool, StartError> {
    let previous = read(disk)?.all.first().map(Ensemble::configuration);
    Ok(previous.is_some_and(|previous| separates_at_once(&previous, current, reconfig_enabled)))
}

fn separates_at_once(
    previous: &Configuration,
    current: &Configuration,
    reconfig_enabled: bool,
) -> bool {
    let kept = KeptVoters::of(previous, current);
    kept == KeptVoters::None || kept == KeptVoters::Minority && reconfig_enabled
}

/// The memberships in a data directory. Writes nothing and takes no lock.
pub(crate) fn stored_memberships(data_dir: &Path) -> Result<StoredMemberships, StartError> {
    read(&Disk::read_only(data_dir))
}

/// Whether Java has run on the data since Quorate did. Damaged files are left to the repair at
/// startup.
pub(crate) fn was_used_by_java(data_dir: &Path, log_dir: &Path) -> bool {
    let epoch = storage::whole_file::read_to_string(data_dir.join("version-2/currentEpoch"))
        .ok()
        .and_then(|text| text.trim().parse().ok());
    let was_used = |epoch| {
        zookeeper_storage::was_used_by_another_implementation(&Disk::read_only(log_dir), epoch).ok()
    };
    epoch.and_then(was_used).unwrap_or(false)
}

pub(crate) fn read(disk: &Disk) -> Result<StoredMemberships, StartError> {
    parse(&read_servers(disk)?.unwrap_or_default()).map_err(|reason| {
        let file = servers_file(disk);
        StartError::Data(format!(
            "failed to parse the stored membership in {file}: {reason}. If no server.N line was \
             changed recently, remove the file"
        ))
    })
}

#[derive(Debug, thiserror::Error)]
enum ParseError {
    #[error("{0}")]
    Encoding(std::str::Utf8Error),
    #[error("{0}")]
    Line(zookeeper_wire::config::BadLine),
}

fn parse(text: &[u8]) -> Result<StoredMemberships, ParseError> {
    let text = std::str::from_utf8(text).map_err(ParseError::Encoding)?;
    let memberships = text.split("\n\n").filter(|membership| !membership.trim().is_empty());
    let memberships =
        memberships.map(|membership| membership.parse::<Ensemble>().map_err(ParseError::Line));
    let all = memberships.filter(|membership| {
        membership.as_ref().map_or(true, |membership| !membership.servers.is_empty())
    });
    Ok(StoredMemberships {
        all: all.collect::<Result<_, _>>()?,
        has_pending_marks: text.contains(PENDING_MARKER),
    })
}

fn voter_ids(configuration: &Configuration) -> String {
    configuration.voters.iter().map(|id| id.0.to_string()).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ensemble(ids: &[u64]) -> Ensemble {
        ids.iter()
            .map(|id| format!("server.{id}=127.0.0.1:{}:{}\n", 2000 + id, 3000 + id))
            .collect::<String>()
            .parse()
            .unwrap()
    }

    #[test]
    fn oversized_membership_of_a_peer_is_ignored() {
        for (count, expected) in [(2_000, 1), (2_001, 0)] {
            let ids: Vec<u64> = (1..=count).collect();
            let members: Vec<String> = ids.iter().map(u64::to_string).collect();
            let group = format!("server.1=a:1:2\ngroup.1={}", members.join(":"));
            for text in [ensemble(&ids).to_string(), group] {
                assert_eq!(Memberships::decode(text.as_bytes()).len(), expected);
            }
        }
    }

    #[test]
    fn previous_membership_is_stored_until_retired() {
        let dir = tempfile::tempdir().unwrap();
        let disk = Disk::real(dir.path());
        std::fs::create_dir(dir.path().join("version-2")).unwrap();
        let open =
            |ids: &[u64]| Memberships::open(disk.clone(), ensemble(ids), true, false).unwrap();
        assert!(open(&[1, 2, 3]).previous().is_empty());
        assert!(open(&[1, 2, 3]).previous().is_empty());
        let mut memberships = open(&[1, 2, 4]);
        assert_eq!(memberships.previous(), [ensemble(&[1, 2, 3]).configuration()]);
        assert_eq!(memberships.servers().map(|(id, _)| id.0).collect::<Vec<_>>(), [1, 2, 3, 4]);
        assert!(!memberships.set_previous(&memberships.previous()).unwrap());
        assert_eq!(open(&[1, 2, 4]).previous().len(), 1, "previous membership survives a restart");
        memberships.record_reported(&[ensemble(&[2, 4, 5])]);
        assert!(
            memberships.set_previous(&[ensemble(&[2, 4, 5]).configuration()]).unwrap(),
            "previous membership is replaced"
        );
        assert_eq!(open(&[1, 2, 4]).previous(), [ensemble(&[2, 4, 5]).configuration()]);
        assert!(memberships.set_previous(&[]).unwrap());
        assert!(open(&[1, 2, 4]).previous().is_empty());
        assert!(
            Memberships::open(disk.clone(), ensemble(&[5, 6, 7]), false, false)
                .unwrap()
                .previous()
                .is_empty()
        );
    }

    #[test]
    fn remaining_half_is_required_across_restarts() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::create_dir(dir.path().join("version-2")).unwrap();
        let open = |ids: &[u64]| {
            Memberships::open(Disk::real(dir.path()), ensemble(ids), true, false).unwrap()
        };
        open(&[1, 2, 3, 4]);
        assert_eq!(open(&[3, 4]).previous(), [ensemble(&[1, 2, 3, 4]).configuration()]);

        let remaining = [3, 4].map(|id| Configuration::of([NodeId(id)]));
        open(&[3, 4]).set_previous(&remaining).unwrap();
        assert_eq!(open(&[3, 4]).previous(), remaining);
    }

    #[test]
    fn copy_of_a_minority_at_new_addresses_does_not_contact_its_original() {
        for (host, known) in [("127.0.0.1", 3), ("127.0.0.2", 1)] {
            let dir = tempfile::tempdir().unwrap();
            std::fs::create_dir(dir.path().join("version-2")).unwrap();
            let open =
                |current| Memberships::open(Disk::real(dir.path()), current, true, false).unwrap();
            open(ensemble(&[1, 2, 3]));

            let mut copy = open(format!("server.1={host}:2001:3001").parse().unwrap());
            copy.separate_from_original().unwrap();
            assert_eq!(copy.servers().count(), known);
        }
    }

    #[test]
    fn empty_server_still_requires_standalone_peer_after_restart() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::create_dir(dir.path().join("version-2")).unwrap();
        let open = |ids: &[u64]| {
            Memberships::open(Disk::real(dir.path()), ensemble(ids), false, false).unwrap()
        };
        open(&[1, 2, 3]).require_former_standalone(NodeId(1)).unwrap();
        let mut restarted = open(&[1, 2, 3]);
        assert_eq!(restarted.previous(), [ensemble(&[1]).configuration()]);
        restarted.require_former_standalone(NodeId(1)).unwrap();
        assert_eq!(restarted.previous().len(), 1);
        assert!(open(&[2, 3, 4]).previous().is_empty(), "the peer is no longer configured");
    }

    #[test]
    fn stale_zoo_cfg_cannot_revert_membership() {
        let dir = tempfile::tempdir().unwrap();
        let disk = Disk::real(dir.path());
        std::fs::create_dir(dir.path().join("version-2")).unwrap();
        let open = |membership: Ensemble, has_history| {
            Memberships::open(disk.clone(), membership, has_history, true)
        };
        let newer = Ensemble { version: 0x1_0000_0003, ..ensemble(&[1, 2, 3, 4, 5]) };
        open(newer.clone(), true).unwrap();
        let error = open(ensemble(&[1, 2, 3]), true).unwrap_err().to_string();
        assert!(error.contains("version 100000003"), "{error}");
        assert!(
            open(newer, true).is_ok() && open(ensemble(&[1, 2, 3]), false).is_ok(),
            "a server without history accepts an older membership"
        );
    }

    #[test]
    fn pending_and_previous_memberships_stay_distinct_across_restarts() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::create_dir(dir.path().join("version-2")).unwrap();
        let template = ensemble(&[1, 2, 3]);
        let open = |reconfig_enabled| {
            Memberships::open(Disk::real(dir.path()), template.clone(), true, reconfig_enabled)
                .unwrap()
        };
        let pending =
            || stored_memberships(dir.path()).unwrap().pending().cloned().collect::<Vec<_>>();
        let changed = [Ensemble { version: 0x6_0000_0001, ..ensemble(&[1, 2, 5]) }];
        open(true).update_from_log(template.clone(), changed.to_vec()).unwrap();
        assert_eq!(pending(), changed);
        open(true);
        assert_eq!(pending(), changed);

        let error = Memberships::open(Disk::real(dir.path()), template.clone(), true, false)
            .unwrap_err()
            .to_string();
        assert!(error.contains("set reconfigEnabled=true"), "{error}");
        assert_eq!(pending(), changed);

        open(true).update_from_log(changed[0].clone(), Vec::new()).unwrap();
        assert_eq!(open(false).previous(), [changed[0].configuration()]);
        assert_eq!(pending(), []);
        open(true);
        assert_eq!(pending(), []);
    }

    #[test]
    fn encoding_round_trips_and_java_sees_only_current_membership() {
        let mut memberships = Memberships::only(&ensemble(&[1, 2, 4]));
        assert_eq!(Memberships::decode(&memberships.encode()), [ensemble(&[1, 2, 4])]);
        memberships.previous = vec![ensemble(&[1, 2, 3]), ensemble(&[1, 2])];
        let encoded = memberships.encode();
        assert_eq!(
            Memberships::decode(&encoded),
            [ensemble(&[1, 2, 4]), ensemble(&[1, 2, 3]), ensemble(&[1, 2])]
        );
        assert_eq!(std::str::from_utf8(&encoded).unwrap().parse(), Ok(ensemble(&[1, 2, 4])));
        assert!(
            Memberships::decode(b"version=0").is_empty() && Memberships::decode(b"\xff").is_empty()
        );
    }

    #[test]
    fn corrupt_membership_error_names_the_file() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::create_dir(dir.path().join("version-2")).unwrap();
        std::fs::write(dir.path().join("version-2/quorate.servers"), "server.1=nonsense").unwrap();
        let error = Memberships::open(Disk::real(dir.path()), ensemble(&[1, 2]), true, false)
            .unwrap_err()
            .to_string();
        assert!(
            error.contains("version-2/quorate.servers") && error.contains("nonsense"),
            "{error}"
        );
    }
}
