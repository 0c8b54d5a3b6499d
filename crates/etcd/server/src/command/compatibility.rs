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
            let versions = match flag.versions {
                EtcdVersions::Both => "3.5, 3.6",
                EtcdVersions::Since36 => "3.6",
                EtcdVersions::Until35 => "3.5",
                EtcdVersions::QuorateOnly => "–",
            };
            let default = if flag.default.is_empty() { String::new() } else { format!("`{}`", flag.default) };
            let support = match flag.support {
                FlagSupport::Supported if flag.versions == EtcdVersions::QuorateOnly => {
                    format!("Quorate only: {}", flag.help.trim_end_matches('.'))
                }
                FlagSupport::Supported => "supported".to_owned(),
                FlagSupport::Ignored(reason) => format!("ignored: {reason}"),
                FlagSupport::Rejected(reason) => format!("**rejected**: {reason}"),
            };
            writeln!(text, "| `--{}` | {versions} | {default} | {support} |", flag.name)
                .expect("writing to a String cannot fail");
        }
    }
    text
}
