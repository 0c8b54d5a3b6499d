//! The result of both commands, as text and as JSON.

use cli::text::printable;
use serde::Serialize;
use std::collections::BTreeSet;
use std::fmt::{self, Display, Formatter};
use std::path::Path;
use storage::repair::Damage;

/// The name of the JSON report in the output directory.
pub(crate) const REPORT_FILE: &str = "salvage-report.json";
/// Maximum length of a list in the text report.
const LINES_MAX: usize = 100;

#[derive(Serialize)]
pub(crate) struct Report {
    product: &'static str,
    data_dir: String,
    intact: bool,
    damage: Vec<DamagedFile>,
    pub(crate) warnings: Vec<String>,
    #[serde(flatten)]
    pub(crate) history_end: Option<HistoryEnd>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) salvage: Option<Salvage>,
}

#[derive(Serialize)]
struct DamagedFile {
    component: &'static str,
    file: String,
    detail: String,
}

/// What a ZooKeeper server would vote with. Of two servers, the one with the higher pair has the
/// newer history.
#[derive(Serialize)]
pub(crate) struct HistoryEnd {
    pub(crate) current_epoch: u64,
    pub(crate) last_zxid: u64,
}

#[derive(Default, Serialize)]
pub(crate) struct Salvage {
    pub(crate) output: String,
    /// Number of keys or nodes in the output.
    pub(crate) keys: u64,
    /// The revision or zxid of the output.
    pub(crate) revision: i64,
    /// Keys or paths that are missing from the output.
    pub(crate) lost_keys: BTreeSet<String>,
    /// Keys or paths in the output that a lost write may have changed or deleted.
    pub(crate) uncertain_keys: BTreeSet<String>,
    pub(crate) lost_revisions: Vec<LostRevision>,
    /// Writes whose content or effect is unknown.
    pub(crate) lost_writes: Vec<LostWrites>,
    /// Hexadecimal IDs of the leases whose TTL is lost.
    pub(crate) lost_leases: BTreeSet<String>,
    pub(crate) auth_uncertain: bool,
    /// How to start the new member.
    pub(crate) next_step: String,
}

#[derive(Serialize)]
pub(crate) struct LostRevision {
    pub(crate) revision: i64,
    pub(crate) key: String,
}

/// An inclusive range.
#[derive(Serialize)]
pub(crate) struct LostWrites {
    pub(crate) unit: Unit,
    pub(crate) first: u64,
    /// `None` if the end is unknown.
    pub(crate) last: Option<u64>,
}

#[derive(Clone, Copy, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Unit {
    Index,
    Revision,
    Zxid,
}

/// Formats a key or path reversibly. Backslashes, control characters and invalid UTF-8 become
/// `\xNN`.
pub(crate) fn key_name(key: &[u8]) -> String {
    let escape = |byte: &u8| format!("\\x{byte:02x}");
    let mut name = String::new();
    for chunk in key.utf8_chunks() {
        for character in chunk.valid().chars() {
            if character == '\\' || character.is_control() {
                name.extend(character.to_string().as_bytes().iter().map(escape));
            } else {
                name.push(character);
            }
        }
        name.extend(chunk.invalid().iter().map(escape));
    }
    name
}

impl Report {
    pub(crate) fn new(product: &'static str, data_dir: &Path, damage: Vec<Damage>) -> Report {
        let convert = |Damage { component, file, detail }| DamagedFile {
            component: component.name(),
            file,
            detail,
        };
        let data_dir = data_dir.display().to_string();
        let intact = damage.is_empty();
        Report {
            product,
            data_dir,
            intact,
            damage: damage.into_iter().map(convert).collect(),
            warnings: Vec::new(),
            history_end: None,
            salvage: None,
        }
    }

    pub(crate) fn is_success(&self) -> bool {
        self.salvage.as_ref().map_or(self.intact, Salvage::is_complete)
    }

    pub(crate) fn json(&self) -> String {
        serde_json::to_string(self).expect("a report is serializable")
    }
}

impl Salvage {
    pub(crate) fn is_complete(&self) -> bool {
        [&self.lost_keys, &self.uncertain_keys, &self.lost_leases]
            .iter()
            .all(|names| names.is_empty())
            && self.lost_revisions.is_empty()
            && self.lost_writes.is_empty()
            && !self.auth_uncertain
    }
}

impl Display for Report {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "{}: the {} data is {}",
            self.data_dir,
            self.product,
            if self.intact { "intact" } else { "corrupt" }
        )?;
        if let Some(HistoryEnd { current_epoch, last_zxid }) = self.history_end {
            writeln!(f, "Current epoch {current_epoch}, last zxid {last_zxid:#x}")?;
        }
        list(
            f,
            "Damage",
            self.damage.iter().map(|damage| format!("{}: {}", damage.file, damage.detail)),
        )?;
        self.warnings.iter().try_for_each(|warning| writeln!(f, "Warning: {warning}"))?;
        match &self.salvage {
            Some(salvage) => salvage.fmt(f),
            None if self.intact => Ok(()),
            None => writeln!(
                f,
                "If other members are intact, start this one: it repairs itself or reports what to \
                 do. Otherwise restore a backup, or run `quorate salvage {} --output NEW_DIR`.",
                cli::text::shell_word(&self.data_dir)
            ),
        }
    }
}

impl Display for Salvage {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        list(f, "Lost keys", self.lost_keys.iter())?;
        list(
            f,
            "Lost revisions",
            self.lost_revisions.iter().map(|lost| format!("{} of {}", lost.revision, lost.key)),
        )?;
        list(f, "Lost writes, which may have affected other keys", self.lost_writes.iter())?;
        list(f, "Keys that were kept, but may be outdated", self.uncertain_keys.iter())?;
        list(f, "Leases whose TTL is lost", self.lost_leases.iter())?;
        if self.auth_uncertain {
            writeln!(
                f,
                "Warning: changes to users, roles or ACLs may be lost. Review them before clients \
                 connect."
            )?;
        }
        let verdict = if self.is_complete() { "Nothing was lost" } else { "Some data was lost" };
        writeln!(
            f,
            "Wrote {} keys to {}. {verdict}; the full report is in {REPORT_FILE} there.",
            self.keys, self.output
        )?;
        writeln!(f, "{}", self.next_step)
    }
}

impl Display for LostWrites {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let name = |number: u64| match self.unit {
            Unit::Index => format!("WAL index {number}"),
            Unit::Revision => format!("revision {number}"),
            Unit::Zxid => format!("zxid {number:#x}"),
        };
        write!(
            f,
            "from {} to {}",
            name(self.first),
            self.last.map_or_else(|| "an unknown end".to_owned(), name)
        )
    }
}

fn list(
    f: &mut Formatter<'_>,
    title: &str,
    lines: impl ExactSizeIterator<Item = impl Display>,
) -> fmt::Result {
    let count = lines.len();
    if count > 0 {
        writeln!(f, "{title} ({count}):")?;
    }
    lines
        .take(LINES_MAX)
        .try_for_each(|line| writeln!(f, "  {}", printable(line.to_string().as_bytes())))?;
    if count > LINES_MAX {
        writeln!(f, "  and {} more in the JSON report", count - LINES_MAX)?;
    }
    Ok(())
}
