//! Generates `quorate etcd --help` from the flag table.

use super::flags::{Flag, FlagSupport, SECTIONS};
use super::value::FlagKind;
use std::fmt::Write;

const USAGE: &str = "\
Usage:

  quorate etcd [flags]
    Start one member of a cluster.

  quorate etcd --version
    Show the version.

  quorate etcd --config-file path
    Start with a YAML file; flags and ETCD_* variables are then ignored.

  quorate etcd gateway start [flags]
    Run a TCP proxy in front of a cluster.

Flags take the forms --name value and --name=value; a bool is turned off with --name=false. Each can also be given as a
variable: --data-dir is ETCD_DATA_DIR.
";

pub(super) fn text() -> String {
    let mut text = USAGE.to_owned();
    for (heading, flags) in SECTIONS {
        write!(text, "\n{heading}:\n").expect("writing to a String cannot fail");
        for flag in flags {
            write!(text, "  --{}{}\n    {}\n", flag.name, default(flag), flag.help)
                .expect("writing to a String cannot fail");
            match flag.support {
                FlagSupport::Supported | FlagSupport::Differs => {}
                FlagSupport::AlwaysOn => text += "    Always on.\n",
                FlagSupport::Ignored(reason) | FlagSupport::RejectedAtFirstStart(reason) => {
                    writeln!(text, "    Not supported: {reason}.")
                        .expect("writing to a String cannot fail")
                }
                FlagSupport::Rejected(reason) => writeln!(text, "    Rejected: {reason}.")
                    .expect("writing to a String cannot fail"),
            }
        }
    }
    text
}

fn default(flag: &Flag) -> String {
    match flag.kind {
        FlagKind::Bool | FlagKind::Number(_) | FlagKind::Signed | FlagKind::Duration => {
            format!(" {}", flag.default)
        }
        _ => format!(" '{}'", flag.default),
    }
}
