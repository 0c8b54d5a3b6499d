//! The table of keys for docs/reference/.

use super::keys::{JavaKeyLookup, KeySupport, SECTIONS, ZooCfgKey};

/// Returns the heading and the rows of each section. A row has a key and its support, in Markdown.
pub fn key_table() -> Vec<(&'static str, Vec<[String; 2]>)> {
    SECTIONS.map(|(heading, keys)| (heading, keys.iter().map(row).collect())).into()
}

fn row(key: &ZooCfgKey) -> [String; 2] {
    let support = match key.support {
        KeySupport::Supported if key.name.starts_with("quorate.") => "Quorate only".to_owned(),
        KeySupport::Supported => "supported".to_owned(),
        KeySupport::Differs(description) => format!("supported, but differs: {description}"),
        KeySupport::AlwaysOn(description) => format!("always on: {description}"),
        KeySupport::Restricted(description) => {
            format!("supported, but other values are **rejected**: {description}")
        }
        KeySupport::Partial(description) => format!("partially supported: {description}"),
        KeySupport::Extension(description) => format!("Quorate only: {description}"),
        KeySupport::Ignored(reason) => format!("ignored: {reason}"),
        KeySupport::Rejected(reason) => format!("**rejected**: {reason}"),
    };
    let lookup_note = match key.lookup {
        JavaKeyLookup::Both | JavaKeyLookup::File => "",
        JavaKeyLookup::Flags => "; Java reads it only as a `-D` flag",
        JavaKeyLookup::EnsembleWideFlags => {
            "; in an ensemble, applies only as a `-D` flag, as in Java"
        }
    };
    let equals = if key.default.is_empty() { "" } else { "=" };
    [format!("`{}{equals}{}`", key.name, key.default), support + lookup_note]
}
