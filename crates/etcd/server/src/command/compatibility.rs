//! The table of flags for docs/reference/.

use super::flags::{Flag, FlagSupport, SECTIONS};

/// Returns the heading and the rows of each section. A row has a flag and its support, in Markdown.
pub fn flag_table() -> Vec<(&'static str, Vec<[String; 2]>)> {
    let row = |flag: &Flag| [usage(flag), support(flag)];
    SECTIONS.map(|(heading, flags)| (heading, flags.iter().map(row).collect())).into()
}

/// The flag with its default, and with its releases unless it is in all of them.
fn usage(flag: &Flag) -> String {
    let equals = if flag.default.is_empty() { "" } else { "=" };
    let releases = match flag.versions() {
        None | Some((5, 7)) => String::new(),
        Some((first, last)) if first == last => format!(" (3.{first})"),
        Some((first, last)) => format!(" (3.{first}–3.{last})"),
    };
    format!("`--{}{equals}{}`{releases}", flag.name, flag.default)
}

fn support(flag: &Flag) -> String {
    let help = flag.help.trim_end_matches('.');
    match flag.support {
        FlagSupport::Supported if flag.versions().is_none() => format!("Quorate only: {help}"),
        FlagSupport::Supported => "supported".to_owned(),
        FlagSupport::Differs => format!("supported, but differs: {help}"),
        FlagSupport::AlwaysOn => format!("always on: {help}"),
        FlagSupport::Ignored(reason) => format!("ignored: {reason}"),
        FlagSupport::Rejected(reason) => format!("**rejected**: {reason}"),
        FlagSupport::RejectedAtFirstStart(reason) => {
            format!("**rejected** at the first start: {reason}")
        }
    }
}
