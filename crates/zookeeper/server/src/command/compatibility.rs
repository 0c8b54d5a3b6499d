//! The table of keys for docs/reference/.

use super::keys::{JavaKeyLookup, KeySupport, SECTIONS};
use std::fmt::Write;

/// Renders one Markdown table per section.
pub fn key_table() -> String {
    let mut text = String::new();
    for (heading, keys) in SECTIONS {
        write!(text, "\n## {heading}\n\n| key | default | support |\n|---|---|---|\n")
            .expect("writing to a String cannot fail");
        for key in keys {
            let default =
                if key.default.is_empty() { String::new() } else { format!("`{}`", key.default) };
            let support = match key.support {
                KeySupport::Supported if key.name.starts_with("quorate.") => {
                    "Quorate only".to_owned()
                }
                KeySupport::Supported => "supported".to_owned(),
                KeySupport::Partial(description) => format!("partially supported: {description}"),
                KeySupport::Extension(description) => format!("Quorate only: {description}"),
                KeySupport::Ignored(reason) => format!("ignored: {reason}"),
                KeySupport::Rejected(reason) => format!("**rejected**: {reason}"),
            };
            let lookup_note = match key.lookup {
                JavaKeyLookup::Both | JavaKeyLookup::File => String::new(),
                JavaKeyLookup::Flags => format!("; Java reads it only as `-D{}`", key.name),
                JavaKeyLookup::EnsembleWideFlags => {
                    format!("; in an ensemble, applies only as `-D{}`, as in Java", key.name)
                }
            };

            writeln!(text, "| `{}` | {default} | {support}{lookup_note} |", key.name)
                .expect("writing to a String cannot fail");
        }
    }
    text
}
