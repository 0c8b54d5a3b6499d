//! The `membership` file: a second copy of the member list, with which a member that lost its data
//! file finds its peers and rejects removed members.
//!
//! ```text
//!   quorate membership, format 1
//!   position 2 17                                            term and index of an applied entry
//!   voter 8211f1d0f64f3269 https://10.0.0.1:2380 m1          or: learner
//!   removed 91bc575307b13a21
//!   checksum 1f2e3d4c
//! ```
//!
//! Quorums never depend on it. A missing or corrupt file is rewritten from the data file at
//! startup.

use crate::marker::{self, with_checksum};
use consensus::Position;
use keyspace::Member;
use storage::{Disk, DiskError, replace_file};

pub(crate) const FILE: &str = "membership";
const TEMP_FILE: &str = "membership.tmp";
const FORMAT: u32 = 1;
const TITLE: &str = "quorate membership, format ";

/// The content of the file.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct MembershipFile {
    /// The entry as of which the lists are valid.
    pub position: Position,
    /// The members. Only ids, roles, peer URLs and names are stored.
    pub members: Vec<Member>,
    /// The ids of removed members.
    pub removed: Vec<u64>,
}

impl MembershipFile {
    /// Returns `None` if the file is missing, unreadable or corrupt.
    pub fn read(disk: &Disk) -> Option<MembershipFile> {
        marker::read(disk, FILE, TITLE, FORMAT, MembershipFile::parse).ok().flatten()
    }

    /// Durably replaces the file, unless it has the same lists, or newer ones as during a replay of
    /// the WAL.
    pub fn update(&self, disk: &Disk) -> Result<(), DiskError> {
        if MembershipFile::read(disk)
            .is_some_and(|stored| stored.position > self.position || stored.lists() == self.lists())
        {
            return Ok(());
        }
        replace_file(disk, TEMP_FILE, FILE, self.encode().as_bytes())
    }

    fn encode(&self) -> String {
        with_checksum(format!(
            "{TITLE}{FORMAT}\nposition {} {}\n{}",
            self.position.epoch,
            self.position.index,
            self.lists()
        ))
    }

    fn lists(&self) -> String {
        let members = self.members.iter().map(|member| {
            let role = if member.is_learner { "learner" } else { "voter" };
            let urls = member.peer_urls.join(",").replace(char::is_whitespace, "");
            format!(
                "{role} {:x} {urls} {}\n",
                member.id,
                member.name.replace(char::is_control, " ")
            )
        });
        members.chain(self.removed.iter().map(|id| format!("removed {id:x}\n"))).collect()
    }

    fn parse(text: &str) -> Option<MembershipFile> {
        let mut file = MembershipFile::default();
        for line in text.lines() {
            match line.splitn(4, ' ').collect::<Vec<_>>()[..] {
                ["position", term, index] => {
                    file.position = Position::new(term.parse().ok()?, index.parse().ok()?)
                }
                ["removed", id] => file.removed.push(u64::from_str_radix(id, 16).ok()?),
                [role @ ("voter" | "learner"), id, urls, name] => file.members.push(Member {
                    id: u64::from_str_radix(id, 16).ok()?,
                    name: name.to_owned(),
                    peer_urls: urls.split(',').map(str::to_owned).collect(),
                    is_learner: role == "learner",
                    ..Member::default()
                }),
                _ => {}
            }
        }
        // Re-encoding verifies both the format and the checksum.
        (file.encode() == text).then_some(file)
    }
}
