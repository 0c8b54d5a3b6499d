//! The table of flags for docs/reference/.

use super::flags::{FlagSupport, SECTIONS};
use std::fmt::Write;

/// Returns one Markdown table per section.
pub fn flag_table() -> String {
    let mut text = String::new();
    for (heading, flags) in SECTIONS {
        write!(text, "\n## {heading}\n\n| flag | etcd | default | support |\n|---|---|---|---|\n")
            .expect("writing to a String cannot fail");
        for flag in flags {
            let versions = match flag.versions() {
                Some((first, last)) => {
                    (first..=last).map(|minor| format!("3.{minor}")).collect::<Vec<_>>().join(", ")
                }
                None => "–".to_owned(),
            };
            let default =
                if flag.default.is_empty() { String::new() } else { format!("`{}`", flag.default) };
            let support = match flag.support {
                FlagSupport::Supported if flag.versions().is_none() => {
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
