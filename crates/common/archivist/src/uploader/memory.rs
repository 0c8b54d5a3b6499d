//! The uploader's persistent state. A member stores it as one line in its data directory:
//!
//! ```text
//!   LOCATION ARCHIVE 0 generation=N archived=EPOCH-INDEX directory=N site=N tenure=N rejected=ARCHIVE empty=1
//! ```
//!
//! Numbers are hexadecimal, and 0 or a missing word means none. Version 0.2.0 wrote only the first
//! three.

use consensus::Position;
use core::fmt;

/// What a member must still know about its archive after a restart.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Memory {
    /// A hash of the URL at which the member found `archive`.
    pub(super) location: u64,
    /// The id of the archive that has matched this member's log. Once the log is compacted, nothing
    /// else links the two.
    pub(super) archive: u64,
    /// A recent generation of that archive, and its last entry at that time.
    pub(super) generation: u64,
    pub(super) archived: Position,
    /// The data directory and the cluster's addresses when the member joined `tenure`. After a
    /// restart, the member keeps its tenure only if both are the same.
    pub(super) directory: u64,
    pub(super) site: u64,
    pub(super) tenure: u64,
    /// The id of an archive that another cluster owns. The member does not write to it even after
    /// that cluster has stopped.
    pub(super) rejected: u64,
    /// Whether the member has started without data, and has not matched an archive since.
    pub(super) started_empty: bool,
}

impl Memory {
    /// Parses the stored line. An invalid field counts as absent.
    pub fn parse(text: &str) -> Memory {
        let hex = |digits: Option<&str>| {
            digits.and_then(|digits| u64::from_str_radix(digits, 16).ok()).unwrap_or(0)
        };
        let value = |key: &str| {
            text.split_whitespace().find_map(|word| word.strip_prefix(key)?.strip_prefix('='))
        };
        let (epoch, index) =
            value("archived").and_then(|position| position.split_once('-')).unzip();

        Memory {
            location: hex(text.split_whitespace().next()),
            archive: hex(text.split_whitespace().nth(1)),
            generation: hex(value("generation")),
            archived: Position::new(hex(epoch), hex(index)),
            directory: hex(value("directory")),
            site: hex(value("site")),
            tenure: hex(value("tenure")),
            rejected: hex(value("rejected")),
            started_empty: hex(value("empty")) != 0,
        }
    }

    /// Whether the member's log has matched an archive at `location`.
    pub fn has_used(&self, location: u64) -> bool {
        self.location == location && self.archive != 0
    }

    /// An entry that the archive had some minutes ago.
    pub fn archived(&self) -> Option<Position> {
        Some(self.archived).filter(|archived| *archived != Position::ZERO && self.rejected == 0)
    }
}

impl fmt::Display for Memory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Memory {
            location,
            archive,
            generation,
            archived: Position { epoch, index },
            directory,
            site,
            tenure,
            rejected,
            ..
        } = self;
        write!(
            f,
            "{location:x} {archive:x} 0 generation={generation:x} archived={epoch:x}-{index:x} "
        )?;
        writeln!(
            f,
            "directory={directory:x} site={site:x} tenure={tenure:x} rejected={rejected:x} \
             empty={}",
            u8::from(self.started_empty)
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::string::ToString;

    #[test]
    fn both_versions_read_the_other_one_s_file() {
        let old = Memory::parse("1a 2b 3e8\r\n");
        assert_eq!(old, Memory { location: 0x1a, archive: 0x2b, ..Memory::default() });

        let new = Memory {
            generation: 3,
            archived: Position::new(4, 5),
            directory: 6,
            site: 7,
            tenure: 8,
            rejected: 9,
            ..old
        };
        let text = new.to_string();
        assert_eq!(Memory::parse(&text), new);
        assert!(
            text.split_whitespace()
                .map_while(|word| u64::from_str_radix(word, 16).ok())
                .eq([0x1a, 0x2b, 0])
        );
    }
}
