//! Detects a membership that this server cannot parse, such as one with the syntax of a later
//! release (`reconfigEnabled`).
//!
//! Such a server must stop. With its previous membership, it would count the wrong quorums, and
//! miss the servers that were added. A proposal only closes the link, since it may never commit. If
//! it stays in the leader's history, the next NEWLEADER has it.

use super::ensemble_from_txn;
use super::membership::{MembershipError, parse};
use consensus::{Entry, NodeId};
use std::fmt;
use znodes::Tree;

/// A membership that may be committed, and that this server cannot parse.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct UnreadableMembership {
    origin: Origin,
    reason: MembershipError,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Origin {
    Leader(NodeId),
    Log { version: u64 },
    Snapshot { version: u64 },
}

/// Checks the membership in a leader's NEWLEADER.
pub fn check_announced(leader: NodeId, text: &[u8]) -> Result<(), UnreadableMembership> {
    parse(text)
        .map(drop)
        .map_err(|reason| UnreadableMembership { origin: Origin::Leader(leader), reason })
}

/// Checks a log entry, unless this server's membership, of version `known`, supersedes it.
pub fn check_logged(entry: &Entry, known: u64) -> Result<(), UnreadableMembership> {
    let version = entry.position.zxid();
    if version <= known {
        return Ok(());
    }
    ensemble_from_txn(&entry.data)
        .map(drop)
        .map_err(|reason| UnreadableMembership { origin: Origin::Log { version }, reason })
}

/// Checks the tree of a snapshot, unless this server's membership, of version `known`, supersedes
/// the one in it.
pub fn check_snapshot(tree: &Tree, known: u64) -> Result<(), UnreadableMembership> {
    let version = u64::try_from(tree.configuration_version()).unwrap_or(0);
    match tree.configuration_text() {
        Some(text) if version > known => parse(text).map(drop).map_err(|reason| {
            UnreadableMembership { origin: Origin::Snapshot { version }, reason }
        }),
        _ => Ok(()),
    }
}

impl fmt::Display for UnreadableMembership {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.origin {
            Origin::Leader(NodeId(leader)) => {
                write!(f, "cannot read the membership that server {leader} announced")?
            }
            Origin::Log { version } => write!(
                f,
                "cannot read the membership in the transaction log (version {version:x})"
            )?,
            Origin::Snapshot { version } => {
                write!(f, "cannot read the membership in the snapshot (version {version:x})")?
            }
        }

        let remedy = match self.origin {
            Origin::Leader(_) => "restart this server",
            Origin::Log { .. } | Origin::Snapshot { .. } => {
                "point dynamicConfigFile at a copy of that server's new file"
            }
        };
        write!(
            f,
            ": {}. This server's own membership may be outdated, so it must not vote or serve. \
             Upgrade Quorate, or run Java ZooKeeper on this data directory. Or correct the line \
             with a reconfig at another server, and then {remedy}",
            self.reason
        )
    }
}

impl std::error::Error for UnreadableMembership {}

#[cfg(test)]
mod tests {
    use super::*;
    use consensus::{EntryKind, Position};
    use znodes::{Change, Header, Settings, Txn, TxnOpCode};

    const READABLE: &str = "server.1=a:1:2;3;4";
    const UNREADABLE: &str = "server.1=a:1:2;3;4;5";
    const VERSION: u64 = 0x1_0000_0002;

    fn entry(kind: TxnOpCode, text: &'static str) -> Entry {
        let position = Position::from_zxid(VERSION);
        let header = Header { session: 7, cxid: 1, position, time: 0, kind };
        let change = Change::SetData {
            path: "/zookeeper/config".to_owned(),
            data: Some(text.into()),
            version: -1,
        };
        Entry {
            position,
            kind: EntryKind::Command,
            data: crate::txn::encode(&Txn { header, change, digest: None }),
        }
    }

    #[test]
    fn logged_membership_must_be_readable_unless_superseded() {
        let error = check_logged(&entry(TxnOpCode::RECONFIG, UNREADABLE), VERSION - 1).unwrap_err();
        assert!(
            error.to_string().contains("transaction log (version 100000002): line 1"),
            "{error}"
        );
        assert_eq!(check_logged(&entry(TxnOpCode::RECONFIG, UNREADABLE), VERSION), Ok(()));
        assert_eq!(check_logged(&entry(TxnOpCode::RECONFIG, READABLE), 0), Ok(()));
        assert_eq!(check_logged(&entry(TxnOpCode::SET_DATA, UNREADABLE), 0), Ok(()));
    }

    #[test]
    fn membership_in_a_snapshot_must_be_readable_unless_superseded() {
        let mut tree = Tree::new(Settings::default());
        assert_eq!(check_snapshot(&tree, 0), Ok(()));
        tree.set_configuration(READABLE.as_bytes(), VERSION as i64, 0);
        assert_eq!(check_snapshot(&tree, 0), Ok(()));

        tree.set_configuration(UNREADABLE.as_bytes(), VERSION as i64, 0);
        assert!(check_snapshot(&tree, VERSION - 1).is_err());
        assert_eq!(check_snapshot(&tree, VERSION), Ok(()));
    }
}
