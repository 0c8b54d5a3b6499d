//! What a member knows about its cluster outside the log. It stores this in one file, and sends it in each handshake.
//!
//! ```text
//!   raft-node format 1
//!   {"id":1,"founders":{"1":"10.0.0.1:7000",…},"dir_ids":"1=9c1f,…","roster":{…}}
//!   1f2e3d4c                                     CRC-32C of the lines above
//! ```

use crate::NodeError;
use consensus::{DirId, DirIds, NodeId};
use identity::{Claim, History, Identity, Stranger};
use replica::Roster;
use runtime::clock::random_u64;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::collections::BTreeMap;
use twox_hash::XxHash3_128;

const TITLE: &str = "raft-node format ";
/// The version of the whole directory.
const FORMAT: &str = "1";

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Metadata {
    pub(crate) id: u64,
    /// The membership before the first log entry.
    pub(crate) founders: BTreeMap<u64, String>,
    #[serde(serialize_with = "serialize_dir_ids", deserialize_with = "deserialize_dir_ids")]
    pub(crate) dir_ids: DirIds,
    /// The newest committed membership, which may come from a peer. It decides the connections, but never a quorum.
    pub(crate) roster: Roster,
}

impl Metadata {
    pub(crate) fn new(id: u64, founders: BTreeMap<u64, String>) -> Metadata {
        let dir_id = DirId::new(random_u64()).expect("random_u64 is not 0");
        Metadata { id, roster: Roster::new(founders.clone()), founders, dir_ids: DirIds::of(NodeId(id), dir_id) }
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

    pub(crate) fn has_lost_data(&self, peer: &Metadata) -> bool {
        let own = self.identity();
        let theirs = peer.identity();
        own.has_lost_data(&theirs) || own.is_displaced(&theirs, &peer.roster.committed_dir_ids(), |id| self.is_founder(id))
    }

    /// Checks that `peer` is the member `expected` of this cluster. Returns the metadata with everything that it adds.
    pub(crate) fn merge(&self, peer: &Metadata, expected: NodeId) -> Result<Metadata, String> {
        let mut merged = self.with_roster(&peer.roster);
        let committed = merged.roster.committed_dir_ids();
        let own = self.identity().with_committed(&committed);
        let is_founder = |id| self.is_founder(id);
        let mut claim = Claim::new(peer.identity().with_committed(&committed));
        claim.sender.history.dir_ids = own.relevant_dir_ids(&claim.sender, is_founder);
        own.verify(&claim, expected, &[]).map_err(|stranger| self.explain(&stranger, peer))?;

        let dir_ids = own.history.dir_ids.merge(&claim.sender.history.dir_ids).expect("the histories are verified");
        merged.dir_ids = dir_ids.filtered(|id| is_founder(id) || id == own.member || !merged.roster.removed.contains(&id.0));
        Ok(merged)
    }

    pub(crate) fn with_roster(&self, roster: &Roster) -> Metadata {
        let newest = if roster.index > self.roster.index { roster } else { &self.roster };
        Metadata { roster: newest.clone(), ..self.clone() }
    }

    pub(super) fn encode(&self) -> String {
        let lines = format!("{TITLE}{FORMAT}\n{}", serde_json::to_string(self).expect("metadata is valid JSON"));
        format!("{lines}\n{}\n", checksum(&lines))
    }

    pub(super) fn decode(bytes: &[u8], path: &str) -> Result<Metadata, NodeError> {
        let corrupt = || NodeError::Corrupt(format!("{path} is invalid or has a wrong checksum"));
        let text = String::from_utf8_lossy(bytes);
        let (lines, _) = text.trim_end().rsplit_once('\n').filter(|(lines, sum)| checksum(lines) == *sum).ok_or_else(corrupt)?;
        match lines.strip_prefix(TITLE).and_then(|rest| rest.split_once('\n')).ok_or_else(corrupt)? {
            (FORMAT, json) => serde_json::from_str(json).map_err(|_| corrupt()),
            (format, _) => {
                Err(NodeError::Unsupported(format!("{path} has format {format}, but this release reads format {FORMAT}")))
            }
        }
    }

    fn identity(&self) -> Identity {
        let history = History { cluster: Some(self.cluster()), dir_ids: self.dir_ids.clone(), ..History::default() };
        Identity { member: NodeId(self.id), history, pod: None }
    }

    fn founder_list(&self) -> String {
        self.founders.iter().map(|(id, address)| format!("{id}={address}")).collect::<Vec<_>>().join(",")
    }

    fn explain(&self, stranger: &Stranger, peer: &Metadata) -> String {
        match stranger {
            Stranger::OtherCluster => format!(
                "it belongs to another cluster, bootstrapped with {:.500} instead of {}; give all initial members the same peers, \
                 and start later members with the join option",
                peer.founder_list(),
                self.founder_list()
            ),
            Stranger::Diverged(mismatch) => format!(
                "it knows member {} with another data directory; replace a member that lost its data under a new id",
                mismatch.member.0
            ),
            Stranger::OtherMember(member) => format!("it is member {}; check the address", member.0),
            _ => stranger.to_string(),
        }
    }
}

fn checksum(lines: &str) -> String {
    format!("{:08x}", crc32c::crc32c(lines.as_bytes()))
}

fn serialize_dir_ids<S: Serializer>(dir_ids: &DirIds, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(dir_ids)
}

fn deserialize_dir_ids<'de, D: Deserializer<'de>>(deserializer: D) -> Result<DirIds, D::Error> {
    DirIds::parse(&String::deserialize(deserializer)?).ok_or_else(|| serde::de::Error::custom("invalid data directory ids"))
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
            if let Ok(peer) = Metadata::decode(format!("{lines}\n{}", checksum(&lines)).as_bytes(), "file") {
                peer.roster.configuration();
                accepted += usize::from(!own.has_lost_data(&peer) && own.merge(&peer, NodeId(peer.id)).is_ok());
            }
        }
        assert!(accepted > 0);
    }

    #[test]
    fn later_format_is_not_reported_as_corruption() {
        let lines = "raft-node format 2\nanything";
        let file = format!("{lines}\n{}\n", checksum(lines));
        assert!(matches!(Metadata::decode(file.as_bytes(), "file"), Err(NodeError::Unsupported(_))));
    }
}
