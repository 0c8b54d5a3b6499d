//! The table of flags for docs/reference/.

use super::flags::{EtcdVersions, FlagSupport, SECTIONS};
use std::fmt::Write;

/// Returns one Markdown table per section.
pub fn flag_table() -> String {
    let mut text = String::new();
    for (heading, flags) in SECTIONS {
        write!(text, "\n## {heading}\n\n| flag | etcd | default | support |\n|---|---|---|---|\n")
            .expect("writing to a String cannot fail");
        for flag in flags {
            let era = match flag.era {
                EtcdVersions::Both => "3.5, 3.6",
                EtcdVersions::New => "3.6",
                EtcdVersions::Old => "3.5",
                EtcdVersions::Ours => "–",
            };
            let default = if flag.default.is_empty() { String::new() } else { format!("`{}`", flag.default) };
            let state = match flag.state {
                FlagSupport::Built if flag.era == EtcdVersions::Ours => format!("Quorate only: {}", flag.help.trim_end_matches('.')),
                FlagSupport::Built => "supported".to_owned(),
                FlagSupport::Warned(why) => format!("not supported: {why}"),
                FlagSupport::Refused(why) => format!("**rejected**: {why}"),
            };
            writeln!(text, "| `--{}` | {era} | {default} | {state} |", flag.name).expect("writing to a String cannot fail");
        }
    }
    text
}
