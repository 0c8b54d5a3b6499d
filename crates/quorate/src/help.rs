//! Groups the commands of `quorate --help` by task. clap can list them only in one block.

use clap::Command;
use std::fmt::Write as _;

const GROUPS: [(&str, &[&str]); 7] = [
    ("Try it", &["dev", "lab"]),
    ("Run a server", &["etcd", "zookeeper", "pod", "check"]),
    ("Read and write data", &["get", "put", "del", "txn", "watch", "lease", "zk"]),
    ("Diagnose", &["status", "top", "connections", "why", "changes", "diff", "endpoint"]),
    (
        "Administer etcd",
        &[
            "member",
            "move-leader",
            "auth",
            "user",
            "role",
            "alarm",
            "compact",
            "defrag",
            "cluster-version",
        ],
    ),
    (
        "Back up and recover",
        &["snapshot", "backup", "restore", "recover", "verify", "salvage", "to-etcd"],
    ),
    ("Other", &["bench", "completion", "version"]),
];

pub(crate) fn group_commands(root: Command) -> Command {
    let mut sections = String::new();
    for (title, names) in GROUPS {
        let _ = writeln!(sections, "{title}:");
        for command in names.iter().filter_map(|name| root.find_subcommand(name)) {
            let _ = writeln!(
                sections,
                "  {:17}{}",
                command.get_name(),
                command.get_about().unwrap_or_default()
            );
        }
        sections.push('\n');
    }
    root.help_template(format!(
        "{{about}}\n\n{{usage-heading}} {{usage}}\n\n{sections}Options:\n{{options}}{{after-help}}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args::Cli;

    #[test]
    fn every_visible_command_is_in_one_group() {
        let root = Cli::definition();
        let mut visible: Vec<&str> = root
            .get_subcommands()
            .filter(|command| !command.is_hide_set())
            .map(Command::get_name)
            .collect();
        let mut grouped: Vec<&str> =
            GROUPS.iter().flat_map(|(_, names)| names.iter().copied()).collect();
        visible.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(grouped, visible);
    }
}
