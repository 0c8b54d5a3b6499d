//! What a member knows about its cluster outside the log. It stores this in one file, and sends it
//! in each handshake.
//!
//! ```text
//!   raft-node format 1
//!   {"id":1,"founders":{"1":"10.0.0.1:7000",…},"dir_ids":"1=9c1f,…","roster":{…}}
//!   1f2e3d4c                                     CRC-32C of the lines above
//! ```
//!
//! A recovery, a restore or a move raises the format to 2, because version 0.3.0 would ignore and
//! then drop their fields.

use crate::NodeError;
use consensus::{DirId, DirIds, NodeId};
use identity::{Claim, History, Identity, Lineage, Moves, Stranger};
use replica::Roster;
use runtime::clock::random_u64;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::collections::BTreeMap;
use twox_hash::XxHash3_128;

const TITLE: &str = "raft-node format ";
/// The versions of the whole directory.
const FORMAT_1: &str = "1";
const FORMAT_2: &str = "2";

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Metadata {
    pub(crate) id: u64,
    /// The membership before the first log entry.
    pub(crate) founders: BTreeMap<u64, String>,
    #[serde(serialize_with = "serialize_dir_ids", deserialize_with = "deserialize_dir_ids")]
    pub(crate) dir_ids: DirIds,
    /// The newest committed membership, which may come from a peer. It decides the connections, but
    /// never a quorum.
    pub(crate) roster: Roster,
    /// Changes with each recovery or restore. Members of different lineages never communicate.
    #[serde(default = "bootstrap_lineage")]
    pub(crate) lineage: Lineage,
    /// Takes precedence over the roster's addresses.
    #[serde(default)]
    pub(crate) moves: Moves,
    /// The operator's addresses for peers that have moved together with this member. Each is used
    /// until there is news of that peer.
    #[serde(default)]
    pub(crate) address_hints: BTreeMap<u64, String>,
}

/// Why a peer's metadata is rejected. In the messages, "it" is the peer.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PeerRejection {
    #[error("it runs on a copy of the directory from before member {0} moved; stop it")]
    StaleCopy(u64),
    #[error("it knows that this member has moved to another address")]
    Moved,
    #[error(
        "it has another history, because one side was recovered or restored; stop the members of \
         the abandoned side"
    )]
    OtherLineage,
    #[error(
        "it belongs to another cluster, bootstrapped with {theirs:.500} instead of {ours}; give \
         all initial members the same peers, and start later members with the join option"
    )]
    OtherCluster { theirs: String, ours: String },
    #[error(
        "it knows member {0} with another data directory; replace a member that lost its data \
         under a new id"
    )]
    OtherDirectory(u64),
    #[error("it is member {0}; check the address")]
    OtherMember(u64),
    #[error("{0}")]
    Other(Stranger),
}

impl Metadata {
    pub(crate) fn new(id: u64, founders: BTreeMap<u64, String>) -> Metadata {
        let dir_id = DirId::new(random_u64()).expect("random_u64 is not 0");
        Metadata {
            id,
            roster: Roster::new(founders.clone()),
            founders,
            dir_ids: DirIds::of(NodeId(id), dir_id),
            lineage: bootstrap_lineage(),
            moves: Moves::default(),
            address_hints: BTreeMap::new(),
        }
    }

    /// The metadata of a new member of the cluster of `peer`.
    pub(crate) fn joining(id: u64, peer: &Metadata) -> Metadata {
        let moves = peer.moves.merge(&Moves::default(), |member| member != id);
        Metadata { lineage: peer.lineage, moves, ..Metadata::new(id, peer.founders.clone()) }
    }

    /// The current address of a member.
    pub(crate) fn address(&self, id: u64) -> Option<&str> {
        let registered = self.roster.addresses.get(&id)?;
        Some(
            self.address_hints
                .get(&id)
                .map(String::as_str)
                .or(self.moves.address(id))
                .unwrap_or(registered),
        )
    }

    /// All members, with their current addresses.
    pub(crate) fn addresses(&self) -> impl Iterator<Item = (u64, &str)> {
        self.roster.addresses.keys().filter_map(|&id| Some((id, self.address(id)?)))
    }

    pub(crate) fn cluster(&self) -> u64 {
        XxHash3_128::oneshot(self.founder_list().as_bytes()) as u64
    }

    pub(crate) fn is_removed(&self) -> bool {
        self.roster.removed.contains(&self.id)
    }

    pub(crate) fn dir_id(&self) -> Option<DirId> {
        self.dir_ids.get(NodeId(self.id))
    }

    pub(crate) fn is_founder(&self, id: NodeId) -> bool {
        self.founders.contains_key(&id.0)
    }

    /// Whether this is an initial member that has never accepted a peer, and so has never voted or
    /// stored an entry.
    pub(crate) fn is_empty_founder(&self) -> bool {
        self.is_founder(NodeId(self.id)) && self.dir_ids.iter().count() == 1
    }

    /// Whether the cluster continues without this directory, after a recovery or a move.
    pub(crate) fn is_superseded(&self, peer: &Metadata) -> bool {
        let is_left_behind = self.moves.is_behind(&peer.moves, self.id)
            && self.verify(peer, NodeId(peer.id)).is_ok();
        is_left_behind || self.identity().is_abandoned_for(&peer.identity())
    }

    pub(crate) fn has_lost_data(&self, peer: &Metadata) -> bool {
        // A restored cluster may have the ids and addresses of its predecessor, whose members know
        // other directories.
        if self.lineage != bootstrap_lineage() && self.lineage != peer.lineage {
            return false;
        }

        let own = self.identity();
        let theirs = peer.identity();
        own.has_lost_data(&theirs)
            || own.is_displaced(&theirs, &peer.roster.committed_dir_ids(), |id| self.is_founder(id))
    }

    /// Checks that `peer` is the member `expected` of this cluster. Returns the metadata with
    /// everything that it adds.
    pub(crate) fn merge(
        &self,
        peer: &Metadata,
        expected: NodeId,
    ) -> Result<Metadata, PeerRejection> {
        let dir_ids = self.verify(peer, expected)?;
        if peer.moves.is_behind(&self.moves, peer.id) {
            return Err(PeerRejection::StaleCopy(peer.id));
        }
        if self.moves.is_behind(&peer.moves, self.id) {
            return Err(PeerRejection::Moved);
        }

        let mut merged = self.with_roster(&peer.roster);
        let is_needed = |id| id == self.id || !merged.roster.removed.contains(&id);
        merged.dir_ids = dir_ids.filtered(|id| self.is_founder(id) || is_needed(id.0));
        merged.moves = self.moves.merge(&peer.moves, is_needed);
        merged
            .address_hints
            .retain(|&id, _| id != peer.id && !self.moves.is_behind(&peer.moves, id));
        Ok(merged)
    }

    /// Compares the histories, and returns the directory ids of both.
    fn verify(&self, peer: &Metadata, expected: NodeId) -> Result<DirIds, PeerRejection> {
        let committed = self.with_roster(&peer.roster).roster.committed_dir_ids();
        let own = self.identity().with_committed(&committed);
        let mut claim = Claim::new(peer.identity().with_committed(&committed));
        claim.sender.history.dir_ids =
            own.relevant_dir_ids(&claim.sender, |id| self.is_founder(id));

        own.verify(&claim, expected, &[]).map_err(|stranger| self.explain(stranger, peer))?;
        Ok(own
            .history
            .dir_ids
            .merge(&claim.sender.history.dir_ids)
            .expect("the histories are verified"))
    }

    pub(crate) fn with_roster(&self, roster: &Roster) -> Metadata {
        let newest = if roster.index > self.roster.index { roster } else { &self.roster };
        Metadata { roster: newest.clone(), ..self.clone() }
    }

    pub(super) fn encode(&self) -> String {
        let fits_format_1 = self.lineage == bootstrap_lineage()
            && self.moves.is_empty()
            && self.address_hints.is_empty();
        let format = if fits_format_1 { FORMAT_1 } else { FORMAT_2 };
        let lines = format!(
            "{TITLE}{format}\n{}",
            serde_json::to_string(self).expect("metadata is valid JSON")
        );
        format!("{lines}\n{}\n", checksum(&lines))
    }

    pub(super) fn decode(bytes: &[u8], path: &str) -> Result<Metadata, NodeError> {
        let corrupt = || NodeError::Corrupt(format!("{path} is invalid or has a wrong checksum"));
        let text = String::from_utf8_lossy(bytes);
        let (lines, _) = text
            .trim_end()
            .rsplit_once('\n')
            .filter(|(lines, sum)| checksum(lines) == *sum)
            .ok_or_else(corrupt)?;
        match lines
            .strip_prefix(TITLE)
            .and_then(|rest| rest.split_once('\n'))
            .ok_or_else(corrupt)?
        {
            (FORMAT_1 | FORMAT_2, json) => serde_json::from_str(json).map_err(|_| corrupt()),
            (format, _) => Err(NodeError::Unsupported(format!(
                "{path} has format {format}, but this release reads up to format {FORMAT_2}"
            ))),
        }
    }

    fn identity(&self) -> Identity {
        let history = History {
            cluster: Some(self.cluster()),
            dir_ids: self.dir_ids.clone(),
            lineage: Some(self.lineage),
            ..History::default()
        };
        Identity { member: NodeId(self.id), history, pod: None }
    }

    fn founder_list(&self) -> String {
        self.founders
            .iter()
            .map(|(id, address)| format!("{id}={address}"))
            .collect::<Vec<_>>()
            .join(",")
    }

    fn explain(&self, stranger: Stranger, peer: &Metadata) -> PeerRejection {
        match stranger {
            _ if self.founders == peer.founders && self.lineage != peer.lineage => {
                PeerRejection::OtherLineage
            }
            Stranger::OtherCluster => PeerRejection::OtherCluster {
                theirs: peer.founder_list(),
                ours: self.founder_list(),
            },
            Stranger::Diverged(mismatch) => PeerRejection::OtherDirectory(mismatch.member.0),
            Stranger::OtherMember(member) => PeerRejection::OtherMember(member.0),
            other => PeerRejection::Other(other),
        }
    }
}

/// The lineage of every cluster until its first recovery. The id is not 0, which would match any
/// other.
fn bootstrap_lineage() -> Lineage {
    Lineage::new(1)
}

fn checksum(lines: &str) -> String {
    format!("{:08x}", crc32c::crc32c(lines.as_bytes()))
}

fn serialize_dir_ids<S: Serializer>(dir_ids: &DirIds, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(dir_ids)
}

fn deserialize_dir_ids<'de, D: Deserializer<'de>>(deserializer: D) -> Result<DirIds, D::Error> {
    DirIds::parse(&String::deserialize(deserializer)?)
        .ok_or_else(|| serde::de::Error::custom("invalid data directory ids"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn disagreement_about_a_later_member_separates_only_that_member() {
        let member = |id| Metadata::new(id, [(1, "a:1".to_owned()), (2, "b:1".to_owned())].into());
        let wiped = member(4);
        let one = member(1).merge(&member(4), NodeId(4)).unwrap();
        let two = member(2).merge(&wiped, NodeId(4)).unwrap();

        let one = one.merge(&two, NodeId(2)).unwrap();
        assert!(one.merge(&wiped, NodeId(4)).is_err() && wiped.has_lost_data(&one));

        let of_second_bootstrap = member(5).merge(&member(2), NodeId(2)).unwrap();
        assert!(one.merge(&of_second_bootstrap, NodeId(5)).is_err());
    }

    #[test]
    fn promotion_corrects_a_member_that_accepted_another_directory() {
        let member = |id| Metadata::new(id, [(1, "a:1".to_owned())].into());
        let promoted = Metadata { dir_ids: DirIds::parse("4=7").unwrap(), ..member(4) };
        let wiped = member(4);
        let mut one = member(1).merge(&wiped, NodeId(4)).unwrap();
        one.roster.dir_ids.insert(4, 7);
        assert!(one.merge(&wiped, NodeId(4)).is_err() && one.merge(&promoted, NodeId(4)).is_ok());
    }

    #[test]
    fn noise_is_rejected_and_does_not_panic_behind_a_valid_checksum() {
        let mut own = Metadata::new(1, [(1, "a:1".to_owned()), (2, "b:1".to_owned())].into());
        own.dir_ids = DirIds::parse("1=a,2=b,4=7").unwrap();
        own.roster.dir_ids.insert(4, 7);
        let file = own.encode();
        for noisy in crate::tests::noise(file.as_bytes()) {
            assert!(Metadata::decode(&noisy, "file").ok().is_none_or(|decoded| decoded == own));
        }

        let mut accepted = 0;
        for noisy in crate::tests::noise(file.trim_end().rsplit_once('\n').unwrap().0.as_bytes()) {
            let lines = String::from_utf8_lossy(&noisy);
            if let Ok(peer) =
                Metadata::decode(format!("{lines}\n{}", checksum(&lines)).as_bytes(), "file")
            {
                peer.roster.configuration();
                accepted += usize::from(
                    !own.has_lost_data(&peer) && own.merge(&peer, NodeId(peer.id)).is_ok(),
                );
            }
        }
        assert!(accepted > 0);
    }

    #[test]
    fn later_format_is_not_reported_as_corruption() {
        let lines = "raft-node format 3\nanything";
        let file = format!("{lines}\n{}\n", checksum(lines));
        assert!(matches!(
            Metadata::decode(file.as_bytes(), "file"),
            Err(NodeError::Unsupported(_))
        ));
    }
}
