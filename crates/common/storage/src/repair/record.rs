//! A line of the repair history. Its fields are separated by tabs:
//!
//! ```text
//!   CRC-32C of the rest, in hex │ number │ Unix seconds │ state │ component │ file │ detail
//! ```

use super::WINDOW;
use crate::escape_controls;
use std::fmt::Display;
use std::time::Duration;

/// Maximum length of a stored detail, in characters.
const DETAIL_CHARS_MAX: usize = 1000;

/// A part of a member's storage that is repaired as a unit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Component {
    DataFile,
    Snapshot,
    Log,
    Metadata,
}

impl Component {
    const ALL: [Component; 4] =
        [Component::DataFile, Component::Snapshot, Component::Log, Component::Metadata];

    /// The stable name in the history, the journal and the status.
    pub fn name(self) -> &'static str {
        match self {
            Component::DataFile => "data_file",
            Component::Snapshot => "snapshot",
            Component::Log => "log",
            Component::Metadata => "metadata",
        }
    }
}

/// A corrupt, unreadable or missing file.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub struct Damage {
    pub component: Component,
    /// The file's path on its disk.
    pub file: String,
    pub detail: String,
}

impl Damage {
    pub fn new(component: Component, file: impl Into<String>, detail: impl Display) -> Damage {
        Damage { component, file: file.into(), detail: detail.to_string() }
    }

    /// Names the damaged file for an operator. There is only one data file, and its path on the
    /// disk is not the real one.
    pub fn subject(&self) -> String {
        let component = self.component.name().replace('_', " ");
        if self.component == Component::DataFile {
            component
        } else {
            format!("{component} ({})", self.file)
        }
    }
}

impl Display for Damage {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "corrupt {}: {}", self.subject(), self.detail)
    }
}

/// The progress of a repair.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum State {
    Reported,
    Repairing,
    Repaired,
}

impl State {
    const ALL: [State; 3] = [State::Reported, State::Repairing, State::Repaired];

    /// The stable name in the history and the status.
    pub fn name(self) -> &'static str {
        match self {
            State::Reported => "reported",
            State::Repairing => "repairing",
            State::Repaired => "repaired",
        }
    }
}

/// A report or a repair.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Record {
    /// Counts the directory's repairs from 1. Zero for a report.
    pub number: u64,
    /// The time of the report, or of the start of the repair.
    pub unix_seconds: u64,
    pub state: State,
    pub damage: Damage,
}

impl Record {
    /// Whether the record counts toward [`super::REPAIRS_MAX`].
    pub fn is_recent_repair(&self, now: Duration) -> bool {
        // The wall clock may have been set back.
        self.state != State::Reported
            && now.as_secs().abs_diff(self.unix_seconds) < WINDOW.as_secs()
    }

    pub(super) fn is(&self, component: Component, state: State) -> bool {
        self.damage.component == component && self.state == state
    }

    pub(super) fn encode(&self) -> String {
        let Record { number, unix_seconds, state, damage } = self;
        let detail: String =
            escape_controls(&damage.detail, &[]).chars().take(DETAIL_CHARS_MAX).collect();
        let state = state.name();
        let component = damage.component.name();
        let file = escape_controls(&damage.file, &[]);
        let fields = format!("{number}\t{unix_seconds}\t{state}\t{component}\t{file}\t{detail}");
        format!("{:08x}\t{fields}\n", crc32c::crc32c(fields.as_bytes()))
    }

    pub(super) fn decode(line: &str) -> Option<Record> {
        let (checksum, fields) = line.split_once('\t')?;
        if u32::from_str_radix(checksum, 16).ok()? != crc32c::crc32c(fields.as_bytes()) {
            return None;
        }
        let fields: Vec<&str> = fields.split('\t').collect();
        let [number, unix_seconds, state, component, file, detail, ..] = fields[..] else {
            return None;
        };
        Some(Record {
            number: number.parse().ok()?,
            unix_seconds: unix_seconds.parse().ok()?,
            state: State::ALL.into_iter().find(|known| known.name() == state)?,
            damage: Damage::new(
                Component::ALL.into_iter().find(|known| known.name() == component)?,
                file,
                detail,
            ),
        })
    }
}
