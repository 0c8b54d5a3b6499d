//! The table of keys for docs/reference/.

use super::keys::{JavaKeyLookup, KeySupport, SECTIONS};
use std::fmt::Write;

/// One Markdown table a section.
pub fn key_table() -> String {
    let mut text = String::new();
    for (heading, keys) in SECTIONS {
        write!(text, "\n## {heading}\n\n| key | default | here |\n|---|---|---|\n").expect("a String takes everything");
        for key in keys {
            let default = if key.default.is_empty() { String::new() } else { format!("`{}`", key.default) };
            let state = match key.state {
                KeySupport::Built => "built".to_owned(),
                KeySupport::Partly(what) => format!("in part: {what}"),
                KeySupport::Ours(what) => format!("ours: {what}"),
                KeySupport::Warned(why) => format!("warns: {why}"),
                KeySupport::Refused(why) => format!("**refused**: {why}"),
            };
            let place = match key.place {
                JavaKeyLookup::Both | JavaKeyLookup::File => String::new(),
                JavaKeyLookup::Flags => format!("; Java knows it only as `-D{}`", key.name),
                JavaKeyLookup::FlagsOfAll => format!("; in an ensemble only as `-D{}`, as in Java", key.name),
            };
            writeln!(text, "| `{}` | {default} | {state}{place} |", key.name).expect("a String takes everything");
        }
    }
    text
}
