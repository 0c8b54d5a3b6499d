//! The table of keys for docs/reference/.

use super::keys::{JavaKeyLookup, KeySupport, SECTIONS};
use std::fmt::Write;

/// Renders one Markdown table per section.
pub fn key_table() -> String {
    let mut text = String::new();
    for (heading, keys) in SECTIONS {
        write!(text, "\n## {heading}\n\n| key | default | support |\n|---|---|---|\n").expect("writing to a String cannot fail");
        for key in keys {
            let default = if key.default.is_empty() { String::new() } else { format!("`{}`", key.default) };
            let state = match key.state {
                KeySupport::Built => "supported".to_owned(),
                KeySupport::Partly(what) => format!("partially supported: {what}"),
                KeySupport::Ours(what) => format!("Quorate only: {what}"),
                KeySupport::Warned(why) => format!("ignored: {why}"),
                KeySupport::Refused(why) => format!("**rejected**: {why}"),
            };
            let place = match key.place {
                JavaKeyLookup::Both | JavaKeyLookup::File => String::new(),
                JavaKeyLookup::Flags => format!("; Java reads it only as `-D{}`", key.name),
                JavaKeyLookup::FlagsOfAll => format!("; in an ensemble, applies only as `-D{}`, as in Java", key.name),
            };
            writeln!(text, "| `{}` | {default} | {state}{place} |", key.name).expect("writing to a String cannot fail");
        }
    }
    text
}
