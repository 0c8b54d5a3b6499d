//! The table of flags for docs/reference/.

use super::flags::{EtcdVersions, FlagSupport, SECTIONS};
use std::fmt::Write;

/// One Markdown table a section.
pub fn flag_table() -> String {
    let mut text = String::new();
    for (heading, flags) in SECTIONS {
        write!(text, "\n## {heading}\n\n| flag | etcd | default | here |\n|---|---|---|---|\n")
            .expect("a String takes everything");
        for flag in flags {
            let era = match flag.era {
                EtcdVersions::Both => "3.5, 3.6",
                EtcdVersions::New => "3.6",
                EtcdVersions::Old => "3.5",
                EtcdVersions::Ours => "–",
            };
            let default = if flag.default.is_empty() { String::new() } else { format!("`{}`", flag.default) };
            let state = match flag.state {
                FlagSupport::Built if flag.era == EtcdVersions::Ours => format!("ours: {}", flag.help.trim_end_matches('.')),
                FlagSupport::Built => "built".to_owned(),
                FlagSupport::Warned(why) => format!("warns: {why}"),
                FlagSupport::Refused(why) => format!("**refused**: {why}"),
            };
            writeln!(text, "| `--{}` | {era} | {default} | {state} |", flag.name).expect("a String takes everything");
        }
    }
    text
}
